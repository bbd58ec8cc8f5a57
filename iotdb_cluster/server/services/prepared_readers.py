"""Copies the timestamps and values of a Thrift call that fits a prepared write to where a plan has them.

A *reader* gets the rest of a call after its head (see `prepared_calls`). It compares all bytes that are neither
timestamps nor values with those of the call that it was made for, and leaves doubtful timestamps to the usual path.
Readers of single rows and tablets do not depend on names, so similar devices share them.
"""

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple

import numpy as np

from iotdb_cluster.columns.values import may_not_fit
from iotdb_cluster.protocol.payloads.cell_lists import ALIGNMENT
from iotdb_cluster.protocol.payloads.forms import BlockForm, read_texts, value_places
from iotdb_cluster.protocol.wire.idl import Kind
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock
from iotdb_cluster.server.requests.ingest.prepared_writes import ReadData
from iotdb_cluster.server.requests.ingest.records import TYPES
from iotdb_cluster.server.requests.ingest.time_units import any_needs_check, needs_check
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.sql.tokens import has_doubled_quotes
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.paths import stored_nodes
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType

FIELD = struct.Struct(">Bh").pack
"""Encodes the header of a Thrift field from its kind and its number."""
END = b"\0\0"
"""The end of the request's struct, and of the call's arguments."""
_BEFORE_TIME = FIELD(Kind.I64, 5)
_LIST_HEADER_BYTES = 8
_BIT_CODES = {
    DataType.BOOLEAN: "B",
    DataType.INT32: "i",
    DataType.INT64: "q",
    DataType.FLOAT: "I",
    DataType.DOUBLE: "q",
}
"""The format characters of `struct` that copy every bit of a value, even of a NaN."""
_VALUE_BYTES = 200
"""The estimated memory that a reader of records needs for each value."""


class Reader(NamedTuple):
    read: ReadData
    positions: Sequence[int]
    """The position in the request of each row of the block."""
    size_bytes: int = 0
    """The memory that the reader does not share with others."""


type NewReader = Callable[[Any, bytes, PlacedBlock, bytes], Reader | None]
"""Makes a reader from a request, the rest of its call, its block, and the block's data. None if it has strings."""


def doubles_quotes(session: Session) -> bool:
    """Tell whether a doubled quote in a string of `insert` means a single one, as it does in the session's SQL.

    Our own client never doubles one: it sends each string as it is, between two quotes.
    """
    return session.kind is ClientKind.GENERATED and not session.rules.has_2020_syntax


@lru_cache(256)
def reader_of_texts(count: int) -> ReadData:
    """Return the reader for an `insert` with so many values. Thrift encodes them as a plan does."""
    checks = (may_not_fit,) * count

    def read(rest: bytes, session: Session, precision: Precision) -> tuple[bytes, bytes] | None:
        values = rest[:-13]
        if True in read_texts(values, 0, checks) and not session.rules.rounds_integers:
            return None
        if has_doubled_quotes(values) and doubles_quotes(session):
            return None
        if rest[-13:-10] != _BEFORE_TIME or rest[-2:] != END:
            return None
        time = rest[-10:-2]
        return None if needs_check(int.from_bytes(time, signed=True), session, precision) else (time, values)

    return read


def _have_doubtful_time(times: Packed, rows: int, session: Session, precision: Precision) -> bool:
    """Tell whether the timestamps with which the data of a block begin must take the usual path."""
    if rows == 1:
        return needs_check(int.from_bytes(times[:8], "little", signed=True), session, precision)
    array = np.frombuffer(times, "<i8", rows)
    return any_needs_check(array.item(array.argmin()), array.item(array.argmax()), session, precision)


# -- blocks ------------------------------------------------------------------------------------------------------------


def reader_of_block(request: Any, rest: bytes, placed: PlacedBlock, data: bytes) -> Reader:
    """Return the reader for an `insertBlocks`, whose data are copied as they are."""
    form, rows = BlockForm(placed.block, data), placed.block.rows
    if form.data_bytes is not None:
        return _reader_of_numbers(rows, form.data_bytes)

    def read(rest: bytes, session: Session, precision: Precision) -> tuple[bytes, bytes] | None:
        form.block_of((), rest)  # This checks the sizes of the strings.
        return None if _have_doubtful_time(rest, rows, session, precision) else (rest, b"")

    return Reader(read, range(rows), form.size_bytes)


@lru_cache(256)
def _reader_of_numbers(rows: int, data_bytes: int) -> Reader:
    def read(rest: bytes, session: Session, precision: Precision) -> tuple[bytes, bytes] | None:
        return None if len(rest) != data_bytes or _have_doubtful_time(rest, rows, session, precision) else (rest, b"")

    return Reader(read, range(rows))


# -- tablets -----------------------------------------------------------------------------------------------------------


def reader_of_tablet(request: Any, rest: bytes, placed: PlacedBlock, data: bytes) -> Reader | None:
    """Return the reader for an `insertTablet`. It has the columns of a block, but in the opposite byte order."""
    widths = tuple([WIDTH_BYTES.get(TYPES[each][0], 0) for each in request.types])
    if not all(widths):
        return None
    rows = placed.block.rows
    times_at = len(request.values) + len(FIELD(Kind.STRING, 5)) + 4
    reader = _reader_of_columns(rows, widths, rest[rows * sum(widths) : times_at], rest[times_at + 8 * rows :])
    return reader._replace(size_bytes=len(widths))


@lru_cache(256)
def _reader_of_columns(rows: int, widths: tuple[int, ...], before_times: bytes, tail: bytes) -> Reader:
    """`before_times` follows the values, and `tail`, which includes the types, follows the timestamps."""
    runs: list[tuple[np.dtype[Any], int, int, bytes]] = []
    end = 0
    for width, neighbours in groupby(widths):
        # Neighbouring columns of one width are converted together, unless a block has padding between them.
        count, padding = len(list(neighbours)), bytes(-width * rows % ALIGNMENT)
        for size in [width * rows] * count if padding else [width * rows * count]:
            runs.append((np.dtype(f"u{width}"), end, end + size, padding))
            end += size
    times_at = end + len(before_times)

    def read(rest: bytes, session: Session, precision: Precision) -> tuple[Packed, Packed] | None:
        if rest[end:times_at] != before_times or rest[times_at + 8 * rows :] != tail:
            return None
        view = memoryview(bytearray(rest))
        times, pieces = view[times_at : times_at + 8 * rows], list[Packed]()
        # `astype` would hand the interpreter lock to another thread.
        np.frombuffer(times, np.uint64).byteswap(inplace=True)
        if _have_doubtful_time(times, rows, session, precision):
            return None
        for dtype, low, high, padding in runs:
            np.frombuffer(view[low:high], dtype).byteswap(inplace=True)
            pieces += (view[low:high], padding)
        return times, pieces[0] if len(runs) == 1 else b"".join(pieces[:-1])

    return Reader(read, bytes(rows))


# -- records -----------------------------------------------------------------------------------------------------------


def reader_of_record(request: Any, rest: bytes, placed: PlacedBlock, data: bytes) -> Reader | None:
    """Return the reader for an `insertRecord`, in which each value follows its type."""
    return _reader_of_values([request.measurements], rest, placed, data, (0, len(_BEFORE_TIME)))


def reader_of_records(request: Any, rest: bytes, placed: PlacedBlock, data: bytes) -> Reader | None:
    """Return the reader for a list of records, each after its length, which is followed by a list of timestamps."""
    if len(request.measurementsList) != placed.block.rows:
        return None
    reader = _reader_of_values(request.measurementsList, rest, placed, data, (4, _LIST_HEADER_BYTES))
    return reader and reader._replace(size_bytes=_VALUE_BYTES * sum(map(len, request.measurementsList)))


def _reader_of_values(
    measurements: Sequence[Sequence[str]], rest: bytes, placed: PlacedBlock, data: bytes, gaps: tuple[int, int]
) -> Reader | None:
    """`gaps` has the number of bytes before each record, and before the first timestamp."""
    # The rest alternates between bytes that must repeat, which may be none, and numbers.
    fixed, codes, at = list[bytes](), list[str](), 0
    field_of: dict[tuple[int, str | None], int] = {}

    def add_number(key: tuple[int, str | None], gap: int, code: str) -> None:
        nonlocal at
        field_of[key] = 2 * len(codes) + 1
        fixed.append(rest[at : at + gap])
        codes.append(code)
        at += gap + struct.calcsize(code)

    for row, names in enumerate(measurements):
        for column, name in enumerate(stored_nodes(names)):
            gap = 1 if column else 1 + gaps[0]
            if (code := _BIT_CODES.get(TYPES[rest[at + gap - 1]][0])) is None:
                return None
            add_number((row, name), gap, code)
    for row in range(len(measurements)):
        add_number((row, None), 0 if row else gaps[1], "q")
    fixed.append(rest[at:])
    unpacked = "".join([f"{len(before)}s{code}" for before, code in zip(fixed, [*codes, ""], strict=True)])

    positions = tuple(placed.rows.tolist())
    picks, packed, end = [field_of[row, None] for row in positions], "q" * len(positions), 8 * len(positions)
    constants: list[bytes] = []
    for row, name, offset, width in [*value_places(placed.block), (0, "", len(data), 0)]:
        if offset > end:
            picks.append(len(fixed) + len(codes) + len(constants))
            constants.append(data[end:offset])
            packed += f"{offset - end}s"
        if width:
            picks.append(field_of[positions[row], name])
            packed += "q" if width == 8 else codes[picks[-1] // 2]
        end = offset + width
    return _reader_of_fields(unpacked, tuple(fixed), packed, tuple(picks), tuple(constants), positions)


@lru_cache(256)
def _reader_of_fields(
    unpacked: str,
    fixed: tuple[bytes, ...],
    packed: str,
    picks: tuple[int, ...],
    constants: tuple[bytes, ...],
    positions: tuple[int, ...],
) -> Reader:
    """Return a reader that unpacks the fields of a call, appends `constants`, and packs those at the places `picks`."""
    unpack, pack, pick = struct.Struct(f">{unpacked}").unpack, struct.Struct(f"<{packed}").pack, itemgetter(*picks)
    times_at = slice(-2 * len(positions), None, 2)

    def read(rest: bytes, session: Session, precision: Precision) -> tuple[bytes, bytes] | None:
        fields = unpack(rest)
        times = fields[times_at]
        if fields[::2] != fixed or any_needs_check(min(times), max(times), session, precision):
            return None
        return pack(*pick(fields + constants)), b""

    return Reader(read, positions)
