"""Aggregates over the series of a store."""

import asyncio
from functools import partial

from iotdb_cluster.server.query.aggregate.aggregators import LAST_FUNCTIONS, stored_aggregator
from iotdb_cluster.server.query.aggregate.local_aggregator import LocalAggregator
from iotdb_cluster.server.query.aggregate.local_series import LocalSeries, WantedSeries
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.remote.calls import WindowsOfSeries
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.server.query.local_series import GUARD, path_of, within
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


def aggregated(store, types, functions, bounds=EVER, windows=None, *, together=True):
    """For each series and function, the results of the windows that have points."""
    wanted = [
        WantedSeries(at, *split_series(path), kind, frozenset(functions) - ({Function.SUM} if kind is T else set()))
        for at, (path, kind) in enumerate(types.items())
    ]
    series, only_last, grid = LocalSeries(wanted), windows is None and functions == LAST_FUNCTIONS, Grid.of(windows)

    def single(at):
        one = WindowsOfSeries(path_of(wanted[at]), wanted[at].data_type, within(*bounds), wanted[at].functions)
        read, last_point = partial(store.open_series, one.path), partial(store.last_point, one.path, one.data_type)
        return stored_aggregator(one, at, windows, read, last_point, GUARD)

    begin = partial(store.open_devices, series.devices, len(wanted))
    many = LocalAggregator(begin, series, bounds, single, GUARD, only_last=only_last)
    found = {}
    for each in [many] if together else map(single, series.positions):
        found |= asyncio.run(each.aggregate(grid))
        each.close()
    return {
        (path_of(one), function): found[at].result(function).values[found[at].alone.count > 0].tolist()
        for at, one in enumerate(wanted)
        for function in one.functions
    }
