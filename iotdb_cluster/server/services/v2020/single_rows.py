"""A fast path that decodes an `insert` request of one row, and encodes its usual response.

The general Thrift codec would take a tenth of the time of such a write.
"""

import struct

from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.binary_readers import NotCanonical, read_strings
from iotdb_cluster.protocol.wire.binary_writers import writer_of
from iotdb_cluster.protocol.wire.codec import EncodedResult
from iotdb_cluster.protocol.wire.idl import STRUCTS, Kind
from iotdb_cluster.protocol.wire.walk import Budget
from iotdb_cluster.server.services.row_names import LIST_HEAD

_FIELD = struct.Struct(">Bh")
_HEAD = struct.Struct(">6sq3sI")
"""The start of an `insert` request: two field headers, the session id, the device's field header, and its length."""
_BEFORE_SESSION, _BEFORE_DEVICE = _FIELD.pack(Kind.STRUCT, 1) + _FIELD.pack(Kind.I64, 1), _FIELD.pack(Kind.STRING, 2)
_NAMES, _VALUES = ((Kind.LIST, field, Kind.STRING) for field in (3, 4))
_TAIL = struct.Struct(">3sq2s")
"""The end of an `insert` request: the timestamp's field header, the timestamp, and two end-of-struct bytes."""
_BEFORE_TIME, _END = _FIELD.pack(Kind.I64, 5), b"\0\0"


def read_row(longest: int, data: bytes, at: int, budget: Budget) -> tuple[tuple[structs.TSInsertReq], int]:
    """Decode the `insert` request at an offset, and return it with the offset after it.

    For an unusual request, it raises one of the errors in `GAVE_UP`, and the general Thrift codec takes over.

    No string may have more than `longest` bytes.
    """
    before_session, session, before_device, length = _HEAD.unpack_from(data, at)
    device_at = at + _HEAD.size
    at = device_at + length
    head = LIST_HEAD.unpack_from(data, at)
    count = head[3]
    if before_session != _BEFORE_SESSION or before_device != _BEFORE_DEVICE or length > longest or head[:3] != _NAMES:
        raise NotCanonical
    device = data[device_at:at].decode()
    budget.spend(count)
    names, at = read_strings(data, at + LIST_HEAD.size, count, longest)
    if LIST_HEAD.unpack_from(data, at) != (*_VALUES, count):
        raise NotCanonical
    budget.spend(count)
    values, at = read_strings(data, at + LIST_HEAD.size, count, longest)
    before_time, time, end = _TAIL.unpack_from(data, at)
    if before_time != _BEFORE_TIME or end != _END:
        raise NotCanonical
    request = structs.TSInsertReq(
        sessionId=session,
        deviceId=device,
        measurements=list(map(bytes.decode, names)),
        values=list(map(bytes.decode, values)),
        timestamp=time,
    )
    return (request,), at + _TAIL.size


def encoded_status(status: structs.TSStatus) -> bytes:
    parts: list[bytes] = []
    writer_of(STRUCTS["TSStatus"])(status, parts.append)
    return b"".join(parts)


def status_result(status: structs.TSStatus) -> EncodedResult:
    """Encode the complete result of a Thrift method that returns this status."""
    return EncodedResult(_FIELD.pack(Kind.STRUCT, 0) + encoded_status(status) + b"\0")
