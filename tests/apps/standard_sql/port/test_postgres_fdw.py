"""A real PostgreSQL reads a table through postgres_fdw, and gets the same answers as from a local copy.

postgres_fdw writes each expression anew, in forms that no person would use: `"position"(s, 'r'::text)`.
It sends only expressions of columns, so the cases of meanings.txt are changed to read columns.
"""

import re
from collections.abc import Iterator

import psycopg
import pytest

from tests.apps.standard_sql.engine.postgres import postgres_answer, real_postgres
from tests.apps.standard_sql.engine.test_meanings import ARROW, FILE, ROWS, ZONE, text_of
from tests.apps.standard_sql.port.rig import PRESS_COLUMNS, PRESS_ROWS
from tests.nodes.rig import IP

pytestmark = pytest.mark.long

TYPES = {"k": "INT32", "n": "INT64", "x": "DOUBLE", "s": "TEXT", "zero": "INT32", "blank": "TEXT"}

SET_UP = """
    CREATE EXTENSION postgres_fdw;
    CREATE SERVER iotdb FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '{host}', port '{port}', dbname 'works');
    CREATE USER MAPPING FOR CURRENT_USER SERVER iotdb OPTIONS (user 'root', password 'root');
    CREATE SCHEMA remote;
    IMPORT FOREIGN SCHEMA works LIMIT TO (press) FROM SERVER iotdb INTO remote;
    IMPORT FOREIGN SCHEMA cases FROM SERVER iotdb INTO remote;
    ALTER FOREIGN TABLE remote.v RENAME time TO t;
    -- Without these ways to form groups, PostgreSQL leaves them to the other side.
    SET enable_hashagg = off;
    SET enable_sort = off;
"""

CONSTANT = re.compile(
    r"(?P<time>(date|interval|timestamp|timestamptz) '[^']*')|(?P<string>'[^']*')|(?P<number>\b\d+(\.\d+)?\b)"
)
FROM_A_COLUMN = {"time": "(CASE WHEN zero = 0 THEN {} END)", "string": "(blank || {})", "number": "(zero + {})"}


@pytest.fixture(scope="module")
def postgres(port, root):
    with real_postgres() as connection:
        connection.execute(f"SET TIME ZONE '{ZONE}'")
        connection.execute(f"CREATE TABLE v AS {ROWS} SELECT *, 0 AS zero, '' AS blank FROM v")
        for name, kind in TYPES.items():
            points = f"SELECT (extract(epoch FROM t) * 1000)::bigint, {name} FROM v WHERE {name} IS NOT NULL"
            times, values = map(list, zip(*connection.execute(points), strict=True))
            root.insert_tablet("root.cases.v", [name], [kind], times, [values])
        try:
            connection.execute(SET_UP.format(host=IP, port=port.number))
            yield connection
        finally:
            root.execute("DROP DATABASE root.cases")


def queries_of(case: str) -> Iterator[str]:
    """Some of these queries are invalid. A selected expression is sent only if the rows are grouped by it."""
    expression, has_table, _ = case.partition(" FROM ")
    if has_table:
        yield f"SELECT {case}"
        yield f"SELECT {expression} FROM v GROUP BY 1"
        # Functions that depend on the session's zone are never sent.
        local = re.sub(r"\bt\b", f"(t AT TIME ZONE '{ZONE}')", expression)
        yield f"SELECT {local} FROM v GROUP BY 1"
        return
    constants = list(CONSTANT.finditer(case))
    times = [found for found in constants if found["time"]]
    # The other constants are often patterns, units or numbers of digits, which cannot come from a column.
    for found in times or constants[:1]:
        changed = case[: found.start()] + FROM_A_COLUMN[found.lastgroup].format(found[0]) + case[found.end() :]
        yield f"SELECT {changed} FROM v GROUP BY 1"


def answer(postgres: psycopg.Connection, schema: str, sql: str) -> list[str] | psycopg.Error:
    postgres.execute(f"SET search_path = {schema}")
    try:
        _, rows = postgres_answer(postgres, sql)
    except psycopg.Error as error:
        return error
    return sorted(text_of(row[0]) for row in rows)


def test_an_imported_table_has_all_columns_and_rows(postgres):
    names, rows = postgres_answer(postgres, "SELECT * FROM remote.press")
    assert (PRESS_COLUMNS, PRESS_ROWS) == (names, len(rows))


def test_expressions_have_the_same_values_as_on_a_local_table(postgres):
    cases = [line.partition(ARROW)[0] for line in FILE.read_text().splitlines()]
    sent_count = 0
    differences = []
    for sql in dict.fromkeys(sql for case in cases for sql in queries_of(case)):
        expected = answer(postgres, "public", sql)
        if isinstance(expected, psycopg.Error):
            continue
        actual = answer(postgres, "remote", sql)
        plan = "\n".join(line for (line,) in postgres.execute(f"EXPLAIN VERBOSE {sql}", prepare=False))
        sent_count += "Aggregate on" in plan
        if expected != actual:
            sent = re.findall("Remote SQL: (.*)", plan)
            differences.append(f"{sent[0]}: {str(actual).splitlines()[0]} instead of {expected}")
    assert not differences, "\n".join(differences)
    assert sent_count > len(cases) / 2
