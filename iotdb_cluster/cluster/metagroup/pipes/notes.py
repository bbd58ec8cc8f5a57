"""The *notes* of a pipe: what its sender has found out about the receiving cluster (the centre).

The sender stores nothing itself, so the source cluster (the edge) keeps the notes.
"""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.backlogs import encode_spans, read_spans
from iotdb_cluster.protocol.payloads.pipes import encode_expired, read_expired
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, text
from iotdb_cluster.types.pipes import ExpiredTimes, SeriesKey
from iotdb_cluster.types.schema import DataType, LogicalType
from iotdb_cluster.types.series_ranges import SeriesRanges
from iotdb_cluster.types.spans import MarkedSpan

LEFT_OUT_MAX = 256
"""The most series that a pipe lists as left out, which means that the centre cannot take them.

A list of this length may have been cut off, so any series may then be left out.
"""

_TYPES: dict[int, DataType | LogicalType] = {int(kind): kind for kinds in (DataType, LogicalType) for kind in kinds}


class Protection(NamedTuple):
    """The values and labels (tags, attributes, aliases) in the receiving cluster that a pipe must not overwrite.

    That cluster, the centre, already had them when the pipe was created, or when the pipe adopted its target
    database. The centre's values are also protected in the time ranges in which the edge has lost files.
    """

    uncompared: tuple[MarkedSpan, ...] = ()
    """The time ranges that were not compared since the pipe was created or adopted, or since the edge lost files
    there. All values are protected in these ranges.
    """
    values: SeriesRanges = SeriesRanges()
    """The series and time ranges in which the comparison has found different values at the centre."""
    labels: SeriesRanges = SeriesRanges()
    """The series that may have a tag, attribute or alias of their own at the centre. Their ranges are unbounded."""
    listed_labels: bytes = b""
    """A digest of the edge's tags, attributes and aliases that were not sent, so that this loss is listed only once."""

    def encode(self) -> bytes:
        ranges = _encode_ranges(self.values) + _encode_ranges(self.labels)
        return encode_spans(self.uncompared) + ranges + blob(self.listed_labels)

    @classmethod
    def read(cls, reader: PayloadReader) -> Protection:
        return cls(read_spans(reader), _read_ranges(reader), _read_ranges(reader), reader.blob())


class LeftOutSeries(NamedTuple):
    """A series of the edge that the centre cannot take."""

    device: str
    name: str
    edge_type: DataType | LogicalType
    centre_type: DataType | LogicalType | None
    """The type of the series at the centre, or None if the centre cannot create it because of series above or below it.
    """

    @property
    def key(self) -> SeriesKey:
        return self.device, self.name

    def encode(self) -> bytes:
        types = _encode_type(self.edge_type) + _encode_optional(self.centre_type, _encode_type)
        return text(self.device) + text(self.name) + types

    @classmethod
    def read(cls, reader: PayloadReader) -> LeftOutSeries:
        return cls(reader.text(), reader.text(), _read_type(reader), _read_optional(reader, _read_type))


class CentreExpiry(NamedTuple):
    """The timestamps up to which a pipe's receiving cluster has deleted expired points, and refuses writes.

    They stem from that cluster's last `DigestResponse`.
    """

    deleted: ExpiredTimes = ExpiredTimes()
    refused: ExpiredTimes = ExpiredTimes()

    def encode(self) -> bytes:
        return encode_expired(self.deleted) + encode_expired(self.refused)

    @classmethod
    def read(cls, reader: PayloadReader) -> CentreExpiry:
        return cls(read_expired(reader), read_expired(reader))


class PipeNotes(NamedTuple):
    """What a pipe's sender has found out about the centre: protected values, series left out, and expired times.

    In a `Pipe`, a field is None until a sender has stored it, and again once it is outdated. A report of lost files at
    the edge also sets `protection`. In a `PipeAdvanced` entry, None means that the field stays as it is.
    """

    protection: Protection | None = None
    left_out: tuple[LeftOutSeries, ...] | None = None
    centre_expiry: CentreExpiry | None = None

    def after(self, changes: PipeNotes) -> PipeNotes:
        return PipeNotes._make(old if new is None else new for old, new in zip(self, changes, strict=True))

    def changes_since(self, stored: PipeNotes) -> PipeNotes:
        return PipeNotes._make(None if new == old else new for old, new in zip(stored, self, strict=True))

    def encode(self) -> bytes:
        parts = (
            _encode_optional(self.protection, Protection.encode),
            _encode_optional(self.left_out, lambda series: each(series, LeftOutSeries.encode)),
            _encode_optional(self.centre_expiry, CentreExpiry.encode),
        )
        return b"".join(parts)

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeNotes:
        return cls(
            protection=_read_optional(reader, Protection.read),
            left_out=_read_optional(reader, _read_left_out),
            centre_expiry=_read_optional(reader, CentreExpiry.read),
        )


def _read_left_out(reader: PayloadReader) -> tuple[LeftOutSeries, ...]:
    series = reader.each(lambda: LeftOutSeries.read(reader), 10)
    if len(series) > LEFT_OUT_MAX:
        raise MalformedInput(f"{reader.what} leaves out {len(series)} series, but may name only {LEFT_OUT_MAX}")
    return series


def _encode_ranges(ranges: SeriesRanges) -> bytes:
    return each(sorted(ranges.spans), lambda key: text(key[0]) + text(key[1]) + encode_spans(ranges.spans[key]))


def _read_ranges(reader: PayloadReader) -> SeriesRanges:
    return SeriesRanges(dict(reader.each(lambda: ((reader.text(), reader.text()), read_spans(reader)), 12)))


def _encode_type(kind: int) -> bytes:
    return bytes((kind,))


def _read_type(reader: PayloadReader) -> DataType | LogicalType:
    number = reader.u8()
    if number not in _TYPES:
        raise MalformedInput(f"{reader.what}: unknown type {number}")
    return _TYPES[number]


def _encode_optional[T](value: T | None, encode: Callable[[T], bytes]) -> bytes:
    return b"\0" if value is None else b"\1" + encode(value)


def _read_optional[T](reader: PayloadReader, read: Callable[[PayloadReader], T]) -> T | None:
    return read(reader) if reader.boolean() else None
