"""A database refuses the results of continuous queries whose run began too early."""

from dataclasses import replace

import pytest

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.storage.timeseries.jobs.move_content import TranslatedMove
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan, RefuseEarlierRunsPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_rules import RESULT_WRITES, writes_of_run
from tests.storage.timeseries.timeseries_model import block, read_all

DATABASE, DEVICE = "root.sg", "root.sg.pump"

FORMS = {
    "block": lambda rows: BlockPlan(DATABASE, rows),
    "block of any databases": lambda rows: BlockPlan("root", rows),
    "list": lambda rows: BlockListPlan(DATABASE, (rows,)),
}


def result(time, rules):
    return replace(block(DATABASE, [(DEVICE, time, {("v", DataType.INT32): time})]).block, rules=rules)


@pytest.mark.parametrize("plan_of", FORMS.values(), ids=FORMS)
def test_only_runs_before_the_highest_index_are_refused(bench, plan_of):
    bench.device(DEVICE, v=DataType.INT32)
    bench.write(RefuseEarlierRunsPlan(DATABASE, 7), RefuseEarlierRunsPlan(DATABASE, 5))
    with pytest.raises(ChangeRunning, match="began at index 6"):
        bench.write(plan_of(result(1, writes_of_run(6))))
    bench.write(plan_of(result(2, writes_of_run(7))), plan_of(result(3, RESULT_WRITES)))
    assert [(2, 2), (3, 3)] == read_all(bench.store, f"{DEVICE}.v")


@pytest.mark.parametrize("indexes", [[7], [5, 7], [7, 5]])
def test_moves_keep_the_highest_index(indexes):
    state = StoreState()
    for index in indexes:
        state.install(TranslatedMove((DatabaseContent(DATABASE, least_run_index=index),), ()))
    assert 7 == state.databases[DATABASE].least_run_index
