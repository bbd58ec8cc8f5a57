"""Lists of strings. The fast reader must find what the general walk finds."""

import struct
import tracemalloc
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.limits import Limits

CODEC = Codec(Limits(string_bytes=20))
NAMES = st.integers(0, 3).flatmap(lambda size: st.lists(st.text("a\0", min_size=size, max_size=size), max_size=20))


def message(names: list[str]) -> bytes:
    request = structs.TSInsertReq(sessionId=1, deviceId="d", measurements=names, values=["1"] * 9, timestamp=2)
    return CODEC.encode_call("TSIService", "insert", (request,), seqid=1)


def outcome(data: bytes, *, by_walk: bool) -> Any:
    try:
        call = CODEC._walk_call(CODEC._walk(data), "TSIService") if by_walk else CODEC.decode_call(data, "TSIService")
    except MalformedInput as refusal:
        return refusal.message
    return call.args[0].measurements, call.args[0].values


@given(NAMES, st.lists(st.text(max_size=4), max_size=2), st.data())
def test_names_of_one_length_are_read_like_others(equal: list[str], others: list[str], data: st.DataObject) -> None:
    names = data.draw(st.permutations([*equal, *others]))
    assert (names, ["1"] * 9) == outcome(message(names), by_walk=False)


@pytest.mark.parametrize("length", [-4, -1, 0, 1, 3, 21, 2**31 - 1])
@pytest.mark.parametrize("place", [0, 5, 9])
def test_a_wrong_length_among_equal_ones_means_what_it_means_to_the_walk(length: int, place: int) -> None:
    data = message([f"s{number}" for number in range(10)])
    damaged = data.replace(b"\0\0\0\2s%d" % place, struct.pack(">i", length) + b"s%d" % place)
    assert data != damaged
    assert outcome(damaged, by_walk=True) == outcome(damaged, by_walk=False)


def test_many_names_above_the_limit_are_refused() -> None:
    assert isinstance(outcome(message(["n" * 20] * 10), by_walk=False), tuple)
    assert "a string of 21 bytes: at most 20 are allowed, so shorten it" == outcome(
        message(["n" * 21] * 10), by_walk=False
    )


def test_a_very_long_list_takes_little_more_memory_than_its_bytes() -> None:
    data = message([""] * 100_000)
    tracemalloc.start()
    try:
        CODEC.decode_call(data, "TSIService")
        assert tracemalloc.get_traced_memory()[1] < 6 * len(data)
    finally:
        tracemalloc.stop()


@given(st.lists(st.sampled_from(["", "a", "größer", "a b"]), min_size=33, max_size=80))
def test_a_long_list_of_few_objects_is_written_in_its_order(names: list[str]) -> None:
    assert names == outcome(message(names), by_walk=True)[0]
