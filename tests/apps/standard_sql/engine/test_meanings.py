"""Expressions have PostgreSQL's values and names.

Each line of meanings.txt has a query without its SELECT, and after `=>` the first cell of a real PostgreSQL's answer.
To add a case, write its line without an answer, and run `python -m tests.apps.standard_sql.engine.test_meanings`.
"""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine, parse
from iotdb_cluster.apps.standard_sql.errors import PgError
from tests.apps.standard_sql.engine.postgres import postgres_answer, real_postgres
from tests.apps.standard_sql.engine.rig import Row, read

FILE = Path(__file__).with_name("meanings.txt")
ARROW = "  =>  "
ZONE = "Europe/Berlin"

# The second time is on the day when the clocks go forward, and the third in the hour that comes twice.
ROWS = """WITH v(k, n, x, s, t) AS (VALUES
    (1, 1::bigint, 5::float8, 'a', timestamptz '2024-03-30 12:34:56.5+00'),
    (2, 2, NULL, 'b', timestamptz '2024-03-31 12:00+00'),
    (3, 4, 9, 'b', timestamptz '2024-10-27 00:30:10+00'))"""

Answer = tuple[list[str], list[Row]]


def lines_of(answer_to: Callable[[str], Answer]) -> list[str]:
    lines = []
    for line in FILE.read_text().splitlines():
        case = line.partition(ARROW)[0]
        try:
            names, rows = answer_to(f"{ROWS} SELECT {case}")
        except PgError, psycopg.Error:
            lines.append(f"{case}{ARROW}error")
        else:
            lines.append(f"{case}{ARROW}{names[0]}: {text_of(rows[0][0])}")
    return lines


def text_of(value: object) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(text_of, value))}]"
    if isinstance(value, float):
        return f"{value:.13g}"
    return repr(value) if isinstance(value, str | bytes) else str(value)


def postgres_lines() -> list[str]:
    with real_postgres() as connection:
        connection.execute(f"SET TIME ZONE '{ZONE}'")
        return lines_of(lambda sql: postgres_answer(connection, sql))


@pytest.mark.slow
def test_the_engine_gives_the_recorded_answers():
    def answer_to(sql: str) -> Answer:
        with engine.execute(parse(sql)) as rows:
            return rows.schema.names, read(rows)

    with closing(Engine(session=None)) as engine:
        engine.time_zone = ZONE
        assert FILE.read_text().splitlines() == lines_of(answer_to)


@pytest.mark.long
def test_postgresql_gives_the_recorded_answers():
    assert FILE.read_text().splitlines() == postgres_lines()


def test_an_array_of_a_fixed_length_is_no_numeric():
    sql = "SELECT (coalesce(array_value(1.5), array_value(2.5)))[1]"
    with closing(Engine(session=None)) as engine, engine.execute(parse(sql)) as rows:
        assert [(1.5,)] == read(rows)


def test_the_refusal_of_current_time_names_what_to_use():
    with closing(Engine(session=None)) as engine, pytest.raises(PgError, match="use localtime or now"):
        engine.execute(parse("SELECT current_time")).__enter__()


if __name__ == "__main__":
    FILE.write_text("\n".join(postgres_lines()) + "\n")
