"""Parses CREATE and ALTER CONTINUOUS QUERY."""

from contextlib import suppress
from datetime import timedelta, timezone

from iotdb_cluster.sql import tree
from iotdb_cluster.sql.continuous import (
    ClearContinuousQueryLosses,
    CreateContinuousQuery,
    Schedule,
    TakeOverContinuousQuery,
)
from iotdb_cluster.sql.expressions import Time, parts_of
from iotdb_cluster.sql.local_clock import LocalClock
from iotdb_cluster.sql.parser import select
from iotdb_cluster.sql.parser.reader import Reader, raise_semantic_error
from iotdb_cluster.sql.times import add_months, timestamp_of
from iotdb_cluster.types.dates.datetimes import to_datetime


def create(reader: Reader) -> CreateContinuousQuery:
    """Parse the part after CREATE CQ.

    A continuous query here computes every time window, even if it runs late. So the first duration of RANGE and the
    TIMEOUT POLICY are accepted, but have no effect."""
    source, name = reader.source, reader.name()
    every, boundary, delay = None, None, 0
    if reader.accept("RESAMPLE"):
        every = reader.calendar_duration() if reader.accept("EVERY") else None
        boundary = reader.timestamp() if reader.accept("BOUNDARY") else None
        if reader.accept("RANGE"):
            start = reader.duration()
            if reader.accept(",") and start <= (delay := reader.duration()):
                raise_semantic_error("CQ: The start time offset should be greater than end time offset.")
    if reader.accept("TIMEOUT", "POLICY"):
        reader.expect_one_of("BLOCKED", "DISCARD")
    reader.expect("BEGIN", "SELECT")
    reader.is_continuous = True
    query = select.query(reader)
    reader.expect("END")
    _check(query)
    grouping = query.grouping
    unit, step = (grouping.unit, grouping.step) if isinstance(grouping, tree.TimeGroups) else (every, every)
    if unit is None or step is None:
        raise_semantic_error("CQ: At least one of RESAMPLE EVERY and GROUP BY(interval) needs to be specified.")
    is_local = isinstance(grouping, tree.TimeGroups) and grouping.local_start is not None
    reading = 0 if boundary is None else reader.local_reading(boundary)
    if boundary is None:
        # Hours follow today's standard time, since some zones have moved by half an hour since 1970.
        now = to_datetime(source.now, source.zone, source.precision)[0]
        is_fixed = not (is_local or step.months or step.days or unit.months or (every and every.months))
        standard = timezone((now.utcoffset() or timedelta()) - (now.dst() or timedelta()))
        boundary = timestamp_of("1970-01-01", standard if is_fixed else source.zone, source.precision)
    clock = LocalClock(boundary, reading, source.zone, source.precision) if is_local else None
    schedule = Schedule(boundary, unit, step, every or step, delay, source.zone, source.precision, clock)
    months = max(unit.months, step.months, schedule.every.months)
    with suppress(OverflowError):
        add_months(max(boundary, source.now), 3 * months, source.zone, source.precision)
        if to_datetime(boundary, source.zone, source.precision)[0].day <= 28 or not months:
            return CreateContinuousQuery(name, source.text, source.now, query, schedule)
    raise_semantic_error("CQ: Windows must lie in the years 1 to 9998, and those of months begin on day 1 to 28.")


def alter(reader: Reader) -> TakeOverContinuousQuery | ClearContinuousQueryLosses:
    """Parse the part after ALTER CQ."""
    name = reader.name()
    if reader.expect_one_of("OWNER", "CLEAR") == "OWNER":
        reader.expect("TO", "CURRENT_USER")
        return TakeOverContinuousQuery(name)
    reader.expect("LOSSES")
    return ClearContinuousQueryLosses(name)


def _check(query: tree.Query) -> None:
    """Raise an error if a query cannot be the body of a continuous query.

    The result of each window must depend only on its own points, no matter when it is computed.
    """
    if not query.into:
        raise_semantic_error("CQ: The query body misses an INTO clause.")
    if query.where is not None and any(isinstance(part, Time) for part in parts_of(query.where)):
        raise_semantic_error("CQ: Specifying time filters in the query body is prohibited.")
    if query.grouping is not None and not isinstance(query.grouping, tree.TimeGroups):
        raise_semantic_error("CQ: Only windows of time are possible, such as GROUP BY(1h).")
    is_cut = query.limit or query.offset or query.series_limit or query.series_offset
    if is_cut or query.order or (query.fill and query.fill.method is not tree.FillMethod.CONSTANT):
        raise_semantic_error(
            "CQ: ORDER BY, limits, offsets, FILL(PREVIOUS) and FILL(LINEAR) depend on other windows. Use them in the "
            "queries that read the results."
        )
