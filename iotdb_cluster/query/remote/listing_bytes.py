"""Listings of the schema and their rows, as they are sent to other nodes. Since format 4."""

from collections.abc import Iterable, Sequence

from iotdb_cluster.payloads.reader import PayloadReader, each, i32, i64, read_all, text
from iotdb_cluster.payloads.schemas import encode_schema, read_schema
from iotdb_cluster.timeseries.schema.listing import Kind, Listed, Listing

_ONE_SERIES = -1


def encode_listing(listing: Listing) -> bytes:
    """`str pattern | 5 x i64`: matches below, kind, in creation order, summed level, limit. -1 is none."""
    numbers = listing.matches_below, listing.kind, listing.in_creation_order, listing.summed_level, listing.limit
    return text(listing.pattern) + b"".join(i64(-1 if number is None else min(number, 1 << 62)) for number in numbers)


def decode_listing(data: bytes) -> Listing:
    def read(reader: PayloadReader) -> Listing:
        pattern, (below, kind, in_order, level, limit) = reader.text(), reader.i64s(5)
        summed_level, most = [None if each < 0 else each for each in (level, limit)]
        return Listing(pattern, bool(below), reader.ordinal(Kind, kind), bool(in_order), summed_level, most)

    return read_all(read, "listing", data)


def encode_rows(rows: Iterable[Listed]) -> bytes:
    """`i32 count`, then for each row `i32 kind | str path | i64 matches`, or `i32 -1 | schema`."""

    def encode(row: Listed) -> bytes:
        if row.schema:
            return i32(_ONE_SERIES) + encode_schema(row.schema)
        return i32(row.kind) + text(row.path) + i64(row.matches)

    return each(list(rows), encode)


def decode_rows(data: bytes) -> Sequence[Listed]:
    def read(reader: PayloadReader) -> Listed:
        if (kind := reader.i32()) == _ONE_SERIES:
            schema = read_schema(reader)
            return Listed(0, schema.path, Kind.SERIES, 1, schema)
        return Listed(0, reader.text(), reader.ordinal(Kind, kind), reader.i64())

    return read_all(lambda reader: reader.each(lambda: read(reader), 16), "rows of a listing", data)
