"""The translation of a statement grows with its length, not faster. With each level, these forms once grew manifold."""

from contextlib import closing

import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine, parse
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from tests.apps.standard_sql.engine.rig import at, read


@pytest.fixture(scope="module")
def engine():
    with closing(Engine(session=None)) as started:
        yield started


@pytest.mark.slow
@pytest.mark.parametrize(
    ("innermost", "form", "levels", "expected"),
    [
        ("x", "{} - x + x", 20, 2),
        ("sum(x)", "{} - max(x) + min(x)", 20, 2),
        ("x", "x - ({})", 14, 2),
        ("x", "round({} + 0.011, 2)", 14, 2.14),
        ("x", "nullif({}, 7)", 20, 2),
        ("x", "CASE {} WHEN 1 THEN 2 WHEN 2 THEN 1 END", 15, 1),
        ("x", "width_bucket({}, 0, 10, 5)", 8, 2),
        ("'a b'", "initcap({})", 6, "A B"),
        ("to_timestamp(x)", "date_trunc('hour', {}, 'Europe/Berlin')", 10, at("1970-01-01")),
    ],
)
def test_forms_that_repeat_an_operand_can_nest(engine, innermost, form, levels, expected):
    expression = innermost
    for _ in range(levels):
        expression = form.format(expression)
    with engine.execute(parse(f"SELECT {expression} FROM (SELECT 2::float8 AS x) t")) as rows:
        assert [(expected,)] == read(rows)


def test_the_parser_gives_up_instead_of_working_for_hours():
    with pytest.raises(PgError) as raised:
        parse("SELECT " + "ARRAY[" * 22 + "1" + "]" * 22)
    assert raised.value.state in (SqlState.STATEMENT_TOO_COMPLEX, SqlState.SYNTAX_ERROR)
