"""Parses DELETE FROM."""

from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.parser.reader import Reader
from iotdb_cluster.sql.parser.select import condition
from iotdb_cluster.sql.slips import NO_SLIPS, doubts_about_upper_bounds
from iotdb_cluster.sql.statements import DeleteByValue, DeleteData
from iotdb_cluster.sql.time_spans import TIME_SPAN_ONLY, enclosing_span, inner_bounds, time_span
from iotdb_cluster.types.paths import nodes_of
from iotdb_cluster.types.patterns import is_wildcard


def delete(reader: Reader) -> DeleteData | DeleteByValue:
    """Parse the rest of `DELETE FROM patterns [WHERE condition]`.

    The condition must be a time range, or in the current dialect a condition on values. Except for clients of
    IoTDB 0.10, a slip that its text shows is an error.
    """
    patterns = reader.patterns()
    token = reader.next
    if not reader.accept("WHERE"):
        return DeleteData(patterns)
    where = condition(reader)
    slips = NO_SLIPS
    if not reader.is_strict:
        slips = reader.take_slips(where)
        for doubt in (*slips.doubts, *doubts_about_upper_bounds(reader.dates, where)):
            reader.invalid(token, f"nothing was deleted, because {doubt}")

    def points_in(span: tuple[int, int]) -> DeleteData:
        return DeleteData(
            patterns,
            *span,
            uses_now=reader.has_read_now,
            bare_times=slips.bare_times,
            has_inner_bounds=bool(inner_bounds(where)),
            time_doubt=reader.doubt_about_dates(are_bounds=True),
        )

    if (span := time_span(where)) is not None:
        return points_in(span)
    names = paths_in(where)
    if reader.is_2020:
        problem = f"the condition of DELETE {TIME_SPAN_ONLY}"
    elif not names:
        problem = (
            "For delete statement, where clause can only contain atomic expressions like : time > XXX, time <= XXX, "
            "or two atomic expressions connected by 'AND'. Run one DELETE for each time or range"
        )
    elif wrong := [name for name in names if len(nodes_of(name)) > 1 or is_wildcard(name)]:
        problem = (
            f"the condition of DELETE applies to each device separately, so it cannot use {wrong[0][:200]}: "
            "name one measurement without its device, as in DELETE FROM root.plant.*.bar WHERE bar = -9999"
        )
    else:
        return DeleteByValue(points_in(enclosing_span(where)), where)
    reader.invalid(token, problem, is_literal=True)
