"""Tables without time, and views, as clients of the PostgreSQL port meet them."""

import itertools
from contextlib import closing
from datetime import UTC, date, datetime, time
from decimal import Decimal

import psycopg
import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine, parse
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session

MACHINES = pa.table({"ID": [1, 2, 3], "Hall": ["north", "south", "north"], "code": ["1", "2", "3"]})
_NUMBERS = itertools.count(1)


class Shop:
    """A database with the table `machines`, and the points `line` of three machines."""

    def __init__(self, session, connection):
        self.name = f"shop{next(_NUMBERS)}"
        self.path = f"root.{self.name}"
        self.session = session
        self.connection = connection
        self.store("machines", MACHINES)
        session.tag_keys(f"{self.path}.line", ["asset"])
        times = [1_711_843_200_000 + 60_000 * n for n in range(4)]
        for asset in (1, 2, 3):
            session.insert_tablet(f"{self.path}.line.{asset}", ["kw"], ["DOUBLE"], times, [[10.0 * asset] * 4])
        self.run(f"SET search_path = {self.name}")

    def store(self, name, rows):
        self.session.relations.store_table(self.path, name, rows, replace=True)

    def run(self, sql, *parameters):
        cursor = self.connection.execute(sql.replace("@", self.name), parameters or None)
        return cursor.fetchall() if cursor.description else None

    def plan(self, sql):
        return [line for (line,) in self.run(f"EXPLAIN {sql}")]

    def error(self, sql):
        with pytest.raises(psycopg.Error) as raised:
            self.run(sql)
        return f"{raised.value.sqlstate} {raised.value}".replace(self.name, "@")

    def stored(self):
        return {each.name: each.query for each in self.session.relations.list(self.path)}


@pytest.fixture
def shop(node, connection):
    with InternalSession([node.client_address]) as session:
        made = Shop(session, connection)
        yield made
        session.execute(f"DROP DATABASE {made.path}")


def test_a_table_keeps_its_types_and_is_replaced_at_once(shop):
    row = (True, 1, 0.5, Decimal("1.25"), "a", b"\xff", date(2024, 3, 5), time(6), datetime(2024, 3, 5, tzinfo=UTC))
    shop.store("kinds", pa.table([[value, None] for value in row], names=list("abcdefghi")))
    assert [row, (None,) * len(row)] == shop.run("SELECT * FROM kinds")
    assert [(Decimal("3.75"), 1)] == shop.run(
        "SELECT d * 3, b / 1 FROM kinds WHERE d > 1 AND g < '2025-01-01' AND h = '06:00'"
    )
    assert [(1, "north")] == shop.run('SELECT id, "Hall" FROM @.Machines WHERE hall < %s AND id < 3', "p")
    shop.store("machines", pa.table({"x": [1], "X": [2]}))
    assert [(1, 2)] == shop.run('SELECT "x", "X" FROM machines')
    assert "is ambiguous" in shop.error("SELECT x FROM machines")


def test_a_table_that_is_replaced_after_its_listing_is_read_as_a_whole(shop, monkeypatch):
    real = NodeReader.stored_rows

    def replace_first(reader, table):
        shop.store("machines", pa.table({"other": [7]}))
        return real(reader, table)

    monkeypatch.setattr(NodeReader, "stored_rows", replace_first)
    with closing(Engine(shop.session)) as engine:
        rows = engine.execute(parse(f'SELECT * FROM {shop.name}.machines a, {shop.name}."machines" b'))
        assert [[7], [7]] == [column.to_pylist() for column in next(rows).columns]
        rows.close()


@pytest.mark.parametrize(
    "source",
    [
        "line l JOIN machines m ON l.asset = m.code WHERE m.hall = 'north'",
        "machines m JOIN line l ON l.asset = m.id::text WHERE m.hall = 'north'",
        "line l LEFT JOIN machines m ON l.asset::int = m.id WHERE m.hall = 'north'",
        "line l WHERE asset IN (SELECT code FROM machines WHERE hall = 'north')",
        "line l JOIN northern m ON l.asset = m.code",
        "line l JOIN machines m ON l.asset = m.code JOIN halls h ON h.name = m.hall WHERE h.floor = 1",
    ],
)
def test_a_join_with_a_table_reads_only_aggregates_of_the_devices_that_it_needs(shop, source):
    shop.store("halls", pa.table({"name": ["north", "south"], "floor": [1, 2]}))
    shop.run("CREATE VIEW northern AS SELECT * FROM machines WHERE hall = 'north'")
    sql = f"SELECT date_trunc('day', l.time)::date, avg(l.kw), count(*) FROM {source} GROUP BY 1"
    assert [(date(2024, 3, 31), 20.0, 8)] == shop.run(sql)
    (scan,) = shop.plan(sql)
    assert (True, True) == (scan.startswith("Aggregates"), "devices: 2 of 3" in scan), scan


def test_an_outer_join_keeps_the_devices_that_the_table_lacks(shop):
    sql = """SELECT asset, max(hall) FROM line LEFT JOIN machines m ON asset::int = m.id AND hall = 'south'
             LEFT JOIN (VALUES ('none')) h(name) ON h.name = m.hall GROUP BY 1 ORDER BY 1"""
    assert [("1", None), ("2", "south"), ("3", None)] == shop.run(sql)


@pytest.mark.parametrize(
    ("query", "clauses"),
    [
        (
            "SELECT l.*, hall FROM line l JOIN machines m ON asset = code",
            "WHERE hall = 'south' AND time > '2024-03-31'",
        ),
        ("SELECT asset, date_trunc('day', time) AS day, sum(kw) FROM line GROUP BY 1, 2", "WHERE asset = '1'"),
        ("SELECT DISTINCT ON (asset) asset, kw FROM line ORDER BY asset DESC, time DESC", ""),
        ("SELECT time FROM line", "ORDER BY time DESC LIMIT 1"),
    ],
)
def test_a_view_has_the_plan_of_its_query(shop, query, clauses):
    shop.run(f"CREATE VIEW report AS {query}")
    written_out = f"SELECT * FROM ({query}) report {clauses}" if clauses else query
    assert shop.plan(written_out) == shop.plan(f"SELECT * FROM report {clauses}")
    assert shop.run(written_out) == shop.run(f"SELECT * FROM report {clauses}")


def test_names_for_the_columns_of_a_view_keep_its_plan(shop):
    shop.run("CREATE VIEW report (machine, total) AS SELECT asset, sum(kw) FROM line GROUP BY 1")
    written_out = "SELECT asset, sum(kw) FROM line WHERE asset = '2' GROUP BY 1"
    assert shop.plan(written_out) == shop.plan("SELECT * FROM report WHERE machine = '2'")


def test_a_with_query_of_a_view_still_runs_first(shop):
    query = """WITH newest AS (SELECT max(time) AS at FROM line)
               SELECT sum(kw), (SELECT at FROM newest) FROM line WHERE time = (SELECT at FROM newest)"""
    shop.run(f"CREATE VIEW report AS {query}")
    assert shop.plan(query) == shop.plan("SELECT * FROM report")
    assert [(120.0,)] == shop.run("WITH newest AS (SELECT 1) SELECT a.sum + b.sum FROM report a, report b, newest")


def test_the_query_around_a_view_cannot_change_what_it_reads(shop):
    shop.run("CREATE VIEW halls (place) AS SELECT DISTINCT hall FROM machines ORDER BY 1")
    shop.run("CREATE VIEW north AS SELECT id FROM machines WHERE hall = 'north'")
    assert [("north",), ("south",)] == shop.run(
        "WITH machines AS (SELECT 'x' AS hall) SELECT @.halls.place FROM @.halls"
    )
    assert [(5,)] == shop.run("WITH halls AS (SELECT 5) SELECT * FROM halls")
    assert [(1,)] == shop.run("SELECT h.n FROM (halls CROSS JOIN north) h (p, n) WHERE p = %s AND n < %s", "north", "2")
    shop.store("machines", MACHINES.drop_columns("Hall"))
    for sql in (
        "SELECT * FROM (SELECT 'north' AS hall) t, north",
        "SELECT (SELECT max(id) FROM north) FROM (SELECT 'north' AS hall) t",
    ):
        assert shop.error(sql).startswith('42703 view "@.north" does not work: column "hall" does not exist')


def test_only_the_own_database_or_root_may_stand_before_a_schema(shop):
    for database in ("works", "root"):
        assert [(3,)] == shop.run(f"SELECT count({database}.@.machines.id) FROM {database}.@.machines WHERE id < 4")
    for sql in (
        "SELECT * FROM plant.@.machines",
        "SELECT 1 WHERE 1 IN (SELECT id FROM plant.@.machines)",
        "SELECT plant.@.machines.id FROM @.machines",
        "EXPLAIN SELECT * FROM plant.@.machines",
        "CREATE VIEW v AS SELECT * FROM plant.@.machines",
    ):
        assert shop.error(sql).startswith("0A000 the cross-database reference plant.@.machines is not supported")


def test_a_view_stores_only_the_schemas_of_other_databases(shop):
    shop.run("SET search_path = @, works")
    shop.run("""CREATE VIEW a AS SELECT @.line.kw, 'ä 2024-03-31T00:00:00Z' /* é */ AS s FROM "@".line, press""")
    shop.run("CREATE VIEW b AS WITH line AS (SELECT 1) SELECT kw FROM @.line, line l, pg_catalog.pg_am")
    assert "SELECT line.kw, 'ä 2024-03-31T00:00:00Z' /* é */ AS s FROM line, \"works\".press" == shop.stored()["a"]
    shop.run("SET search_path = lab")
    assert [(6000, 12)] == shop.run("SELECT count(*), (SELECT count(*) FROM @.b) FROM @.a")


def test_a_view_whose_source_is_gone_names_both_and_works_again_with_it(shop):
    shop.run("CREATE VIEW inner_view AS SELECT id FROM machines; CREATE VIEW report AS SELECT max(id) FROM inner_view")
    shop.run("DROP TABLE works.@.machines")
    assert shop.error("SELECT * FROM report").startswith('42P01 view "@.inner_view" reads "@.machines", which does not')
    assert [] == shop.run("SELECT * FROM information_schema.columns WHERE table_name = 'report'")
    shop.store("machines", MACHINES)
    assert [(3,)] == shop.run("SELECT * FROM report")


@pytest.mark.parametrize(
    ("sql", "error"),
    [
        ("CREATE VIEW report AS SELECT 2", '42P07 view "@.report" already exists: write CREATE OR REPLACE'),
        ("CREATE OR REPLACE VIEW machines AS SELECT 2", '42P07 table "@.machines" already exists'),
        ("CREATE OR REPLACE VIEW line AS SELECT 2", '42P07 table "@.line" already exists'),
        ("CREATE VIEW all_series AS SELECT 2", "42P07"),
        ("CREATE VIEW nowhere.v AS SELECT 2", '3F000 schema "nowhere" does not exist'),
        ("CREATE VIEW v AS SELECT * FROM missing", '42P01 relation "missing" does not exist'),
        ("CREATE VIEW v AS SELECT missing FROM line", '42703 column "missing" does not exist'),
        ("CREATE VIEW v AS SELECT 1 AS a, 2 AS a", '42701 column "a" specified more than once'),
        ("CREATE VIEW v (a, b) AS SELECT 1", "42000"),
        ("CREATE VIEW v AS SELECT $1", "42601"),
        ("CREATE VIEW v AS DELETE FROM line", "25006"),
        ("CREATE MATERIALIZED VIEW v AS SELECT 1", "0A000"),
        ("CREATE OR REPLACE VIEW report AS SELECT * FROM report", "42P17 a view cannot read itself"),
        ("CREATE TABLE t (a int)", "25006"),
        ("INSERT INTO machines VALUES (4)", "25006"),
        ("DROP TABLE line", '25006 cannot drop "line": it shows series'),
        ("DROP TABLE report", '42809 "report" is not a table: use DROP VIEW'),
        ("DROP VIEW machines", '42809 "machines" is not a view: use DROP TABLE'),
        ("DROP TABLE machines, missing", '42P01 table "missing" does not exist'),
        ("DROP VIEW report; CREATE VIEW report AS SELECT missing", "42703"),
        ("DROP TABLE plant.@.machines", "0A000 the cross-database reference plant.@.machines"),
        ("DROP VIEW IF EXISTS plant.@.report", "0A000"),
        ("CREATE VIEW plant.@.v AS SELECT 1", "0A000"),
        ("DROP TABLE machines CASCADE", "0A000"),
        ("BEGIN READ ONLY; DROP TABLE machines", "25006"),
        ("SET default_transaction_read_only = on; DROP VIEW report", "25006"),
    ],
)
def test_a_refused_statement_changes_nothing(shop, sql, error):
    shop.run("CREATE VIEW report AS SELECT 1 AS one")
    assert shop.error(sql).startswith(error)
    shop.run("COMMIT")
    assert {"machines": "", "report": "SELECT 1 AS one"} == shop.stored()
    assert [(1, 3)] == shop.run("SELECT one, count(*) FROM report, machines GROUP BY 1")


def test_views_that_double_each_other_are_refused_before_they_fill_the_memory(shop):
    shop.session.relations.store_view(shop.path, "v0", "SELECT 1" + " " * 5_000)
    for level in range(1, 7):
        shop.session.relations.store_view(shop.path, f"v{level}", f"SELECT 1 FROM v{level - 1} a, v{level - 1} b")
    assert shop.error("SELECT * FROM v6").startswith("54001")
    assert [(0,)] == shop.run("SELECT count(*) FROM information_schema.columns WHERE table_name = 'v6'")


def test_only_a_commit_stores_the_changes_of_a_transaction(shop):
    shop.run("CREATE VIEW report AS SELECT 1; DROP VIEW IF EXISTS missing")
    changes = """BEGIN; DROP TABLE machines; DROP VIEW report; CREATE VIEW report AS VALUES (2);
                 CREATE VIEW v AS SELECT * FROM report"""
    shop.run(changes)
    assert [(2,)] == shop.run("SELECT column1 FROM v")
    assert {"machines": "", "report": "SELECT 1"} == shop.stored()
    shop.run("ROLLBACK")
    assert [(1, 3)] == shop.run("SELECT report.*, count(*) FROM report, machines GROUP BY 1")
    shop.run(f"{changes}; SAVEPOINT s; DROP VIEW v; ROLLBACK TO s; CREATE VIEW w AS SELECT 3; DROP VIEW w; COMMIT")
    assert {"report": "VALUES (2)", "v": "SELECT * FROM report"} == shop.stored()


def test_a_session_creates_and_drops_a_view(shop, node):
    with Session([node.client_address], dialect="standard") as session:
        assert session.execute(f"CREATE VIEW {shop.name}.report AS SELECT max(id) FROM machines") is None
        assert [(3,)] == shop.run("SELECT * FROM report")
        session.execute("DROP VIEW IF EXISTS report, missing")
        assert 'view "missing" does not exist, skipping' in session.warning
    assert ["machines"] == list(shop.stored())


def test_a_table_and_points_with_the_same_name_can_both_be_reached(shop):
    shop.session.insert_row(f"{shop.path}.machines", 1_711_843_200_000, ["kw"], [1.5])
    assert shop.error("SELECT * FROM machines").endswith("write @.machines__table (the points) or @.machines__imported")
    assert [(1.5, 3)] == shop.run("SELECT kw, count(*) FROM machines__table, machines__imported GROUP BY 1")
    shop.run("DROP TABLE machines")
    assert [(1.5,)] == shop.run("SELECT kw FROM machines")


def test_a_view_reads_with_the_rights_of_whoever_queries_it(shop, port):
    shop.run("CREATE VIEW report AS SELECT current_user AS who, count(*) FROM line, machines")
    user = f"{shop.name}_user"
    shop.session.execute(f"CREATE USER {user} 'a secret'")

    def grant(paths):
        shop.session.execute(f"GRANT READ ON {paths.replace('$', shop.path)} TO USER {user}")

    grant("$.line.`1`.**")
    with port.connect(user=user, password="a secret", dbname=shop.name) as own:
        shop.connection = own
        assert shop.error("SELECT * FROM report").startswith('42P01 relation "report" does not exist')
        grant("$.report")
        assert 'reads "@.machines", which does not exist, or which you may not read' in shop.error(
            "SELECT * FROM report"
        )
        grant("$.machines")
        assert [(user, 12)] == shop.run("SELECT * FROM report")
        for sql in ("DROP VIEW report", "DROP TABLE machines", "BEGIN; CREATE VIEW v AS SELECT 1; COMMIT"):
            assert shop.error(sql).startswith("42501")
        assert psycopg.pq.TransactionStatus.IDLE == own.info.transaction_status
    shop.session.execute(f"DROP USER {user}")
    assert ["machines", "report"] == list(shop.stored())


def test_the_catalog_lists_tables_and_views(shop):
    query = """SELECT table_name, count(*) AS n FROM information_schema.columns
               WHERE table_schema = current_schema GROUP BY 1"""
    shop.run(f"CREATE VIEW widths AS {query}")
    assert {("machines", 3), ("widths", 2)} <= set(shop.run("SELECT * FROM widths"))
    kinds = "SELECT table_name, table_type FROM information_schema.tables WHERE table_name IN ('machines', 'widths')"
    assert [("machines", "BASE TABLE"), ("widths", "VIEW")] == shop.run(kinds)
    columns = "SELECT column_name, data_type, is_nullable FROM information_schema.columns WHERE table_name = 'machines'"
    assert ("ID", "bigint", "YES") == shop.run(columns)[0]
    definitions = "SELECT pg_get_viewdef(c.oid, true), definition FROM pg_class c JOIN pg_views ON viewname = relname"
    assert [(query, query)] == shop.run(f"{definitions} WHERE relkind = 'v'")


def test_the_catalog_describes_a_view_again_only_after_a_change(shop, monkeypatch):
    shop.run("CREATE VIEW report AS SELECT * FROM machines")
    query = "SELECT column_name FROM information_schema.columns WHERE table_name = 'report' ORDER BY ordinal_position"
    assert [("ID",), ("Hall",), ("code",)] == shop.run(query)
    with monkeypatch.context() as patch:
        patch.delattr(Engine, "_check_view")
        assert 3 == len(shop.run(query))
    shop.store("machines", pa.table({"x": [1]}))
    assert [("x",)] == shop.run(query)
    shop.run("BEGIN; CREATE OR REPLACE VIEW report AS SELECT 1 AS y")
    assert [("y",)] == shop.run(query)
    shop.run("ROLLBACK")
    assert [("x",)] == shop.run(query)


def test_a_change_needs_its_database_if_all_are_searched(shop, port):
    with port.connect(dbname="root") as everything:
        shop.connection = everything
        assert shop.error("CREATE VIEW v AS SELECT 1").startswith("3F000 name the database of the view")
        shop.store("press", MACHINES)
        assert shop.error("DROP TABLE press").startswith('42P09 table "press" is ambiguous')


def test_a_repeated_query_of_a_view_is_planned_once_until_the_view_changes(shop, monkeypatch):
    prepared = []
    real = Engine._prepared
    monkeypatch.setattr(Engine, "_prepared", lambda *more, **options: prepared.append(1) or real(*more, **options))
    shop.run("CREATE VIEW report AS SELECT asset, kw * 2 AS kw FROM line WHERE time < now() AND kw > 15")

    def peak(asset):
        return shop.run(f"SELECT max(kw) FROM report WHERE asset = '{asset}'")[0][0]

    assert 40 == peak(2)
    prepared.clear()
    assert ([60, None], []) == ([peak(3), peak(1)], prepared)
    shop.session.relations.store_view(shop.path, "report", "SELECT * FROM line", replace=True)
    assert 30 == peak(3)
    shop.run("BEGIN; CREATE OR REPLACE VIEW report AS SELECT asset, -kw AS kw FROM line")
    assert -30 == peak(3)
    shop.run("ROLLBACK")
    assert 30 == peak(3)


@pytest.mark.parametrize("name", ["machines", "report"])
def test_a_schema_tells_tables_and_views_of_one_name_apart_also_in_a_view(shop, name):
    shop.session.relations.store_table(f"{shop.path}_old", "machines", MACHINES.slice(0, 2))
    try:
        shop.run("CREATE VIEW report AS SELECT id FROM machines")
        shop.run("CREATE VIEW @_old.report AS SELECT id FROM @_old.machines")
        new, old = f"@.{name}", f"@_old.{name}"
        for query in (
            f"SELECT id FROM {new} WHERE NOT EXISTS (SELECT 1 FROM {old} WHERE {old}.id = {new}.id)",
            f"SELECT {new}.id FROM {new} LEFT JOIN {old} ON {old}.id = {new}.id WHERE {old}.id IS NULL",
        ):
            shop.run(f"CREATE OR REPLACE VIEW added AS {query}")
            assert [(3,)] == shop.run(query) == shop.run("SELECT * FROM added")
        assert "missing FROM-clause entry" in shop.error(f"SELECT renamed.{name}.id FROM {new}")
    finally:
        shop.session.execute(f"DROP DATABASE {shop.path}_old")
