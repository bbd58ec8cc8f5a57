"""Changes that apply only if their series were not written since a watch began."""

import pytest

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.storage.timeseries.watches import WATCHES_MAX, WRITTEN_MAX, WatchEnded, WrittenMeanwhile
from iotdb_cluster.types.plans import (
    ChangePropertiesPlan,
    CreateSeriesPlan,
    DeletePlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    InsertPlan,
    WatchedBlockPlan,
    WatchPlan,
    WatchStep,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.schema import DataType, Measurement
from tests.storage.timeseries.timeseries_model import block, create, read_all, sparse_block

INT32 = DataType.INT32
DATABASE, PUMP, QUOTED = "root.sg", "root.sg.pump", "root.sg.`a.b`"
DEVICES = (QUOTED, "root.sg.oven", PUMP, f"{PUMP}.motor", f"{PUMP}2")


@pytest.fixture
def plant(bench):
    for device in DEVICES:
        bench.device(device, v=INT32, w=INT32)
    bench.write(rows(*((device, 1, "v") for device in DEVICES)))
    return bench


def cells(points):
    return [(device, time, {(name, INT32): time}) for device, time, name in sorted(points)]


def rows(*points):
    return block(DATABASE, cells(points))


def begin(*paths, token="t", step=WatchStep.BEGIN, **times):
    return WatchPlan(DATABASE, step, token, paths, **times)


def is_deleted(plant, path, token="t"):
    try:
        plant.write(DeleteTimeseriesPlan(path, watch=token))
    except WrittenMeanwhile:
        assert plant.store.schema.has_match(path)
        return False
    assert not plant.store.schema.has_match(path)
    return True


WRITES = {
    "row": lambda device, time, name: InsertPlan(time, device, (name,), ("7",)),
    "block": lambda *point: rows(point, ("root.sg.oven", 5, "v"), ("root.sg.oven", 5_000, "w")),
    "sparse": lambda *point: sparse_block(DATABASE, cells([point, ("root.sg.oven", 5, "v")])),
}


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize(
    ("watched", "point", "is_noted"),
    [
        (PUMP, (PUMP, 5, "w"), True),
        (PUMP, (f"{PUMP}.motor", 9, "v"), True),
        (PUMP, (f"{PUMP}2", 5, "v"), False),
        (PUMP, (PUMP, 4, "v"), False),
        (PUMP, (PUMP, 10, "v"), False),
        (f"{PUMP}.v", (PUMP, 5, "v"), True),
        (f"{PUMP}.v", (PUMP, 5, "w"), False),
        (f"{PUMP}.v", (f"{PUMP}.motor", 5, "v"), False),
        (QUOTED, (QUOTED, 5, "v"), True),
        (DATABASE, (QUOTED, 5, "v"), True),
    ],
)
def test_only_a_write_to_the_watched_series_and_times_refuses_the_delete(plant, write, watched, point, is_noted):
    plant.write(begin(watched, first=5, last=9), WRITES[write](*point))
    assert is_deleted(plant, watched) != is_noted


@pytest.mark.parametrize(
    ("change", "is_noted"),
    [
        (create(f"{PUMP}.new.x", INT32), True),
        (ChangePropertiesPlan(f"{PUMP}.v", (), (("alias", "a"),)), True),
        (WidenPlan(f"{PUMP}.v", DataType.INT64, WidenStep.FINISH, ""), True),
        (create("root.sg.oven.x", INT32), False),
        (DeletePlan(1, f"{PUMP}.v"), False),
        (ExpirePlan(DATABASE, 1), False),
    ],
)
def test_changed_series_count_as_written_but_deleted_points_do_not(plant, change, is_noted):
    plant.write(begin(PUMP), change)
    assert is_deleted(plant, PUMP) != is_noted


def test_watches_outlast_a_restart_with_what_they_have_seen(plant):
    plant.write(begin(PUMP), begin(QUOTED, token="quiet"), begin(f"{PUMP}2", token="later"), rows((PUMP, 2, "v")))
    plant.flush()
    plant.reopen()
    plant.write(begin(PUMP), rows((f"{PUMP}2", 2, "v")))
    assert not is_deleted(plant, PUMP)
    assert not is_deleted(plant, f"{PUMP}2", "later")
    assert is_deleted(plant, QUOTED, "quiet")


def test_a_watched_block_overwrites_nothing_that_came_since(plant):
    plant.write(begin(PUMP, QUOTED), InsertPlan(2, PUMP, ("v",), ("7",)))
    with pytest.raises(WrittenMeanwhile, match=PUMP):
        plant.write(WatchedBlockPlan(DATABASE, rows((PUMP, 2, "v")).block, "t"))
    plant.write(WatchedBlockPlan(DATABASE, rows((QUOTED, 2, "v")).block, "t"))
    assert [(1, 1), (2, 7)] == read_all(plant.store, f"{PUMP}.v")
    assert [(1, 1), (2, 2)] == read_all(plant.store, f"{QUOTED}.v")


MANY = tuple(sorted(f"{PUMP}.d{number}" for number in range(WRITTEN_MAX + 1)))


@pytest.mark.parametrize(
    "ending",
    [
        [WatchPlan(DATABASE, WatchStep.END, "t")],
        [begin(f"{PUMP}.v", token="other", step=WatchStep.BEGIN_EXCLUSIVE)],
        [begin(DATABASE, token="other", step=WatchStep.BEGIN_EXCLUSIVE)],
        [begin(QUOTED, token=str(number)) for number in range(WATCHES_MAX)],
        [CreateSeriesPlan(DATABASE, MANY, (Measurement("v", INT32),))],
    ],
)
def test_a_watch_that_has_ended_refuses_the_delete(plant, ending):
    plant.write(begin(PUMP), *ending)
    with pytest.raises(WatchEnded):
        plant.write(DeleteTimeseriesPlan(PUMP, watch="t"))


def test_an_exclusive_watch_spares_those_on_other_series(plant):
    plant.write(begin(PUMP), begin(f"{PUMP}2", token="other", step=WatchStep.BEGIN_EXCLUSIVE))
    assert is_deleted(plant, PUMP)


def test_only_an_empty_database_is_sealed_and_it_then_takes_no_series(plant):
    seal = WatchPlan(DATABASE, WatchStep.SEAL, "t")
    with pytest.raises(WrittenMeanwhile):
        plant.write(seal)
    plant.write(DeleteTimeseriesPlan(DATABASE), seal)
    plant.flush()
    plant.reopen()
    creations = create(f"{PUMP}.v", INT32), CreateSeriesPlan(DATABASE, (QUOTED,), (Measurement("v", INT32),))
    for creation in creations:
        with pytest.raises(ChangeRunning, match="about to be dropped"):
            plant.write(creation)
    plant.write(WatchPlan(DATABASE, WatchStep.END, "t"), *creations)
