"""Lowers the defaults of the memory limits on a small machine (docs/sizing.md, "Memory")."""

from collections.abc import Collection
from typing import Any

from iotdb_cluster.settings import Settings
from iotdb_cluster.system.machine_memory import Memory

_BASE_MB = 512
"""The memory that a node and its gateway need under load, however few series they have."""


def lowered_defaults(memory: Memory, chosen: Collection[str]) -> dict[str, Any]:
    """Return lower values for the settings whose defaults are too large for this machine's memory.

    The settings in `chosen`, which the user has set, are left out.
    """
    usual = Settings()
    sql_mb = memory.share_mb(4, least_mb=384, most_mb=usual.pg_memory_limit_mb)
    query_mb = memory.share_mb(16, least_mb=64, most_mb=usual.query_memory_limit_mb)
    fitting = {
        "query_memory_limit_mb": query_mb,
        "request_memory_limit_mb": memory.share_mb(64, least_mb=16, most_mb=usual.request_memory_limit_mb),
        "read_cache_mb": memory.share_mb(16, least_mb=64, most_mb=usual.read_cache_mb),
        "pg_memory_limit_mb": sql_mb,
        # A limit that the user has set for each query holds on the PostgreSQL port, too.
        "pg_share_memory": "query_memory_limit_mb" not in chosen,
        "pg_query_max_count": max(2, sql_mb // usual.query_memory_limit_mb),
        # A flush of all devices briefly needs twice as much again, and a backup or a snapshot copies the series.
        "series_memory_limit_mb": max(64, (memory.nominal_mb - _BASE_MB) // 4),
    }
    return {name: value for name, value in fitting.items() if name not in chosen and value < getattr(usual, name)}
