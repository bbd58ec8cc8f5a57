"""A path keeps the meaning of its levels through deletes, merges and continuous queries."""

import pytest

from iotdb_cluster.apps.copying.live_database import LiveDatabase
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.errors import RequestError
from tests.client.internal import internal
from tests.nodes.rig import wait_for
from tests.project.followers import quick_queries

pytestmark = pytest.mark.slow

LINE_FIRST = "energy,line=1 kwh=10 1\nenergy,hall=1 kwh=500 1"
HALL_FIRST = "energy,hall=1 kwh=501 3600000\nenergy,line=1 kwh=11 3600000"
DELETE = "DELETE TIMESERIES root.a.**"
DROP_KEYS = "DROP UNUSED TAG KEYS root.a.**"


def write(server, lines, *login):
    with server.session(*login) as session:
        assert {} == LineWriter().write(internal(session), "a", lines.encode(), "ms").refused


def sums(server, database="root.a"):
    rows = server.sql(f"SELECT sum(kwh) FROM {database}.** GROUP BY TAGS(line, hall)")
    return {"line" if line == "1" else "hall" if hall == "1" else None: total for *_, line, hall, total in rows}


@pytest.fixture
def backup(server, tmp_path):
    write(server, f"{LINE_FIRST}\npump,area=north rpm=7 1")
    server.sql("INSERT INTO root.A_first.d(time, v) VALUES (1, 1)")
    server.run("backup", tmp_path / "backup")
    return tmp_path / "backup"


def test_a_merge_after_a_wrong_delete_gives_each_point_its_tags(server, backup):
    server.sql(DELETE)
    write(server, HALL_FIRST)
    server.run("restore", backup, "--merge")
    assert {"line": 21, "hall": 1_001} == sums(server)


@pytest.mark.parametrize("statements", [["DROP DATABASE root.a"], [DELETE, DROP_KEYS]])
def test_a_merge_into_other_keys_changes_no_database_and_its_advice_works(server, backup, statements):
    server.sql(*statements, "DROP DATABASE root.A_first")
    write(server, HALL_FIRST)
    before = server.content("root")
    for options in ([], ["--dry-run"], ["--overwrite"]):
        refusal = server.refusal("restore", backup, "--merge", *options)
        assert "root.a.energy has the tag keys (line) in the backup, but (hall) in the cluster" in refusal
    assert before == server.content("root")

    assert "1 point written" in server.run("restore", backup, "--merge", "--path", "root.a.pump.**")
    server.run("restore", backup, "--merge", "--database", "root.a", "--as", "root.old")
    assert {"line": 10, "hall": 500} == sums(server, "root.old")
    assert {"line": 11, "hall": 501} == sums(server)


def test_a_merge_compares_the_keys_of_a_target_with_another_name(server, backup):
    with server.session() as session:
        internal(session).tag_keys("root.b.energy", ["hall"])
    refusal = server.refusal("restore", backup, "--merge", "--database", "root.a", "--as", "root.b")
    assert "root.b.energy has the tag keys (line)" in refusal


def test_a_merge_stops_if_a_collector_claims_other_keys_just_before_it(server, backup, monkeypatch):
    create = LiveDatabase.create

    def write_and_create(*arguments):
        write(server, HALL_FIRST)
        create(*arguments)

    server.sql("DROP DATABASE root.a")
    monkeypatch.setattr(LiveDatabase, "create", write_and_create)
    assert "has the tag keys" in server.refusal("restore", backup, "--merge")
    assert {"line": 11, "hall": 501} == sums(server)


@pytest.fixture
def with_quick_queries():
    with quick_queries():
        yield


def test_the_results_of_two_meters_stay_apart_after_a_delete(with_quick_queries, server):
    write(server, LINE_FIRST)
    select = "SELECT sum(kwh) INTO root.sums.${2}.${3}(kwh) FROM root.a.*.* GROUP BY(1h) ALIGN BY DEVICE"
    server.sql(f"CREATE CQ c BEGIN {select} END")
    wait_for(lambda: sum(filter(None, sums(server, "root.sums").values())) == 510, "the query has run")
    server.sql(DELETE)
    write(server, HALL_FIRST)
    wait_for(lambda: sum(filter(None, sums(server, "root.sums").values())) == 1_022, "the query has run again")
    assert {"line": 21, "hall": 1_001} == sums(server, "root.sums")


def test_a_grant_covers_the_same_lines_after_a_delete(server):
    write(server, LINE_FIRST)
    server.sql("CREATE USER meter 'secret'", "GRANT WRITE ON root.a.energy.** TO USER meter", DELETE)
    write(server, "energy,hall=1 kwh=501 2")
    write(server, "energy,line=1 kwh=11 2", "meter", "secret")
    assert {"line": 11, "hall": 501} == sums(server)


def test_a_series_that_is_created_again_with_another_type_keeps_its_tag(server):
    write(server, "energy,line=1 kwh=10 1")
    server.sql(DELETE, "CREATE TIMESERIES root.a.energy.`1`.kwh INT64")
    server.sql("INSERT INTO root.a.energy.`1`(time, kwh) VALUES (1, 10)")
    assert {"line": 10} == sums(server)


def test_dropping_keys_needs_a_right_on_the_whole_database_and_warns(server):
    write(server, LINE_FIRST)
    server.sql("CREATE USER meter 'secret'", "GRANT WRITE ON root.a.energy.** TO USER meter")
    with server.session("meter", "secret") as session:
        with pytest.raises(RequestError, match="No permissions"):
            session.execute("DROP UNUSED TAG KEYS root.a.energy")
        server.sql("GRANT WRITE ON root.a.** TO USER meter")
        with pytest.raises(RequestError, match="No permissions"):
            session.execute("DROP UNUSED TAG KEYS root.**")
        session.execute(DROP_KEYS)
        assert "the tag keys of 1 line protocol measurement stay, because series still use them" in session.warning
        session.execute(DELETE)
        session.execute(DROP_KEYS)
        assert all(
            word in session.warning
            for word in ("1 line protocol measurement were dropped", "results", "grants", "backups")
        )
        session.execute(DROP_KEYS)
        assert "root.a.** matches no line protocol measurement with tag keys" in session.warning
