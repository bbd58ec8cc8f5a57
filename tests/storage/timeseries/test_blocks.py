"""Rows of many devices as arrays: what comes back out of a block, and in which order."""

import itertools
from contextlib import suppress
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.blocks import (
    DeviceRows,
    MergedOrder,
    NumberArrays,
    block_of,
    joined,
    packed_texts,
    rows_of,
)
from iotdb_cluster.columns.buffer_parts import joined_parts
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.texts import Texts
from iotdb_cluster.columns.values import NATIVE, array_of, converted
from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.protocol.payloads.blocks import encode_block, encode_block_list
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import DataType, Encoding, Measurement
from tests.counting import lines_in
from tests.storage.timeseries.timeseries_model import device_rows

B, I, L, F, D, T = DataType  # noqa: E741
VALUES: dict[DataType, Any] = {
    B: st.booleans(),
    I: st.integers(-(2**31), 2**31 - 1),
    L: st.integers(-(2**63), 2**63 - 1),
    F: st.floats(width=32),
    D: st.floats(),
    T: st.binary(max_size=5),
}
KEYS = [("a", B), ("a", D), ("b", I), ("c", L), ("d", F), ("e", T)]

Row = tuple[str, int, dict[tuple[str, DataType], Any]]


def rows(keys: list[tuple[str, DataType]]) -> st.SearchStrategy[Row]:
    cells = st.fixed_dictionaries({}, optional={key: VALUES[key[1]] for key in keys}).filter(bool)
    return st.tuples(st.sampled_from(["root.sg", "root.sg.d", "root.sg.e", "root.sg.é"]), st.integers(-3, 3), cells)


PARTS = st.lists(
    st.lists(st.sampled_from(KEYS), min_size=1, unique=True).flatmap(
        lambda keys: st.lists(rows(keys), min_size=1, max_size=8)
    ),
    max_size=5,
)


def cells_of(part: DeviceRows) -> dict[tuple[str, int], dict[tuple[str, DataType], str]]:
    """By device and time what stands there; NaN equals NaN."""
    found: dict[tuple[str, int], dict[tuple[str, DataType], str]] = {}
    devices = np.repeat(np.array(part.devices, object), part.counts)
    for at, (device, time) in enumerate(zip(devices.tolist(), part.times.tolist(), strict=True)):
        here = found.setdefault((device, time), {})
        for key, column in part.columns.items():
            if column.valid is None or column.valid[at]:
                here[key] = repr(column.values[at : at + 1].tolist())
    return found


@pytest.mark.slow
@given(found=PARTS)
def test_joined_rows_hold_the_last_value_of_each_cell_in_order(found: list[list[Row]]) -> None:
    parts = [device_rows(each) for each in found]
    expected: dict[tuple[str, int], dict[tuple[str, DataType], str]] = {}
    for part in found:
        for device, time, cells in part:
            at = expected.setdefault((device, time), {})
            at |= {key: repr(array_of([value], key[1]).tolist()) for key, value in cells.items()}
    together = joined(parts)
    assert expected == cells_of(together)
    assert sorted(expected) == list(cells_of(together))
    assert len(expected) == len(together)


@pytest.mark.slow
@given(found=PARTS.filter(bool), low=st.integers(0, 40), count=st.integers(1, 40))
def test_a_range_and_a_choice_of_rows_are_what_they_are_among_all(found: list[list[Row]], low: int, count: int) -> None:
    parts = [device_rows(each) for each in found]
    together = joined(parts)
    everything = list(cells_of(together).items())
    low = min(low, len(together) - 1)
    high = min(low + count, len(together))
    assert dict(everything[low:high]) == cells_of(together.slice(low, high))
    assert dict(everything[low:high]) == cells_of(MergedOrder(parts).rows(low, high))
    keep = np.arange(len(together)) % 3 == 1
    assert dict(everything[1::3]) == cells_of(together.where(keep))


@given(found=PARTS.filter(bool))
def test_a_block_comes_back_as_it_was_sent(found: list[list[Row]]) -> None:
    part = device_rows(found[0])
    plan = decode_plan(encode_plan(BlockPlan("root.sg", block_of(part))))
    assert isinstance(plan, BlockPlan)
    assert cells_of(part) == cells_of(rows_of(plan.block))
    assert encode_plan(plan) == encode_plan(BlockPlan("root.sg", block_of(rows_of(plan.block))))


def test_fleets_that_write_in_turn_are_put_in_order() -> None:
    devices = tuple(f"root.sg.d{number}" for number in range(3))
    parts = [
        DeviceRows(
            devices, np.arange(1, 4, dtype=np.int32), np.full(3, time), {("s", D): Column(np.arange(3.0) + time * 10)}
        )
        for time in range(4)
    ]
    together = joined(parts)
    assert [0, 1, 2, 3] * 3 == together.times.tolist()
    assert [[0, 10, 20, 30], [1, 11, 21, 31], [2, 12, 22, 32]] == together.columns["s", D].values.reshape(3, 4).tolist()
    assert NATIVE[D] == together.columns["s", D].values.dtype


def test_tablets_that_come_in_turn_are_put_in_order_without_the_columns_that_they_lack() -> None:
    parts = [
        DeviceRows(
            (device,),
            np.array([2], np.int32),
            np.array([time, time + 1], ">i8"),
            {(name, D): Column(np.array([time, time + 0.5], ">f8")) for name in names},
        )
        for time, device, names in [(1, "b", "st"), (1, "a", "s"), (3, "b", "s"), (3, "a", "st")]
    ]
    together = joined(parts)
    assert (("a", "b"), [4, 8]) == (together.devices, together.ends.tolist())
    assert [1, 2, 3, 4] * 2 == together.times.tolist()
    assert [1, 1.5, 3, 3.5] * 2 == together.columns["s", D].values.tolist()
    half = together.columns["t", D]
    assert half.valid is not None
    assert [False, False, True, True, True, True, False, False] == half.valid.tolist()
    assert [3, 3.5, 1, 1.5] == half.values[half.valid].tolist()


TEXTS = st.one_of(
    st.sampled_from(
        ["1", "-7", "+3", "1.5", ".5", "5.", "1e3", "-", "", "NaN", "Infinity", "0x10", "1_0", " 1", "'x'"]
    ),
    st.sampled_from(["nan", "nan(1)", "inf", "-inf", "-NaN", "0X1f", "1e39", "1 ", "1" * 300, "0." + "3" * 300, "'é'"]),
    st.sampled_from(["true", "FALSE", "007", "1e999", "2147483648", "9223372036854775808", "٣", "16777217.0", "e"]),
    st.floats(allow_nan=False, allow_infinity=False).map(repr),
    st.integers(-(2**64), 2**64).map(str),
)


@given(texts=st.lists(st.none() | TEXTS, min_size=1, max_size=6), data_type=st.sampled_from(list(DataType)))
def test_a_column_of_texts_has_the_values_that_each_text_has_alone(
    texts: list[str | None], data_type: DataType
) -> None:
    present = None if None not in texts else np.packbits([text is not None for text in texts], bitorder="little")
    column = BlockColumn("s", None, packed_texts([(text or "").encode() for text in texts]), present)
    found, errors = Texts(column, len(texts)).converted(data_type)
    for row, text in enumerate(texts):
        has_value = found.valid is None or bool(found.valid[row])
        try:
            expected = None if text is None else converted(text, data_type, "s")
        except ValueRefused as refusal:
            assert (refusal.message, False) == (errors[row].message, has_value)
        else:
            assert row not in errors
            assert has_value == (expected is not None)
            assert not has_value or repr(array_of([expected], data_type).tolist()) == repr(
                found.values[row : row + 1].tolist()
            )


DATA = np.random.default_rng(1).bytes(40_000)


@given(parts=st.lists(st.tuples(st.integers(0, 20_000), st.integers(0, 20_000)), min_size=1, max_size=5))
def test_parts_are_joined_in_any_order_and_size(parts: list[tuple[int, int]]) -> None:
    starts, sizes = np.array(parts).T
    ends, found = joined_parts(np.frombuffer(DATA, np.uint8), starts, sizes)
    assert b"".join([DATA[start : start + size] for start, size in parts]) == bytes(found)
    assert np.cumsum(sizes).tolist() == ends.tolist()


SOUND = device_rows(
    [("root.sg", 1, {("a", B): True, ("e", T): b"xy"}), ("root.sg.d", 2, {("a", B): True, ("b", I): 7})]
)
PLAN = encode_plan(BlockPlan("root.sg", block_of(SOUND)))


@given(place=st.integers(0, len(PLAN) - 1), byte=st.integers(0, 255), length=st.integers(0, len(PLAN)))
def test_a_damaged_block_is_refused_or_is_another_sound_one(place: int, byte: int, length: int) -> None:
    with pytest.raises(MalformedInput):
        decode_plan(PLAN[:length] if length < len(PLAN) else b"")
    changed = bytearray(PLAN)
    changed[place] = byte
    with suppress(MalformedInput):
        plan = decode_plan(bytes(changed))
        assert isinstance(plan, BlockPlan)
        if all(column.data_type is not None for column in plan.block.columns):
            assert len(joined([rows_of(plan.block)])) <= 2


NUMBERS = device_rows([(f"root.sg.d{at}", at, {("x", D): at / 2, ("y", DataType.INT64): -at}) for at in range(3)])
BLOCK_LIST = BlockListPlan("root.sg", (block_of(SOUND), block_of(NUMBERS), block_of(SOUND)))
LIST_BYTES = encode_plan(BLOCK_LIST)


def test_a_list_of_blocks_is_decoded_as_it_was_encoded() -> None:
    decoded = decode_plan(LIST_BYTES)
    assert BLOCK_LIST == decoded
    assert LIST_BYTES == encode_plan(decoded)
    with pytest.raises(MalformedInput, match="empty"):
        decode_plan(encode_plan(BlockListPlan("root.sg", ())))


@given(place=st.integers(0, len(LIST_BYTES) - 1), byte=st.integers(0, 255))
def test_a_damaged_list_of_blocks_is_refused_or_is_another_sound_one(place: int, byte: int) -> None:
    with pytest.raises(MalformedInput):
        decode_plan(LIST_BYTES[:place])
    with suppress(MalformedInput):
        plan = decode_plan(LIST_BYTES[:place] + bytes([byte]) + LIST_BYTES[place + 1 :])
        for block in getattr(plan, "blocks", ()):
            if all(column.data_type is not None for column in block.columns):
                assert len(joined([rows_of(block)])) <= 3


@given(st.lists(st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 3)), min_size=1), min_size=1, max_size=4))
def test_blocks_of_numbers_are_joined_like_any_others(keys: list[list[tuple[str, int]]]) -> None:
    numbers = itertools.count()
    parts = [
        device_rows(
            [
                (f"root.sg.{name}", time, {("y", DataType.INT64): next(numbers), ("x", D): time / 2})
                for name, time in own
            ]
        )
        for own in keys
    ]
    decoded = [rows_of(decode_plan(encode_plan(BlockPlan("root.sg", block_of(part)))).block) for part in parts]
    assert all(isinstance(part.columns, NumberArrays) for part in decoded)
    assert [part.size_bytes for part in parts] == [part.size_bytes for part in decoded]
    assert block_of(joined(parts)) == block_of(joined(decoded))
    plain, as_table = MergedOrder(parts), MergedOrder(decoded)
    for low in range(len(plain)):
        for high in (low + 1, len(plain)):
            assert block_of(plain.rows(low, high)) == block_of(as_table.rows(low, high))


def test_some_devices_of_a_block_of_numbers_keep_their_rows_and_free_the_entry() -> None:
    sent = [(f"root.{name}.d", time, {("x", D): time / 2, ("y", L): -time}) for time, name in enumerate("abbcccd")]
    plain = device_rows(sent)
    decoded = rows_of(decode_plan(encode_plan(BlockPlan("root", block_of(plain)))).block)
    for first, end in itertools.combinations(range(len(plain.devices) + 1), 2):
        expected = device_rows([row for row in sent if row[0] in plain.devices[first:end]])
        part = decoded.of_devices(first, end)
        assert block_of(expected) == block_of(part) == block_of(plain.of_devices(first, end))
        assert isinstance(part.columns, NumberArrays)
        for own, of_entry in ((part.times, decoded.times), (part.ends, decoded.ends)):
            assert not np.shares_memory(own, of_entry)


@given(found=PARTS.filter(bool), database=st.sampled_from(["root", "root.sg"]), copied=st.sets(st.integers(0, 4)))
def test_blocks_that_are_copied_as_they_came_give_the_bytes_of_encoded_ones(found, database, copied) -> None:
    blocks = [block_of(device_rows(each)) for each in found]
    given = [encode_plan(BlockPlan("root", block)) if at in copied else block for at, block in enumerate(blocks)]
    assert encode_plan(BlockPlan(database, blocks[0])) == encode_block(database, given[0])
    assert encode_plan(BlockListPlan(database, tuple(blocks))) == encode_block_list(database, given)


@pytest.mark.parametrize(
    ("devices", "row_ends"),
    [
        (("root.sg.b", "root.sg.a"), (1, 2)),
        (("root.sg.a", "root.sg.a"), (1, 2)),
        (("root.sg.a", "root.sgb"), (1, 2)),
        (("root.sg", "root.sg-b.d", "root.sg.a"), (1, 2, 2)),
        (("root.sg.a", "root.sg.b"), (0, 2)),
        (("root.sg.a", "root.sg.b"), (1, 3)),
        (("root.sg.a", "root.sg.b"), (2, 1)),
        ((), ()),
    ],
)
def test_a_block_that_contradicts_itself_is_refused(devices: tuple[str, ...], row_ends: tuple[int, ...]) -> None:
    block = Block(devices, np.array(row_ends, "<i4").tobytes(), bytes(16), (BlockColumn("s", D, bytes(16)),))
    with pytest.raises(MalformedInput, match="block: "):
        decode_plan(encode_plan(BlockPlan("root.sg", block)))


def test_series_for_many_devices_are_one_plan() -> None:
    measurements = (Measurement("s", D, Encoding.GORILLA), Measurement("t", T, props=(("unit", "°C"),)))
    plan = CreateSeriesPlan("root.sg", ("root.sg.a", "root.sg.é"), measurements)
    assert plan == decode_plan(encode_plan(plan))


def column_slices(count, width):
    """Three rows of two devices, in blocks with different columns. Only the column `all` is in each block."""
    return [
        device_rows(
            [
                (device, time, {("all", L): part} | {(f"s{part}_{at}", L): time + at for at in range(width)})
                for device, time in [("root.sg.e", 2), ("root.sg.d", 3), ("root.sg.e", 1)]
            ]
        )
        for part in range(count)
    ]


def test_a_table_that_came_in_slices_of_columns_is_joined_at_the_same_cost_for_each_column():
    few, many = column_slices(2, 200), column_slices(20, 20)
    rows = joined(many)
    assert ([3, 1, 2], 401) == (rows.times.tolist(), len(rows.columns))
    assert [[19, 19, 19], [8, 6, 7]] == [rows.columns[name, L].values.tolist() for name in ("all", "s7_5")]
    assert lines_in(lambda: joined(many)) < 1.5 * lines_in(lambda: joined(few))
