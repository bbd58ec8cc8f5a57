"""A series costs what its own points cost, whatever else its device has in memory."""

from unittest.mock import patch

import pytest

from iotdb_cluster.storage.timeseries.memory import memtable
from iotdb_cluster.storage.timeseries.read import database_reader
from iotdb_cluster.types.devices import Aggregation, DeviceScan, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from tests.server.query.test_scan_clauses import answer_of
from tests.storage.timeseries.aggregates import I
from tests.storage.timeseries.timeseries_model import tablet

DEVICE = "root.sg.d"
RARE_TIMES = [3, 500, 999]
FIRST_TIME = Partial(PartialFunction.MIN_TIME, ("rare", I))


def scan_of_rare(**clauses):
    return DeviceScan([DEVICE], frozenset({"rare"}), LEAST_TIME, GREATEST_TIME, RowChoice.WITH_VALUES, **clauses)


@pytest.mark.parametrize("neighbour_count", [1, 5])
def test_the_rows_of_series_that_were_written_one_by_one_are_not_merged_for_another(bench, neighbour_count):
    neighbours = [f"s{number}" for number in range(neighbour_count)]
    bench.device(DEVICE, rare=I, **dict.fromkeys(neighbours, I))
    bench.write(tablet(DEVICE, {"rare": (I, [1, 1])}, RARE_TIMES[::2]))
    for name in neighbours:
        bench.write(tablet(DEVICE, {name: (I, [0] * 1_000)}, list(range(1_000))))
    answer_of(bench.store, scan_of_rare())  # The first read joins the blocks for all later ones.
    bench.write(tablet(DEVICE, {"rare": (I, [2, 2])}, RARE_TIMES[:2]))

    with patch.object(database_reader, "joined", side_effect=database_reader.joined) as merges:
        rows = answer_of(bench.store, scan_of_rare())
        ((_, _, cells),) = answer_of(bench.store, scan_of_rare(aggregation=Aggregation([0], (FIRST_TIME,))))

    assert [(3, 2), (500, 2), (999, 1)] == [(time, row["rare", I]) for _, time, row in rows]
    assert {FIRST_TIME.column: 3} == cells
    assert 4 == max(sum(map(len, call.args[0])) for call in merges.call_args_list)


def test_only_the_wanted_values_of_single_rows_become_arrays(bench):
    for device in (DEVICE, "root.sg.other"):
        bench.device(device, rare=I, s=I)
        bench.write(tablet(device, {"s": (I, [0])}, [1]))
        bench.write(tablet(device, {"s": (I, [0]), "rare": (I, [7])}, [2]))

    with patch.object(memtable, "arrays_of_rows", side_effect=memtable.arrays_of_rows) as conversions:
        assert [(DEVICE, 2, {("rare", I): 7})] == answer_of(bench.store, scan_of_rare())

    assert [[(7,)]] == [[row[3] for row in call.args[0]] for call in conversions.call_args_list]
