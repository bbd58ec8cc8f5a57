"""Encodes listings of the schema and their rows for other nodes."""

from collections.abc import Iterable, Sequence
from enum import IntEnum

import numpy as np

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, i64, read_all, text
from iotdb_cluster.protocol.payloads.schemas import encode_schema, encode_schemas, read_schema, read_schemas
from iotdb_cluster.storage.timeseries.schema.device_runs import DeviceRuns
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.storage.timeseries.schema.tree import measurement_of
from iotdb_cluster.types.schema import Measurement, TimeseriesSchema

_NONE = -1
_ONE_SERIES = -1
_RUN = -2
_GREATEST_NUMBER = 1 << 62


class _Form(IntEnum):
    ROWS = 0
    RUNS = 1
    COLUMNS = 2


def encode_listing(listing: Listing) -> bytes:
    """Encode a listing as `str pattern | 5 x i64`.

    The numbers are `matches_below`, `kind`, `in_creation_order`, `summed_level` and `limit`, with -1 for None.

    A byte 1 may follow. It asks for rows that each have a device with a list of its measurements
    (`in_runs`). It may be 2 instead, which asks for the same as columns (`as_columns`).
    """
    numbers = listing.matches_below, listing.kind, listing.in_creation_order, listing.summed_level, listing.limit
    fields = b"".join(i64(_NONE if number is None else min(number, _GREATEST_NUMBER)) for number in numbers)
    form = _Form.COLUMNS if listing.as_columns else _Form.RUNS if listing.in_runs else _Form.ROWS
    return text(listing.pattern) + fields + (b"" if form is _Form.ROWS else bytes([form]))


def decode_listing(data: bytes) -> Listing:
    def read(reader: PayloadReader) -> Listing:
        pattern, (below, kind, in_order, level, limit) = reader.text(), reader.i64s(5)
        form = reader.ordinal(_Form, reader.u8()) if reader.left else _Form.ROWS
        return Listing(
            pattern,
            matches_below=bool(below),
            kind=reader.ordinal(Kind, kind),
            in_creation_order=bool(in_order),
            summed_level=None if level < 0 else level,
            limit=None if limit < 0 else limit,
            in_runs=form is not _Form.ROWS,
            as_columns=form is _Form.COLUMNS,
        )

    return read_all(read, "listing", data)


def encode_rows(rows: Iterable[Listed]) -> bytes:
    """Encode the rows of a listing.

    The layout is `i32 count`, then for each row `i32 kind | str path | i64 matches`, or `i32 -1 | schema`, or a run.

    A run, which is a device with a list of its measurements, is `i32 -2 | str device | i32 number`. The number
    identifies the list of measurements. Numbers count from 0, and the first use of each is followed by the
    measurements, as schemas whose paths are only names.
    """
    numbers: dict[int, int] = {}

    def encode(row: Listed) -> bytes:
        if row.schema:
            return i32(_ONE_SERIES) + encode_schema(row.schema)
        if not row.run:
            return i32(row.kind) + text(row.path) + i64(row.matches)
        is_new = id(row.run) not in numbers
        head = i32(_RUN) + text(row.path) + i32(numbers.setdefault(id(row.run), len(numbers)))
        return head + encode_schemas([_schema_of(each) for each in row.run]) if is_new else head

    # The list keeps all runs alive, so no two of them have the same id.
    return each(list(rows), encode)


def _schema_of(each: Measurement) -> TimeseriesSchema:
    return TimeseriesSchema(each.name, each.data_type, each.encoding, each.compression, each.props)


def decode_rows(data: bytes) -> Sequence[Listed]:
    runs: list[tuple[Measurement, ...]] = []

    def read_run(reader: PayloadReader) -> Listed:
        device, number = reader.text(), reader.i32()
        if number == len(runs):
            runs.append(tuple(map(measurement_of, read_schemas(reader))))
        if not 0 <= number < len(runs) or not runs[number]:
            raise MalformedInput(f"{reader.what}: the run {number} of {device[:60]} is unknown or empty")
        return Listed(0, device, Kind.SERIES, len(runs[number]), None, runs[number])

    def read(reader: PayloadReader) -> Listed:
        kind = reader.i32()
        if kind == _RUN:
            return read_run(reader)
        if kind == _ONE_SERIES:
            schema = read_schema(reader)
            return Listed(0, schema.path, Kind.SERIES, 1, schema)
        return Listed(0, reader.text(), reader.ordinal(Kind, kind), reader.i64())

    return read_all(lambda reader: reader.each(lambda: read(reader), 16), "rows of a listing", data)


def encode_device_runs(found: DeviceRuns) -> bytes:
    """Encode the response to a listing with `as_columns`.

    The layout is `i32 count`, then the measurements of each run as schemas whose paths are only names. They are
    followed by `str devices`, which has a line for each entry, and by the number of each entry's run as a
    little-endian i32.
    """
    runs = each(found.runs, lambda run: encode_schemas(list(map(_schema_of, run))))
    return runs + text("\n".join(found.devices)) + found.run_of.astype(ENDS).tobytes()


def decode_device_runs(data: bytes) -> DeviceRuns:
    def read(reader: PayloadReader) -> DeviceRuns:
        runs = reader.each(lambda: tuple(map(measurement_of, read_schemas(reader))), 4)
        lines = reader.text()
        devices = lines.split("\n") if lines else []
        run_of = np.frombuffer(reader.take(ENDS.itemsize * len(devices)), ENDS).astype(np.int64)
        if not all(runs) or ((run_of < 0) | (run_of >= len(runs))).any():
            raise MalformedInput(f"{reader.what}: the run of a device is unknown or empty")
        if not all(devices):
            raise MalformedInput(f"{reader.what}: a device has no path")
        return DeviceRuns(devices, run_of, runs)

    return read_all(read, "columns of a listing", data)
