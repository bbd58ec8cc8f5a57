"""How a store checks that the series of an insert exist, and what it remembers of that."""

import gc
from dataclasses import replace

import pytest

from iotdb_cluster.errors import RowsNotWritten
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.schema.templates import Template
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.block import BlockColumn
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import (
    ChangePropertiesPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    InsertPlan,
    SetStorageGroupPlan,
)
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Measurement
from tests.storage.timeseries.timeseries_model import block

ROW = InsertPlan(1, "root.g.d", ("once",), ("1.5",))
BLOCK = block("root.g", [("root.g.d", 1, {("once", DataType.DOUBLE): 1.5})])
BLOCK_OF_OTHER_TYPE = block("root.g", [("root.g.d", 1, {("once", DataType.INT64): 1})])


@pytest.fixture
def apply(tmp_path):
    """Applies plans in a new store with the series root.g.d.once; `apply.store` is the store."""
    disk = RealDisk(tmp_path)
    store = GroupStore.open(disk, "data", StoreSettings(), lambda work: work())

    def applied(*plans):
        for plan in plans:
            store.apply(EntryId(1, store.applied.index + 1), plan)

    applied.store = store
    applied(
        SetStorageGroupPlan("root.g"),
        CreateTimeseriesPlan("root.g.d.once", DataType.DOUBLE, Encoding.GORILLA, Compression.SNAPPY),
    )
    yield applied
    disk.close()


@pytest.mark.parametrize("plan", [ROW, BLOCK], ids=["row", "block"])
def test_an_insert_of_existing_series_is_known_before_and_after_it_is_applied(apply, plan):
    assert apply.store.schema.has_series(plan)
    apply(plan)
    assert apply.store.schema.has_series(plan)


def test_an_insert_of_other_types_is_not_known(apply):
    apply(BLOCK)
    assert not apply.store.schema.has_series(BLOCK_OF_OTHER_TYPE)


def test_a_block_with_texts_is_not_known_even_if_their_column_is_empty(apply):
    columns = (*BLOCK.block.columns, BlockColumn("later", None, bytes(4), bytes(1)))
    assert not apply.store.schema.has_series(replace(BLOCK, block=replace(BLOCK.block, columns=columns)))


def test_a_block_whose_series_are_missing_is_not_known(apply):
    with pytest.raises(RowsNotWritten):
        apply(BLOCK_OF_OTHER_TYPE)
    assert not apply.store.schema.has_series(BLOCK_OF_OTHER_TYPE)


@pytest.mark.parametrize("plan", [ROW, BLOCK], ids=["row", "block"])
def test_nothing_is_known_of_a_series_that_went(apply, plan):
    apply(plan, DeleteTimeseriesPlan("root.g.d.once"))
    assert not apply.store.schema.has_series(plan)


def test_a_block_that_fills_cells_which_were_empty_before_needs_their_series(apply):
    """Two requests created root.g.e.t at once, the other one with another type."""
    apply(
        CreateSeriesPlan("root.g", ("root.g.e", "root.g.f"), (Measurement("s", DataType.INT64),)),
        CreateSeriesPlan("root.g", ("root.g.f",), (Measurement("t", DataType.INT64),)),
    )
    s, t = ("s", DataType.INT64), ("t", DataType.INT64)
    filled = [("root.g.e", 2, {s: 2, t: 2}), ("root.g.f", 2, {s: 2, t: 2})]
    sparse = block("root.g", [("root.g.e", 1, {s: 1}), ("root.g.f", 1, {s: 1, t: 1})])
    assert (True, False) == (
        apply.store.schema.has_series(sparse),
        apply.store.schema.has_series(block("root.g", filled)),
    )
    apply(sparse)
    for other in (None, CreateSeriesPlan("root.g", ("root.g.e",), (Measurement("t", DataType.DOUBLE),))):
        apply(*([] if other is None else [other]))
        with pytest.raises(RowsNotWritten) as refused:
            apply(block("root.g", filled))
        assert [[0]] == [rows for _, rows in refused.value.refusals]
    apply(DeleteTimeseriesPlan("root.g.e.t"), CreateSeriesPlan("root.g", ("root.g.e",), (Measurement("t", t[1]),)))
    apply(block("root.g", filled))
    assert 2 == apply.store.reads.value_at("root.g.e.t", 2)


def test_the_series_of_devices_are_looked_up_again_after_each_change(apply):
    def types():
        kinds, kind_of = apply.store.schema.known_series(("root.g.d", "root.g.e"))
        return [{name: (each.data_type, each.props) for name, each in kinds[kind].items()} for kind in kind_of]

    once = {"once": (DataType.DOUBLE, ())}
    new = {"t": (DataType.INT64, ())}
    assert [once, {}] == types()
    apply(CreateSeriesPlan("root.g", ("root.g.d", "root.g.e"), (Measurement("t", DataType.INT64),)))
    assert [once | new, new] == types()
    apply(ChangePropertiesPlan("root.g.e.t", (), (("tag", "1"),)))
    assert [once | new, new] == types()
    apply(DeleteTimeseriesPlan("root.g.e.t"), DeleteTimeseriesPlan("root.g.d.once"))
    assert [new, {}] == types()
    apply(DeleteStorageGroupPlan("root.g"))
    assert [{}, {}] == types()


def test_a_device_whose_series_come_and_go_keeps_no_earlier_templates(apply):
    def templates():
        gc.collect()
        return sum(isinstance(each, Template) for each in gc.get_objects())

    before = templates()
    for number in range(50):
        apply(CreateSeriesPlan("root.g", ("root.g.d",), (Measurement("t", DataType.INT64),)))
        apply(ChangePropertiesPlan("root.g.d.t", (), (("tag", str(number)),)), DeleteTimeseriesPlan("root.g.d.t"))
    assert templates() <= before + 5


def test_blocks_share_the_names_of_their_devices(apply):
    """Those of a large fleet would take six times as much memory as its values."""
    s = ("s", DataType.INT64)
    apply(CreateSeriesPlan("root.g", ("root.g.e", "root.g.f"), (Measurement(*s),)))
    plans = [block("root.g", [("root.g.e", time, {s: 1}), ("root.g.f", time, {s: 1})]) for time in range(2)]
    # The bytes of large blocks are decoded each time, so their names are new ones.
    plans[1] = replace(plans[1], block=replace(plans[1].block, devices=(*plans[1].block.devices,)))
    assert plans[0].block.devices is not plans[1].block.devices
    apply(*plans)
    first, second = apply.store._state.databases["root.g"].active.blocks
    assert first.rows.devices is second.rows.devices


def test_devices_that_differ_only_in_tags_are_checked_together(apply):
    devices = tuple(f"root.g.d{number}" for number in range(5))
    for device in devices:
        apply(CreateSeriesPlan("root.g", (device,), (Measurement("s", DataType.INT64, props=(("tag:n", device),)),)))
    assert 1 == len(apply.store.schema.known_series(devices).kinds)
