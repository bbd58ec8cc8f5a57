"""Whole messages of an interface: calls, replies and exceptions, without the length of their frame."""

from collections.abc import Sequence
from enum import IntEnum
from functools import partial
from typing import Any, NamedTuple

from iotdb_cluster.errors import MalformedInput, RemoteError, Unsupported
from iotdb_cluster.wire import compact
from iotdb_cluster.wire.binary_readers import GAVE_UP, BinaryReaders, Reader, read_head
from iotdb_cluster.wire.binary_walk import BinaryWalk
from iotdb_cluster.wire.binary_writers import BinaryWriters, Writer, write_head
from iotdb_cluster.wire.compact import CompactWalk
from iotdb_cluster.wire.header import Header, MessageKind, Protocol, protocol_of
from iotdb_cluster.wire.idl import MIRRORED, Field, FieldType, Interface, Kind, Method, Service, Struct
from iotdb_cluster.wire.limits import Limits
from iotdb_cluster.wire.walk import Budget

# Comparing with these constants is faster than looking a member up in its enum.
_CALL = int(MessageKind.CALL)
_REPLY = int(MessageKind.REPLY)
_BINARY = Protocol.BINARY
_COMPACT = Protocol.COMPACT


class EncodedArguments(tuple[bytes, ...]):
    """Arguments that are already encoded in the binary protocol, so that one encoding serves several receivers."""

    __slots__ = ()


class EncodedResult(bytes):
    """The result of a method, already encoded in the strict binary protocol. `Codec.encode_reply` copies it."""

    __slots__ = ()


class ApplicationError(IntEnum):
    """Types of a TApplicationException."""

    UNKNOWN = 0
    UNKNOWN_METHOD = 1
    INVALID_MESSAGE_TYPE = 2
    WRONG_METHOD_NAME = 3
    BAD_SEQUENCE_ID = 4
    MISSING_RESULT = 5
    INTERNAL_ERROR = 6
    PROTOCOL_ERROR = 7


class Call(NamedTuple):
    """A decoded call. `args` has a value for each argument of the IDL; an absent header is None."""

    method: str
    args: tuple[Any, ...]
    seqid: int
    protocol: Protocol
    oneway: bool
    service: str


def _exception(message: str | None, number: int | None) -> tuple[str, int]:
    return message or "", number or 0


_EXCEPTION = Struct(
    "TApplicationException",
    _exception,
    (
        Field(1, "message", FieldType(Kind.STRING), required=False),
        Field(2, "type", FieldType(Kind.I32), required=False),
    ),
)


class _CompiledMethod(NamedTuple):
    """A method in the binary protocol."""

    name: str
    read_args: Reader
    read_result: Reader
    write_args: Writer
    write_result: Writer


class _CompiledMethods(dict[bytes, _CompiledMethod]):
    """The methods of a service by name. Each is compiled when it is first used."""

    def __init__(self, service: Service, readers: BinaryReaders, writers: BinaryWriters) -> None:
        super().__init__()
        self._service, self._readers, self._writers = service, readers, writers

    def __missing__(self, name: bytes) -> _CompiledMethod:
        method = self._service.methods[name.decode()]
        compiled = self[name] = _CompiledMethod(
            method.name,
            self._readers.reader(method.args),
            self._readers.reader(method.result),
            self._writers.writer(method.args, of_tuple=True),
            self._writers.writer(method.result, of_tuple=True),
        )
        return compiled


class Codec:
    """Encodes and decodes messages within limits. It has no state, so threads may share it.

    The binary protocol has compiled readers and writers, because all nodes speak it. What they cannot read, and the
    compact protocol, go through a `Walk`.
    """

    def __init__(self, limits: Limits | None = None, interface: Interface = MIRRORED) -> None:
        self.limits = limits or Limits()
        readers, writers = BinaryReaders(self.limits), BinaryWriters()
        self._write_exception = writers.writer(_EXCEPTION, of_tuple=True)
        self._services = interface.services
        self._methods = {
            name: _CompiledMethods(service, readers, writers) for name, service in interface.services.items()
        }

    def try_reader_first(self, method: str, quick: Reader) -> None:
        """Read a method's arguments in the binary protocol by `quick`, and as usual if that raises one of `GAVE_UP`.

        `quick` may return other types than the structs of the IDL. It spends nothing of the budget before it gives up.
        Call this before the codec is used.
        """

        def read(usual: Reader, data: bytes, at: int, budget: Budget) -> tuple[Any, int]:
            try:
                return quick(data, at, budget)
            except GAVE_UP:
                return usual(data, at, budget)

        name = method.encode()
        for service, methods in self._methods.items():
            if method in self._services[service].methods:
                methods[name] = methods[name]._replace(read_args=partial(read, methods[name].read_args))

    # ---- server ----

    def decode_call(self, frame: bytes, service: str) -> Call:
        """Raise `MalformedInput`, or `Unsupported` if the service does not have the method."""
        if self._protocol(frame) is _BINARY:
            try:
                kind, name, seqid, at = read_head(frame)
                if kind == _CALL:
                    method = self._methods[service][name]
                    args, end = method.read_args(frame, at, Budget(self.limits.elements))
                    if end == len(frame):
                        return Call(method.name, args, seqid, _BINARY, False, service)
            except (*GAVE_UP, KeyError):
                pass  # the walk accepts the message or says what is wrong
        return self._walk_call(self._walk(frame), service)

    def _walk_call(self, walk: BinaryWalk | CompactWalk, service: str) -> Call:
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
        """Answer a call in its own protocol. `result` is None for void."""
        values = () if result is None else (result,)
        if call.protocol is _COMPACT:
            if isinstance(result, EncodedResult):
                compiled = self._methods[call.service][call.method.encode()]
                result, _ = compiled.read_result(result, 0, Budget(self.limits.elements))
                values = (result,)
            struct = self._services[call.service].methods[call.method].result
            return compact.encode_message(_REPLY, call.method, call.seqid, struct, values)
        name = call.method.encode()
        parts = [write_head(_REPLY, name, call.seqid)]
        if isinstance(result, EncodedResult):
            return parts[0] + result
        self._methods[call.service][name].write_result(values, parts.append)
        return b"".join(parts)

    def encode_result(self, service: str, method: str, result: Any) -> EncodedResult:
        """Encode a result that answers many calls."""
        parts: list[bytes] = []
        self._methods[service][method.encode()].write_result((result,), parts.append)
        return EncodedResult(b"".join(parts))

    def encode_exception(self, to: Call | Header, error: ApplicationError, message: str) -> bytes:
        """Answer a call by a TApplicationException. The header of the call is enough."""
        values = (message, int(error))
        if to.protocol is _COMPACT:
            return compact.encode_message(MessageKind.EXCEPTION, to.method, to.seqid, _EXCEPTION, values)
        parts = [write_head(MessageKind.EXCEPTION, to.method.encode(), to.seqid)]
        self._write_exception(values, parts.append)
        return b"".join(parts)

    def header_of(self, frame: bytes) -> Header | None:
        """The header of a message, even if the rest is damaged. None if the header is damaged, too."""
        try:
            return self._walk(frame).message_header()
        except MalformedInput:
            return None

    # ---- client ----

    def encode_call(
        self,
        service: str,
        method: str,
        args: Sequence[Any],
        *,
        seqid: int,
        protocol: Protocol = Protocol.BINARY,
    ) -> bytes:
        """`args` has a value for each argument, None for an absent header."""
        name = method.encode()
        compiled = self._methods[service][name]
        if protocol is _COMPACT:
            if isinstance(args, EncodedArguments):
                args, _ = compiled.read_args(b"".join(args), 0, Budget(self.limits.elements))
            return compact.encode_message(_CALL, method, seqid, self._services[service].methods[method].args, args)
        parts = [write_head(_CALL, name, seqid)]
        if isinstance(args, EncodedArguments):
            return b"".join((*parts, *args))
        compiled.write_args(args, parts.append)
        return b"".join(parts)

    def decode_reply(self, frame: bytes, service: str, method: str, seqid: int) -> Any:
        """The result of a call. Raise `RemoteError` for an exception, `MalformedInput` for anything but its answer."""
        if self._protocol(frame) is _BINARY:
            try:
                kind, name, number, at = read_head(frame)
                if kind == _REPLY and number == seqid and name == method.encode():
                    compiled = self._methods[service][name]
                    result, end = compiled.read_result(frame, at, Budget(self.limits.elements))
                    if end == len(frame):
                        return result
            except GAVE_UP:
                pass  # the walk accepts the message or says what is wrong
        return self._walk_reply(self._walk(frame), self._services[service].methods[method], seqid)

    @staticmethod
    def _walk_reply(walk: BinaryWalk | CompactWalk, method: Method, seqid: int) -> Any:
        header = walk.message_header()
        if header.seqid != seqid:
            raise MalformedInput(f"this answers call {header.seqid}, not {seqid}")
        if header.kind == MessageKind.EXCEPTION:
            message, number = walk.struct(_EXCEPTION)
            walk.expect_end()
            raise RemoteError(message, type=number)
        if header.kind != MessageKind.REPLY or header.method != method.name:
            raise MalformedInput(f"{header.kind.name} {header.method!r} where the answer to {method.name} should be")
        result = walk.struct(method.result)
        walk.expect_end()
        return result

    def _walk(self, frame: bytes) -> BinaryWalk | CompactWalk:
        walk = BinaryWalk if self._protocol(frame) is _BINARY else CompactWalk
        return walk(frame, 0, self.limits)

    def _protocol(self, frame: bytes) -> Protocol:
        if not frame:
            raise MalformedInput("an empty message")
        if len(frame) > self.limits.frame_bytes:
            raise MalformedInput(f"a message of {len(frame)} bytes is above the limit of {self.limits.frame_bytes}")
        return protocol_of(frame[0])
