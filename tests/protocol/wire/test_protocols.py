"""The codec against two others: thriftpy2's own protocols, and its own walk, which defines what is right."""

from typing import Any

import pytest
import thriftpy2
from hypothesis import given, settings
from hypothesis import strategies as st
from thriftpy2.protocol.binary import TBinaryProtocol
from thriftpy2.protocol.compact import TCompactProtocol
from thriftpy2.transport.memory import TMemoryBuffer

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire import compact
from iotdb_cluster.protocol.wire.binary_readers import GAVE_UP, reader_of
from iotdb_cluster.protocol.wire.binary_walk import BinaryWalk
from iotdb_cluster.protocol.wire.binary_writers import writer_of
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.protocol.wire.idl import STRUCTS, FieldType, Kind, Struct, StructValue, thrift_directory
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.protocol.wire.walk import Budget, Walk
from tests.protocol.wire import by_hand, strategies

LIMITS = Limits(elements=2000, string_bytes=64)
WALKS: dict[Protocol, type[Walk]] = {Protocol.BINARY: BinaryWalk, Protocol.COMPACT: compact.CompactWalk}
THRIFTPY: dict[Protocol, Any] = {Protocol.BINARY: TBinaryProtocol, Protocol.COMPACT: TCompactProtocol}
some_structs = st.sampled_from(sorted(STRUCTS.values(), key=lambda struct: struct.name)).flatmap(
    lambda struct: strategies.of_struct(struct).map(lambda value: (struct, value))
)
TOP = thriftpy2.load(str(thrift_directory() / "extension.thrift"))
ADMIN = thriftpy2.load(str(thrift_directory() / "admin.thrift"))
THEIR_CLASSES = {
    made.__name__: made for idl in (TOP.rpc, TOP.cluster, ADMIN, TOP) for made in idl.__thrift_meta__["structs"]
}


def as_theirs(value: Any) -> Any:
    """The same value, with the classes that thriftpy2 has made for the structs."""
    if isinstance(value, StructValue):
        return THEIR_CLASSES[type(value).__name__](**as_theirs(vars(value)))
    if isinstance(value, dict):
        return {key: as_theirs(inner) for key, inner in value.items()}
    return [as_theirs(inner) for inner in value] if isinstance(value, list) else value


def written(protocol: Protocol, struct: Struct, value: Any) -> bytes:
    written = bytearray()
    if protocol is Protocol.COMPACT:
        compact.write_value(written, FieldType(Kind.STRUCT, struct=struct), value)
    else:
        writer_of(struct)(value, written.extend)
    return bytes(written)


def has_map(type: FieldType) -> bool:
    """The fast readers leave maps to the walk."""
    inner = [field.type for field in type.struct.fields] if type.struct else type.inner
    return type.kind is Kind.MAP or any(map(has_map, inner))


def walked(protocol: Protocol, struct: Struct, data: bytes) -> Any:
    walk = WALKS[protocol](data, 0, LIMITS)
    value = walk.struct(struct)
    walk.expect_end()
    return value


def read_fast(struct: Struct, data: bytes) -> Any:
    value, end = reader_of(struct, LIMITS.string_bytes)(data, 0, Budget(LIMITS.elements))
    if end != len(data):
        raise MalformedInput("something behind it")
    return value


@pytest.mark.parametrize("protocol", Protocol)
def test_thriftpy2_reads_what_is_written_here(protocol: Protocol) -> None:
    @settings(max_examples=50)
    @given(some_structs)
    def read_there(drawn: tuple[Struct, Any]) -> None:
        struct, value = drawn
        there = THEIR_CLASSES[struct.name]()
        THRIFTPY[protocol](TMemoryBuffer(written(protocol, struct, value))).read_struct(there)
        assert as_theirs(value) == there

    read_there()


@pytest.mark.parametrize("protocol", Protocol)
def test_what_thriftpy2_writes_is_written_here_byte_for_byte_and_read(protocol: Protocol) -> None:
    @settings(max_examples=50)
    @given(some_structs)
    def read_here(drawn: tuple[Struct, Any]) -> None:
        struct, value = drawn
        buffer = TMemoryBuffer()
        THRIFTPY[protocol](buffer).write_struct(as_theirs(value))
        assert buffer.getvalue() == written(protocol, struct, value)
        assert value == walked(protocol, struct, buffer.getvalue())
        if protocol is Protocol.BINARY and not has_map(FieldType(Kind.STRUCT, struct=struct)):
            assert value == read_fast(struct, buffer.getvalue())

    read_here()


@given(some_structs, st.data())
def test_a_fast_reader_never_answers_what_the_walk_does_not(drawn: tuple[Struct, Any], data: st.DataObject) -> None:
    struct, value = drawn
    damaged = bytearray(written(Protocol.BINARY, struct, value))
    for _ in range(data.draw(st.integers(1, 3))):
        damaged[data.draw(st.integers(0, len(damaged) - 1))] = data.draw(st.integers(0, 255))
    try:
        answer = repr(read_fast(struct, bytes(damaged)))
    except (*GAVE_UP, MalformedInput):
        return
    assert repr(walked(Protocol.BINARY, struct, bytes(damaged))) == answer


@settings(max_examples=50)
@given(st.permutations(range(4)), st.lists(st.integers(0, 4), max_size=3))
def test_the_walk_reads_fields_in_any_order_among_unknown_ones(order: list[int], unknown_at: list[int]) -> None:
    fields = [by_hand.node_fields("::1", 1, 2, 3)[position] for position in order]
    for position in unknown_at:
        fields.insert(position, by_hand.field(by_hand.STRING, 40 + position, by_hand.string("?")))
    node = walked(Protocol.BINARY, STRUCTS["Node"], b"".join(fields) + by_hand.STOP)
    assert ("::1", 1, 2, 3) == (node.ip, node.metaPort, node.nodeIdentifier, node.dataPort)


def test_messages_as_long_as_the_limits_are_read_by_walk_and_fast_reader_alike() -> None:
    struct = STRUCTS["TSExecuteBatchStatementReq"]
    most = struct.make(1, ["s" * LIMITS.string_bytes] * LIMITS.elements)
    assert most == walked(Protocol.BINARY, struct, written(Protocol.BINARY, struct, most))
    assert most == read_fast(struct, written(Protocol.BINARY, struct, most))
    for one_more in (struct.make(1, ["s"] * (LIMITS.elements + 1)), struct.make(1, ["s" * (LIMITS.string_bytes + 1)])):
        data = written(Protocol.BINARY, struct, one_more)
        with pytest.raises((MalformedInput, *GAVE_UP)):
            read_fast(struct, data)
        with pytest.raises(MalformedInput):
            walked(Protocol.BINARY, struct, data)
