"""Remembers which results of the new path are only copies, for as long as their raw points are on their way.

A continuous query computes a window again as soon as its first points arrive. If the window begins to expire before the
rest has come, as it may after the command was killed, that partial result is frozen. The old path still has the
complete one. But it may replace the new one only if the new path had no points of its own in that window, and after
the expiry nothing shows that any more.

So each new series of results gets a *mark* before anything is copied into it. This property has the time of its first
own result, and the path of the old series. Before that time, the old series' results take precedence.
"""

from collections.abc import Sequence

from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.stages import COPIED_BEFORE, SeriesPair, Stage, sql_type
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.patterns import overlap
from iotdb_cluster.types.plans import ChangePropertiesPlan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType, LogicalType, TimeseriesSchema


def mark_copies(calls: RenameCalls, stage: Stage) -> dict[str, int]:
    """Mark the new series of a stage that have no mark yet, and return the times of all marks by their series."""
    times: dict[str, int] = {}
    unmarked: list[tuple[SeriesPair, TimeseriesSchema]] = []
    for pair, new in _with_new_series(calls, stage):
        time, _, old_path = dict(new.props).get(COPIED_BEFORE, "").partition(" ")
        if old_path == pair.old_path:
            times[new.path] = int(time)
        else:
            unmarked.append((pair, new))
    if unmarked:
        times |= _first_own_times(calls, [new for _, new in unmarked])
        marks = [(new, {COPIED_BEFORE: f"{times[new.path]} {pair.old_path}"}) for pair, new in unmarked]
        calls.change_properties([_change(new, dict(new.props) | mark) for new, mark in marks])
    return times


def remove_marks(calls: RenameCalls, stage: Stage) -> None:
    changes = []
    for _, new in _with_new_series(calls, stage):
        if (props := dict(new.props)).pop(COPIED_BEFORE, None):
            changes.append(_change(new, props))
    calls.change_properties(changes)


def _with_new_series(calls: RenameCalls, stage: Stage) -> list[tuple[SeriesPair, TimeseriesSchema]]:
    existing = calls.series_of(pair.new_device for pair in stage.pairs)
    return [(pair, existing[pair.new_path]) for pair in stage.pairs if pair.new_path in existing]


def _first_own_times(calls: RenameCalls, series: Sequence[TimeseriesSchema]) -> dict[str, int]:
    """Return for each series the time of its first result, or of the first one that it may be about to get."""
    state, paths = calls.state(), [each.path for each in series]
    writers = [query for query in state.continuous_queries.queries if overlap(query.writes, paths)]
    pending = min((query.first_pending for query in writers), default=GREATEST_TIME)
    types: dict[str, dict[str, DataType | LogicalType]] = {}
    for each in series:
        device, name = split_series(each.path)
        types.setdefault(device, {})[name] = sql_type(each)
    firsts = calls.database(state.database_of(paths[0]) or "").first_times(types, LEAST_TIME, GREATEST_TIME)
    return {path: min(pending, firsts.get(path, pending)) for path in paths}


def _change(series: TimeseriesSchema, props: dict[str, str]) -> ChangePropertiesPlan:
    return ChangePropertiesPlan(series.path, series.props, tuple(sorted(props.items())))
