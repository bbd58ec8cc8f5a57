"""What a leader makes of a block of texts: typed values, the series that are missing, and refusals row by row."""

import math
from dataclasses import replace

import numpy as np
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from iotdb_cluster.cluster.datagroup.planning.block_planning import BlockPlanner, _parents_first, mistyped_rows
from iotdb_cluster.columns.blocks import block_column, packed_texts, rows_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import array_of, converted
from iotdb_cluster.errors import MalformedInput, PathIllegal, PathNotFound, RowsNotWritten, ValueRefused, WrongType
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.schema.tree import device_kinds
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.write_rules import CURRENT_WRITES, EXACT_TEXT_WRITES, V2020_WRITES
from tests.counting import calls_in
from tests.storage.timeseries.timeseries_model import rows_in

B, I, L, F, D, T = DataType  # noqa: E741


def texts(*rows):
    """A block of rows, each a device with its texts by measurement; times count up."""
    devices = sorted({device for device, _ in rows})
    ends = np.cumsum([sum(each == device for each, _ in rows) for device in devices], dtype="<i4")
    columns = []
    for name in sorted({name for _, cells in rows for name in cells}):
        present = [name in cells for _, cells in rows]
        values = packed_texts([cells.get(name, "").encode() for _, cells in rows])
        bits = None if all(present) else np.packbits(present, bitorder="little").tobytes()
        columns.append(BlockColumn(name, None, values, bits))
    return BlockPlan(
        "root.sg", Block(tuple(devices), ends.tobytes(), np.arange(len(rows), dtype="<i8").tobytes(), tuple(columns))
    )


def series(**types):
    return {name: Measurement(name, data_type) for name, data_type in types.items()}


def prepared(plan, *known, auto_create=True):
    kinds = device_kinds(known or [{}] * len(plan.block.devices))
    return BlockPlanner(plan, kinds, auto_create=auto_create).prepare()


def created(found):
    return {
        device: {each.name: each.data_type for each in creation.measurements}
        for creation in found.creations
        for device in creation.devices
    }


def test_texts_get_the_types_of_their_series_though_they_differ_from_device_to_device():
    plan = texts(("root.sg.a", {"s": "20"}), ("root.sg.b", {"s": "20"}), ("root.sg.c", {"s": "'20'"}))
    found = prepared(plan, series(s=L), series(s=D), series(s=T))
    assert () == found.creations + found.refusals
    assert [{("s", L): 20}, {("s", D): 20.0}, {("s", T): b"20"}] == [cells for _, _, cells in rows_in(found.plan)]


TEXTS = st.sampled_from(
    ["1", "-7", "2.5", "20.0", "1e3", "NaN", "1_0", " 1", "٣", "", "true", "'é'", "'" + "x" * 300 + "'"]
)
TYPES = st.fixed_dictionaries({name: st.sampled_from(DataType) for name in "stu"})


@given(
    rows=st.lists(
        st.tuples(st.sampled_from("abc"), st.dictionaries(st.sampled_from("stu"), TEXTS, min_size=1)), min_size=1
    ),
    types=st.lists(TYPES, min_size=1, max_size=3),
)
@example(rows=[("a", dict.fromkeys("stu", "1.5")), ("b", dict.fromkeys("stu", "2"))], types=[{"s": D, "t": D, "u": F}])
def test_each_text_of_a_block_becomes_what_it_is_alone(rows, types):
    rows = [(f"root.sg.{device}", cells) for device, cells in sorted(rows, key=lambda row: row[0])]
    devices = sorted({device for device, _ in rows})
    series_of = {device: types[at % len(types)] for at, device in enumerate(devices)}
    expected, refused = {}, set()
    for row, (device, cells) in enumerate(rows):
        own = series_of[device]
        try:
            values = [array_of([converted(text, own[name], name)], own[name]).tolist() for name, text in cells.items()]
            expected[device, row] = {(name, own[name]): value for name, (value,) in zip(cells, values, strict=True)}
        except ValueRefused:
            refused.add(row)
    found = prepared(texts(*rows), *[series(**series_of[device]) for device in devices])
    kept = {} if found.plan is None else {(device, row): cells for device, row, cells in rows_in(found.plan)}
    assert {place: repr(sorted(cells.items())) for place, cells in expected.items()} == {
        place: repr(sorted(cells.items())) for place, cells in kept.items()
    }
    assert refused == {row for _, positions in found.refusals for row in positions.tolist()}


def test_new_series_get_the_type_that_the_first_text_of_their_device_tells():
    plan = texts(
        ("root.sg.a", {"s": "1", "t": "true"}),
        ("root.sg.a", {"s": "2", "t": "false"}),
        ("root.sg.b", {"s": "1.5"}),
        ("root.sg.b", {"s": "2", "t": "'x'"}),
    )
    found = prepared(plan)
    assert {"root.sg.a": {"s": L, "t": B}, "root.sg.b": {"s": D, "t": T}} == created(found)
    assert [1, 2, 1.5, 2.0] == [cells.get(("s", L), cells.get(("s", D))) for _, _, cells in rows_in(found.plan)]
    assert () == found.refusals


@pytest.mark.parametrize(("text", "data_type"), [("1", L), ("-7", L), ("1.5", D), ("1e5", D), ("5.", D)])
def test_a_fleet_of_new_devices_is_one_creation(text, data_type):
    plan = texts(*((f"root.sg.d{number}", {"s": text, "t": text}) for number in range(5)))
    found = prepared(plan)
    assert 1 == len(found.creations)
    assert {f"root.sg.d{number}": {"s": data_type, "t": data_type} for number in range(5)} == created(found)


def test_a_bad_text_refuses_its_row_alone_and_creates_nothing_for_it():
    plan = texts(
        ("root.sg.a", {"s": "1"}), ("root.sg.a", {"s": "odd"}), ("root.sg.b", {"s": "odd"}), ("root.sg.c", {"s": "3"})
    )
    found = prepared(plan, series(s=L), {}, {})
    assert {"root.sg.c": {"s": L}} == created(found)
    assert [("root.sg.a", 0), ("root.sg.c", 3)] == [(device, time) for device, time, _ in rows_in(found.plan)]
    outcome = found.outcome(None)
    assert isinstance(outcome, RowsNotWritten)
    assert [1, 2] == sorted(row for error, rows in outcome.refusals for row in rows)
    assert all(isinstance(error, ValueRefused) for error, _ in outcome.refusals)


def test_what_was_refused_behind_the_log_keeps_its_place_in_the_request():
    plan = texts(("root.sg.a", {"s": "odd"}), ("root.sg.a", {"s": "1"}), ("root.sg.b", {"s": "2"}))
    found = prepared(plan, series(s=L), series(s=L))
    outcome = found.outcome(RowsNotWritten([(PathNotFound("gone"), [1])]))
    assert [(ValueRefused, [0]), (PathNotFound, [2])] == [(type(error), rows) for error, rows in outcome.refusals]
    everything = PathNotFound("the database is gone")
    assert everything is found.outcome(everything)


@pytest.mark.parametrize(
    ("device", "name", "auto_create", "error"),
    [
        ("root.sg.a", "s", False, PathNotFound),
        ("root.sg.a", "deep.er", True, PathIllegal),
        ("root.sg.*", "s", True, PathIllegal),
    ],
)
def test_rows_whose_series_can_not_be_created_are_refused(device, name, auto_create, error):
    plan = texts((device, {name: "1"}), ("root.sg.known", {"s": "2"}))
    found = prepared(plan, {}, series(s=L), auto_create=auto_create)
    assert () == found.creations
    assert ["root.sg.known"] == list(found.plan.block.devices)
    assert [(error, [0])] == [(type(refusal), rows.tolist()) for refusal, rows in found.refusals]


def test_a_measurement_that_can_not_be_created_refuses_only_rows_that_have_it():
    found = prepared(texts(("root.sg.a", {"s": "1"}), ("root.sg.a", {"": "2", "s": "2"}), ("root.sg.a", {"t": "3"})))
    assert {"root.sg.a": {"s": L, "t": L}} == created(found)
    assert [0, 2] == [time for _, time, _ in rows_in(found.plan)]
    assert [(PathIllegal, [1])] == [(type(refusal), rows.tolist()) for refusal, rows in found.refusals]


def test_a_typed_block_of_known_series_goes_as_it_came():
    typed = prepared(texts(("root.sg.a", {"s": "1"}))).plan
    found = prepared(typed, series(s=L))
    assert (typed.block, False) == (found.plan.block, found.is_changed)
    assert len(rows_of(found.plan.block)) == 1


def typed(*rows, rules=V2020_WRITES, props=()):
    """A block of rows, each a device with its typed values by measurement; times count up."""
    devices = sorted({device for device, _ in rows})
    ends = np.cumsum([sum(each == device for each, _ in rows) for device in devices], dtype="<i4")
    columns = []
    for name, data_type in sorted({(name, cell[0]) for _, cells in rows for name, cell in cells.items()}):
        given = [cells.get(name, (None, None)) for _, cells in rows]
        present = np.array([own is data_type for own, _ in given])
        values = [value if own is data_type else b"" if data_type is T else 0 for own, value in given]
        column = block_column(name, data_type, Column(array_of(values, data_type), present))
        columns.append(replace(column, props=props))
    times = np.arange(len(rows), dtype="<i8").tobytes()
    return BlockPlan("root.sg", Block(tuple(devices), ends.tobytes(), times, tuple(columns), rules))


@pytest.mark.parametrize(
    ("given", "taken_by"),
    [((B, True), {B}), ((I, 7), {I, L, F, D}), ((L, 7), {L, D}), ((F, 7.5), {F, D}), ((D, 7.5), {D}), ((T, b"7"), {T})],
)
def test_typed_values_are_converted_for_the_series_that_take_them_in_iotdb(given, taken_by):
    for data_type in (B, I, L, F, D, T):
        found = prepared(typed(("root.sg.a", {"s": given}), rules=CURRENT_WRITES), series(s=data_type))
        if data_type in taken_by:
            ((_, _, cells),) = rows_in(found.plan)
            assert {("s", data_type): given[1]} == cells
            assert () == found.refusals + found.creations
        else:
            assert (None, [WrongType]) == (found.plan, [type(error) for error, _ in found.refusals])


def test_numbers_are_converted_for_series_of_a_narrower_type_if_they_fit():
    numbers = [1.0, 3.5, math.nan, math.inf, -(2.0**53), 2.0**54, -(2.0**31), 2.0**31, 1e300]
    rows = [("root.sg.a", {"s": (D, number)}) for number in numbers]
    for data_type, taken in ((B, {0}), (L, {0, 4, 6, 7}), (I, {0, 6}), (F, set(range(8)))):
        found = prepared(typed(*rows), series(s=data_type))
        written = {time: cells["s", data_type] for _, time, cells in rows_in(found.plan)}
        kind = {B: bool, I: int, L: int, F: float}[data_type]
        assert repr({time: kind(numbers[time]) for time in taken}) == repr(written)
        assert set(range(9)) - taken == {row for _, rows in found.refusals for row in rows.tolist()}


def test_a_value_of_a_wrong_type_is_refused_with_its_row_or_alone():
    rows = [
        ("root.sg.a", {"s": (L, 1), "t": (L, 2)}),
        ("root.sg.a", {"t": (L, 3)}),
        ("root.sg.b", {"s": (L, 4)}),
        ("root.sg.c", {"s": (L, 5)}),
    ]
    known = (series(s=T, t=L), series(s=B), {})
    whole, divided = (prepared(typed(*rows, rules=each), *known) for each in (V2020_WRITES, CURRENT_WRITES))
    assert [1, 3] == [time for _, time, _ in rows_in(whole.plan)]
    assert [(0, {("t", L): 2}), (1, {("t", L): 3}), (3, {("s", L): 5})] == [row[1:] for row in rows_in(divided.plan)]
    for found in (whole, divided):
        assert {"root.sg.c": {"s": L}} == created(found)
        refused = {row: error.message for error, rows in found.outcome(None).refusals for row in rows}
        assert {0: "root.sg.a.s is TEXT", 2: "root.sg.b.s is BOOLEAN"} == {
            row: message.removesuffix(": a value of type INT64 does not fit") for row, message in refused.items()
        }


def test_the_first_value_of_a_device_decides_the_type_of_a_new_series():
    rows = [("root.sg.a", {"s": (D, 1.5)}), ("root.sg.a", {"s": (I, 2)}), ("root.sg.b", {"s": (I, 3)})]
    found = prepared(typed(*rows))
    assert {"root.sg.a": {"s": D}, "root.sg.b": {"s": I}} == created(found)
    assert [{("s", D): 1.5}, {("s", D): 2.0}, {("s", I): 3}] == [cells for _, _, cells in rows_in(found.plan)]
    refused = prepared(typed(*reversed(rows[:2])))
    assert [[1]] == [positions.tolist() for _, positions in refused.refusals]


def test_new_series_have_the_properties_of_their_column():
    (creation,) = prepared(typed(("root.sg.a", {"s": (I, 1)}), props=(("aligned", "true"),))).creations
    assert (("aligned", "true"),) == creation.measurements[0].props


def test_rows_that_were_prepared_for_another_type_are_entered_again():
    plan = texts(("root.sg.a", {"s": "odd"}), ("root.sg.b", {"s": "20", "t": "1"}))
    found = prepared(plan, series(s=L), {})
    late = RowsNotWritten([(WrongType("root.sg.b.s is DOUBLE"), [0])])
    assert [1] == mistyped_rows(found, late)
    assert [] == mistyped_rows(found, None)


@pytest.mark.slow
def test_the_cost_of_a_row_grows_no_faster_than_its_measurements():
    def calls(count):
        plan = texts(("root.sg.a", {f"s{number}": "1.5" for number in range(count)}))
        return calls_in(lambda: prepared(plan))

    assert calls(2_000) < 12 * calls(200)


def test_the_rules_for_exact_texts_cannot_reach_the_log():
    typed = Block(("root.sg.d",), (1).to_bytes(4, "little"), bytes(8), (BlockColumn("s", L, bytes(8)),))
    assert decode_plan(encode_plan(BlockPlan("root.sg", typed)))
    with pytest.raises(MalformedInput, match="rules 2"):
        decode_plan(encode_plan(BlockPlan("root.sg", replace(typed, rules=EXACT_TEXT_WRITES))))


def test_ordering_new_devices_takes_no_call_for_each_of_their_levels():
    def calls(depth):
        devices = [f"root.sg.d{number}{'.l' * depth}" for number in range(10)]
        return calls_in(lambda: list(_parents_first(devices, {"s"})))

    assert calls(1) == calls(60)
