"""Whole messages of an interface: calls, replies and exceptions, without the length of their frame."""

from collections.abc import Sequence
from enum import IntEnum
from typing import Any, NamedTuple

from iotdb_cluster.errors import MalformedInput, RemoteError, Unsupported
from iotdb_cluster.protocol.wire import compact
from iotdb_cluster.protocol.wire.binary_readers import GAVE_UP, NotCanonical, Reader, read_head, reader_of
from iotdb_cluster.protocol.wire.binary_walk import BinaryWalk
from iotdb_cluster.protocol.wire.binary_writers import write_head, writer_of
from iotdb_cluster.protocol.wire.header import OLD_HEADER_START, Header, MessageKind, Protocol
from iotdb_cluster.protocol.wire.idl import MIRRORED, Field, FieldType, Interface, Kind, Struct
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.protocol.wire.walk import Budget, Walk

# Comparing with these constants is faster than looking a member up in its enum.
_CALL = int(MessageKind.CALL)
_REPLY = int(MessageKind.REPLY)
_BINARY = Protocol.BINARY


class EncodedResult(bytes):
    """The result of a method, already encoded in the strict binary protocol. `Codec.encode_reply` copies it."""

    __slots__ = ()


class ApplicationError(IntEnum):
    """The types of a TApplicationException that nodes send."""

    UNKNOWN = 0
    UNKNOWN_METHOD = 1
    INTERNAL_ERROR = 6
    PROTOCOL_ERROR = 7


class Call(NamedTuple):
    """A decoded call.

    `args` has a value for each argument of the IDL; an absent `header` argument (a data group) is None.
    """

    method: str
    args: tuple[Any, ...]
    seqid: int
    protocol: Protocol
    oneway: bool
    service: str


_EXCEPTION = Struct(
    "TApplicationException",
    lambda message, number: RemoteError(message or "", type=number or 0),
    (
        Field(1, "message", FieldType(Kind.STRING), required=False),
        Field(2, "type", FieldType(Kind.I32), required=False),
    ),
)


def walk_of(data: bytes | bytearray, limits: Limits) -> Walk:
    """Create the message reader for the protocol that the first byte names."""
    if not data:
        raise MalformedInput("an empty message")
    if data[0] not in (Protocol.BINARY, Protocol.COMPACT, OLD_HEADER_START[0]):
        raise MalformedInput(f"neither binary nor compact protocol: first byte {data[0]:#04x}")
    return (compact.CompactWalk if data[0] == Protocol.COMPACT else BinaryWalk)(data, 0, limits)


class Codec:
    """Encodes and decodes messages within limits. It has no state, so threads may share it.

    The binary protocol has fast readers, because all nodes speak it. If they give up, a slower `Walk` reads the
    message again, and either accepts it or says what is wrong. The compact protocol always goes through a `Walk`.
    """

    def __init__(self, limits: Limits | None = None, interface: Interface = MIRRORED) -> None:
        self.limits = limits or Limits()
        self._services = interface.services
        self._first_readers: dict[str, Reader] = {}

    def try_reader_first(self, method: str, quick: Reader) -> None:
        """Register `quick` as the first reader of a method's arguments in the binary protocol.

        If it raises one of `GAVE_UP`, the usual readers take over.

        `quick` may return other types than the structs of the IDL. Call this before the codec is used.
        """
        self._first_readers[method] = quick

    # ---- server ----

    def decode_call(self, frame: bytes, service: str) -> Call:
        """Decode a call. Raise `MalformedInput`, or `Unsupported` if the service does not have the method."""
        methods = self._services[service].methods
        try:
            kind, name, seqid, at = read_head(frame)
            if kind == _CALL and name in methods:
                args = self._read(frame, at, methods[name].args, self._first_readers.get(name))
                return Call(name, args, seqid, _BINARY, False, service)
        except GAVE_UP:
            pass
        return self._walk_call(self._walk(frame), service)

    def _walk_call(self, walk: Walk, service: str) -> Call:
        header = walk.message_header()
        if header.kind not in (MessageKind.CALL, MessageKind.ONEWAY):
            raise MalformedInput(f"{header.kind.name} {header.method!r} where a call should be")
        method = self._services[service].methods.get(header.method)
        if method is None:
            raise Unsupported(f"{service} has no method {header.method!r}")
        args = walk.struct(method.args)
        walk.expect_end()
        return Call(method.name, args, header.seqid, header.protocol, header.kind == MessageKind.ONEWAY, service)

    def encode_reply(self, call: Call, result: Any) -> bytes:
        """Encode the reply to a call, in the protocol of the call. `result` is None for void."""
        struct = self._services[call.service].methods[call.method].result
        if isinstance(result, EncodedResult):
            if call.protocol is _BINARY:
                return write_head(_REPLY, call.method, call.seqid) + result
            result = self._read(result, 0, struct)
        return _encoded(call.protocol, _REPLY, call.method, call.seqid, struct, () if result is None else (result,))

    def encode_exception(self, to: Call | Header, error: int, message: str) -> bytes:
        """Encode a TApplicationException as the reply to a call. `error` is an `ApplicationError` or `ErrorKind`."""
        return _encoded(to.protocol, MessageKind.EXCEPTION, to.method, to.seqid, _EXCEPTION, (message, int(error)))

    def header_of(self, frame: bytes) -> Header | None:
        """Decode the header of a message, even if the rest is damaged. Return None if the header is damaged, too."""
        try:
            return self._walk(frame).message_header()
        except MalformedInput:
            return None

    # ---- client ----

    def encode_call(
        self, service: str, method: str, args: Sequence[Any], *, seqid: int, protocol: Protocol = Protocol.BINARY
    ) -> bytes:
        """Encode a call to a method. `args` has a value for each argument, None for an absent `header` argument."""
        return _encoded(protocol, _CALL, method, seqid, self._services[service].methods[method].args, args)

    def decode_reply(self, frame: bytes, service: str, method: str, seqid: int) -> Any:
        """Decode the result of a call.

        Raise `RemoteError` for an exception, `MalformedInput` for anything but its answer.
        """
        struct = self._services[service].methods[method].result
        try:
            kind, name, number, at = read_head(frame)
            if (kind, name, number) == (_REPLY, method, seqid):
                return self._read(frame, at, struct)
        except GAVE_UP:
            pass
        walk = self._walk(frame)
        header = walk.message_header()
        if header.seqid != seqid:
            raise MalformedInput(f"this answers call {header.seqid}, not {seqid}")
        is_exception = header.kind == MessageKind.EXCEPTION
        if not is_exception and (header.kind != MessageKind.REPLY or header.method != method):
            raise MalformedInput(f"{header.kind.name} {header.method!r} where the answer to {method} should be")
        result = walk.struct(_EXCEPTION if is_exception else struct)
        walk.expect_end()
        if is_exception:
            raise result
        return result

    def _read(self, frame: bytes, at: int, struct: Struct, first: Reader | None = None) -> Any:
        """Read the rest of a message by the fast readers. Raises one of `GAVE_UP`."""
        if len(frame) > self.limits.frame_bytes:
            raise NotCanonical
        try:
            value, end = (first or reader_of(struct, self.limits.string_bytes))(frame, at, Budget(self.limits.elements))
        except GAVE_UP:
            if first is None:
                raise
            return self._read(frame, at, struct)
        if end != len(frame):
            raise NotCanonical
        return value

    def _walk(self, frame: bytes) -> Walk:
        if len(frame) > self.limits.frame_bytes:
            raise MalformedInput(f"a message of {len(frame)} bytes is above the limit of {self.limits.frame_bytes}")
        return walk_of(frame, self.limits)


def _encoded(protocol: Protocol, kind: int, method: str, seqid: int, struct: Struct, values: Sequence[Any]) -> bytes:
    if protocol is not _BINARY:
        return compact.encode_message(kind, method, seqid, struct, values)
    parts = [write_head(kind, method, seqid)]
    writer_of(struct, of_tuple=True)(values, parts.append)
    return b"".join(parts)
