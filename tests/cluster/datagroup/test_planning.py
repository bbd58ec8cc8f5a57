"""What a leader enters into its log for a plan."""

import struct
from dataclasses import replace

import pytest

from iotdb_cluster.cluster.datagroup.planning.plans import Planner, check_target
from iotdb_cluster.columns.blocks import packed_texts
from iotdb_cluster.errors import (
    BlockMustBeSplit,
    PathIllegal,
    PathNotFound,
    RequestError,
    StorageGroupUnknown,
    Unsupported,
    ValueRefused,
)
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.timeseries.schema.tree import device_kinds
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.plans import (
    BlockListPlan,
    BlockPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    InsertPlan,
    PlanKind,
    SetStorageGroupPlan,
    TabletPlan,
)
from iotdb_cluster.types.schema import DataType, Measurement
from tests.storage.timeseries.timeseries_model import block as block_plan
from tests.storage.timeseries.timeseries_model import rows_in

DEVICE = "root.sg.d"
KNOWN = {"b": DataType.BOOLEAN, "i": DataType.INT32}


def planner(*, auto_create=True, holds=True, database="root.sg"):
    schema = {name: Measurement(name, data_type) for name, data_type in KNOWN.items()}
    return Planner(
        known_series=lambda devices: device_kinds([schema if each == DEVICE else {} for each in devices]),
        holds_database=lambda path: holds,
        matches=lambda pattern: pattern == DEVICE,
        database_of=lambda path: database,
        auto_create=auto_create,
    )


def row(device=DEVICE, **values):
    return InsertPlan(1, device, tuple(values), tuple(values.values()))


def prepared(*plans, **knowing):
    """The plans that are proposed, and what became of each of the given ones."""
    found = planner(**knowing).prepare([encode_plan(plan) for plan in plans])
    return found.plans, found.results


def created(name, data_type, device=DEVICE):
    return (f"{device}.{name}", data_type)


def made_of(plans):
    """The series that are created, in order."""
    return [
        (f"{device}.{each.name}", each.data_type)
        for plan in plans
        if isinstance(plan, CreateSeriesPlan)
        for device in plan.devices
        for each in plan.measurements
    ]


def test_a_row_of_known_series_goes_as_it_came():
    plan = row(b="true", i="x")
    found = replace(planner(), has_series=lambda _: True).prepare([encode_plan(plan)])
    assert ([plan], [0]) == (found.plans, found.results)


def test_unknown_series_are_created_in_front_of_their_row():
    plan = row(b="true", x="1.5", i="1", y="'t'")
    plans, own = prepared(plan)
    assert [created("x", DataType.DOUBLE), created("y", DataType.TEXT)] == made_of(plans)
    assert ([plan], [1]) == (plans[1:], own)


def test_a_name_that_comes_twice_in_a_row_is_created_once():
    plan = InsertPlan(1, DEVICE, ("x", "x"), ("1", "2"))
    assert [created("x", DataType.INT64)] == made_of(prepared(plan)[0])


@pytest.mark.parametrize("values", [{"x": "1", "y": "odd"}, {"x": "1", "i": "odd"}, {"x": "1", "b": "2"}])
def test_for_a_row_that_would_be_refused_nothing_is_created(values):
    plans, own = prepared(row(**values))
    assert [] == plans
    assert isinstance(own[0], ValueRefused)


def test_a_measurement_of_several_nodes_creates_nothing():
    """Its series would be another device's, and the row, which looks in its own, would be refused all the same."""
    tablet = TabletPlan(DEVICE, ("deep.er",), (DataType.FLOAT,), 1, bytes(8), (bytes(4),))
    plans, own = prepared(InsertPlan(1, DEVICE, ("deep.er",), ("1",)), tablet)
    assert ([], [PathIllegal] * 2) == (plans, [type(each) for each in own])
    plans, _ = prepared(InsertPlan(1, DEVICE, ("`deep.er`",), ("1",)))
    assert [created("`deep.er`", DataType.INT64)] == made_of(plans)


def test_values_that_are_missing_or_too_many_create_nothing():
    plans, own = prepared(
        InsertPlan(1, DEVICE, ("x", "y"), ("1",)),
        InsertPlan(1, DEVICE, ("x",), ("1", "2")),
        InsertPlan(1, DEVICE, ("x",), (None,)),
        InsertPlan(1, DEVICE, (None, "x"), ("1", "1")),
        InsertPlan(1, None, ("x",), ("1",)),
    )
    assert [] == plans
    assert [ValueRefused] * 5 == [type(each) for each in own]


def test_a_tablet_creates_series_of_the_types_it_gives():
    tablet = TabletPlan(DEVICE, ("x", "i"), (DataType.FLOAT, DataType.INT32), 1, bytes(8), (bytes(4), bytes(4)))
    assert [created("x", DataType.FLOAT)] == made_of(prepared(tablet)[0])
    wrong = TabletPlan(DEVICE, ("x", "i"), (DataType.FLOAT, DataType.FLOAT), 1, bytes(8), (bytes(4), bytes(4)))
    plans, own = prepared(wrong)
    assert ([], ValueRefused) == (plans, type(own[0]))


def test_a_tablet_goes_into_the_log_as_a_block():
    times, first, last = struct.pack(">2q", 5, 6), struct.pack(">2i", 1, 2), struct.pack(">2i", 3, 4)
    (plan,), _ = prepared(TabletPlan(DEVICE, ("i", "i"), (DataType.INT32,) * 2, 2, times, (first, last)))
    assert [(DEVICE, 5, {("i", DataType.INT32): 3}), (DEVICE, 6, {("i", DataType.INT32): 4})] == list(rows_in(plan))


def test_a_tablet_without_rows_succeeds_and_creates_no_series():
    plans, own = prepared(TabletPlan(DEVICE, ("x",), (DataType.INT32,), 0, b"", (b"",)))
    assert ([CreateSeriesPlan("root.sg", (DEVICE,), ())], [0]) == (plans, own)


def test_series_are_never_created_without_a_database_that_the_leader_learns_meanwhile():
    answers = iter([None])
    learning = replace(planner(holds=False), database_of=lambda path: next(answers, "root.sg"))
    first = learning.prepare([encode_plan(row(x="1"))])
    assert ([], True) == (first.plans, first.may_be_behind())
    _, creation, _ = learning.prepare([encode_plan(row(x="1"))]).plans
    assert "root.sg" == creation.database


def test_a_database_is_opened_once_in_front_of_the_first_series():
    plans, _ = prepared(row(x="1"), row("root.sg.e", x="1"), holds=False)
    assert [SetStorageGroupPlan("root.sg")] == [plan for plan in plans if isinstance(plan, SetStorageGroupPlan)]
    assert SetStorageGroupPlan("root.sg") == plans[0]


def test_without_auto_create_only_known_series_are_written():
    _, own = prepared(row(x="1"), row(x="odd"), row(i="1"), auto_create=False)
    assert [PathNotFound, PathNotFound, int] == [type(each) for each in own]


@pytest.mark.parametrize(
    ("plan", "error"),
    [
        (row("root.sg.e", **{"a*b": "1"}), PathIllegal),
        (row("nowhere", x="1"), PathIllegal),
        (CreateTimeseriesPlan("root.*.s", DataType.INT32, 0, 0), PathIllegal),
        (DeletePlan(1, "root.other"), PathNotFound),
        (DeletePlan(1, "other"), PathIllegal),
        (SetStorageGroupPlan("root.sg"), Unsupported),
    ],
)
def test_what_has_no_place_in_the_log_is_refused(plan, error):
    plans, own = prepared(plan)
    assert [] == plans
    assert error is type(own[0])


def test_a_series_without_a_database_is_refused():
    assert StorageGroupUnknown is type(prepared(row(x="1"), database=None)[1][0])


def test_bytes_that_are_no_plan_are_refused_and_the_others_go_on():
    found = planner().prepare([b"", b"\xff", encode_plan(row(i="1"))])
    assert [True, True, False] == [isinstance(each, RequestError) for each in found.results]


@pytest.mark.parametrize("kind", [kind for kind in PlanKind if kind < PlanKind.NODE_STARTED])
def test_the_target_of_every_plan_is_checked_however_long_it_is(kind):
    with pytest.raises(PathIllegal):
        check_target(kind, "root." + "a." * 1_000_000)


def test_a_plan_that_no_follower_could_receive_is_refused_alone():
    long = encode_plan(row(b="true", i="7" * 100))
    found = replace(planner(), entry_max_bytes=100).prepare([long, encode_plan(row(i="7"))])
    assert isinstance(found.results[0], RequestError)
    assert ([row(i="7")], 0) == (found.plans, found.results[1])


def test_a_converted_block_keeps_only_the_bytes_of_its_entry_in_memory():
    """It stays in memory until the next flush. The request is three times as large."""
    texts = BlockColumn("s", None, packed_texts([b"1.25", b"2.5"]), None)
    block = Block((DEVICE,), (2).to_bytes(4, "little"), bytes(16), (texts,))
    found = planner().prepare([encode_plan(BlockPlan("root.sg", block))])
    plan, body = found.plans[-1], found.payloads[-1].body
    assert isinstance(plan, BlockPlan)
    assert all(data.obj is body for data in (plan.block.times, *(column.values for column in plan.block.columns)))


@pytest.mark.parametrize(("entry_max_bytes", "is_taken"), [(1_000, True), (10, False)])
def test_a_block_for_several_databases_needs_one_entry(entry_max_bytes, is_taken):
    plan = encode_plan(block_plan("root", [(DEVICE, 1, {("i", DataType.INT32): 1})]))
    found = replace(planner(), entry_max_bytes=entry_max_bytes).prepare([plan])
    assert ([plan] if is_taken else []) == [payload.body for payload in found.payloads]
    assert is_taken != isinstance(found.results[0], StorageGroupUnknown)


def block_list(database, *cells):
    blocks = [block_plan(database, [(DEVICE, 1, each)]).block for each in cells]
    return encode_plan(BlockListPlan(database, tuple(blocks)))


OF_KNOWN = {("i", DataType.INT32): 1}
OF_NEW = {("new", DataType.DOUBLE): 1.5}
OF_WRONG_TYPE = {("b", DataType.TEXT): b"text"}


def test_a_list_of_blocks_follows_the_entries_that_create_its_series():
    plan = block_list("root.sg", OF_KNOWN, OF_NEW)
    found = planner().prepare([plan])
    assert [created("new", DataType.DOUBLE)] == made_of(found.plans)
    assert ([1], plan) == (found.results, found.payloads[1].body)


@pytest.mark.parametrize(
    ("database", "cells", "entry_max_bytes"),
    [
        ("root.sg", OF_NEW, 100),
        ("root.sg", OF_WRONG_TYPE, 1_000),
        ("root", OF_NEW, 1_000),
    ],
    ids=["too large", "a refused row", "a new series in several databases"],
)
def test_a_list_of_blocks_that_cannot_be_logged_whole_has_no_effect(database, cells, entry_max_bytes):
    plan = block_list(database, OF_KNOWN, cells)
    found = replace(planner(), entry_max_bytes=entry_max_bytes).prepare([plan])
    assert ([], [BlockMustBeSplit]) == (found.payloads, list(map(type, found.results)))
