"""The catalog's tables, functions and casts. tests/interop has the statements of real tools."""

import psycopg
import pytest

from tests.apps.standard_sql.port.rig import PRESS_COLUMNS

EXPRESSIONS = {
    "current_user || current_database() || current_schema() || user": "rootworksworksroot",
    "current_schemas(true)": ["pg_catalog", "works"],
    "(current_schemas(false))[1]": "works",
    "left(version(), 15)": "PostgreSQL 18.0",
    "current_setting('server_version_num')::int / 100": 1800,
    "current_setting('nothing', true)": None,
    "quote_ident('a_1') || quote_ident('time') || quote_ident('A\"')": 'a_1"time""A"""',
    """parse_ident('Lab."Pro.""be"')""": ["lab", 'Pro."be'],
    "array_upper(ARRAY[4, 5], 1) + array_lower(ARRAY[4], 1)": 3,
    "format_type(1184, NULL)": "timestamp with time zone",
    "1007::regtype::text": "integer[]",
    "to_regtype('hstore')": None,
    "'WORKS.press'::regclass::oid = (SELECT oid FROM pg_class WHERE relname = 'press')": True,
    "(SELECT oid::regclass FROM pg_class WHERE relname = 'Probe')": 'lab."Probe"',
    "'pg_catalog.pg_class'::regclass::text || 'works.press'::regclass::text": "pg_classpress",
    "array_upper(ARRAY[4, 5], 2)": None,
    "has_schema_privilege('works', 'usage') AS select": True,
    "to_regclass('works.press')": "press",
    "has_table_privilege('press', 'SELECT') AND NOT has_table_privilege('root', 'press', 'INSERT')": True,
    "(SELECT count(*) FROM pg_index)": 0,
    "(SELECT count(*) > 0 FROM pg_catalog.pg_get_keywords() WHERE word = 'select')": True,
}


def test_functions_and_casts(connection):
    found = connection.execute(f"SELECT {', '.join(EXPRESSIONS)}").fetchone()
    assert EXPRESSIONS == dict(zip(EXPRESSIONS, found, strict=True))


def test_both_catalogs_have_the_columns_of_a_table(connection):
    types = ["timestamp with time zone", "text", "boolean", "bigint", "double precision", "text"]
    standard = "SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'press'"
    own = "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'press'::regclass"
    for sql in (f"{standard} ORDER BY ordinal_position", f"{own} ORDER BY attnum"):
        assert list(zip(PRESS_COLUMNS, types, strict=True)) == connection.execute(sql).fetchall()


def test_the_search_path_decides_which_tables_are_visible(connection):
    connection.execute("SET search_path = lab, works")
    sql = "SELECT oid::regclass FROM pg_class WHERE NOT pg_table_is_visible(oid)"
    assert [("works.all_devices",), ("works.all_series",)] == connection.execute(sql).fetchall()


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        (
            "SELECT rare(i.indkey), c.relname FROM pg_class c JOIN (SELECT * FROM pg_index) i ON true ORDER BY rare()",
            [],
        ),
        ("SELECT count(*) FROM pg_index", [(0,)]),
        ("SELECT amname FROM pg_am LEFT JOIN pg_index ON true", [("heap",)]),
        ("SELECT amname FROM pg_index RIGHT JOIN pg_am ON true", [("heap",)]),
        ("WITH pg_index AS (SELECT 1 AS a) SELECT a FROM pg_index", [(1,)]),
        ("SELECT 1 UNION ALL SELECT indrelid FROM pg_index", [(1,)]),
    ],
)
def test_only_a_query_that_cannot_find_a_row_is_not_run(connection, sql, rows):
    assert rows == connection.execute(sql).fetchall()


@pytest.mark.parametrize(
    ("expression", "state"),
    [
        ("quote_ident()", "42883"),
        ("current_setting('nothing')", "42704"),
        ("set_config('timezone', 'Asia/Tokyo', false)", "0A000"),
        ("'nothing'::regclass", "42P01"),
    ],
)
def test_errors(connection, expression, state):
    with pytest.raises(psycopg.Error) as caught:
        connection.execute(f"SELECT {expression}")
    assert state == caught.value.sqlstate
