"""A query is translated once for its shape, and still sees its own constants and the present data."""

import re
from contextlib import suppress
from unittest.mock import Mock

import pytest
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine import parse, shapes, statement
from iotdb_cluster.apps.standard_sql.engine.arguments import Arguments
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import is_constant
from iotdb_cluster.apps.standard_sql.engine.templates import to_sql
from tests.apps.standard_sql.engine.rig import at, read


@pytest.fixture
def pumps(database):
    database.session.tag_keys(f"root.{database.name}.m", ["id"])
    database.execute("INSERT INTO $.m.a(time, v) VALUES (1000, 1.5), (2000, 2.5)")
    database.execute("INSERT INTO $.m.b(time, v) VALUES (1000, 10.5), (2000, 20.5)")
    return database


@pytest.fixture
def translations(monkeypatch):
    counted = Mock(wraps=statement.with_postgres_meanings)
    monkeypatch.setattr(statement, "with_postgres_meanings", counted)
    return counted


def test_other_devices_times_and_thresholds_need_no_new_translation(pumps, translations):
    sql = "SELECT sum(v) FROM m WHERE id IN ({}) AND time >= '1970-01-01T00:00:0{}Z' AND v < {}"
    assert [(4.0,)] == pumps.rows(sql.format("'a'", 1, 99))
    assert [(20.5,)] == pumps.rows(sql.format("'b'", 2, 99))
    assert [(14.5,)] == pumps.rows(sql.format("'a', 'b'", 0, 20))
    assert 1 == translations.call_count


def test_a_repeated_query_sees_new_points_devices_and_fields(pumps):
    sql = "SELECT * FROM m WHERE id LIKE 'b%' ORDER BY time DESC LIMIT 1"
    assert [("b", 20.5)] == [row[1:-1] for row in pumps.rows(sql)]
    pumps.execute("INSERT INTO $.m.b(time, v) VALUES (3000, 3.5)")
    assert [("b", 3.5)] == [row[1:-1] for row in pumps.rows(sql)]
    pumps.execute("INSERT INTO $.m.b2(time, v) VALUES (4000, 4.5)")
    assert [("b2", 4.5)] == [row[1:-1] for row in pumps.rows(sql)]
    pumps.execute("INSERT INTO $.m.b2(time, w) VALUES (4000, true)")
    assert [("b2", 4.5, True)] == [row[1:-1] for row in pumps.rows(sql)]


def test_a_repeated_query_follows_the_time_zone(pumps):
    sql = "SELECT timestamptz '2024-01-02', count(*) FROM m WHERE time < '1970-01-01 00:30'"
    assert [(at("2024-01-02"), 4)] == pumps.rows(sql)
    pumps.engine.time_zone = "Europe/Berlin"
    assert [(at("2024-01-01 23:00"), 0)] == pumps.rows(sql)


def test_results_are_not_kept(pumps):
    assert pumps.rows("SELECT random()") != pumps.rows("SELECT random()")


def test_no_function_of_the_clock_or_of_randomness_is_kept_as_a_constant():
    """sqlglot also translates the functions of other databases, such as `utc_timestamp()`."""
    constants = {}
    for name in exp.FUNCTION_BY_NAME:
        for arguments in ("", "1", "1, 2", "1, 2, 3"):
            with suppress(Exception):  # Most functions have no translation for such arguments.
                tree = parse(f"SELECT {name}({arguments})").tree.copy()
                Arguments((), ()).fill_now(tree)
                (item,) = tree.expressions
                if is_constant(item):
                    constants[f"{name}({arguments})"] = to_sql(item.unalias())
    changing = re.compile(r"CURRENT_(DATE|TIME(?!ZONE))|LOCALTIME|\b(NOW|TODAY|RANDOM|UUID|AGE)\(", re.IGNORECASE)
    assert "ABS(1)" in constants
    assert [] == [call for call, sql in constants.items() if changing.search(sql)]


@pytest.mark.parametrize(("first", "second"), [("'a'", "'A'"), ("$$a$$", "$$A$$"), ("1", "'1'"), ("3 - 1", "1 - 3")])
def test_similar_queries_have_different_shapes(pumps, first, second):
    assert pumps.rows(f"SELECT {first}") != pumps.rows(f"SELECT {second}")


def test_two_results_of_one_shape_may_be_open(pumps):
    first, second = [parse(f"SELECT max(v) FROM m WHERE id = '{name}'") for name in "ab"]
    for _ in range(2):
        with pumps.engine.execute(first) as of_a, pumps.engine.execute(second) as of_b:
            assert ([(20.5,)], [(2.5,)]) == (read(of_b), read(of_a))


def test_a_shape_runs_again_after_an_error(pumps):
    sql = "SELECT 18 / (max(v) - 2.5) FROM m WHERE id = '{}'"
    for _ in range(2):
        assert [(1.0,)] == pumps.rows(sql.format("b"))
        assert "division by zero" == pumps.error(sql.format("a")).message


def test_the_shape_that_has_waited_longest_is_forgotten(pumps, translations, monkeypatch):
    monkeypatch.setattr(shapes, "SHAPES_MAX_COUNT", 2)
    for number in (1, 2, 1, 3, 1, 2):
        assert [(number,)] == pumps.rows(f"SELECT {number}")
    assert 4 == translations.call_count
