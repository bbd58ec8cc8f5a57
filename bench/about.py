"""The machine on which figures were measured."""

import os
import platform
import statistics
from datetime import UTC, datetime
from pathlib import Path
from time import perf_counter
from typing import Any

import psutil

from iotdb_cluster.types.helpers.sizes import GIB
from iotdb_cluster.version import VERSION


def about(directory: Path) -> dict[str, Any]:
    """The machine, its disk under `directory`, and the versions."""
    return {
        "version": VERSION,
        "measured_at": datetime.now(UTC).isoformat(timespec="seconds"),
        "cores": os.cpu_count(),
        "machine": platform.machine(),
        "memory_gb": round(psutil.virtual_memory().total / GIB),
        "python": platform.python_version(),
        "fdatasync_us": round(_sync_us(directory / "probe"), 1),
    }


def stolen_percent(before: Any, after: Any) -> float:
    """The share of the CPU time that other virtual machines took between two calls of `psutil.cpu_times`."""
    return round(100 * (after.steal - before.steal) / (sum(after) - sum(before)), 1)


def _sync_us(path: Path) -> float:
    """The median time of a small append with fdatasync."""
    times = []
    with path.open("wb", buffering=0) as file:
        for _ in range(500):
            begin = perf_counter()
            file.write(b"x" * 200)
            os.fdatasync(file.fileno())
            times.append(perf_counter() - begin)
    return statistics.median(times) * 1e6
