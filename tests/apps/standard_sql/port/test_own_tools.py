"""Standard SQL through `Session`, `sql` and `export`, whose node passes it on to its PostgreSQL port."""

import io
import json
import signal
import threading
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from zoneinfo import ZoneInfo

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from prompt_toolkit.application import create_app_session
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput
from rich.console import Console

import iotdb_cluster
from iotdb_cluster.cli.shell import standard
from iotdb_cluster.cli.shell.prompt import run_prompt
from iotdb_cluster.cli.shell.statements import Statements
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, StatusCode, ValueRefused
from iotdb_cluster.server.services.standard_sql import OPEN_RESULTS_MAX_COUNT
from tests.apps.standard_sql.port.rig import ENDLESS, PRESS_COLUMNS, PRESS_ROWS, sql_port
from tests.cli.test_sql import command
from tests.nodes.rig import one_node, wait_for

BERLIN = ZoneInfo("Europe/Berlin")
TYPED = """
    SELECT true AS ok, 1 AS n, 4.4::real AS f, sum(2::bigint) AS total, 1.25 AS price, '=a' AS s, '\\x01ff'::bytea AS b,
           date '2024-03-05' AS day, time '06:00' AS clock, timestamptz '2024-07-01 12:00+00' AS moment,
           timestamp '2024-07-01 12:00' AS local, interval '1 month 90 minutes' AS length, ARRAY[1, NULL] AS list,
           ARRAY[interval '1 day'] AS lengths, NULL::int AS gap
"""
MANY = "SELECT n, repeat('x', 100) AS s FROM generate_series(1, 40000) n"


@pytest.fixture
def session(node, port):
    with Session([node.client_address], dialect="standard", time_zone="Europe/Berlin") as opened:
        yield opened


@pytest.fixture
def run(node, port):
    return lambda name, *arguments, **more: command(node)(
        name, *arguments, "--dialect", "standard", "--time-zone", "Europe/Berlin", **more
    )


def test_values_have_their_types(session):
    result = session.query(TYPED)
    assert ("boolean", "integer", "real", "numeric", "numeric", "text", "bytea", "date") == result.type_names[:8]
    (row,) = result
    moment = datetime(2024, 7, 1, 12, tzinfo=UTC)
    assert (True, 1, 4.4, Decimal(2), Decimal("1.25"), "=a", b"\x01\xff", date(2024, 3, 5), time(6), moment) == row[:10]
    assert (moment.replace(tzinfo=None), timedelta(days=30, minutes=90), [1, None], [timedelta(1)], None) == row[10:]
    assert timedelta(hours=2) == row[9].utcoffset()


def test_a_data_frame_has_numbers_times_and_durations(session):
    frame = session.query(TYPED).to_pandas()
    kinds = {name: str(frame[name].dtype) for name in ("total", "price", "moment", "length")}
    assert {
        "total": "int64",
        "price": "float64",
        "moment": "datetime64[us, Europe/Berlin]",
        "length": "timedelta64[us]",
    } == kinds
    empty = session.query("SELECT * FROM press WHERE false").to_pandas()
    assert (PRESS_COLUMNS, 0) == (list(empty.columns), len(empty))


def test_large_results_can_be_read_in_turns_and_in_mixed_ways(session):
    first, second = session.query(MANY), session.query(MANY)
    assert 1 == next(iter(first))[0]
    assert [(PRESS_ROWS,)] == list(session.query("SELECT count(*) FROM press"))
    assert list(range(1, 40_001)) == [n for page in second.pages() for n in page.columns[0].values]
    assert list(range(2, 40_001)) == first.to_arrow()["n"].to_pylist()


def test_forgotten_results_do_not_use_up_the_connections_of_the_port(session, port):
    def connection_count():
        return len(port.server._backends.of_user(""))

    wait_for(lambda: connection_count() <= 1, "only the shared connection of other tests is left")
    before = connection_count()
    oldest, *_, newest = [session.query(MANY) for _ in range(OPEN_RESULTS_MAX_COUNT + 1)]
    with pytest.raises(RequestError, match="unfinished results"):
        oldest.to_arrow()
    newest.close()
    wait_for(lambda: before + OPEN_RESULTS_MAX_COUNT - 1 == connection_count(), "two results are closed")
    session.close()
    wait_for(lambda: before == connection_count(), "the session's connections are closed")


def test_an_error_in_a_later_page_is_raised(session):
    with pytest.raises(RequestError, match=r"(?i)division by zero"):
        session.query("SELECT 1 / (300000 - n), n, n FROM generate_series(1, 300000) n").to_arrow()
    assert [(1,)] == list(session.query("SELECT 1"))


def test_settings_outlive_the_login(session):
    session.execute("SET search_path = lab")
    session.execute("SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE")
    session.drop()
    assert ["2024-03-31 05:30:00+05:30"] == [str(moment) for (moment,) in session.query("SELECT time FROM probe")]
    with pytest.raises(RequestError, match='relation "press" does not exist'):
        session.query("SELECT * FROM press")
    session.set_time_zone("UTC")
    assert [("UTC",)] == list(session.query("SHOW timezone"))


def test_a_session_writes_and_finds_its_new_database(session, root):
    session.query("SELECT 1")
    session.insert_row("root.fresh.oven", 1_711_843_200_000, ["heat"], [1.5])
    try:
        assert [(1.5,)] == list(session.query("SELECT heat FROM oven"))
    finally:
        root.execute("DROP DATABASE root.fresh")


def test_a_query_has_the_rights_of_the_session(node, port):
    with Session([node.client_address], "anna", "a secret", dialect="standard") as anna:
        assert [("anna", 7.5)] == list(anna.query('SELECT current_user, "pH" FROM probe'))
        with pytest.raises(RequestError, match="does not exist"):
            anna.query("SELECT * FROM works.press")


@pytest.mark.parametrize(
    ("sql", "code", "text"),
    [
        ("SELEC 1", StatusCode.SQL_PARSE_ERROR, "syntax error"),
        ("DELETE FROM press", StatusCode.EXECUTE_STATEMENT_ERROR, "only reads"),
        ("BEGIN", StatusCode.UNSUPPORTED_OPERATION, "takes effect at once"),
        ("COPY press TO STDOUT", StatusCode.UNSUPPORTED_OPERATION, "iotdb-cluster export"),
    ],
)
def test_refusals(session, sql, code, text):
    with pytest.raises(RequestError, match=text) as raised:
        session.execute(sql)
    assert code == raised.value.code


def test_calls_without_a_meaning_in_standard_sql_are_refused(session, node):
    with pytest.raises(ValueRefused, match="run it with execute"):
        session.query("DROP VIEW IF EXISTS report")
    with pytest.raises(ValueRefused, match="no batches"):
        session.execute_batch(["SELECT 1"])
    with pytest.raises(iotdb_cluster.Error, match="psycopg"):
        iotdb_cluster.connect([node.client_address], dialect="standard")


def is_running(port):
    return port.running_count and any(ENDLESS == each.activity.statement for each in port.server._backends.of_user(""))


def test_cancel_ends_the_query_on_the_port(session, port):
    def cancel():
        wait_for(lambda: is_running(port), "it runs")
        session.cancel()

    thread = threading.Thread(target=cancel)
    thread.start()
    with pytest.raises(RequestError, match="canceling"):
        session.query(ENDLESS)
    thread.join()
    wait_for(lambda: not port.running_count, "the query has ended")
    assert [(1,)] == list(session.query("SELECT 1"))


def test_a_node_without_the_port_says_so_and_a_closed_connection_is_replaced(tmp_path):
    with one_node(tmp_path) as node, Session([node.client_address], dialect="standard") as session:
        with pytest.raises(RequestError, match="pg_port"):
            session.query("SELECT 1")
        with sql_port(node, session_idle_ms=50) as port:
            assert [(1,)] == list(session.query("SELECT 1"))
            wait_for(lambda: not port.server._streams, "the port has closed the idle connection")
            assert [(2,)] == list(session.query("SELECT 2"))


def test_the_command_prints_a_table_csv_and_json(run):
    shown = run("sql", "-e", "SELECT $$a;b$$ AS s; -- ;\n" + TYPED).stdout.split()
    assert {"a;b", "4.4", "1.25", "0x01ff", "2024-07-01T14:00:00.000000+02:00", "mon"} <= set(shown)
    (row,) = json.loads(run("sql", "--format", "json", "-e", TYPED).stdout)
    assert [2, 1.25, "2024-03-05", "1 mon 01:30:00"] == [row[name] for name in ("total", "price", "day", "length")]
    done = run("sql", "--format", "csv", input="SELECT site, count(*) FROM press GROUP BY 1 ORDER BY 1 LIMIT 1")
    assert '"site","count"\n"bonn",250\n' == done.stdout


def test_an_export_keeps_types_in_parquet_and_guards_csv(run, tmp_path):
    assert "1 row\n" == run("export", TYPED, str(tmp_path / "a.parquet")).stdout
    schema = pq.read_schema(tmp_path / "a.parquet")
    kinds = [schema.field(name).type for name in ("b", "day", "moment", "length")]
    assert [pa.binary(), pa.date32(), pa.timestamp("us", BERLIN), pa.duration("us")] == kinds
    run("export", f"WITH t AS ({TYPED}) SELECT s, local, list FROM t", str(tmp_path / "a.csv"))
    assert '''"'=a","2024-07-01 12:00:00.000000","[1, null]"''' == (tmp_path / "a.csv").read_text().splitlines()[1]
    assert "1 row\n" == run("export", "root.lab", str(tmp_path / "lab.csv")).stdout
    assert 1 == run("export", "SELECT 1", str(tmp_path / "b.csv"), "--resume").exit_code
    assert 1 == run("export", "SELECT 1 AS a, 2 AS a", str(tmp_path / "b.json")).exit_code
    assert ["a.csv", "a.parquet", "lab.csv"] == sorted(path.name for path in tmp_path.iterdir())


def test_the_prompt_waits_for_a_semicolon_and_asks_before_it_drops_a_table(node, port, tmp_path, monkeypatch):
    monkeypatch.setenv("IOTDB_HISTORY", str(tmp_path / "history"))
    lines = ["\\dialect standard", "SELECT time, temperature FROM press", "WHERE strokes = 7;", "\\plot", "help"]
    shown = io.StringIO()
    console = Console(file=shown, width=100)
    with (
        create_pipe_input() as keyboard,
        create_app_session(input=keyboard, output=DummyOutput()),
        InternalSession([node.client_address]) as session,
    ):
        keyboard.send_text("\r".join([*lines, "DROP TABLE machines;", "exit", ""]))
        run_prompt(session, Statements(session, console, go_on=lambda: True, confirm=lambda text: False), console)
    for text in ("2 rows", "━ temperature", "CREATE VIEW", "cancelled: nothing was changed"):
        assert text in shown.getvalue()


@pytest.mark.parametrize("words", [("sql", "-e", ENDLESS), ("export", ENDLESS, "never.csv")], ids=["sql", "export"])
def test_ctrl_c_ends_the_query_of_a_command(run, port, words, tmp_path, monkeypatch):
    def press():
        wait_for(lambda: is_running(port), "it runs")
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    monkeypatch.chdir(tmp_path)
    thread = threading.Thread(target=press)
    thread.start()
    assert 130 == run(*words).exit_code
    thread.join()
    wait_for(lambda: not port.running_count, "the query has ended")
    assert [] == list(tmp_path.iterdir())


def test_a_script_is_split_by_the_rules_of_postgresql():
    def split(text, start=0):
        first, end = standard.first_of(text, start)
        return [first, *split(text, end)] if first else []

    assert [r"a E'\';'", "\\i x", 'b ";" `', "c 'open;"] == split(
        "a E'\\';';; /* /* ; */ */\n\\i x\nb \";\" `; c 'open;"
    )
