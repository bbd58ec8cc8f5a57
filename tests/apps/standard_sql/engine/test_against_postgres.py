"""Random queries of a spread database give the answers of a real PostgreSQL, with and without pushdown.

`FIRST=n` chooses the seed, and `QUERIES=n` the number of queries of each generator, for each precision.
"""

import math
import os
import re
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random

import psycopg
import pytest

from iotdb_cluster.apps.standard_sql.engine import Parameter, parse
from iotdb_cluster.apps.standard_sql.engine.pushdown import limits
from iotdb_cluster.apps.standard_sql.errors import PgError
from tests.apps.standard_sql.engine.postgres import postgres_answer, real_postgres
from tests.apps.standard_sql.engine.random_names import NameQueries
from tests.apps.standard_sql.engine.random_queries import POSTGRES_FUNCTIONS, Queries, for_postgres
from tests.apps.standard_sql.engine.random_rows import MOMENTS, ZONES, load
from tests.apps.standard_sql.engine.rig import Database, Row, opened, read
from tests.nodes.rig import CALM, new_nodes, running, wait_until_settled

SEED = int(os.environ.get("FIRST", "1"))
QUERIES = int(os.environ.get("QUERIES", "400"))
QUERIES_OF_A_DATABASE = 100

SAMPLE_ROWS = [(5, 40), limits.SAMPLE_ROWS]
"""With the low values, few rows take the paths of many."""

PLAN_PARTS = {"Rows of", "Newest rows of", "Aggregates of", "values:", "groups:", "ranges", "of each device"}
PLAN_PARTS |= {f"{end} {unit}:" for end in ("newest", "oldest") for unit in ("rows", "windows")}
"""Each rule of the pushdown must have been compared."""


@pytest.mark.long
@pytest.mark.search
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("precision", ["ms", "us", "ns"])
def test_random_queries(precision, tmp_path, monkeypatch):
    random = Random(f"{SEED} {precision}")
    scans, differences = Counter(), []
    nodes = new_nodes(tmp_path, 3, replica_num=2, timestamp_precision=precision, **CALM)
    with running(nodes), real_postgres() as postgres:
        wait_until_settled(nodes)
        postgres.execute(POSTGRES_FUNCTIONS)
        for number in range(QUERIES // QUERIES_OF_A_DATABASE):
            with opened(random.choice(nodes), f"random{number}") as database:
                database.execute("CREATE DATABASE $ WITH DATA_REGION_GROUP_NUM=3")
                postgres.execute("DROP TABLE IF EXISTS m, e")
                moments = random.sample(MOMENTS, random.choice([1, 1, 2]))
                load(random, moments, database, postgres)
                monkeypatch.setattr(limits, "SAMPLE_ROWS", random.choice(SAMPLE_ROWS))
                for sql, parameters in queries_for(random, moments, postgres):
                    zone = random.choice(ZONES)
                    database.engine.time_zone = zone
                    postgres.execute(f"SET TIME ZONE '{zone}'")
                    names, rows = postgres_answer(postgres, for_postgres(sql), *[each.value for each in parameters])
                    if len(sql) % 2:
                        run_with_another_literal(database, sql, parameters, Random(sql))
                    if (difference := difference_of(database, sql, parameters, names, rows)) is not None:
                        differences.append(f"{zone}: {sql} {parameters or ''}\n    {difference}")
                    elif not parameters:
                        scans.update(part for line in database.plan(sql) for part in PLAN_PARTS if part in line)

    assert not differences, f"FIRST={SEED}, {len(differences)} differences:\n" + "\n".join(differences[:20])
    assert PLAN_PARTS == set(scans)


def queries_for(random, moments, postgres):
    """Each with its parameters. Many queries with random names are invalid, and PostgreSQL tells which."""
    queries, names = Queries(random, moments), NameQueries(random, moments)
    for _ in range(QUERIES_OF_A_DATABASE):
        yield queries.next(), []
        yield names.with_list() if random.random() < 0.25 else (next(filter(partial(is_valid, postgres), names)), [])


def is_valid(postgres, sql):
    try:
        postgres.execute(f"EXPLAIN {sql}")
    except psycopg.ProgrammingError, psycopg.DataError, psycopg.NotSupportedError:
        return False
    return True


def run_with_another_literal(database, sql, parameters, random):
    """Leave a plan that was made for another value. The query itself may use it only if the value does not matter."""
    query = parse(sql)
    if query.literals:
        literals = list(query.literals)
        position = random.randrange(len(literals))
        digit_or_letter = r"[1-9](?=[.:]|$)|(?<=')[a-z]"
        literals[position] = re.sub(digit_or_letter, lambda old: "0" if old[0].isdigit() else "c", literals[position])
        with suppress(PgError), database.engine.execute(replace(query, literals=tuple(literals)), parameters) as rows:
            read(rows)


def difference_of(
    database: Database, sql: str, parameters: list[Parameter], names: list[str], expected: list[Row]
) -> str | None:
    for pushdown in (False, True):
        database.engine.pushdown = pushdown
        try:
            schema = database.engine.describe(parse(sql), [each.type for each in parameters]).schema
            with database.engine.execute(parse(sql), parameters) as result:
                rows = read(result)
        except PgError as error:
            return f"{pushdown=}: {error.message}"
        if names != schema.names or schema != result.schema:
            return f"{pushdown=}: the columns are {result.schema}, but should be {names}, as in {schema}"
        if len(rows) != len(expected):
            return f"{pushdown=}: {len(rows)} rows instead of {len(expected)}"
        for own, right in zip(sorted(rows, key=order_of), sorted(expected, key=order_of), strict=True):
            if not all(map(is_alike, own, right, strict=False)):
                return f"{pushdown=}: {own} instead of {right}"
    return None


def order_of(row: Row) -> list[str]:
    """Decimals that differ in their last digits, or only in their type, get the same place."""
    rounded = [f"{value + 0.0:.9g}" if type(value) in (int, float) else str(value) for value in row]
    return rounded + [repr(value + 0.0) + str(value) for value in row if type(value) in (int, float)]


def is_alike(own: object, right: object) -> bool:
    if isinstance(own, float) and isinstance(right, int | float):
        return math.isclose(own, right, rel_tol=1e-11, abs_tol=1e-11)
    return own == right
