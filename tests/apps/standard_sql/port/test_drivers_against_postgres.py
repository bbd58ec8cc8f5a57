"""Random parameters, casts and times in zones give the answers of a real PostgreSQL, through real drivers.

psycopg sends strings without a type, and never describes a statement. asyncpg asks for the types, and converts.
`FIRST=n` chooses the seed, and `QUERIES=n` the number of queries.
"""

import asyncio
import os
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random

import asyncpg
import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine.meanings.time_literals import ABBREVIATIONS
from tests.apps.standard_sql.engine.postgres import real_postgres
from tests.apps.standard_sql.engine.random_rows import ZONES
from tests.apps.standard_sql.engine.rig import plain
from tests.apps.standard_sql.engine.test_against_postgres import is_alike
from tests.nodes.rig import IP

SEED = int(os.environ.get("FIRST", "1"))
QUERIES = int(os.environ.get("QUERIES", "400"))

TIME_BUCKET = """
    CREATE FUNCTION time_bucket(width interval, t timestamptz, zone text) RETURNS timestamptz
    RETURN date_bin(width, t AT TIME ZONE zone, '2000-01-03') AT TIME ZONE zone
"""
"""TimescaleDB's meaning."""

NUMBERS = ["strokes", "strokes::int", "temperature", "strokes * 0.25", "strokes / 2", "round(strokes)", "k", "-k"]
NUMBERS += ["strokes::numeric", "(temperature / 8)::numeric(9, 2)", "temperature::int", "coalesce(k, 0.5)"]
TIMES = ["time", "time::timestamp", "time::date", "time AT TIME ZONE '{zone}'", "date_trunc('hour', time)"]
TIMES += [
    "time_bucket('8 hours', time, '{zone}')",
    "time - interval '1 day 1 hour'",
    "time::date AT TIME ZONE '{zone}'",
]
SPANS = ["time - timestamptz '2024-03-31Z'", "strokes * interval '1 minute'", "(time - date '2024-03-31') / 2"]
USES_OF_NUMBERS = [
    "({}) * $1",
    "$1 + ({})",
    "coalesce({}, $1)",
    "greatest({}, $1)",
    "CASE WHEN running THEN {} ELSE $1 END",
]
TESTS = ["{} > $1", "$1 >= {}", "{} = $1", "{} IN ($1)", "{} BETWEEN $1 AND $1", "{} IS DISTINCT FROM $1"]
ROWS = "(SELECT *, strokes + 1 AS k FROM press) p"


def random_case(random):
    """A query, and the value of its parameter as a string and for each type that a driver may be told."""
    kind = random.choice([NUMBERS, NUMBERS, TIMES, TIMES, SPANS])
    expression = random.choice(kind).format(zone=random.choice(ZONES))
    result = f"count(*) FILTER (WHERE {random.choice(TESTS).format(expression)}), max({expression})"
    if kind is NUMBERS:
        text = random.choice(["7", "-3", "6.5", "0.25", "40.5", "100"])
        values = {"numeric": Decimal(text), "float8": float(text), **dict.fromkeys(("int4", "int8"), int(float(text)))}
        if random.random() < 0.4:
            result = f"sum({random.choice(USES_OF_NUMBERS).format(expression)})"
    elif kind is TIMES:
        moment = datetime(2024, 3, 31, tzinfo=UTC) + timedelta(minutes=30 * random.randint(-8, 16))
        zone = random.choice(["", "+02", " -3", " +0530", " Europe/Berlin", f" {random.choice(list(ABBREVIATIONS))}"])
        text = random.choice(
            [f"{moment:%Y-%m-%d %H:%M}{zone}", f"{moment:%Y-%m-%dT%H:%M:%S}Z", f"{moment:%Y-%m-%d} +01"]
        )
        values = {"timestamptz": moment, "timestamp": moment.replace(tzinfo=None), "date": moment.date()}
    else:
        minutes = random.randint(0, 200)
        text, values = f"{minutes} minutes", {"interval": timedelta(minutes=minutes)}
    return f"SELECT {result} FROM {ROWS}", text, values


def answer_of(connection, sql, value):
    try:
        return list(map(plain, psycopg.RawCursor(connection).execute(sql, [value], prepare=False).fetchone()))
    except psycopg.Error as error:
        return [error.sqlstate]


async def described_answer_of(connection, sql, values):
    statement = await connection.prepare(sql)
    (kind,) = statement.get_parameters()
    return [kind.name, *map(plain, await statement.fetchrow(values[kind.name]))]


@pytest.mark.long
@pytest.mark.search
@pytest.mark.timeout(1800)
def test_random_parameters(port):
    random, differences = Random(SEED), []
    with real_postgres() as postgres, port.connect() as own, asyncio.Runner() as runner:
        postgres.execute(TIME_BUCKET)
        postgres.execute(
            "CREATE TABLE press (time timestamptz, site text, running bool, strokes int8, temperature float8)"
        )
        with own.cursor().copy("COPY press TO STDOUT") as rows, postgres.cursor().copy("COPY press FROM STDIN") as copy:
            for row in rows:
                copy.write(row)
        described = [
            runner.run(asyncpg.connect(host=postgres.info.host, user="test", database="postgres")),
            runner.run(asyncpg.connect(host=IP, port=port.number, user="root", password="root", database="works")),
        ]
        for _ in range(QUERIES):
            (sql, text, values), zone = random_case(random), random.choice(ZONES)
            answers = []
            for connection, describing in zip((postgres, own), described, strict=True):
                connection.execute(f"SET TIME ZONE '{zone}'")
                runner.run(describing.execute(f"SET TIME ZONE '{zone}'"))
                answers.append(
                    answer_of(connection, sql, text) + runner.run(described_answer_of(describing, sql, values))
                )
            right, found = answers
            if len(right) != len(found) or not all(map(is_alike, found, right, strict=True)):
                differences.append(f"{zone}: {sql} with {text!r}\n    {found} instead of {right}")
        for connection in described:
            runner.run(connection.close())
    assert not differences, f"FIRST={SEED}, {len(differences)} differences:\n" + "\n".join(differences[:20])
