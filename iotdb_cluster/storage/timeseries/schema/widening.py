"""Applies the steps that widen a series' data type, and checks the inserts that arrive between them.

Widening INT64 to DOUBLE must not round an integer, but applying a log entry must not read a file. So the node that
proposes the steps checks the stored integers. Before that, it puts a *watch* on the series, which breaks if an integer
arrives that would be rounded (docs/internals/storage.md, "Widened series").
"""

from collections.abc import Iterator, Mapping

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.types.plans import WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.widening import can_widen, may_round, watch_of, widened_to, with_watch


def after_step(series: Measurement | None, plan: WidenPlan) -> Measurement:
    """Return the series after one step of widening its type.

    Raises `ChangeRunning` if the node that proposed the step must check the series and its points again.
    """
    if series is not None and series.sql_type is plan.data_type:
        return series
    if series is None or not can_widen(series.sql_type, plan.data_type):
        raise ChangeRunning(f"{plan.path} was deleted or changed at the same time")
    is_watched = watch_of(series) == plan.token
    match plan.step:
        case WidenStep.WATCH:
            return with_watch(series, plan.token)
        case WidenStep.CANCEL:
            return with_watch(series, None) if is_watched else series
        case WidenStep.FINISH:
            if may_round(series.data_type, plan.data_type) and not is_watched:
                raise ChangeRunning(f"{plan.path} got an integer that DOUBLE would round, or was changed meanwhile")
            return widened_to(series, plan.data_type)


def broken_watches(watched: Mapping[str, frozenset[str]], rows: DeviceRows) -> Iterator[tuple[str, str]]:
    """Yield the device and measurement of each series in `watched` that gets an integer which DOUBLE would round.

    `watched` has, by device, the measurements that are being widened to DOUBLE.
    """
    for name in sorted(set[str]().union(*filter(None, map(watched.get, rows.devices)))):
        column = rows.columns.get((name, DataType.INT64))
        if column is None:
            continue
        positions = np.flatnonzero(are_rounded(column))
        for place in np.unique(rows.ends.searchsorted(positions, "right")).tolist():
            if name in watched.get(rows.devices[place], ()):
                yield rows.devices[place], name
