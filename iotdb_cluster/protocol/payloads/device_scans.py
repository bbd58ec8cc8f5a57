"""The bytes of a scan of devices with all its clauses (docs/internals/wire/payloads.md)."""

import struct
from collections.abc import Callable
from functools import lru_cache, partial

from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, i64, read_all, text
from iotdb_cluster.protocol.payloads.scalars import encode_scalar, read_scalar
from iotdb_cluster.types.devices import (
    SCAN_MAX_DEVICES,
    Aggregation,
    DeviceScan,
    MeasurementTest,
    Partial,
    PartialFunction,
    RowChoice,
    RowLimit,
)
from iotdb_cluster.types.filters import CompareOp, Scalar, ValueClass
from iotdb_cluster.types.schema import DataType

_VALUE_CLASSES = {bool: ValueClass.BOOLEAN, int: ValueClass.LONG, float: ValueClass.DOUBLE, bytes: ValueClass.BINARY}
_CACHED_CHARACTERS = 1 << 20


def encode_scan(scan: DeviceScan) -> bytes:
    """Encode all fields of a scan except `readable`, which no client may choose."""
    parts = [
        text("\n".join(scan.devices)),
        _optional(scan.measurements, lambda names: each(sorted(names), text)),
        i64(scan.first),
        i64(scan.last),
        bytes([scan.rows]),
        _optional(scan.resume, i64),
        each(scan.condition, lambda tests: each(tests, _encode_test)),
        _optional(scan.limit, lambda limit: i64(limit.count) + bytes([limit.is_newest])),
        _optional(scan.aggregation, _encode_aggregation),
        b"\1" if scan.takes_sparse_pages else b"",
    ]
    return b"".join(parts)


def _optional[T](value: T | None, encode: Callable[[T], bytes]) -> bytes:
    return b"\0" if value is None else b"\1" + encode(value)


def _encode_test(test: MeasurementTest) -> bytes:
    constant = Scalar(_VALUE_CLASSES[type(test.constant)], test.constant)
    return text(test.measurement) + _optional(test.op, lambda op: bytes([op]) + encode_scalar(constant))


def _encode_aggregation(aggregation: Aggregation) -> bytes:
    groups = i32(len(aggregation.groups)) + struct.pack(f">{len(aggregation.groups)}i", *aggregation.groups)
    return groups + each(aggregation.partials, _encode_partial) + i64(aggregation.width) + i64(aggregation.origin)


def _encode_partial(wanted: Partial) -> bytes:
    return bytes([wanted.function]) + _optional(wanted.series, lambda key: text(key[0]) + bytes([key[1]]))


def decode_scan(data: bytes) -> DeviceScan:
    """Decode a scan of devices. Raises `MalformedInput`. The values are not checked yet."""
    return read_all(_read_scan, "scan of devices", data)


def _read_scan(reader: PayloadReader) -> DeviceScan:
    lines = reader.text()
    return DeviceScan(
        devices=_split_again(lines) if len(lines) <= _CACHED_CHARACTERS else _split(lines),
        measurements=frozenset(reader.each(reader.text, 4)) if reader.boolean() else None,
        first=reader.i64(),
        last=reader.i64(),
        rows=reader.ordinal(RowChoice, reader.u8()),
        resume=reader.i64() if reader.boolean() else None,
        condition=reader.each(lambda: reader.each(partial(_read_test, reader), 5), 4),
        limit=RowLimit(reader.i64(), is_newest=reader.boolean()) if reader.boolean() else None,
        aggregation=_read_aggregation(reader) if reader.boolean() else None,
        takes_sparse_pages=bool(reader.left) and reader.boolean(),
    )


def _split(lines: str) -> tuple[str, ...]:
    """Split a text into device paths. It stops at one more than the limit, which is enough to refuse the request."""
    return tuple(lines.split("\n", SCAN_MAX_DEVICES))


_split_again = lru_cache(8)(_split)
"""A cached `_split`.

Clients repeat their devices. Strings keep their hashes, so the same objects make all later lookups faster.
"""


def _read_test(reader: PayloadReader) -> MeasurementTest:
    measurement = reader.text()
    if not reader.boolean():
        return MeasurementTest(measurement)
    return MeasurementTest(measurement, reader.ordinal(CompareOp, reader.u8()), read_scalar(reader).value)


def _read_aggregation(reader: PayloadReader) -> Aggregation:
    return Aggregation(
        groups=reader.i32s(reader.count(4)),
        partials=reader.each(partial(_read_partial, reader), 2),
        width=reader.i64(),
        origin=reader.i64(),
    )


def _read_partial(reader: PayloadReader) -> Partial:
    function = reader.ordinal(PartialFunction, reader.u8())
    if not reader.boolean():
        return Partial(function)
    return Partial(function, (reader.text(), reader.ordinal(DataType, reader.u8())))
