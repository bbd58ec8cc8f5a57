"""Records and tablets of today's clients: every way from bytes to blocks gives the same rows."""

import struct
from functools import partial
from itertools import product
from random import Random
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.rearrangement import as_tables
from iotdb_cluster.columns.tablets import Tablet
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.protocol.wire import structs_v3 as structs
from iotdb_cluster.protocol.wire.binary_readers import read_head
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.protocol.wire.idl import Kind
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.server.requests.ingest import records
from iotdb_cluster.server.requests.ingest.layout import RowBlocks, layout_of_texts
from iotdb_cluster.server.requests.ingest.records import block_of_record, blocks_of_records
from iotdb_cluster.server.services import row_names
from iotdb_cluster.server.services.current.record_batches import RecordBatch, current_codec
from iotdb_cluster.server.services.current.tablets import blocks_of_tablets
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType, LogicalType
from iotdb_cluster.types.write_rules import CURRENT_WRITES
from tests.counting import calls_in
from tests.storage.timeseries.timeseries_model import rows_in

PLAIN = Codec(interface=structs.INTERFACE)
QUICK = current_codec(Limits())
SERVICE, METHOD = "IClientRPCService", "insertRecords"
CODES = {DataType.BOOLEAN: "?", DataType.INT32: "i", DataType.INT64: "q", DataType.FLOAT: "f", DataType.DOUBLE: "d"}
STORED = {LogicalType.DATE: DataType.INT32, LogicalType.TIMESTAMP: DataType.INT64, LogicalType.BLOB: DataType.TEXT}

Row = tuple[str, int, list[str], list[tuple[int, Any]]]
"""Device, time, measurements, and values with their types."""

CELLS = st.one_of(
    st.tuples(st.just(DataType.BOOLEAN), st.booleans()),
    st.tuples(st.sampled_from([DataType.INT32, LogicalType.DATE]), st.integers(-(2**31), 2**31 - 1)),
    st.tuples(st.sampled_from([DataType.INT64, LogicalType.TIMESTAMP]), st.integers(-(2**63), 2**63 - 1)),
    st.tuples(st.just(DataType.FLOAT), st.floats(width=32, allow_nan=False)),
    st.tuples(st.just(DataType.DOUBLE), st.floats(allow_nan=False)),
    st.tuples(st.sampled_from([DataType.TEXT, LogicalType.BLOB]), st.binary(max_size=9)),
)
NAMES = st.lists(st.sampled_from(["s", "t", "temp", "é"]), max_size=3, unique=True)
DEVICES = st.sampled_from(["root.sg.a", "root.sg.b", "root.sg.c.d", "nowhere", "root.é.d"])
ROWS: st.SearchStrategy[list[Row]] = st.lists(
    st.tuples(DEVICES, st.integers(-(2**63), 2**63 - 1), NAMES).flatmap(
        lambda row: st.tuples(*map(st.just, row), st.lists(CELLS, min_size=len(row[2]), max_size=len(row[2])))
    ),
    min_size=1,
    max_size=6,
)


def stored_type(number: int) -> DataType:
    return STORED[LogicalType(number)] if number in list(STORED) else DataType(number)


def packed(number: int, value: Any) -> bytes:
    data_type = stored_type(number)
    return (
        struct.pack(">i", len(value)) + value
        if data_type is DataType.TEXT
        else struct.pack(f">{CODES[data_type]}", value)
    )


def record(cells: list[tuple[int, Any]]) -> bytes:
    return b"".join(bytes((number,)) + packed(number, value) for number, value in cells)


def frame(rows: list[Row], protocol: Protocol = Protocol.BINARY, **changes: Any) -> bytes:
    request = {
        "sessionId": 7,
        "prefixPaths": [device for device, _, _, _ in rows],
        "measurementsList": [names for _, _, names, _ in rows],
        "valuesList": [record(cells) for _, _, _, cells in rows],
        "timestamps": [time for _, time, _, _ in rows],
        "isAligned": None,
    }
    return PLAIN.encode_call(
        SERVICE, METHOD, (structs.TSInsertRecordsReq(**{**request, **changes}),), seqid=3, protocol=protocol
    )


def read(data: bytes, codec: Codec = QUICK) -> RowBlocks:
    (found,) = codec.decode_call(data, SERVICE).args
    if isinstance(found, RecordBatch):
        return found.rows
    lists = found.prefixPaths, found.timestamps, found.measurementsList, found.valuesList
    assert 1 == len({*map(len, lists)})
    return blocks_of_records(*lists, is_aligned=bool(found.isAligned))


def meaning(rows: RowBlocks) -> tuple[dict[int, Any], dict[int, str], set[Any]]:
    """Each row by its place in the request, why some can be none, and the properties of new series."""
    found = {}
    props = set()
    for placed in rows.blocks:
        assert placed.block.rules is CURRENT_WRITES
        props |= {head for table, _ in as_tables(placed.block) for head in table.heads}
        for at, row in zip(placed.rows.tolist(), rows_in(BlockPlan("", placed.block)), strict=True):
            found.setdefault(at, []).append(row)
    return found, {row: str(error) for error, refused in rows.refusals for row in refused}, props


def expected(rows: list[Row]) -> dict[int, Any]:
    """The rows that can be written, the obvious way."""
    return {
        at: [
            (
                device,
                time,
                {(name, stored_type(number)): value for name, (number, value) in zip(names, cells, strict=True)},
            )
        ]
        for at, (device, time, names, cells) in enumerate(rows)
        if device != "nowhere" and names
    }


@given(rows=ROWS, is_aligned=st.sampled_from([None, False, True]))
def test_all_ways_of_reading_records_give_the_same_rows(rows: list[Row], is_aligned: bool | None) -> None:
    for shift in (0, 1):  # what the first request left is used by the second one
        rows = [(device, time ^ shift, names, cells) for device, time, names, cells in rows]
        found = meaning(read(frame(rows, isAligned=is_aligned)))
        assert expected(rows) == found[0]
        assert {at for at, row in enumerate(rows) if row[0] == "nowhere"} == found[1].keys()
        assert found == meaning(read(frame(rows, isAligned=is_aligned), PLAIN))
        assert found == meaning(read(frame(rows, Protocol.COMPACT, isAligned=is_aligned)))
    for device, time, names, cells in rows:
        one = device, time, names, record(cells)
        several = ([part] for part in one)
        assert meaning(block_of_record(*one, is_aligned=False)) == meaning(
            blocks_of_records(*several, is_aligned=False)
        )


def fleet(count: int, *cells: tuple[int, Any]) -> list[Row]:
    names = [f"s{number}" for number in range(len(cells))]
    return [(f"root.sg.d{number % 7}", number, names, list(cells)) for number in range(count)]


@pytest.mark.parametrize("lists", [1, 3])
def test_known_devices_in_any_order_take_no_call_of_their_own(lists: int) -> None:
    codec, random = current_codec(Limits()), Random(1)

    def request(count: int) -> list[Row]:
        rows = []
        for number in random.sample(range(400), count):
            names = [f"s{at}" for at in range(11 + number % lists)]  # 11 is also the number of Thrift's type of strings
            rows.append((f"root.sg.d{number}", number, names, [(DataType.DOUBLE, random.random()) for _ in names]))
        return rows

    def calls(rows: list[Row]) -> int:
        data = frame(rows)
        found = []
        count = calls_in(lambda: found.append(read(data, codec)))
        assert expected(rows) == meaning(found[0])[0]
        return count

    read(frame(request(400)), codec)
    few, many = calls(request(100)), calls(request(300))
    assert many - few <= 200 * (0.1 if lists == 1 else 8)


def test_names_that_look_like_the_bytes_between_names_are_read_as_the_codec_does() -> None:
    codec = current_codec(Limits())
    odd = ["", "\0\0\0", "a\x0b\0\0b", "\x0b", "x" * 11, "é" * 128, "y" * 256, "\x0f\0\x03\x0f\0\0\0\x02"]
    for first, second in product(odd, repeat=2):
        for device in ("root.sg.a", f"root.sg.{first}", f"root.sg.`{second}`"):
            data = frame([(device, 1, [first], [(1, 5)]), ("root.sg.b", 2, [first, f"{second}s"], [(1, 6), (1, 7)])])
            assert meaning(read(data, PLAIN)) == meaning(read(data, codec)) == meaning(read(data, codec))


def changing(count: int, last: list[str] | None = None) -> list[Row]:
    """Rows that each have other measurements, as from devices that report only changes."""
    random = Random(count)
    lists = [[f"s{at}" for at in random.sample(range(30), random.randint(9, 12))] for _ in range(count)]
    lists[-1] = lists[-1] if last is None else last
    return [(f"root.sg.d{at}", at, own, [(DataType.DOUBLE, at / 2)] * len(own)) for at, own in enumerate(lists)]


@pytest.mark.parametrize("last", [None, [], [""], ["\x0b"], ["a\x0b", "b"], ["a\0\0\0\x01b"], ["y" * 256], ["s", "s"]])
def test_many_different_lists_are_read_as_the_codec_does(last: list[str] | None) -> None:
    data = frame(changing(40, last))
    assert meaning(read(data, PLAIN)) == meaning(read(data))


def test_many_different_lists_take_few_calls_for_each_row() -> None:
    def calls(count: int) -> int:
        codec, data = current_codec(Limits()), frame(changing(count))
        read(frame([(f"root.sg.d{at}", 1, ["s"], [(DataType.INT32, 1)]) for at in range(count)]), codec)
        return calls_in(partial(read, data, codec))

    assert calls(600) - calls(300) <= 300 * 6


def test_requests_that_differ_only_in_their_last_row_are_told_apart() -> None:
    codec, cells = current_codec(Limits()), [(DataType.INT32, 1)]
    for device, name in (("root.sg.a", "s"), ("root.sg.b", "s"), ("root.sg.b", "t")) * 2:
        rows = [*fleet(500, *cells), (device, 1, [name], cells)]
        assert expected(rows) == meaning(read(frame(rows), codec))[0]


@given(rows=ROWS, place=st.integers(0, 200), byte=st.integers(0, 255))
def test_many_records_are_read_as_each_one_alone_even_if_one_is_damaged(rows: list[Row], place: int, byte: int) -> None:
    devices, times, names, cells = (list(each) * 2 for each in zip(*rows, strict=True))
    values = list(map(record, cells))
    at = place % len(values[-1] or b" ")
    for last in (values[-1], values[-1][:at] + bytes([byte]) + values[-1][at + 1 :], values[-1][:at]):
        values[-1] = last
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(records, "_VALUES_PER_STEP", 0)
            together = repr(meaning(blocks_of_records(devices, times, names, values, is_aligned=False))[:2])
            patch.setattr(records, "_in_step", lambda *_: None)
            patch.setattr(records, "_alike", lambda *_: None)
            assert together == repr(meaning(blocks_of_records(devices, times, names, values, is_aligned=False))[:2])


def test_other_types_for_the_same_measurements_are_noticed() -> None:
    codec = current_codec(Limits())
    for cell in ((DataType.DOUBLE, 1.5), (DataType.INT64, 1), (DataType.TEXT, b"x"), (DataType.DOUBLE, 2.5)) * 2:
        assert expected(fleet(5, cell)) == meaning(read(frame(fleet(5, cell)), codec))[0]


@pytest.mark.parametrize(
    "cells", [[(DataType.DOUBLE, 1.5), (DataType.INT32, 2)], [(DataType.TEXT, b"ab"), (DataType.INT32, 2)]]
)
@given(place=st.integers(0, 4000), byte=st.integers(0, 255), cut=st.integers(0, 4000))
def test_damaged_requests_are_read_or_refused_as_the_codec_does(cells: Any, place: int, byte: int, cut: int) -> None:
    data = frame(fleet(40, *cells))
    read(data)
    changed = bytearray(data)
    changed[place % len(data)] = byte
    for damaged in (bytes(changed), data[: cut % len(data)], data + b"\0"):
        outcomes: list[Any] = []
        for codec in (PLAIN, QUICK):
            try:
                outcomes.append(repr(meaning(read(damaged, codec))))
            except (RequestError, AssertionError) as error:
                outcomes.append(str(error))
        assert outcomes[0] == outcomes[1]


def test_the_limit_on_elements_is_the_same_for_a_request_that_is_known() -> None:
    rows = fleet(10, (DataType.INT32, 1), (DataType.INT32, 2))
    elements = 4 * 10 + 20
    for limit, is_taken in ((elements, True), (elements - 1, False)):
        codecs = [current_codec(Limits(elements=limit)), Codec(Limits(elements=limit), structs.INTERFACE)]
        for codec in (codecs[0], codecs[0], codecs[1]):
            if is_taken:
                assert 10 == read(frame(rows), codec).count
            else:
                with pytest.raises(MalformedInput, match=f"at most {limit} elements"):
                    read(frame(rows), codec)


def test_what_is_kept_of_requests_is_bounded_by_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(row_names, "DEVICES_MAX_BYTES", 20_000)
    monkeypatch.setattr(row_names, "LISTS_MAX_BYTES", 20_000)
    monkeypatch.setattr(row_names, "LAYOUTS_MAX_BYTES", 20_000)
    reader = row_names.RowNamesReader(Limits())
    for number in range(300):
        data = frame([(f"root.sg.d{number:0200}", 1, [f"s{number:0200}"], [(DataType.INT32, 1)])])
        head = reader.read(data, read_head(data)[-1], Kind.STRING)
        assert [f"root.sg.d{number:0200}"] == head.names.devices
        layout = reader.layout(head, None, partial(layout_of_texts, head.names))
        head = reader.read(data, read_head(data)[-1], Kind.STRING)
        assert layout is reader.layout(head, None, partial(layout_of_texts, head.names))
    for cache in (reader._devices, reader._lists, reader._earlier):
        assert 0 < sum(map(len, cache._values)) < 10_000


# -- tablets -----------------------------------------------------------------------------------------------------------


def tablet(device: str, times: list[int], columns: dict[str, tuple[int, list[Any]]]) -> Tablet:
    """As official clients write it; None is an empty cell."""
    values = b""
    masks = b""
    for number, cells in columns.values():
        zero = b"" if stored_type(number) is DataType.TEXT else 0
        values += b"".join(packed(number, zero if cell is None else cell) for cell in cells)
        empty = [cell is None for cell in cells]
        bits = np.packbits(np.array(empty, np.bool_), bitorder="little").tobytes().ljust(len(cells) // 8 + 1, b"\xff")
        masks += b"\x01" + bits if any(empty) else b"\x00"
    has_gaps = any(cell is None for _, cells in columns.values() for cell in cells)
    types = [number for number, _ in columns.values()]
    return Tablet(
        device, list(columns), types, len(times), struct.pack(f">{len(times)}q", *times), values + masks * has_gaps
    )


def test_tablets_of_many_devices_are_one_block() -> None:
    given = [
        tablet("root.sg.b", [5, 4], {"s": (DataType.INT32, [1, None]), "t": (DataType.TEXT, [b"x", b"y"])}),
        tablet("root.sg.a", [1], {"s": (DataType.DOUBLE, [1.5])}),
        tablet("root.sg.b", [6, 7], {"s": (DataType.INT32, [None, 3])}),
        tablet("root.sg..c", [1], {"s": (DataType.INT32, [1])}),
        tablet("root.sg.b", [], {"s": (DataType.INT32, [])}),
    ]
    rows = blocks_of_tablets(given, is_aligned=False)
    assert 1 == len(rows.blocks)
    found, refused, _ = meaning(rows)
    s, t = ("s", DataType.INT32), ("t", DataType.TEXT)
    assert {
        0: [("root.sg.b", 5, {s: 1, t: b"x"}), ("root.sg.b", 4, {t: b"y"})],
        1: [("root.sg.a", 1, {("s", DataType.DOUBLE): 1.5})],
        2: [("root.sg.b", 7, {s: 3})],
    } == found
    assert [3] == list(refused)


def test_a_thousand_tablets_with_measurements_of_their_own_make_no_wide_block() -> None:
    given = [
        tablet(f"root.sg.d{number}", [1, 2], {f"s{number}_{at}": (DataType.INT32, [1, 2]) for at in range(5)})
        for number in range(1000)
    ]
    rows = blocks_of_tablets(given, is_aligned=False)
    assert 1000 == len(meaning(rows)[0])
    assert 200_000 > sum(each.block.value_bytes for each in rows.blocks)
