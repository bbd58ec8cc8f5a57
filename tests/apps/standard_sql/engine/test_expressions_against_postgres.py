"""Each function, operator and cast has the value and the type that a real PostgreSQL gives it, also when they nest.

The engine may refuse an expression. Any other difference must be one that docs/standard-sql.md lists,
or "Rare differences from PostgreSQL" in docs/internals/standard-sql.md.
`FIRST=n` chooses the seed, and `EXPRESSIONS=n` the number of nested expressions. `-s` shows the counts and refusals.
"""

import math
import os
import re
from collections import Counter
from contextlib import closing
from decimal import Decimal
from random import Random
from typing import NamedTuple

import psycopg
import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine, parse
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.rows import text_cells
from iotdb_cluster.protocol.postgres.pg_types import TYPES, pg_type_of
from tests.apps.standard_sql.engine.postgres import real_postgres
from tests.apps.standard_sql.engine.random_expressions import ROW_KEYS, ROWS, Form, Operands, forms_of

SEED = int(os.environ.get("FIRST", "1"))
EXPRESSIONS = int(os.environ.get("EXPRESSIONS", "2000"))
ZONE = "Europe/Berlin"

LISTED_TYPES = {("float8", "numeric"), ("_float8", "_numeric"), ("text", "varchar"), ("text", "bpchar")}
"""Our type and PostgreSQL's."""

LISTED_DIFFERENCES = [
    (r"^sum\(", "float8 for float4"),
    (r"coalesce|greatest|least|CASE WHEN|ARRAY|lag|lead|SELECT", "float8 for _?float4"),
    (r"[=<>]|DISTINCT|CASE \{|IN|BETWEEN|nullif", r"(?=.*\b0\.1\b).*\b(f|float4)\b"),
    (r"^(corr|regr_|var_pop|stddev_pop|covar_)", "'NaN'"),
    (r"<@|@>|&&", "'t' for 'f'"),
    (r">>", "'0' for"),
    (r"::char", ""),
    (r"^array_agg", "_text for"),
    (r"^array_length", "'0' for None"),
    (r"^upper", "ẞ"),
    (r"^regexp_(count|instr|split)", ""),
    (r"::time\(0\)", "24:00:00"),
    (r"", r"text for (text|varchar).*(for .*\de[-+]\d|\de[-+]\d.* for )"),
    (r"", r"text for (text|varchar).* for .*\d\.\d{12}"),
    (r"", r"(?=.*text for text).*(coalesce|greatest|least|CASE|UNION|VALUES).*\.\d*0(?!\d)"),
    (r"^avg", "interval for interval"),
    (r"", r"\+00:53:28"),
    (r"varchar\(3\)", r"'167' for '1\.6'"),
]
"""What the manual lists under "Other results": a pattern for the form, and one for the report of its difference."""


class Answer(NamedTuple):
    type_name: str
    cells: list[str | None]
    """In the text form of the protocol."""


class Comparison:
    def __init__(self, engine: Engine, postgres: psycopg.Connection, random: Random) -> None:
        self.counts = Counter()
        self.differences = []
        self.refusals = {}
        self.unknown_functions = set()
        self._engine = engine
        self._postgres = postgres
        self._operands = Operands(random)

    def check(self, form: Form, *, nests: bool) -> None:
        if form.name not in self.unknown_functions:
            self.counts[self._outcome(form, self._operands.filled(form, nests=nests))] += 1

    def _outcome(self, form: Form, expression: str) -> str:
        keys = list(ROW_KEYS)
        if (right := self._postgres_answer(expression, keys)) is None:
            keys = [key for key in keys if self._postgres_answer(expression, [key]) is not None]
            if not keys or (right := self._postgres_answer(expression, keys)) is None:
                return "invalid in PostgreSQL"
        try:
            own = self._own_answer(expression, keys)
        except PgError as error:
            if error.message.startswith(f"function {form.name} does not exist"):
                self.unknown_functions.add(form.name)
                return "unknown function"
            if error.state is SqlState.INTERNAL_ERROR:
                self.differences.append(f"{expression}: {error.message}")
            self.refusals.setdefault((form.name, error.message[:30]), f"{expression}: {error.message[:150]!r}")
            return "refused"
        has_values = all(map(is_alike, own.cells, right.cells, [right.type_name] * len(keys), strict=False))
        if has_values and (own.type_name == right.type_name or (own.type_name, right.type_name) in LISTED_TYPES):
            if all(is_same(*cells, right.type_name) for cells in zip(own.cells, right.cells, strict=True)):
                self._operands.add(expression, right.type_name)
            return "equal" if own.type_name == right.type_name else "equal, with a listed type"
        rows = zip(keys, own.cells, right.cells, strict=True)
        wrong = [f"k={key}: {a!r} for {b!r}" for key, a, b in rows if not is_alike(a, b, right.type_name)]
        report = f"{expression}: {own.type_name} for {right.type_name}; {'; '.join(wrong)}"
        if any(re.search(forms, form.template) and re.search(reports, report) for forms, reports in LISTED_DIFFERENCES):
            return "listed"
        self.differences.append(report[:500])
        return "different"

    def _postgres_answer(self, expression: str, keys: list[int]) -> Answer | None:
        try:
            result = self._postgres.execute(query_of(expression, keys).encode(), prepare=False).pgresult
        except psycopg.Error:
            return None
        cells = [result.get_value(row, 0) for row in range(result.ntuples)]
        kind = TYPES.get(result.ftype(0))
        return Answer(kind.name if kind else "text", [None if cell is None else cell.decode() for cell in cells])

    def _own_answer(self, expression: str, keys: list[int]) -> Answer:
        with self._engine.execute(parse(query_of(expression, keys))) as rows:
            cells = [cell for batch in rows for cell in text_cells(batch.column(0), ZONE).to_pylist()]
            texts = [None if cell is None else cell.decode() for cell in cells]
            return Answer(pg_type_of(rows.schema.types[0]).name, texts)


def query_of(expression: str, keys: list[int]) -> str:
    order = "" if " WITHIN " in expression else " ORDER BY k"
    return f"SELECT {expression} AS result FROM v WHERE k IN ({', '.join(map(str, keys))}){order}"


def is_same(own: str | None, right: str | None, type_name: str) -> bool:
    """Numerics may differ in the zeros at their end."""
    if own == right or None in (own, right) or type_name not in ("numeric", "float4", "float8"):
        return own == right
    return Decimal(own) == Decimal(right)


def is_alike(own: str | None, right: str | None, type_name: str) -> bool:
    if own == right or None in (own, right) or type_name.lstrip("_") not in ("numeric", "float4", "float8"):
        return own == right
    if type_name.startswith("_"):
        items = [text.strip("{}").split(",") for text in (own, right)]
        return len(items[0]) == len(items[1]) and all(
            map(is_alike, *items, [type_name[1:]] * len(items[0]), strict=False)
        )
    try:
        # The deviation of large integers has few decimals in PostgreSQL.
        last_digit = 10.0 ** Decimal(right).as_tuple().exponent if len(right) > 10 and type_name == "numeric" else 1e-15
        return math.isclose(float(own), float(right), rel_tol=1e-13, abs_tol=last_digit)
    except ValueError, ArithmeticError:
        return False


class Sample:
    """An extension of the engine with the table `v`."""

    def __init__(self, engine: Engine) -> None:
        with engine.execute(parse(f"WITH {ROWS} SELECT * FROM v")) as rows:
            self._table = pa.Table.from_batches(list(rows))

    def rewrite(self, tree):
        return tree

    def has_table(self, schema, name):
        return True

    def table(self, schema, name):
        return self._table


@pytest.mark.long
@pytest.mark.search
@pytest.mark.timeout(900)
def test_each_form_and_nested_ones():
    random = Random(SEED)
    with real_postgres() as postgres, closing(Engine(session=None)) as engine:
        engine.time_zone = ZONE
        engine.extension = Sample(engine)
        postgres.execute(f"SET TIME ZONE '{ZONE}'; SET statement_timeout = '2s'")
        postgres.execute(f"CREATE TABLE v AS WITH {ROWS} SELECT * FROM v")
        comparison = Comparison(engine, postgres, random)
        forms = forms_of(postgres)
        for form in forms:
            comparison.check(form, nests=False)
        known = [form for form in forms if form.name not in comparison.unknown_functions]
        for form in random.choices(known, k=EXPRESSIONS):
            comparison.check(form, nests=True)

    summary = *comparison.refusals.values(), sorted(comparison.unknown_functions), dict(comparison.counts)
    print(*summary, sep="\n")  # noqa: T201
    assert not comparison.differences, f"FIRST={SEED}:\n" + "\n".join(comparison.differences)
    assert comparison.counts["equal"] > 5 * comparison.counts["refused"]
