"""`insertRowInBatch`: the quick way from bytes to blocks gives what the codec and its limits give."""

from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.texts import Texts
from iotdb_cluster.errors import MalformedInput, PathIllegal, RequestError
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.server.requests.ingest.layout import RowBlocks
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.server.services.v2020.row_batches import answer_to_rows, node_codec, rows_of_request

PLAIN = Codec()
QUICK = node_codec(Limits())
SERVICE, METHOD = "ClientExtension", "insertRowInBatch"

NAMES = st.sampled_from(["s", "t", "temp", "é", "x" * 300])
DEVICES = st.sampled_from(["root.sg.a", "root.sg.b", "root.sg.c.d", "root.other.a", "nowhere", "root.é.d"])
TEXTS = st.sampled_from(["1", "2.5", "'x'", "", "é", "y" * 255, "z" * 256, "\0", "\0\0\0\1a", "true"])


def request(rows: list[tuple[str, int, list[str], list[str]]], session: int = 7) -> Any:
    return structs.TSInsertInBatchReq(
        sessionId=session,
        deviceIds=[device for device, _, _, _ in rows],
        measurementsList=[names for _, _, names, _ in rows],
        valuesList=[values for _, _, _, values in rows],
        timestamps=[time for _, time, _, _ in rows],
    )


def frame(given: Any, protocol: Protocol = Protocol.BINARY) -> bytes:
    return PLAIN.encode_call(SERVICE, METHOD, (given,), seqid=3, protocol=protocol)


def read(data: bytes, codec: Codec = QUICK) -> RowBlocks:
    (found,) = codec.decode_call(data, SERVICE).args
    return rows_of_request(found, allows_sparse=False)


def meaning(rows: RowBlocks) -> tuple[dict[int, Any], dict[int, str]]:
    """Each row as it stood in the request, and why some can be none."""
    found = {}
    for placed in rows.blocks:
        block = placed.block
        counts = np.diff(np.frombuffer(block.row_ends, "<i4"), prepend=0)
        devices = np.repeat(np.array(block.devices, object), counts)
        columns = [Texts(column, block.rows) for column in block.columns]
        for place, row in enumerate(placed.rows.tolist()):
            cells = {each.name: each.at(place) for each in columns if each.present is None or each.present[place]}
            found[row] = devices[place], int(np.frombuffer(block.times, "<i8")[place]), cells
    return found, {row: str(error) for error, refused in rows.refusals for row in refused}


def expected(rows: list[tuple[str, int, list[str], list[str]]]) -> dict[int, Any]:
    """The rows that can be written, the obvious way."""
    return {
        row: (device, time, dict(zip(names, values, strict=True)))
        for row, (device, time, names, values) in enumerate(rows)
        if device != "nowhere" and names and len(names) == len(values)
    }


ROWS = st.lists(
    st.tuples(DEVICES, st.integers(-(2**63), 2**63 - 1), st.lists(NAMES, max_size=3)).flatmap(
        lambda row: st.tuples(*map(st.just, row), st.lists(TEXTS, min_size=len(row[2]), max_size=len(row[2])))
    ),
    min_size=1,
    max_size=6,
)


@given(rows=ROWS, again=st.lists(TEXTS, min_size=18, max_size=18), odd=st.integers(0, 12))
def test_all_ways_of_reading_give_the_same_rows(rows: list[Any], again: list[str], odd: int) -> None:
    if odd < len(rows):
        device, time, names, values = rows[odd]
        rows[odd] = device, time, names, [*values, "1"]
    for _ in range(2):  # what the first request left is used by the second one
        found, refused = meaning(read(frame(request(rows))))
        assert expected(rows) == found
        assert set(range(len(rows))) == found.keys() | refused.keys()
        assert (found, refused) == meaning(read(frame(request(rows)), PLAIN))
        assert (found, refused) == meaning(read(frame(request(rows), Protocol.COMPACT)))
        rows = [
            (device, time + (time < 0), names, again[3 * at : 3 * at + len(values)])
            for at, (device, time, names, values) in enumerate(rows)
        ]


def fleet(count: int, text: str = "1.5") -> list[tuple[str, int, list[str], list[str]]]:
    return [(f"root.sg.d{number % 7}", number, ["s", "t"], [text, str(number)]) for number in range(count)]


def test_a_usual_request_is_read_from_its_bytes() -> None:
    codec = node_codec(Limits())
    rows = fleet(50, "22.25")
    (found,) = codec.decode_call(frame(request(rows, session=9)), SERVICE).args
    assert (9, expected(rows)) == (found.sessionId, meaning(found.arrange(False))[0])


def test_a_large_request_has_all_texts_though_devices_lack_some() -> None:
    texts = ["1.5", "", "é" * 20, "1_0", "'" + "x" * 200 + "'", "-7"]
    for shift in range(3):
        rows = []
        for number in range(600):
            names = ["s", "t", "u"][: 1 + number % 3]
            values = [texts[(number + at + shift) % (6 if shift else 1)] for at in range(len(names))]
            rows.append((f"root.sg.d{number:04}", number, names, [value + "0" * 20 for value in values]))
        assert expected(rows) == meaning(read(frame(request(rows))))[0]


@given(place=st.integers(0, 2000), byte=st.integers(0, 255), cut=st.integers(0, 2000))
def test_damaged_requests_are_read_or_refused_as_the_codec_does(place: int, byte: int, cut: int) -> None:
    data = frame(request(fleet(40)))
    read(data)
    changed = bytearray(data)
    changed[place % len(data)] = byte
    for damaged in (bytes(changed), data[: cut % len(data)], data + b"\0"):
        outcomes = []
        for codec in (PLAIN, QUICK):
            try:
                outcomes.append(meaning(read(damaged, codec)))
            except RequestError as error:
                outcomes.append(str(error))
        assert outcomes[0] == outcomes[1]


def test_the_limit_on_elements_is_the_same_for_a_request_that_is_known() -> None:
    rows = fleet(10)
    elements = 4 * 10 + 2 * 20
    for limit, is_taken in ((elements, True), (elements - 1, False)):
        codecs = [node_codec(Limits(elements=limit)), Codec(Limits(elements=limit))]
        for codec in (codecs[0], codecs[0], codecs[1]):
            if is_taken:
                assert 10 == read(frame(request(rows)), codec).count
            else:
                with pytest.raises(MalformedInput, match=f"at most {limit} elements"):
                    read(frame(request(rows)), codec)


def test_a_thousand_sets_of_measurements_make_no_wide_block() -> None:
    rows = [(f"root.sg.d{number}", 1, [f"s{number}_{at}" for at in range(10)], ["1"] * 10) for number in range(1000)]
    found = read(frame(request(rows)))
    assert expected(rows) == meaning(found)[0]
    assert all(len(each.block.columns) * each.block.rows <= 65_536 for each in found.blocks)


@pytest.mark.parametrize("protocol", list(Protocol))
def test_the_answer_to_rows_that_were_all_written_is_the_one_of_the_codec(protocol: Protocol) -> None:
    call = PLAIN.decode_call(frame(request(fleet(3)), protocol), SERVICE)
    for refused in ({}, {1: PathIllegal("why")}):
        statuses = [status() if row not in refused else status(314, "why") for row in range(3)]
        plain = PLAIN.encode_reply(call, structs.TSExecuteInsertRowInBatchResp(sessionId=0, statusList=statuses))
        assert plain == QUICK.encode_reply(call, answer_to_rows(3, refused))
