"""A fast path that decodes the bytes of an `insertRecords` request directly to blocks of rows.

Unusual requests are left to the general Thrift codec, which gives the same rows.
"""

import struct
from functools import partial
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.values import PACKED_TIME, TIME
from iotdb_cluster.protocol.wire import structs_v3 as structs
from iotdb_cluster.protocol.wire.binary_readers import NotCanonical
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.idl import Kind
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.protocol.wire.walk import Budget
from iotdb_cluster.server.requests.ingest.layout import Positions, RowBlocks
from iotdb_cluster.server.requests.ingest.records import typed_records
from iotdb_cluster.server.services.row_names import LIST_HEAD, RowNamesReader

_LENGTH = struct.Struct(">I")
"""The length of a record. It is read as unsigned, so that a negative length points beyond the end of the message."""

_ENDS = {b"\0\0": False, b"\x02\0\x06\0\0\0": False, b"\x02\0\x06\x01\0\0": True}
"""The byte strings with which a request may end after its timestamps, each with the value of `isAligned` it means."""


class RecordBatch(NamedTuple):
    """The arguments of `insertRecords`, decoded directly to blocks."""

    rows: RowBlocks
    message: bytes
    """The whole call."""


def _read_records(reader: RowNamesReader, data: bytes, at: int, budget: Budget) -> tuple[tuple[RecordBatch], int]:
    """Decode the `insertRecords` request at an offset, and return it with the offset after it.

    For an unusual request, it raises one of the errors in `GAVE_UP`, and the general Thrift codec takes over.
    """
    head = reader.read(data, at, Kind.STRING)
    names, rows = head.names, len(head.names.devices)
    begins, sizes = _find_records(data, head.end, rows)
    at = int(begins[-1] + sizes[-1])
    times_at = at + LIST_HEAD.size
    is_aligned = _ENDS.get(data[times_at + 8 * rows :])
    if is_aligned is None or LIST_HEAD.unpack_from(data, at) != (Kind.LIST, 5, Kind.I64, rows):
        raise NotCanonical
    budget.spend(4 * rows + int(names.counts.sum()))
    times = np.frombuffer(data, PACKED_TIME, rows, times_at).astype(TIME)
    found = typed_records(data, begins, sizes, names)
    types = found.kinds, found.kind_of.tobytes(), is_aligned
    layout = reader.layout(head, types, partial(found.layout, names, is_aligned))
    blocks = layout.filled(times, np.frombuffer(data, np.uint8), found.starts, found.lengths)
    return (RecordBatch(blocks, data),), len(data)


def _find_records(data: bytes, at: int, rows: int) -> tuple[Positions, Positions]:
    """Return the offsets and sizes of the records in a Thrift list, in which each record follows its length."""
    (size,) = _LENGTH.unpack_from(data, at)
    step = _LENGTH.size + size
    if at + step * rows <= len(data):
        lengths = np.ndarray((rows,), ">u4", data, at, (step,))
        if lengths.tobytes() == _LENGTH.pack(size) * rows:
            return np.arange(at, at + step * rows, step) + _LENGTH.size, np.full(rows, size)
    offsets = [at]
    for _ in range(rows):
        at += _LENGTH.size + _LENGTH.unpack_from(data, at)[0]
        offsets.append(at)
    bounds = np.array(offsets, np.int64)
    return bounds[:-1] + _LENGTH.size, np.diff(bounds) - _LENGTH.size


def current_codec(limits: Limits) -> Codec:
    """The codec for current clients: it reads `insertRecords` as `RecordBatch`."""
    codec = Codec(limits, structs.INTERFACE)
    codec.try_reader_first("insertRecords", partial(_read_records, RowNamesReader(limits)))
    return codec
