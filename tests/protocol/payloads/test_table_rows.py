"""The rows of a table without time survive their encoding, and bad bytes never become a table."""

from dataclasses import replace
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pyarrow as pa
import pytest

from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.protocol.payloads.table_rows import decode_table, encode_table
from iotdb_cluster.types.relations import PLAIN_MAX_BYTES, ROWS_MAX_COUNT

EVERY_TYPE = pa.table(
    {
        "flag": [True, None, False],
        "count": [-(2**63), None, 2**63 - 1],
        "real": pa.array([0.5, None, float("inf")], pa.float32()),
        "double": [0.1, None, -0.0],
        "price": pa.array([Decimal("12.30"), None, Decimal("-0.01")], pa.decimal128(10, 2)),
        "Name of it": ["Größe", None, ""],
        "bytes": [b"\xff\0", None, b""],
        "day": [date(2026, 3, 29), None, date(1, 1, 1)],
        "begins": [time(6), None, time(23, 59, 59, 999_999)],
        "at": pa.array(
            [datetime(2026, 1, 1, tzinfo=UTC), None, datetime(1969, 1, 1, tzinfo=UTC)], pa.timestamp("us", "UTC")
        ),
    }
)


def encoded(rows):
    return encode_table("root.shop", "machines", rows)


@pytest.mark.parametrize(
    "rows",
    [
        EVERY_TYPE,
        EVERY_TYPE.slice(1),
        EVERY_TYPE.slice(1, 1),
        EVERY_TYPE.slice(0, 0),
        EVERY_TYPE.schema.empty_table(),
        pa.concat_tables([EVERY_TYPE] * 7).slice(2),
    ],
)
def test_every_type_comes_back_with_its_nulls(rows):
    assert rows.equals(decode_table(*encoded(rows)))


def test_a_changed_byte_or_description_gives_an_error_or_a_valid_table():
    relation, data = encoded(EVERY_TYPE)
    plain = pa.decompress(data, relation.plain_bytes, "zstd", asbytes=True)
    refused = 0
    for at in range(len(plain)):
        changed = plain[:at] + b"\xfe" + plain[at + 1 :]
        try:
            decode_table(relation, pa.compress(changed, "zstd", asbytes=True)).validate(full=True)
        except MalformedInput:
            refused += 1
    assert refused > 40
    for changed, changed_data in [
        (relation, data[:-1]),
        (replace(relation, plain_bytes=relation.plain_bytes - 1), data),
        (replace(relation, plain_bytes=relation.plain_bytes + 1), data),
        (replace(relation, row_count=2), data),
        (replace(relation, row_count=4), data),
    ]:
        with pytest.raises(MalformedInput, match="shop.machines are damaged, so import it again with --replace"):
            decode_table(changed, changed_data)


def test_a_description_beyond_the_limits_is_not_unpacked():
    relation, data = encoded(EVERY_TYPE)
    with pytest.raises(ValueRefused, match="at most 64.0 MB of values"):
        decode_table(replace(relation, plain_bytes=PLAIN_MAX_BYTES + 1), data)


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        (pa.table({"a": pa.nulls(ROWS_MAX_COUNT + 1, pa.bool_())}), "at most 250,000 rows"),
        (pa.table({"a": [[1]]}), "the column 'a' has the type list"),
        (pa.table([[1], [2]], ["a", "a"]), "2 columns are called 'a'"),
        (pa.table({"": [1]}), "cannot be the name of a column"),
        (pa.table({}), "between 1 and 1,600 columns"),
    ],
)
def test_what_no_cluster_would_store_is_refused(rows, message):
    with pytest.raises(ValueRefused, match=message):
        encoded(rows)
