"""Finds the time zones of a query for which DuckDB's rules differ from the node's.

DuckDB computes with its built-in time zone rules, while the node uses its own rules to display results and to run
IoTDB's SQL.
"""

from datetime import UTC, datetime
from functools import cache

import duckdb
import numpy as np
import structlog
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.zones import known_zone
from iotdb_cluster.types.dates.clock_changes import COMPARED_S
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.recorded_zones import changes_of
from iotdb_cluster.zone_rules import UPDATE_ADVICE, named_zone, rules_version

log = structlog.get_logger()

_SAMPLE_S = 86_400
_OFFSETS = """
    SELECT epoch(timezone($zone, to_timestamp(time_s)))::BIGINT - time_s AS offset_s
    FROM (SELECT unnest(range($start, $stop, $step) || $further::BIGINT[]) AS time_s)
    ORDER BY time_s
"""


def zones_in(tree: exp.Expr) -> set[str]:
    """Return the time zones with a slash in their name, such as Europe/Berlin, that the strings of a query name, either
    alone or after a timestamp."""
    strings = [node.name for node in tree.find_all(exp.Literal) if "/" in node.name]
    return {zone for text in strings if (zone := known_zone(text.rpartition(" ")[2])) is not None}


def warning_about(zone: str) -> str | None:
    """Return a warning if DuckDB and the node disagree about a time zone, or else None.

    Only the years from 2000 to the end of next year are compared, because the rules for later years may still change.
    """
    if zone == "UTC" or known_zone(zone) is None:
        return None
    times_s = _differing_times_s(zone, datetime.now(UTC).year + 2)
    if times_s is None:
        return None
    first, last = (datetime_at(time_s, UTC).date() for time_s in times_s)
    return (
        f"DuckDB {duckdb.__version__} and this node's time zone rules ({rules_version()}) disagree about {zone} "
        f"between {first} and {last}, so local times and days there may be wrong, and differ from IoTDB's SQL. "
        f"If the node's rules are the older ones, run {UPDATE_ADVICE}. Otherwise install the newest DuckDB that "
        "iotdb-cluster allows: pip install --upgrade --upgrade-strategy eager iotdb-cluster"
    )


@cache
def _differing_times_s(zone: str, stop_year: int) -> tuple[int, int] | None:
    """Return the first and last sampled time at which DuckDB's UTC offset differs from the node's, or None.

    DuckDB does not list its clock changes, so it is sampled once per day and around each clock change that the node
    knows.
    """
    days = range(COMPARED_S.start, int(datetime(stop_year, 1, 1, tzinfo=UTC).timestamp()), _SAMPLE_S)
    changes = np.array(changes_of(named_zone(zone)))
    around = [int(time_s) - before for time_s in changes[:, 0] if days.start < time_s < days.stop for before in (0, 1)]
    parameters = {"zone": zone, "start": days.start, "stop": days.stop, "step": days.step, "further": around}
    with duckdb.connect(config={"threads": 1, "async_threads": 0, "enable_external_access": False}) as connection:
        try:
            offsets_s = connection.execute(_OFFSETS, parameters).fetchnumpy()["offset_s"]
        except duckdb.NotImplementedException:
            # DuckDB does not know the zone, and refuses each query that computes with it.
            return None
    times_s = np.sort([*days, *around])
    own_offsets_s = changes[changes[:, 0].searchsorted(times_s, side="right") - 1, 1]
    differing = times_s[own_offsets_s != offsets_s]
    if not len(differing):
        return None
    log.warning("time_zone_rules_differ", zone=zone, rules=rules_version(), duckdb=duckdb.__version__)
    return int(differing[0]), int(differing[-1])
