"""Aggregates over the series of a store."""

import asyncio

from iotdb_cluster.server.query.aggregate.scan_plan import WantedSeries
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.server.query.local_series import ByPoints, by_scans, path_of
from tests.storage.timeseries.timeseries_model import _ordered

I, D, T = DataType.INT32, DataType.DOUBLE, DataType.TEXT  # noqa: E741
EVER = (LEAST_TIME, GREATEST_TIME)
PLAIN = {
    Function.COUNT: len,
    Function.SUM: lambda points: sum(value for _, value in points),
    Function.MIN_TIME: lambda points: points[0][0],
    Function.MAX_TIME: lambda points: points[-1][0],
    Function.FIRST_VALUE: lambda points: points[0][1],
    Function.LAST_VALUE: lambda points: points[-1][1],
    Function.MIN_VALUE: lambda points: min((value for _, value in points), key=_ordered),
    Function.MAX_VALUE: lambda points: max((value for _, value in points), key=_ordered),
}


def aggregated(store, types, functions, bounds=EVER, windows=None, *, by_points=False):
    """For each series and function, the results of the windows that have points."""
    wanted = []
    for position, (path, kind) in enumerate(types.items()):
        device, name = split_series(path)
        own = frozenset(functions) - ({Function.SUM} if kind is T else set())
        wanted.append(WantedSeries(position, device, (name, kind), own))
    found = asyncio.run((ByPoints if by_points else by_scans)(store, wanted, bounds).aggregate(Grid.of(windows)))
    return {
        (path_of(one), function): found[at].result(function).values[found[at].alone.count > 0].tolist()
        for at, one in enumerate(wanted)
        for function in one.functions
    }
