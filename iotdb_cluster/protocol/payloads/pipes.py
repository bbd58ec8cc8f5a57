"""The bytes of the calls of a pipe (docs/internals/wire/payloads.md, "Pipes"). Readers raise `MalformedInput`."""

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import blake2b
from itertools import accumulate, chain, pairwise
from typing import Annotated

import numpy as np

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.packed_rows import compressed, encode_names, read_compressed, read_names
from iotdb_cluster.protocol.payloads.plans import encode_path_times, read_path_times
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, i64, read_all, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_records
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.types.pipes import (
    SCOPES_MAX,
    Database,
    DigestRequest,
    DigestResponse,
    ExpiredTimes,
    PipeSchema,
    RangeDigest,
    Scope,
    Sender,
)
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Measurement
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList

_CHECKSUM = np.dtype("<u8")


def encode_database(database: Database) -> bytes:
    return text(database.path) + blob(database.id)


def read_database(reader: PayloadReader) -> Database:
    return Database(reader.text(), reader.blob())


def encode_sender(sender: Sender) -> bytes:
    return encode_database(sender.target) + blob(sender.fencing_token)


def read_sender(reader: PayloadReader) -> Sender:
    return Sender(read_database(reader), reader.blob())


# -- digests -----------------------------------------------------------------------------------------------------------


def encode_digest_request(request: DigestRequest) -> bytes:
    scopes = compressed(each(request.scopes, _encode_scope))
    return encode_database(request.database) + scopes + bytes((request.by_series,)) + i64(request.max_points)


def read_digest_request(reader: PayloadReader) -> DigestRequest:
    database = read_database(reader)
    scopes = read_all(_read_scopes, reader.what, read_compressed(reader))
    return DigestRequest(database, scopes, reader.boolean(), reader.i64())


def _encode_scope(scope: Scope) -> bytes:
    devices = b"\0" if scope.devices is None else b"\1" + encode_names(scope.devices)
    return i64(scope.first) + i64(scope.last) + devices


def _read_scopes(reader: PayloadReader) -> tuple[Scope, ...]:
    if not 0 < (count := reader.i32()) <= SCOPES_MAX:
        raise MalformedInput(f"{reader.what} has {count} scopes, but 1 to {SCOPES_MAX} are allowed")
    return tuple(
        [Scope(reader.i64(), reader.i64(), read_names(reader) if reader.boolean() else None) for _ in range(count)]
    )


def encode_digests(response: DigestResponse) -> bytes:
    head = bytes((response.is_complete,)) + encode_expired(response.deleted) + encode_expired(response.refused)
    head += each([len(digests) for digests in response.by_scope], i32)
    if not any(response.by_scope):
        return head
    devices, names, points, checksums, firsts, lasts = zip(*chain(*response.by_scope), strict=True)
    numbers = pack(np.array(numbers, np.int64) for numbers in (points, firsts, lasts))
    keys = compressed(encode_names(devices) + encode_names(names))
    return head + keys + np.array(checksums, _CHECKSUM).tobytes() + blob(numbers)


def read_digests(reader: PayloadReader) -> DigestResponse:
    is_complete = reader.boolean()
    deleted = read_expired(reader)
    refused = read_expired(reader)
    counts = reader.each(reader.i32, 4)
    if min(counts, default=-1) < 0:
        raise MalformedInput(f"{reader.what} lack a scope, or have a negative count")
    digests = _read_digest_list(reader, sum(counts)) if any(counts) else ()
    by_scope = tuple([digests[low:high] for low, high in pairwise(accumulate(counts, initial=0))])
    return DigestResponse(by_scope, is_complete, deleted, refused)


def _read_digest_list(reader: PayloadReader, count: int) -> tuple[RangeDigest, ...]:
    keys = PayloadReader(read_compressed(reader), reader.what)
    devices = read_names(keys)
    names = read_names(keys)
    if not count == len(devices) == len(names):
        raise MalformedInput(f"{count} digests have {len(devices)} devices and {len(names)} measurements")
    checksums = np.frombuffer(reader.take(_CHECKSUM.itemsize * count), _CHECKSUM).tolist()
    arrays = PackedArrays(reader.blob(), 3)
    points, firsts, lasts = (arrays.unpack(place, count).tolist() for place in range(3))
    return tuple(map(RangeDigest, devices, names, points, checksums, firsts, lasts, strict=False))


def encode_expired(times: ExpiredTimes) -> bytes:
    return encode_path_times(tuple(times.rules.items()))


def read_expired(reader: PayloadReader) -> ExpiredTimes:
    return ExpiredTimes(dict(read_path_times(reader)))


# -- the schema --------------------------------------------------------------------------------------------------------


def encode_schema(schema: PipeSchema) -> bytes:
    return compressed(_schema_bytes(schema))


def schema_digest(schema: PipeSchema) -> bytes:
    """Return a digest that is equal for equal schemas, whatever the order of their devices, and whichever devices share
    a tuple of measurements.
    """
    return blake2b(_schema_bytes(schema), digest_size=16).digest()


def read_schema(reader: PayloadReader) -> PipeSchema:
    return read_all(_read_schema, reader.what, read_compressed(reader))


def _schema_bytes(schema: PipeSchema) -> bytes:
    devices = sorted(schema.devices)
    # Comparing a tuple visits all its measurements. So each object is looked at once.
    by_id = {id(schema.devices[device]): schema.devices[device] for device in devices}
    kinds: dict[tuple[Measurement, ...], int] = {}
    numbers = {key: kinds.setdefault(own, len(kinds)) for key, own in by_id.items()}
    parts = (
        each(kinds, lambda kind: each(kind, _encode_measurement)),
        encode_names(devices),
        b"".join([i32(numbers[id(schema.devices[device])]) for device in devices]),
        each(sorted(schema.tag_keys), lambda entry: text(entry[0]) + each(entry[1], text)),
    )
    return b"".join(parts)


def _read_schema(reader: PayloadReader) -> PipeSchema:
    kinds = reader.each(lambda: reader.each(lambda: _read_measurement(reader), 11), 4)
    devices = read_names(reader)
    numbers = reader.i32s(len(devices))
    if not all(0 <= number < len(kinds) for number in numbers):
        raise MalformedInput(f"{reader.what}: a device has none of the {len(kinds)} kinds")
    tag_keys = reader.each(lambda: (reader.text(), reader.each(reader.text, 4)), 8)
    return PipeSchema({device: kinds[number] for device, number in zip(devices, numbers, strict=True)}, tag_keys)


def _encode_measurement(one: Measurement) -> bytes:
    props = each(one.props, lambda pair: text(pair[0]) + text(pair[1]))
    return text(one.name) + bytes((one.data_type, one.encoding, one.compression)) + props


def _read_measurement(reader: PayloadReader) -> Measurement:
    name = reader.text()
    data_type = reader.ordinal(DataType, reader.u8())
    encoding = reader.ordinal(Encoding, reader.u8())
    compression = reader.ordinal(Compression, reader.u8())
    return Measurement(name, data_type, encoding, compression, reader.each(lambda: (reader.text(), reader.text()), 8))


# -- removals ----------------------------------------------------------------------------------------------------------


_WITH_LISTS = i32(-1)
"""The first bytes of removals with lists of time ranges. Single removals begin with their count."""


@dataclass(frozen=True)
class _RemovalRecord:
    device: Annotated[str, 1]
    measurements: Annotated[tuple[str, ...], 2]
    spans: Annotated[bytes, 3]
    """The first and the last time of each range, each as an i64."""


def encode_removals(removals: Sequence[DeletedTimes]) -> bytes:
    """Encode the time ranges that a sender removes from some series. Each series may occur only once."""
    records = [_RemovalRecord(device, names, spans.big_endian()) for device, names, spans in removals]
    return compressed(_WITH_LISTS + each(records, encode_record))


def encode_single_removals(removals: Sequence[DeletedTimes]) -> bytes:
    """Encode removals with an item for each series and time range. Delete when the minimum format is 14."""
    items = [
        text(device) + text(name) + i64(first) + i64(last)
        for device, names, spans in removals
        for name in names
        for first, last in spans
    ]
    return compressed(each(items, bytes))


def read_removals(reader: PayloadReader) -> tuple[DeletedTimes, ...]:
    data = read_compressed(reader)
    if data.startswith(_WITH_LISTS):
        return read_all(_read_removal_lists, reader.what, data.removeprefix(_WITH_LISTS))
    return read_all(_read_single_removals, reader.what, data)


def _read_removal_lists(reader: PayloadReader) -> tuple[DeletedTimes, ...]:
    records = read_records(_RemovalRecord, reader)
    series = [(record.device, name) for record in records for name in record.measurements]
    if len(set(series)) < len(series):
        raise MalformedInput(f"{reader.what}: a series occurs twice")
    try:
        return tuple(
            DeletedTimes(each.device, each.measurements, SpanList.of_big_endian(each.spans)) for each in records
        )
    except ValueError as error:
        raise MalformedInput(f"{reader.what}: {error}") from error


def _read_single_removals(reader: PayloadReader) -> tuple[DeletedTimes, ...]:
    """Read the removals of a sender of 0.13.0. Delete when the minimum format is 14."""
    items = reader.each(lambda: (reader.text(), reader.text(), reader.i64(), reader.i64()), 24)
    return tuple(
        DeletedTimes(device, (name,), SpanList.of([(first, last)] if first <= last else []))
        for device, name, first, last in items
    )
