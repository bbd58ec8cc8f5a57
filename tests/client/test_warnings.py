"""Slips of the hand: a program gets a warning and no refusal, and a person is first told what will be deleted."""

import time

import pytest
from structlog.testing import capture_logs
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.client.dbapi import connect
from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, ValueRefused
from iotdb_cluster.types.identity import address_text
from tests.client.internal import internal

DAY_MS = 86_400_000


@pytest.fixture
def db(node, request):
    """A database. `line` has the series `oee`, and `line.press` and `line.oven` have `t`. Each has two points."""
    path = f"root.slips{abs(hash(request.node.name))}"
    times = (1, int(time.time() * 1000) - DAY_MS)
    with Session([node.client_address]) as session:
        series = (("line", "oee"), ("line.press", "t"), ("line.oven", "t"))
        session.insert_rows([(f"{path}.{device}", at, [name], [1.5]) for device, name in series for at in times])
    return path


@pytest.fixture(params=["current", "2020"])
def chosen(node, request):
    with Session([node.client_address], dialect=request.param, time_zone="Asia/Tokyo") as session:
        yield session


@pytest.fixture
def default(node):
    with Session([node.client_address], time_zone="Europe/Berlin") as session:
        yield session


def warning_of(session, db, statement):
    result = session.execute(statement.replace("DB", db))
    if result is not None:
        result.close()
    return (session.warning or "").replace(db, "DB")


def question_of(session, db, statement):
    found = confirmation_for(internal(session), statement.replace("DB", db))
    return found and found.message


def test_a_ttl_rule_says_which_devices_it_misses(chosen, db):
    assert warning_of(chosen, db, "SET TTL TO DB.line.press.** INF").endswith("run SET TTL TO DB.line.press INF")
    assert warning_of(chosen, db, "SET TTL TO DB.line.** 36500d").endswith("run SET TTL TO DB.line 36500d")
    assert warning_of(chosen, db, "SET TTL TO DB.line.oven.t.** 1h").endswith("run SET TTL TO DB.line.oven 1h")
    for rule in ("DB.line.pres", "DB.lines.**", "DB_none.**"):
        assert f"the TTL of {rule} governs no device" in warning_of(chosen, db, f"SET TTL TO {rule} 1d")
    for rule in ("DB.line", "DB.line.press", "DB.line.**", "DB.line.oven"):
        assert "" == warning_of(chosen, db, f"SET TTL TO {rule} INF")
    assert "governs no device" in warning_of(chosen, db, "SET TTL TO DB 1d"), "each device has its own rule"
    with pytest.raises(RequestError, match=rf"is not a device, but a series.*set it to {db}.line.press$"):
        chosen.execute(f"SET TTL TO {db}.line.press.t INF")


@pytest.fixture(params=["current", "2020"])
def unguarded(node, request):
    """A session that gets a warning where `Session` gets a refusal, as IoTDB's clients do."""
    with InternalSession([node.client_address], dialect=request.param) as session:
        yield session


def test_a_delete_names_the_paths_without_a_match(unguarded, db):
    expected = "warning: DB.line.pres.t matches no series, so nothing was deleted there"
    assert expected == warning_of(unguarded, db, "DELETE FROM DB.line.oven.t, DB.line.pres.t")
    assert "" == warning_of(unguarded, db, "DELETE FROM DB.line.oven.t, DB.line.oee")
    assert "no time fulfils" in warning_of(unguarded, db, "DELETE FROM DB.** WHERE time > 5 AND time < 2")
    if unguarded.dialect == "current":
        assert expected == warning_of(unguarded, db, "DELETE FROM DB.line.pres.t")
        assert "DB.line.press matches no series" in warning_of(unguarded, db, "DELETE FROM DB.line.press")
        assert expected == warning_of(unguarded, db, "DELETE TIMESERIES DB.line.oven.t, DB.line.pres.t")
        assert "DB_none matches no database" in warning_of(unguarded, db, "DROP DATABASE DB, DB_none")


def test_an_old_script_still_deletes_the_paths_that_match(node, db):
    with Session([node.client_address], dialect="2020") as old:
        warning = warning_of(old, db, "DELETE FROM DB.line.oven.t, DB.line.pres.t")
        assert "warning: DB.line.pres.t matches no series; SHOW TIMESERIES lists those that exist" == warning
        assert [] == list(old.query(f"SELECT t FROM {db}.line.oven"))


def test_an_unknown_attribute_of_a_database_is_named(unguarded, db):
    assert "" == warning_of(unguarded, db, "CREATE DATABASE DB_a WITH TTL=1h, TIME_PARTITION_INTERVAL=5")
    assert "warning: TLL is no attribute" in warning_of(unguarded, db, "CREATE DATABASE DB_b WITH TLL=3600000")
    assert "TLL is no attribute" in warning_of(unguarded, db, "ALTER DATABASE DB WITH DATA_REGION_GROUP_NUM=1, TLL=5")


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE TIMESERIES DB.d.v WITH DATATYPE=DOUBLE, ENCODING=PLAIN, 'LOSS'='SDT', 'COMPDEV'='2'",
        "CREATE TIMESERIES DB.d.v DOUBLE deadband=sdt",
        "CREATE TIMESERIES DB.d.v WITH DATATYPE=DOUBLE, compmaxtime=1000",
        "CREATE ALIGNED TIMESERIES DB.d(u DOUBLE, v DOUBLE LOSS=SDT COMPDEV=0.01)",
    ],
)
def test_an_ignored_dead_band_is_named(chosen, db, statement):
    expected = "warning: the dead band of DB.d.v was ignored: every point is stored. Filter in the collector instead"
    assert expected == warning_of(chosen, db, statement)
    assert "" == warning_of(chosen, db, "CREATE TIMESERIES DB.d.w DOUBLE max_point_number=3 TAGS(loss=sdt)")


def test_a_batch_has_the_warnings_of_its_statements(default, db):
    default.execute_batch([f"INSERT INTO {db}.new(time, v) VALUES (1, 22)", f"SET TTL TO {db}.nope 1d"])
    assert default.warning.startswith("warning: statement 1: the TTL")
    default.execute_batch([f"UNSET TTL TO {db}"])
    assert default.warning is None


def test_the_environment_chooses_the_dialect_unless_an_argument_does(node, monkeypatch):
    nodes = [node.client_address]
    assert "current" == Session(nodes).dialect
    monkeypatch.setenv("IOTDB_DIALECT", "2020")
    assert ("2020", "current") == (Session(nodes).dialect, Session(nodes, dialect="current").dialect)
    with connect(nodes) as connection:
        assert "2020" == connection.session.dialect
    monkeypatch.setenv("IOTDB_DIALECT", "new")
    with pytest.raises(ValueRefused, match="IOTDB_DIALECT is 'new'"):
        Session(nodes)


def test_the_question_counts_the_points_that_a_delete_removes(chosen, db):
    questions = {
        "DELETE FROM DB.**.t, DB.line.oven.*, DB.none": "This deletes all 4 points of 2 series.",
        "DELETE FROM DB.** WHERE time < 1970-01-01 09:01": "This deletes 3 of 6 points of 3 series.",
        "DELETE FROM DB.** WHERE time < 1970-01-01 08:59": "This deletes 0 of 6 points of 3 series.",
        "DELETE TIMESERIES DB.line.oee": "This deletes 1 series with all 2 points.",
        "DROP DATABASE DB": "This deletes 1 database with 3 series and all 6 points.",
    }
    assert questions == {statement: question_of(chosen, db, statement) for statement in questions}


def test_the_question_counts_the_points_of_the_devices_that_a_ttl_governs(chosen, db):
    assert question_of(chosen, db, "SET TTL TO DB 30ms").endswith("older than 30 milliseconds.")
    assert "6 of 6 points of 3 series" in question_of(
        chosen, db, "ALTER DATABASE DB WITH TTL=30ms, DATA_REGION_GROUP_NUM=1"
    )
    assert "1 of 2 points of 1 series" in question_of(chosen, db, "SET TTL TO DB.line 2d")
    assert "2 of 4 points of 2 series" in question_of(chosen, db, "SET TTL TO DB.line.** 2d")
    chosen.execute(f"SET TTL TO {db}.line.press INF")
    assert "2 of 4 points of 2 series" in question_of(chosen, db, "SET TTL TO DB 2d")
    assert question_of(chosen, db, "UNSET TTL TO DB.line.press") is None
    chosen.execute(f"SET TTL TO {db} 2d")
    assert "1 of 2 points of 1 series" in question_of(chosen, db, "UNSET TTL TO DB.line.press")
    assert question_of(chosen, db, "UNSET TTL TO DB") is None


def test_a_user_who_may_not_read_is_still_asked(node, chosen, db):
    user = db.removeprefix("root.")
    chosen.execute(f"CREATE USER {user} 'secret123'")
    chosen.execute(f"GRANT USER {user} PRIVILEGES 'DELETE_TIMESERIES' ON {db}")
    with Session([node.client_address], user, "secret123", dialect=chosen.dialect) as writer:
        found = confirmation_for(internal(writer), f"DELETE FROM {db}.**")
    assert (3, True) == (found.series, "not counted" in found.message or "could not be counted" in found.message)


def test_commands_print_warnings_on_standard_error_and_ask_nothing(node, db, tmp_path):
    def run(*arguments):
        done = CliRunner().invoke(app, [*arguments, "--node", address_text(node.client_address)])
        assert 0 == done.exit_code, done.output
        assert "warning" not in done.stdout
        return done.stderr

    assert "" == run("sql", "-e", f"SELECT * FROM {db}.line")
    assert "matches no series" in run("export", f"SELECT z* FROM {db}.line", str(tmp_path / "line.csv"))
    assert 1 == run("sql", "-e", f"DELETE FROM {db}.line.zzz.**").count("matches no series")
    assert "governs no device" in run("sql", "-e", f"SET TTL TO {db}.none.** 30d")


def test_the_log_has_one_event_for_all_warnings_of_statements(chosen, db):
    with capture_logs() as logged:
        chosen.execute(f"SET TTL TO {db}.nope 1d")
    (event,) = [each for each in logged if each["event"] == "statement_warning"]
    assert "governs no device" in event["warning"]
    assert event["warning"] in chosen.warning


def test_dropping_tag_keys_is_confirmed_although_no_series_matches(default):
    confirmation = confirmation_for(internal(default), "DROP UNUSED TAG KEYS root.works.*")
    assert confirmation.series
    assert "cannot be undone" in confirmation.message
