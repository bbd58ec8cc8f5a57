"""The bytes of the calls of a pipe (docs/internals/wire/payloads.md, "Pipes"). Readers raise `MalformedInput`."""

from collections.abc import Sequence
from hashlib import blake2b

import numpy as np

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.payloads.packed_rows import compressed, encode_names, read_compressed, read_names
from iotdb_cluster.payloads.plans import encode_path_times, read_path_times
from iotdb_cluster.payloads.reader import PayloadReader, blob, each, i32, i64, read_all, text
from iotdb_cluster.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.types.pipes import (
    Database,
    ExpiredTimes,
    PipeSchema,
    Removal,
    Sender,
    Tallies,
    Tally,
    TallyRequest,
)
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Measurement

_CHECKSUM = np.dtype("<u8")


def encode_database(database: Database) -> bytes:
    return text(database.path) + blob(database.id)


def read_database(reader: PayloadReader) -> Database:
    return Database(reader.text(), reader.blob())


def encode_sender(sender: Sender) -> bytes:
    return encode_database(sender.target) + blob(sender.holder)


def read_sender(reader: PayloadReader) -> Sender:
    return Sender(read_database(reader), reader.blob())


# -- tallies -----------------------------------------------------------------------------------------------------------


def encode_tally_request(request: TallyRequest) -> bytes:
    numbers = i64(request.first) + i64(request.last) + i64(request.max_points) + bytes((request.by_series,))
    devices = b"" if request.devices is None else compressed(encode_names(request.devices))
    return encode_database(request.database) + numbers + devices


def read_tally_request(reader: PayloadReader) -> TallyRequest:
    database, first, last, max_points = read_database(reader), reader.i64(), reader.i64(), reader.i64()
    by_series = reader.boolean()
    devices = read_all(read_names, reader.what, read_compressed(reader)) if reader.left else None
    return TallyRequest(database, first, last, devices, by_series, max_points)


def encode_tallies(found: Tallies) -> bytes:
    head = bytes((found.is_complete,)) + _encode_expired(found.deleted) + _encode_expired(found.refused)
    if not found.tallies:
        return head
    devices, names, points, checksums, firsts, lasts = zip(*found.tallies, strict=True)
    numbers = pack(np.array(numbers, np.int64) for numbers in (points, firsts, lasts))
    keys = compressed(encode_names(devices) + encode_names(names))
    return head + keys + np.array(checksums, _CHECKSUM).tobytes() + blob(numbers)


def read_tallies(reader: PayloadReader) -> Tallies:
    is_complete, deleted, refused = reader.boolean(), _read_expired(reader), _read_expired(reader)
    if not reader.left:
        return Tallies((), is_complete, deleted, refused)
    keys = PayloadReader(read_compressed(reader), reader.what)
    devices, names = read_names(keys), read_names(keys)
    if len(devices) != len(names):
        raise MalformedInput(f"tallies of {len(devices)} devices and {len(names)} measurements")
    checksums = np.frombuffer(reader.take(_CHECKSUM.itemsize * len(devices)), _CHECKSUM).tolist()
    arrays = PackedArrays(reader.blob(), 3)
    points, firsts, lasts = (arrays.unpack(place, len(devices)).tolist() for place in range(3))
    return Tallies(tuple(map(Tally, devices, names, points, checksums, firsts, lasts)), is_complete, deleted, refused)


def _encode_expired(times: ExpiredTimes) -> bytes:
    return encode_path_times(tuple(times.rules.items()))


def _read_expired(reader: PayloadReader) -> ExpiredTimes:
    return ExpiredTimes(dict(read_path_times(reader)))


# -- the schema --------------------------------------------------------------------------------------------------------


def encode_schema(schema: PipeSchema) -> bytes:
    return compressed(_schema_bytes(schema))


def schema_digest(schema: PipeSchema) -> bytes:
    """Equal for equal schemas, however their devices are ordered and shared."""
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
    name, data_type = reader.text(), reader.ordinal(DataType, reader.u8())
    encoding, compression = reader.ordinal(Encoding, reader.u8()), reader.ordinal(Compression, reader.u8())
    return Measurement(name, data_type, encoding, compression, reader.each(lambda: (reader.text(), reader.text()), 8))


# -- removals ----------------------------------------------------------------------------------------------------------


def encode_removals(removals: Sequence[Removal]) -> bytes:
    return compressed(each(removals, lambda one: text(one.device) + text(one.name) + i64(one.first) + i64(one.last)))


def read_removals(reader: PayloadReader) -> tuple[Removal, ...]:
    def read(inner: PayloadReader) -> tuple[Removal, ...]:
        return inner.each(lambda: Removal(inner.text(), inner.text(), inner.i64(), inner.i64()), 24)

    return read_all(read, reader.what, read_compressed(reader))
