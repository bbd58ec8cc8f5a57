"""Recognizes the Thrift calls that fit a prepared write, and prepares the calls that the usual path has written.

Three methods carry single rows: `insert`, `insertRecord` and `insertBlocks`. Their requests begin with the session id,
and continue with a *head* that names the device and the measurements. This module finds the head in the bytes of a
call, and copies the timestamp and the values that follow it. It refuses nothing: whatever does not fit is decoded and
handled as usual. docs/internals/writes.md explains the rules under "Prepared writes".
"""

import struct
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, NamedTuple

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.cell_lists import ALIGNMENT
from iotdb_cluster.protocol.payloads.single_rows import UNREADABLE, number_codes, numbers_of_row, read_texts
from iotdb_cluster.protocol.wire.binary_writers import write_head
from iotdb_cluster.protocol.wire.codec import Call, Codec, EncodedResult
from iotdb_cluster.protocol.wire.header import MessageKind, Protocol
from iotdb_cluster.protocol.wire.idl import Interface, Kind
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.ingest.layout import RowBlocks
from iotdb_cluster.server.requests.ingest.parts import routed_block, routed_plan
from iotdb_cluster.server.requests.ingest.prepared_writes import PreparedRow, PreparedWrite, ReadRow
from iotdb_cluster.server.requests.ingest.time_units import needs_check
from iotdb_cluster.server.requests.sessions import Caller, Session
from iotdb_cluster.sql.tokens import has_doubled_quotes
from iotdb_cluster.storage.columns.values import may_not_fit
from iotdb_cluster.system.large_requests import LARGE_BYTES
from iotdb_cluster.types.client_kinds import ClientKind

_FIELD = struct.Struct(">Bh").pack
_START = struct.Struct(">i6sq")
"""What follows the name of the method: the sequence number, two field headers, and the session id."""
_BEFORE_SESSION = _FIELD(Kind.STRUCT, 1) + _FIELD(Kind.I64, 1)
_BEFORE_TEXTS = _FIELD(Kind.LIST, 4) + bytes((Kind.STRING,))
_BEFORE_RECORD = _FIELD(Kind.STRING, 4)
_BEFORE_TIME = _FIELD(Kind.I64, 5)
_BEFORE_TAG_KEYS_VERSION = _FIELD(Kind.I64, 3)
_END = b"\0\0"
"""The end of the request's struct, and of the call's arguments."""
_LENGTH = struct.Struct(">I").unpack_from
_AS_BITS = str.maketrans("?ifdq", "BIIQQ")
"""Maps the format characters of values to those of unsigned integers, which copy every bit, even of a NaN."""


class PreparedRequest(NamedTuple):
    """The argument that a handler gets in place of the request's struct, if the call fits a prepared write."""

    sessionId: int
    row: PreparedRow


def doubles_quotes(session: Session) -> bool:
    """Tell whether a doubled quote in a string of `insert` means a single one, as it does in the session's SQL.

    Our own client never doubles one: it sends each string as it is, between two quotes.
    """
    return session.kind is ClientKind.GENERATED and not session.rules.has_2020_syntax


def _end_of_names(marker: bytes, message: bytes, at: int) -> int:
    """Guess that a head ends with the header and the length of the field of values, which begins with `marker`.

    A name may contain the marker. But the guess is right if a write is prepared for these bytes, because that head was
    decoded whole.
    """
    return message.index(marker, at) + len(marker) + 4


def _end_of_layout(message: bytes, at: int) -> int:
    """Return where the timestamps begin in the first block of an `insertBlocks`. Its plan begins after 12 bytes."""
    begin = at + 12
    layout_at = begin + 5 + _LENGTH(message, begin + 1)[0]
    end: int = layout_at + 4 + _LENGTH(message, layout_at)[0]
    return end + (begin - end) % ALIGNMENT


_HEAD_ENDS: dict[str, Callable[[bytes, int], int]] = {
    "insert": partial(_end_of_names, _BEFORE_TEXTS),
    "insertRecord": partial(_end_of_names, _BEFORE_RECORD),
    "insertBlocks": _end_of_layout,
}


class PreparedCalls:
    """Connects the calls of one client interface with the prepared writes of the node. Any thread may call it."""

    def __init__(self, clients: Clients, interface: Interface, service: str, *, by_id: bool) -> None:
        """With `by_id`, a request names its session. Otherwise the session of the connection is used."""
        self._sessions = clients.sessions
        self._writes = clients.prepared_writes
        self._codec = Codec(interface=interface)
        self._service = service
        self._by_id = by_id
        self._methods = {
            write_head(MessageKind.CALL, method, 0)[:-4]: (method, end_of_head)
            for method, end_of_head in _HEAD_ENDS.items()
            if method in interface.services[service].methods
        }
        """The name of each method and the function that finds its head, by the first bytes of its calls."""

    def recognize(self, message: bytes, connection: Caller) -> Call | None:
        """Return a call with a `PreparedRequest` if the message fits a prepared write, and otherwise None."""
        try:
            at = 8 + message[7]
            if len(message) >= LARGE_BYTES or (known := self._methods.get(message[:at])) is None:
                return None
            method, end_of_head = known
            seqid, before_session, session_id = _START.unpack_from(message, at)
            if before_session != _BEFORE_SESSION:
                return None
            session = self._sessions.find(session_id) if self._by_id else self._sessions.of(connection)
            end = end_of_head(message, at + _START.size)
            row = self._writes.row_of(session, _head_of(message, at, end), message, end)
        except (*UNREADABLE, RequestError):
            return None
        return row and Call(method, (PreparedRequest(session_id, row),), seqid, Protocol.BINARY, False, self._service)

    def encoded_result(self, method: str, result: object) -> EncodedResult:
        """Encode a result that a method returns again and again."""
        reply = self._codec.encode_reply(Call(method, (), 0, Protocol.BINARY, False, self._service), result)
        return EncodedResult(reply[12 + len(method) :])

    def prepare_insert(self, request: Any, session: Session, checked: MetaState, device: str, plan: bytes) -> None:
        """Prepare an `insert` that was written as `plan`. `checked` is the meta state from before its first check."""

        def build(database: str) -> tuple[bytes, PreparedWrite] | None:
            group, sent = routed_plan(checked, database, device, plan)
            time_at = len(sent) - len(plan) + 1
            values_at = len(sent) - sum([4 + len(text.encode()) for text in request.values])
            read_row = _reader_of_texts(len(request.values))
            write = PreparedWrite(group, sent[:time_at], sent[time_at + 8 : values_at], read_row)
            return self._verified(write, sent, "insert", request, session, checked)

        self._writes.prepare(session, checked, device, build)

    def prepare_block(self, method: str, request: Any, session: Session, checked: MetaState, rows: RowBlocks) -> None:
        """Prepare an `insertRecord` or `insertBlocks` that was written as `rows`, if these are one row of numbers.

        `checked` is the meta state from before the request's first check.
        """
        if rows.count != 1 or len(rows.blocks) != 1:
            return
        (placed,) = rows.blocks

        def build(database: str) -> tuple[bytes, PreparedWrite] | None:
            if (codes := number_codes(placed.block)) is None:
                return None
            group, sent = routed_block(checked, database, placed)
            values_bytes = numbers_of_row(codes).size
            if method == "insertRecord":
                read_row = _reader_of_record(codes, _types_in(request.values, codes), _tail_of(request))
            else:
                read_row = _reader_of_block(values_bytes)
            write = PreparedWrite(group, sent[: -8 - values_bytes], b"", read_row)
            return self._verified(write, sent, method, request, session, checked)

        self._writes.prepare(session, checked, placed.block.devices[0], build)

    def _verified(
        self, write: PreparedWrite, sent: bytes, method: str, request: Any, session: Session, state: MetaState
    ) -> tuple[bytes, PreparedWrite] | None:
        """Return the head of a request with its prepared write, if that turns the request into the plan `sent`.

        The request is encoded again, as generated clients do. So calls in another encoding never fit.
        """
        message = self._codec.encode_call(self._service, method, (request,), seqid=0)
        name_end = 8 + len(method)
        try:
            end = _HEAD_ENDS[method](message, name_end + _START.size)
            fits = len(message) < LARGE_BYTES and sent == write.plan_of(message, end, session, state)
        except UNREADABLE:
            return None
        return (_head_of(message, name_end, end), write) if fits else None


def _head_of(message: bytes, name_end: int, end: int) -> bytes:
    return message[8:name_end] + message[name_end + _START.size : end]


@lru_cache(256)
def _reader_of_texts(count: int) -> ReadRow:
    """Return the reader for the rest of an `insert` with so many values. Thrift encodes them as a plan does."""
    checks = (may_not_fit,) * count

    def read_row(message: bytes, at: int, session: Session, state: MetaState) -> tuple[bytes, bytes] | None:
        values = message[at:-13]
        if True in read_texts(values, 0, checks) and not session.rules.rounds_integers:
            return None
        if has_doubled_quotes(values) and doubles_quotes(session):
            return None
        if message[-13:-10] != _BEFORE_TIME or message[-2:] != _END:
            return None
        time = message[-10:-2]
        return None if needs_check(int.from_bytes(time, signed=True), session, state.precision) else (time, values)

    return read_row


def _types_in(record: bytes, codes: str) -> tuple[int, ...]:
    return struct.unpack(">" + "".join([f"B{struct.calcsize(code)}x" for code in codes]), record)


def _tail_of(record: Any) -> bytes:
    """Return what follows the timestamp in an `insertRecord`: the optional flags that it has, and the end."""
    flags = (6, record.isAligned), (7, record.isWriteToTable)
    return b"".join([_FIELD(Kind.BOOL, field) + bytes((flag,)) for field, flag in flags if flag is not None]) + _END


@lru_cache(256)
def _reader_of_record(codes: str, types: tuple[int, ...], tail: bytes) -> ReadRow:
    """Return the reader for the rest of an `insertRecord` with these type bytes, which has `tail` after its timestamp.

    Each value follows its type, and has the opposite byte order of a block.
    """
    bits = codes.translate(_AS_BITS)
    unpack = struct.Struct(">" + "".join([f"B{code}" for code in bits]) + f"3sq{len(tail)}s").unpack
    pack, fixed = numbers_of_row(bits).pack, (*types, _BEFORE_TIME, tail)

    def read_row(message: bytes, at: int, session: Session, state: MetaState) -> tuple[bytes, bytes] | None:
        fields = unpack(message[at:])
        if fields[::2] != fixed or needs_check(fields[-2], session, state.precision):
            return None
        return fields[-2].to_bytes(8, "little", signed=True), pack(*fields[1:-2:2])

    return read_row


@lru_cache(256)
def _reader_of_block(values_bytes: int) -> ReadRow:
    """Return the reader for the rest of an `insertBlocks`, whose block is copied as it is."""

    def read_row(message: bytes, at: int, session: Session, state: MetaState) -> tuple[bytes, bytes] | None:
        end = at + 8 + values_bytes
        time, tail = message[at : at + 8], message[end:]
        if tail not in (_END, _BEFORE_TAG_KEYS_VERSION + state.tag_keys.version.to_bytes(8, signed=True) + _END):
            return None
        if needs_check(int.from_bytes(time, "little", signed=True), session, state.precision):
            return None
        return time, message[at + 8 : end]

    return read_row
