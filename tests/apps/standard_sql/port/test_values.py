"""Values reach a driver unchanged in both formats, and come back as parameters."""

from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from math import inf

import psycopg
import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.apps.standard_sql.protocol.rows import row_description

VALUES = [
    True,
    -7,
    2**40,
    1.5e-300,
    -inf,
    "größe 'a' \\ \"b\"",
    "",
    b"\x00\xff'",
    date(1969, 12, 31),
    time(23, 59, 0, 120),
    datetime(2024, 3, 31, 1, 30, 0, 500, UTC),
    datetime(1901, 1, 1, 0, 0, 10, tzinfo=UTC).replace(tzinfo=None),
    timedelta(days=-2, seconds=5, microseconds=30),
    [1, None, 70_000],
    [1.5, -2.0],
]


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
@pytest.mark.parametrize("is_binary", [False, True])
def test_a_value_returns_as_it_was_sent(connection, placeholder, is_binary):
    sql = "SELECT " + ", ".join([placeholder] * len(VALUES))
    assert tuple(VALUES) == connection.execute(sql, VALUES, binary=is_binary).fetchone()


@pytest.mark.parametrize("is_binary", [False, True])
def test_nulls_of_all_types(connection, is_binary):
    types = "bool int2 int4 int8 real float8 numeric(9,2) text bytea date time timestamp timestamptz interval int[]"
    sql = "SELECT " + ", ".join(f"NULL::{name}" for name in types.split())
    assert {None} == set(connection.execute(sql, binary=is_binary).fetchone())


@pytest.mark.parametrize("is_binary", [False, True])
def test_decimals_and_strings_in_arrays(connection, is_binary):
    numbers = ["0.00", "-0.00012", "10000", "12345678901234567890123456789.123456789"]
    casts = [f"'{text}'::numeric(38, {len(text.partition('.')[2])})" for text in numbers]
    assert numbers == list(map(str, connection.execute(f"SELECT {', '.join(casts)}", binary=is_binary).fetchone()))
    texts = ["a,b", "", "NULL", None, 'q"\\', "{}"]
    assert (texts, []) == connection.execute("SELECT %s::text[], '{}'::int[]", [texts], binary=is_binary).fetchone()


def test_a_decimal_parameter_in_binary_format(connection):
    values = [Decimal("-1234.5625"), Decimal(0), Decimal(20000)]
    assert (-1234.5625, 0, 20_000) == connection.execute("SELECT %b, %b, %b", values).fetchone()


def texts_of(connection, sql):
    result = connection.execute(sql).pgresult
    return [result.get_value(row, at).decode() for row in range(result.ntuples) for at in range(result.nfields)]


def test_the_text_forms_are_those_of_postgresql(connection):
    expected = {
        "true": "t",
        "'NaN'::float8": "NaN",
        "'-Infinity'::real": "-Infinity",
        "0.1::real": "0.1",
        "interval '0 s'": "00:00:00",
        "interval '14 months 1 day'": "1 year 2 mons 1 day",
        "interval '-1 day 2.5 seconds'": "-1 days +00:00:02.5",
        "timestamptz '2024-01-01 10:00:00.250Z'": "2024-01-01 10:00:00.25+00",
        "timestamptz '-infinity'": "-infinity",
        "date 'infinity'": "infinity",
        "time '10:20:30'": "10:20:30",
    }
    assert list(expected.values()) == texts_of(connection, f"SELECT {', '.join(expected)}")


def test_times_are_shown_in_the_zone_of_the_session(connection):
    connection.execute("SET TIME ZONE 'europe/berlin'")
    sql = "SELECT time FROM press WHERE site = 'ulm' AND strokes IN (59, 60) ORDER BY 1"
    assert ["2024-03-31 01:59:00+01", "2024-03-31 03:00:00+02"] == texts_of(connection, sql)
    assert ["2050-07-01 02:00:00+02"] == texts_of(connection, "SELECT timestamptz '2050-07-01 00:00:00Z'")
    connection.execute("SET timezone = 'America/St_Johns'")
    assert ["2023-12-31 20:30:00-03:30"] == texts_of(connection, "SELECT timestamptz '2024-01-01 00:00:00Z'")


def test_a_year_with_five_digits_is_an_error_in_text_format(connection):
    with pytest.raises(psycopg.errors.DatetimeFieldOverflow, match="outside the years 1 to 9999"):
        connection.execute("SELECT to_timestamp(1711843200000)")


def test_more_columns_than_the_protocol_counts_are_an_error():
    with pytest.raises(PgError, match="32768 columns"):
        row_description(pa.schema([pa.field("a", pa.bool_())] * 32_768), [False] * 32_768)
