"""A database or measurement of the line protocol has several parts, and tags that are levels of its paths."""

import math
import shlex
from unittest.mock import patch

import pytest

from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.server.requests.statements.series import SeriesStatements
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.types.paths import stored_path
from iotdb_cluster.types.plans import ChangePropertiesPlan
from tests.apps.backup.conftest import Server, command
from tests.apps.gateway.test_line_series import write
from tests.client.internal import internal

TIME = 1_700_000_000_000


@pytest.fixture
def server(node):
    return Server(node.client_address)


@pytest.fixture
def db(http, database):
    """A database whose measurement `press` has four parts, beside two measurements with similar names."""
    heads = ["press,line=a", "press,machine=a", "pressure,line=a", r"press\,old,line=a"]
    assert "" == write(http, database, "\n".join(f"{head} v=1 {TIME}" for head in heads))
    assert "" == write(http, database, f"press a=1 {TIME}")
    assert "" == write(http, database, f"press,line=a v=1 {TIME}", rp="raw")
    return database


def series_of(session, database):
    with session.query("SHOW TIMESERIES root.**") as result:
        paths = [stored_path(row[0]) for row in result]
    names = (path.removeprefix(f"root.{database}") for path in paths if path.startswith(f"root.{database}"))
    return {name for name in names if name[0] in ".@"}


def refusal_of(session, statement):
    with pytest.raises(RequestError) as refusal:
        session.execute(statement)
    return refusal.value.message


def test_a_measurement_is_renamed_with_all_its_parts(db, server, session):
    others = {".pressure.a.v", ".press,old,line.a.v"}
    output = server.run("rename", f"root.{db}.press", f"root.{db}.stamp", "--yes")
    assert f"also rename root.{db}.`press,machine` to root.{db}.`stamp,machine`" in output
    assert {".stamp.a.v", ".stamp,machine.a.v", ".stamp\\.a", "@raw.stamp.a.v"} | others == series_of(session, db)
    tags = [row[6] for row in session.query(f"SHOW TIMESERIES root.{db}.`stamp,machine`.**")]
    assert ['{"machine":"a"}'] == [text.replace(" ", "") for text in tags]
    assert "nothing left" in server.run("rename", f"root.{db}.press", f"root.{db}.stamp", "--yes")


def test_a_measurement_with_a_comma_stays_although_it_shares_a_node_with_a_part(db, http, server, session):
    assert "" == write(http, db, f"press,line=a,old=b v=1 {TIME}\npress,old=b,zone=c v=1 {TIME}")
    assert "" == write(http, db, rf"press\,old,zone=d v=1 {TIME}")
    server.run("rename", f"root.{db}.press", f"root.{db}.stamp", "--yes")
    assert {".stamp,old,zone.b.c.v", ".press,old,zone.d.v"} == {
        name for name in series_of(session, db) if "zone" in name
    }


def test_a_database_is_renamed_with_its_retention_policies(db, server, session):
    session.execute(f"SET TTL TO root.`{db}@raw` 36500d")
    before = series_of(session, db)
    assert f"also rename root.`{db}@raw` to" in server.run("rename", f"root.{db}", f"root.{db}x", "--yes")
    assert (set(), before) == (series_of(session, db), series_of(session, f"{db}x"))
    assert [] == list(session.query(f"SHOW DATABASES root.`{db}@raw`"))
    assert any(f"{db}x@raw" in path for path, _ in session.query("SHOW ALL TTL"))


def test_a_field_is_renamed_in_all_parts_and_a_tag_value_in_none(db, server, session):
    server.run("rename", f"root.{db}.press.*.v", f"root.{db}.press.*.w", "--yes")
    server.run("rename", f"root.{db}.press.a", f"root.{db}.press.b", "--yes")
    assert {".press.b.w", ".press,machine.a.w", "@raw.press.a.w"} == {
        name for name in series_of(session, db) if name.endswith(".w")
    }


@pytest.mark.parametrize(
    "statement",
    [
        "DELETE FROM root.{db}.press.**",
        "DELETE FROM root.{db}.press.*.v WHERE v = 1",
        "DELETE TIMESERIES root.{db}.press.**",
        "SET TTL TO root.{db}.press.** 36500d",
        "DROP DATABASE root.{db}",
    ],
)
def test_a_statement_names_the_parts_that_it_leaves_out(db, session, statement):
    statement = statement.format(db=db)
    asked = confirmation_for(internal(session), statement).message
    session.execute(statement)
    for text in (asked, session.warning):
        assert (f"root.`{db}@raw`" in text, "press,machine" in text) == (True, "DROP" not in statement), text
        assert "pressure" not in text and "press,old" not in text
    assert [(1,)] == list(session.query(f"SELECT count(v) FROM root.`{db}@raw`.press.a"))


def test_a_statement_that_names_a_tag_value_or_all_parts_gets_no_warning(db, session):
    session.execute(f"DELETE FROM root.{db}.press.a.*")
    assert not session.warning
    session.execute(f"DELETE FROM root.{db}.press.**")
    session.execute("DELETE FROM " + session.warning.partition("the paths are ")[2])
    assert not session.warning
    counts = next(iter(session.query(f"SELECT count(**) FROM root.{db}, root.`{db}@raw`")))
    assert 2 == sum(counts)


def test_a_grant_names_the_parts_and_a_user_learns_only_those_that_it_may_list(db, session, server):
    session.execute(f"CREATE USER u{db} 'secret-of-u'")
    session.execute(f"GRANT READ, WRITE ON root.{db}.press.**, root.`{db}@raw`.press.** TO USER u{db}")
    assert f"root.{db}.press.** leaves out root.{db}.`press,machine`.**" in session.warning
    with Session(server.address, f"u{db}", "secret-of-u") as user:
        statement = f"DELETE FROM root.{db}.press.**"
        asked = confirmation_for(internal(user), statement).message
        user.execute(statement)
        assert [(True, False)] * 2 == [("@raw" in text, "machine" in text) for text in (asked, user.warning)]


def test_the_2020_dialect_names_the_parts_that_have_series(db, server):
    with Session(server.address, dialect="2020") as session:
        for measurement, has_parts in (("press", True), ("pressure", False)):
            statement = f"DELETE TIMESERIES root.{db}.{measurement}"
            asked = confirmation_for(internal(session), statement).message
            session.execute(statement)
            assert [has_parts] * 2 == ["leaves out" in text for text in (asked, session.warning or "")]


def test_an_export_names_the_parts_that_it_leaves_out(db, server, tmp_path):
    done = command("export", f"root.{db}.press", tmp_path / "press.csv", "--node", server.address)
    assert (0, True, False) == (done.status, f"root.{db}.`press,machine`" in done.err, "pressure" in done.err)
    assert "machine" not in (tmp_path / "press.csv").read_text()


@pytest.fixture
def pump(http, database):
    lines = [f"pump,hall={hall},no={no} bar=2 {TIME}" for hall in ("west", "east") for no in "xy"]
    assert "" == write(http, database, "\n".join(lines))
    return f"root.{database}.pump"


def test_a_tag_of_the_path_is_changed_by_the_rename_that_alter_names(pump, session, server):
    alter = f"ALTER TIMESERIES {pump}.west.*.*"
    for change in ("DROP hall", "RENAME hall TO room"):
        assert "is a level of its path" in refusal_of(session, f"{alter} {change}")
    assert "already has the tag" in refusal_of(session, f"{alter} ADD TAGS hall=west")
    assert "rename" in refusal_of(session, f"CREATE TIMESERIES {pump}.west.x.t DOUBLE TAGS(hall=north)")
    session.execute(f"{alter} UPSERT TAGS(hall=west, maker=k)")
    assert "is a level of its path" in refusal_of(session, f"{alter} RENAME maker TO no")
    changes = ("ADD TAGS hall=north", "SET hall=north", "UPSERT TAGS(hall=north)")
    (remedy,) = {refusal_of(session, f"{alter} {change}").partition("iotdb-cluster ")[2] for change in changes}
    server.run(*shlex.split(remedy), "--yes")
    assert 2 == len(list(session.query(f"SHOW TIMESERIES {pump}.** WHERE TAGS(hall) = 'north'")))


def test_a_rename_gives_no_tag_a_second_value(pump, database, session, server):
    old = f"root.{database}.spare"
    session.execute(f"CREATE TIMESERIES {old}.bar DOUBLE TAGS(hall=cellar)")
    assert f"ALTER TIMESERIES {old}.bar DROP hall" in server.refusal("rename", old, f"{pump}.west.z", "--yes")


@pytest.mark.parametrize(
    ("path", "condition", "pattern"),
    [
        ("**", "hall = 'west'", "west.*.*"),
        ("*.x.bar", "bar > 0 AND 'east' = hall", "east.x.bar"),
        ("**", "no != 'x'", "*.VALUE.*"),
    ],
)
def test_a_delete_by_a_tag_gets_the_pattern_for_its_devices(pump, session, path, condition, pattern):
    assert refusal_of(session, f"DELETE FROM {pump}.{path} WHERE {condition}").endswith(f"FROM {pump}.{pattern}")


def test_alter_keeps_what_another_statement_changes_meanwhile(pump, session):
    send, disturbed = SeriesStatements._send, set()

    async def after_another(statements, plan):
        if plan.path not in disturbed:
            disturbed.add(plan.path)
            await send(statements, ChangePropertiesPlan(plan.path, plan.before, (("tag:other", "1"),)))
        await send(statements, plan)

    with patch.object(SeriesStatements, "_send", after_another):
        session.execute(f"ALTER TIMESERIES {pump}.** UPSERT TAGS(own=2)")
    assert [True] * 4 == ["other" in row[6] and "own" in row[6] for row in session.query(f"SHOW TIMESERIES {pump}.**")]


def test_alter_says_that_it_has_changed_some_series_before_an_error(pump, session):
    execute = Writes.execute

    async def failing_in_the_east(writes, kind, path, *more):
        if ".east." in path:
            raise NoLeader("no leader")
        await execute(writes, kind, path, *more)

    with patch.object(Writes, "execute", failing_in_the_east):
        assert "changed at least 2 of its 4" in refusal_of(session, f"ALTER TIMESERIES {pump}.** UPSERT TAGS(own=2)")


@pytest.mark.parametrize("statement", ["DELETE TIMESERIES {}", "ALTER TIMESERIES {} UPSERT TAGS(own=2)"])
def test_a_path_with_series_below_it_gets_the_wider_pattern(pump, session, statement):
    assert f"try {pump}.**" in refusal_of(session, statement.format(pump))


@pytest.mark.parametrize("data_type", ["FLOAT", "DOUBLE"])
def test_insert_writes_an_infinity_as_a_number_that_no_type_can_hold(database, session, data_type):
    session.execute(f"CREATE TIMESERIES root.{database}.d.v {data_type}")
    session.execute(f"INSERT INTO root.{database}.d(time, v) VALUES ({TIME}, 1e999), ({TIME + 1}, -1e999)")
    assert [math.inf, -math.inf] == [value for _, value in session.query(f"SELECT v FROM root.{database}.d")]
