"""Parameters, descriptions, errors, streams and interrupts."""

import threading
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pyarrow as pa
import pytest
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine import Limits, Parameter, parse
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.errors import NoLeader
from tests.apps.standard_sql.engine.rig import at, opened

ENDLESS = "SELECT count(*) FROM generate_series(1, 1000000000000) g WHERE g % 7 = 9 - g"


@pytest.fixture(scope="module")
def lab(node):
    with opened(node, "lab") as database:
        database.execute("INSERT INTO $.probe.a(time, v, note) VALUES (1000, 1.5, 'it''s'), (2000, 2.5, 'b')")
        yield database


def test_a_description_infers_the_types_of_parameters_and_reads_no_data(lab, monkeypatch):
    monkeypatch.setattr(NodeReader, "rows", None)
    query = parse(
        "SELECT date_trunc($1, time), avg(v) * 2, $2::int FROM probe WHERE time > now() - $3 AND time < $4 "
        "AND note = ANY($5) AND v BETWEEN $6 AND $7 GROUP BY 1 LIMIT $8"
    )
    parameters, schema = lab.engine.describe(query, [None] * 6 + [pa.int16()])
    interval, strings = pa.month_day_nano_interval(), pa.list_(pa.string())
    assert (pa.string(), pa.int32(), interval, TIMESTAMPTZ, strings, pa.float64(), pa.int16(), pa.int64()) == parameters
    assert pa.schema([("date_trunc", TIMESTAMPTZ), ("?column?", pa.float64()), ("int4", pa.int32())]) == schema


def test_a_numeric_parameter_rounds_as_a_numeric(lab):
    assert [(3, 2)] == lab.rows("SELECT $1::numeric::int, $2::int", Parameter(Decimal("2.5")), Parameter(2.5))
    assert [(3,)] == lab.rows("SELECT (25 / $1)::int", Parameter(Decimal(10)))


@pytest.mark.parametrize("zone", ["Pacific/Kiritimati", "Pacific/Pago_Pago"])
def test_an_age_counts_from_midnight_in_the_zone(database, zone):
    # At any time, one of these zones has another date than UTC.
    database.engine.time_zone = zone
    assert [(timedelta(), timedelta())] == database.rows("SELECT age(current_date), age(date_trunc('day', now()))")


def test_an_alias_in_a_subquery_does_not_hide_an_outer_column_from_the_pushdown(lab):
    inner = "SELECT name AS note FROM (VALUES ('b'), ('it''s')) h(name) WHERE name = note AND name < 'c'"
    assert [("b",)] == lab.rows(f"SELECT note FROM probe WHERE note IN ({inner})")


def test_a_comparison_decides_the_type_of_a_parameter_that_is_also_subtracted(lab):
    query = parse("SELECT time - $1 FROM probe WHERE time > $1")
    assert (TIMESTAMPTZ,) == lab.engine.describe(query).parameters


@pytest.mark.parametrize(
    ("condition", "parameter"),
    [
        ("note = $1", Parameter("it's")),
        ("note = ANY($1)", Parameter("{it's,x}", pa.list_(pa.string()))),
        ("note = ANY($1)", Parameter(["it's"], pa.list_(pa.string()))),
        ("v <> ALL($1)", Parameter([2.5])),
        ("v < $1", Parameter("2", pa.float64())),
        ("v = $1", Parameter(Decimal("1.5"), pa.decimal128(38, 9))),
        ("v -$1 = 3.5", Parameter(-2)),
        ("time = $1", Parameter(datetime.fromtimestamp(1, UTC), TIMESTAMPTZ)),
        ("time = $1", Parameter("1970-01-01 01:00:01+01")),
        ("time < to_timestamp(3) - $1", Parameter(timedelta(seconds=1.5))),
        ("v < 2 AND $1 = '\\x00ff'::bytea", Parameter(b"\0\xff", pa.binary())),
        ("v < 2 AND $1 IS NULL", Parameter(None, pa.int32())),
    ],
)
def test_values_of_parameters(lab, condition, parameter):
    assert [(1.5,)] == lab.rows(f"SELECT v FROM probe WHERE {condition}", parameter)


@pytest.mark.parametrize(
    ("arguments", "start"),
    [
        ("'8 hours', timestamptz '2024-07-01 08:30+02', 'Europe/Berlin'", "2024-07-01 06:00"),
        ("'24 hours', timestamptz '2024-07-01 00:30+02', 'Europe/Berlin'", "2024-06-30 22:00"),
        ("'1 hour', timestamptz '2024-10-27 02:30+02', 'Europe/Berlin'", "2024-10-27 00:00"),
        ("'1 hour', timestamptz '2024-10-27 02:30+01', 'Europe/Berlin'", "2024-10-27 01:00"),
        ("'1 day', timestamptz '2024-07-01 05:00Z', \"offset\" => interval '6 hours'", "2024-06-30 06:00"),
        ("'1 day', timestamptz '2024-07-01 05:00Z', 'Europe/Berlin', \"offset\" => '6 hours'", "2024-07-01 04:00"),
        ("'8 hours', timestamptz '2024-07-01 13:00Z', 'Europe/Berlin', '2024-01-01 06:00+01'", "2024-07-01 12:00"),
    ],
)
def test_time_bucket_follows_the_local_clock(lab, arguments, start):
    assert [(at(start),)] == lab.rows(f"SELECT time_bucket({arguments})")


def test_pushdown_uses_the_values_of_parameters(lab):
    ((plan,),) = lab.rows("EXPLAIN SELECT v FROM probe WHERE time >= $1", Parameter(at("1970-01-01 00:00:02")))
    assert "times: from 2000;" in plan


def test_results_have_only_types_that_postgresql_knows(lab):
    sql = "SELECT 2::tinyint AS small, sum(1), sum(1::bigint), ARRAY[1::tinyint], json_build_object('a', 1), "
    sql += "1 AS a, 2 AS a, NULL"
    with lab.engine.execute(parse(sql)) as rows:
        (batch,) = rows
    assert batch.schema == rows.schema == lab.engine.describe(parse(sql)).schema
    assert ["small", "sum", "sum", "array", "json_build_object", "a", "a", "?column?"] == batch.schema.names
    assert [pa.int16(), pa.int64(), pa.decimal128(38, 0), pa.list_(pa.int16()), pa.string()] == batch.schema.types[:5]


@pytest.mark.parametrize(
    ("sql", "state", "words"),
    [
        ("SELEC 1", SqlState.SYNTAX_ERROR, 'near "SELEC"'),
        ("SELECT (1", SqlState.SYNTAX_ERROR, "syntax error"),
        ("SELECT 'a", SqlState.SYNTAX_ERROR, "not closed"),
        ("SELECT " + "abs(" * 300 + "1" + ")" * 300, SqlState.STATEMENT_TOO_COMPLEX, "nested"),
        ("SELECT * FROM nothing", SqlState.UNDEFINED_TABLE, 'relation "nothing" does not exist'),
        ("SELECT w FROM probe", SqlState.UNDEFINED_COLUMN, '"w"'),
        ("SELECT nothing(v) FROM probe", SqlState.UNDEFINED_FUNCTION, "nothing"),
        ("SELECT v, count(*) FROM probe", SqlState.GROUPING_ERROR, "GROUP BY"),
        ("SELECT $1", SqlState.UNDEFINED_PARAMETER, "$1"),
        ("SELECT note::int FROM probe", SqlState.INVALID_TEXT_REPRESENTATION, "it's"),
        ("SELECT v FROM probe WHERE time > 'soon'", SqlState.INVALID_TEXT_REPRESENTATION, "soon"),
        (
            "SELECT 1 / (g - 20000), repeat('x', 1000) FROM generate_series(1, 20000) g",
            SqlState.DIVISION_BY_ZERO,
            "division by zero",
        ),
        ("SELECT to_char(time, 'TZ') FROM probe", SqlState.FEATURE_NOT_SUPPORTED, '"TZ"'),
        ("SELECT nte FROM probe", SqlState.UNDEFINED_COLUMN, 'column "nte" does not exist: did you mean "note"?'),
        ("SELECT max(p.nte) FROM probe p", SqlState.UNDEFINED_COLUMN, 'did you mean "note"?'),
        ("SELECT totl FROM (SELECT v AS total FROM probe) p", SqlState.UNDEFINED_COLUMN, 'did you mean "total"?'),
        ("SELECT avgg(v) FROM probe", SqlState.UNDEFINED_FUNCTION, 'did you mean "avg"?'),
        ("SELECT json_agg(v) FROM probe", SqlState.UNDEFINED_FUNCTION, "json_agg does not exist: use to_json"),
        ("SELECT time_weighted_avg(v) FROM probe", SqlState.UNDEFINED_FUNCTION, '"A time-weighted mean"'),
        ("SELECT time_weighted_sum(v, 'unit'='1h') FROM probe", SqlState.UNDEFINED_FUNCTION, '"Energy from power"'),
        ("SELECT time_in_state(note, 'value'='b') FROM probe", SqlState.UNDEFINED_FUNCTION, '"Time in each state"'),
        ("SELECT increase(v) FROM probe", SqlState.UNDEFINED_FUNCTION, "A counter's increase"),
        ("SELECT v FROM probe ORDER BY v FETCH FIRST 1 ROW WITH TIES", SqlState.FEATURE_NOT_SUPPORTED, "rank()"),
        ("SELECT time_bucket_gapfill('1 h', time) FROM probe", SqlState.UNDEFINED_FUNCTION, '"Filling gaps"'),
        ("SELECT interval '1.5' hour", SqlState.FEATURE_NOT_SUPPORTED, "unit in the string"),
        ("SELECT '5'::interval minute", SqlState.FEATURE_NOT_SUPPORTED, "unit in the string"),
        ("SELECT '05-03-24'::date", SqlState.INVALID_TEXT_REPRESENTATION, "2024-03-05"),
        ("SELECT ('05-03-' || 24)::date", SqlState.INVALID_TEXT_REPRESENTATION, "unsupported"),
        ("SELECT '2024-03-05 08:00 UTC+2'::timestamptz", SqlState.INVALID_TEXT_REPRESENTATION, "an offset"),
        ("SELECT ('2024-03-05 08:00:00 ' || 'BST')::timestamptz", SqlState.INVALID_TEXT_REPRESENTATION, "unsupported"),
        ("SELECT now() AT TIME ZONE ('B' || 'ST')", SqlState.FEATURE_NOT_SUPPORTED, "use a name"),
        ("SELECT regexp_matches(note, '(b)') FROM probe", SqlState.FEATURE_NOT_SUPPORTED, "substring"),
        ('SELECT ab FROM (SELECT 1 AS "Ab", 2 AS "AB") t', SqlState.AMBIGUOUS_COLUMN, "only in case"),
        (
            "WITH RECURSIVE r(x) AS (SELECT 1.0 UNION ALL SELECT x / 2 FROM r WHERE x > 0.4) SELECT * FROM r",
            SqlState.FEATURE_NOT_SUPPORTED,
            "cast its start",
        ),
        ("SELECT now() AT TIME ZONE '+02'", SqlState.FEATURE_NOT_SUPPORTED, "use a name"),
    ],
    ids=lambda value: value[:40],
)
def test_errors(lab, sql, state, words):
    error = lab.error(sql)
    assert state is error.state, error.message
    assert words in error.message
    assert [(1,)] == lab.rows("SELECT 1")


def test_the_error_of_a_node_reaches_the_client_as_it_is(lab, monkeypatch):
    def fail(*arguments, **options):
        raise NoLeader("the group has no leader")

    monkeypatch.setattr(NodeReader, "rows", fail)
    error = lab.error("SELECT v FROM probe")
    assert (SqlState.CANNOT_CONNECT_NOW, "the group has no leader") == (error.state, error.message)


def test_time_zones(database):
    database.engine.time_zone = "asia/kolkata"
    assert "Asia/Kolkata" == database.engine.time_zone
    assert [(at("2024-01-01 18:30"),)] == database.rows("SELECT timestamptz '2024-01-02'")
    with pytest.raises(PgError, match="Europe/Berlin"):
        database.engine.time_zone = "Mars/Olympus"


def test_rows_stream_and_several_results_may_be_open(lab, monkeypatch):
    real_rows = NodeReader.rows

    def endless_rows(*arguments, **options):
        (block,) = real_rows(*arguments, **options)
        while True:
            yield block

    monkeypatch.setattr(NodeReader, "rows", endless_rows)
    sql = "SELECT v, repeat('x', 1000), generate_series(1, 1000) FROM probe"
    with lab.engine.execute(parse(sql)) as first, lab.engine.execute(parse(sql)) as second:
        assert all(len(next(rows)) for rows in (first, second, first))


def test_several_threads_share_the_session(node, lab):
    with opened(node, "lab", limits=Limits(threads=4)) as database:
        parts = " UNION ALL ".join(["SELECT v FROM probe"] * 8)
        assert [(32,)] == database.rows(f"SELECT sum(v) FROM ({parts}) parts")


def test_a_result_may_outlive_its_engine(node, lab):
    with opened(node, "lab") as database:
        rows = database.engine.execute(parse("SELECT * FROM generate_series(1, 1000000000)"))
    rows.close()
    assert [] == list(rows)


def test_an_interrupt_ends_only_the_running_call(lab):
    ended = threading.Event()

    def interrupt():
        while not ended.wait(0.02):
            lab.engine.interrupt()

    interrupter = threading.Thread(target=interrupt)
    interrupter.start()
    try:
        assert SqlState.QUERY_CANCELED is lab.error(ENDLESS).state
    finally:
        ended.set()
        interrupter.join()
    lab.engine.interrupt()
    assert [(2,)] == lab.rows("SELECT count(v) FROM probe")


@pytest.mark.long
def test_a_large_sort_needs_the_spill_directory(node, tmp_path):
    sql = "SELECT max(n) FROM (SELECT row_number() OVER (ORDER BY -g) n FROM generate_series(1, 3000000) g) numbered"
    with opened(node, "lab", limits=Limits(memory_mb=32)) as database:
        assert SqlState.OUT_OF_MEMORY is database.error(sql).state
    with opened(node, "lab", limits=Limits(memory_mb=32, spill_directory=tmp_path)) as database:
        assert [(3_000_000,)] == database.rows(sql)
    assert [] == list(tmp_path.iterdir())


def test_an_extension_adds_tables_and_functions(database):
    class Catalog:
        def rewrite(self, tree):
            for function in list(tree.find_all(exp.CurrentUser)):
                function.replace(exp.Literal.string("anna"))
            return tree

        def has_table(self, schema, name):
            return name == "pg_namespace"

        def table(self, schema, name):
            return pa.table({"name": database.engine.schemas()}) if name == "pg_namespace" else None

    database.engine.extension = Catalog()
    sql = f"SELECT current_user, name FROM pg_catalog.pg_namespace WHERE name = '{database.name}'"
    assert [("anna", database.name)] == database.rows(sql)
    assert ["current_user", "name"] == database.engine.describe(parse(sql)).schema.names
