"""CREATE, SHOW and DROP CONTINUOUS QUERY on a real node. tests/sim/scenes/retention has the faults."""

import threading
import time

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.controllers.continuous import controller as continuous_queries
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.plan import scope_binder
from iotdb_cluster.server.requests.continuous import guarded_expiry, parts, reads
from tests.client.internal import internal
from tests.nodes.asking import becomes, rows
from tests.nodes.current_client import current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import one_node, wait_for

pytestmark = pytest.mark.slow

HOUR = 3_600_000
LAST_ERROR = 4
RUN = threading.Lock()
"""Held during a run. One that has begun goes on after a DROP CQ or a REVOKE, like any other statement."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    advance = continuous_queries.ContinuousQueryController._advance

    async def locked(*arguments):
        with RUN:
            return await advance(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(continuous_queries.ContinuousQueryController, "_advance", locked)
        patch.setattr(continuous_queries, "CHECK_MS", 20)
        patch.setattr(continuous_queries, "GRACE_MS", 40)
        with one_node(tmp_path_factory.mktemp("continuous_queries"), enable_auto_create_schema=True) as running:
            yield running


@pytest.fixture
def db(node):
    # CREATE CQ checks every target. For 130,000, the default timeout would be a limit on the speed of the machine.
    # A guarded session would refuse the queries that wait for the first results.
    with InternalSession([node.client_address], time_zone="UTC", timeout_ms=240_000) as session:
        yield session
        names = [row[0] for row in rows(session, "SHOW CQS")]
        with RUN:
            for name in names:
                session.execute(f"DROP CQ {name}")
            for name in {row[0] for row in rows(session, "SHOW CQ LOSSES")}:
                session.execute(f"ALTER CQ {name} CLEAR LOSSES")
        session.execute("CREATE DATABASE root.last")
        session.execute("DROP DATABASE root.**")


def run(session, *texts):
    for text in texts:
        session.execute(text)


def test_history_new_devices_late_points_overwrites_and_deletes(db):
    run(
        db,
        f"INSERT INTO root.raw.a(time, s, t) VALUES (1, 1, 10), (2, 3, null), ({HOUR}, 5, null)",
        f"INSERT INTO root.raw.a(time, s) VALUES ({9_000 * HOUR}, 7)",
        "INSERT INTO root.raw.a(time, note, ok) VALUES (1, 'text', true)",
        "CREATE CONTINUOUS QUERY means BEGIN SELECT avg(*) INTO root.means.::(::) FROM root.raw.** "
        "GROUP BY(1h) ALIGN BY DEVICE END",
    )
    query = "SELECT s, t FROM root.means.a"
    becomes(db, query, [(0, 2.0, 10.0), (HOUR, 5.0, None), (9_000 * HOUR, 7.0, None)])
    run(
        db,
        "INSERT INTO root.raw.a(time, s) VALUES (2, 5), (3, 6)",
        f"DELETE FROM root.raw.a.s WHERE time >= {HOUR} AND time < {2 * HOUR}",
        "DELETE FROM root.raw.a.t",
        "INSERT INTO root.raw.hall.b(time, u) VALUES (5, 8)",
    )
    becomes(db, query, [(0, 4.0, None), (9_000 * HOUR, 7.0, None)])
    becomes(db, "SELECT u FROM root.means.hall.b", [(0, 8.0)])


@pytest.mark.long
def test_results_beside_their_source_come_to_rest(db, node):
    run(
        db,
        "INSERT INTO root.ln.a(time, s) VALUES (1, 1), (2, 3), (25000, 4)",
        "CREATE CQ c RESAMPLE EVERY 20s RANGE 40s TIMEOUT POLICY DISCARD BEGIN SELECT max_value(s), count(s) "
        "INTO root.ln.a(most, n) FROM root.ln.* GROUP BY(10s) END",
    )
    becomes(db, "SELECT most, n FROM root.ln.a", [(0, 3.0, 2), (20_000, 4.0, 1)])
    run(db, "DELETE FROM root.ln.a.s WHERE time >= 0 AND time < 10")
    becomes(db, "SELECT most, n FROM root.ln.a", [(20_000, 4.0, 1)])

    def is_idle():
        before = node.report().groups
        time.sleep(0.2)
        return before == node.report().groups

    wait_for(is_idle, "no more entries")


@pytest.mark.parametrize(
    ("resample", "body", "before", "after"),
    [
        ("", "sum(s) {} GROUP BY(20ms, 10ms)", [(0, 3), (10, 6), (20, 4)], [(0, 3), (10, 2)]),
        ("", "sum(s) {} GROUP BY(10ms, 20ms)", [(0, 1), (20, 4)], [(0, 1)]),
        ("", "sum(s) {} GROUP BY(1h) HAVING sum(s) > 5", [(0, 7)], []),
        ("RESAMPLE BOUNDARY 12", "sum(s) {} GROUP BY(1h)", [(12, 6)], [(12, 2)]),
        ("RESAMPLE EVERY 1m", "s * 2 {} WHERE s > 1", [(15, 4), (25, 8)], [(15, 4)]),
    ],
)
def test_other_kinds_of_query(db, resample, body, before, after):
    select = body.format("INTO root.out.d(r) FROM root.raw.d")
    run(
        db,
        "INSERT INTO root.raw.d(time, s) VALUES (5, 1), (15, 2), (25, 4)",
        f"CREATE CQ c {resample} BEGIN SELECT {select} END",
    )
    becomes(db, "SELECT r FROM root.out.d", before)
    run(db, "DELETE FROM root.raw.d.s WHERE time = 25")
    becomes(db, "SELECT r FROM root.out.d", after)


def test_an_overwrite_that_fails_the_condition_removes_the_result(db):
    run(
        db,
        "INSERT INTO root.raw.d(time, s) VALUES (5, 9)",
        "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(r) FROM root.raw.d WHERE s > 5 GROUP BY(1h) END",
    )
    becomes(db, "SELECT r FROM root.out.d", [(0, 9)])
    run(db, "INSERT INTO root.raw.d(time, s) VALUES (5, 1)")
    becomes(db, "SELECT r FROM root.out.d", [])


def test_new_windows_follow_the_clock_and_can_be_filled(db):
    run(
        db,
        "INSERT INTO root.raw.d(s) VALUES (1)",
        "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(r) FROM root.raw.d GROUP BY(100ms) FILL(0) END",
    )
    becomes(
        db,
        "SELECT r FROM root.out.d WHERE r > 0 LIMIT 1",
        [(rows(db, "SELECT s FROM root.raw.d")[0][0] // 100 * 100, 1)],
    )
    wait_for(lambda: len(rows(db, "SELECT r FROM root.out.d WHERE r = 0")) >= 3, "empty windows")


def test_days_and_months_follow_the_zone_of_the_creator_and_queries_can_be_chained(db):
    run(
        db,
        "SET TIME_ZONE = 'Europe/Berlin'",
        "INSERT INTO root.raw.d(time, s) VALUES (2024-03-31 00:30, 1), (2024-03-31 23:30, 2), (2024-04-01 00:30, 4)",
        "CREATE CQ days BEGIN SELECT sum(s) INTO root.days.d(s) FROM root.raw.d GROUP BY(1d) END",
        "CREATE CQ months BEGIN SELECT sum(s) INTO root.months.d(s) FROM root.days.d GROUP BY(1mo) END",
    )
    march, last_day, april = 1_709_247_600_000, 1_711_839_600_000, 1_711_922_400_000
    becomes(db, "SELECT s FROM root.days.d", [(last_day, 3), (april, 4)])
    becomes(db, "SELECT s FROM root.months.d", [(march, 3), (april, 4)])
    run(db, "DELETE FROM root.raw.d.s WHERE time >= 2024-04-01")
    becomes(db, "SELECT s FROM root.months.d", [(march, 3)])


def test_older_results_without_points_stay(db):
    run(
        db,
        "INSERT INTO root.out.a(time, s) VALUES (0, 9)",
        f"INSERT INTO root.raw.a(time, s) VALUES ({HOUR}, 1)",
        "INSERT INTO root.raw.b(time, s) VALUES (0, 2)",
        "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.::(s) FROM root.raw.* GROUP BY(1h) ALIGN BY DEVICE END",
    )
    becomes(
        db,
        "SELECT s FROM root.out.a, root.out.b ALIGN BY DEVICE",
        [(0, "root.out.a", 9), (HOUR, "root.out.a", 1), (0, "root.out.b", 2)],
    )
    run(db, "DELETE FROM root.raw.b.s")
    becomes(db, "SELECT s FROM root.out.a, root.out.b ALIGN BY DEVICE", [(0, "root.out.a", 9), (HOUR, "root.out.a", 1)])


@pytest.mark.long
@pytest.mark.parametrize("drop", ["DROP DATABASE root.raw", "DELETE TIMESERIES root.raw.d.s"])
@pytest.mark.parametrize(("item", "fill"), [("sum(s)", ""), ("sum(s)", "FILL(0)"), ("count(s) * 1", "")])
def test_results_stay_when_their_source_is_dropped_and_comes_again(db, drop, item, fill):
    run(db, f"CREATE CQ c BEGIN SELECT {item} INTO root.out.d(r) FROM root.raw.d GROUP BY(100ms) {fill} END")
    start = (time.time_ns() // 10**8 + 1) * 100
    query = "SELECT r FROM root.out.d WHERE r > 0"
    run(db, f"INSERT INTO root.raw.d(time, s) VALUES ({start}, 1)")
    becomes(db, query, [(start, 1)])
    run(db, drop, f"INSERT INTO root.raw.d(time, s) VALUES ({start - 100}, 1), ({start + 100}, 1)")
    becomes(db, query, [(start - 100, 1), (start, 1), (start + 100, 1)])
    run(db, f"DELETE FROM root.raw.d.s WHERE time = {start + 100}")
    becomes(db, query, [(start - 100, 1), (start, 1)])


def test_a_time_to_live_below_one_window_is_reported(db):
    run(
        db,
        f"INSERT INTO root.raw.d(time, s) VALUES ({time.time_ns() // 10**6 - 2 * HOUR}, 1)",
        "SET TTL TO root.raw 3h",
        "CREATE CQ c RESAMPLE BOUNDARY now() - 11h "
        "BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY(10h) END",
    )
    wait_for(lambda: "root.raw.d.s had points" in str(rows(db, "SHOW CQ LOSSES")), "the loss")
    assert [] == rows(db, "SELECT s FROM root.out.d")


def test_expiry_changes_no_result(db):
    start = (time.time_ns() // 1_000_000 // HOUR - 10) * HOUR
    points = f"(time, s) VALUES ({start}, 1), ({start + HOUR - 1}, 2), ({start + HOUR}, 4)"
    run(
        db,
        *(f"INSERT INTO root.raw.{device}{points}" for device in "ab"),
        "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.::(s) FROM root.raw.* GROUP BY(1h) ALIGN BY DEVICE END",
    )
    becomes(db, "SELECT s FROM root.out.a", [(start, 3), (start + HOUR, 4)])
    run(
        db,
        "SET TTL TO root.raw.b INF",
        f"SET TTL TO root.raw {time.time_ns() // 1_000_000 - start - HOUR // 2}ms",
        "DELETE FROM root.raw.**",
    )
    becomes(db, "SELECT s FROM root.out.b", [])
    assert [(start, 3)] == rows(db, "SELECT s FROM root.out.a")


def test_a_query_has_the_privileges_of_its_creator(db, node):
    create = "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY(1h) END"
    run(db, "CREATE USER maker 'maker12345'", "INSERT INTO root.raw.d(time, s) VALUES (1, 1)")
    with Session([node.client_address], "maker", "maker12345", dialect="current") as maker:
        for privilege, path in (("USE_CQ", "root"), ("READ_DATA", "root.raw"), ("WRITE_DATA", "root.out")):
            with pytest.raises(RequestError, match=privilege):
                maker.execute(create)
            run(db, f"GRANT {privilege} ON {path}.** TO USER maker")
        maker.execute(create)
    becomes(db, "SELECT s FROM root.out.d", [(0, 1)])
    with RUN:
        run(db, "REVOKE READ_DATA ON root.raw.** FROM USER maker", "INSERT INTO root.raw.d(time, s) VALUES (2, 2)")
    wait_for(lambda: "READ_DATA on [root.raw.d.s]" in str(rows(db, "SHOW CQS")[0][LAST_ERROR]), "the error")
    assert [(0, 1)] == rows(db, "SELECT s FROM root.out.d")
    run(db, "GRANT READ_DATA ON root.raw.** TO USER maker")
    becomes(db, "SELECT s FROM root.out.d", [(0, 3)])
    wait_for(lambda: rows(db, "SHOW CQS")[0][LAST_ERROR] is None, "no error")
    run(db, "DROP USER maker", "INSERT INTO root.raw.d(time, s) VALUES (3, 2)")
    wait_for(lambda: "maker was dropped" in str(rows(db, "SHOW CQS")[0][LAST_ERROR]), "the error")


def test_show_and_the_codes_of_iotdb(db, node):
    create = "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY(1y) END"
    run(db, "INSERT INTO root.raw.d(time, s) VALUES (1, 1)")
    with current_session(node, zoneId="UTC") as session:
        assert ["ok"] == answer_of(session, create)
        becomes(
            db,
            "SHOW CONTINUOUS QUERIES",
            [("c", create, "ACTIVE", f"{time.gmtime().tm_year}-01-01T00:00:00+00:00", None, "root", None, 0)],
        )
        assert answer_of(session, create)[0].startswith("refused 1402: CQ c has already been created")
        assert ["ok"] == answer_of(session, "DROP CONTINUOUS QUERY c")
        assert answer_of(session, "DROP CQ c")[0].startswith("refused 1400: CQ c doesn't exist")


def test_a_session_of_2020_creates_a_query_in_the_current_dialect(db, node):
    create = "CREATE CQ c BEGIN SELECT sum(*) INTO root.out.::(::) FROM root.raw{} GROUP BY(1h) END"
    with Session([node.client_address], time_zone="UTC", dialect="2020") as session:
        session.execute("INSERT INTO root.raw.d(time, s) VALUES (1, 1)")
        with pytest.raises(RequestError, match="finds no series.*current dialect"):
            session.execute(create.format(""))
        session.execute(create.format(".**"))
        becomes(db, "SELECT s FROM root.out.d", [(0, 1)])
        assert ["c"] == [row[0] for row in rows(session, "SHOW CQS")]


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        ("BEGIN SELECT sum(s) FROM root.a.d GROUP BY(1h) END", "misses an INTO"),
        ("BEGIN SELECT s INTO root.x.d(s) FROM root.a.d END", "EVERY and GROUP BY"),
        ("RESAMPLE EVERY 1h BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d END", "need windows"),
        ("RESAMPLE EVERY 1h BEGIN SELECT diff(s) INTO root.x.d(s) FROM root.a.d END", "other windows"),
        ("RESAMPLE EVERY 1h RANGE 1h, 2h BEGIN SELECT s INTO root.x.d(s) FROM root.a.d END", "start time offset"),
        (
            "RESAMPLE BOUNDARY 2024-01-31 BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d GROUP BY(1mo) END",
            "day 1 to 28",
        ),
        ("BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d GROUP BY(9000y) END", "years 1 to 9998"),
        ("BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d WHERE time > 5 GROUP BY(1h) END", "time filters"),
        ("BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d GROUP BY SESSION(1h) END", "windows of time"),
        ("BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d GROUP BY([0, 5), 1h) END", "a duration"),
        ("BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d GROUP BY(1h) FILL(PREVIOUS) END", "other windows"),
        ("BEGIN SELECT sum(s) INTO root.x.d(s) FROM root.a.d GROUP BY(1h) LIMIT 1 END", "other windows"),
        ("BEGIN SELECT sum(s) INTO root.x.d(s, t) FROM root.a.d GROUP BY(1h) END", "number of source columns"),
        ("BEGIN SELECT sum(s) INTO root.a.x(s) FROM root.a.** GROUP BY(1h) END", "the cycle c -> c"),
        ("BEGIN SELECT sum(s) INTO root.a.d(s) FROM root.c.d GROUP BY(1h) END", "the cycle c -> ab -> bc -> c"),
        ("BEGIN SELECT sum(s) INTO root.b.::(s) FROM root.y.* GROUP BY(1h) END", "same series as ab"),
    ],
)
def test_a_query_is_refused(db, rest, reason):
    run(
        db,
        "INSERT INTO root.a.d(time, s) VALUES (1, 1)",
        *(
            f"CREATE CQ {a}{b} BEGIN SELECT sum(s) INTO root.{b}.d(s) FROM root.{a}.d GROUP BY(1h) END"
            for a, b in ("ab", "bc")
        ),
    )
    with pytest.raises(RequestError, match=reason):
        db.execute(f"CREATE CQ c {rest}")
    assert ["ab", "bc"] == [row[0] for row in rows(db, "SHOW CQS")]


@pytest.mark.parametrize(
    ("zone", "length", "times", "starts"),
    [
        # The offset was +07:30 in 1970.
        ("Asia/Singapore", "1h", ["2024-03-05 08:10", "2024-03-05 09:10"], ["2024-03-05 08:00", "2024-03-05 09:00"]),
        # The clocks skip the midnight of the first day.
        ("America/Santiago", "1d", ["2024-09-08 12:00", "2024-09-09 00:30"], ["2024-09-08 01:00", "2024-09-09"]),
    ],
)
def test_windows_begin_as_the_local_clock_says(db, zone, length, times, starts):
    run(
        db,
        f"SET TIME_ZONE = '{zone}'",
        f"INSERT INTO root.raw.d(time, s) VALUES ({times[0]}, 1), ({times[1]}, 2)",
        f"INSERT INTO root.expected.d(time, s) VALUES ({starts[0]}, 1), ({starts[1]}, 2)",
        f"CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY({length}) END",
    )
    becomes(db, "SELECT s FROM root.out.d", rows(db, "SELECT s FROM root.expected.d"))


def test_results_of_expired_points_outlive_their_database(db):
    start = (time.time_ns() // 1_000_000 // HOUR - 10) * HOUR
    insert = f"INSERT INTO root.raw.d(time, s) VALUES ({start}, 1)"
    run(db, insert, "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY(1h) END")
    becomes(db, "SELECT s FROM root.out.d", [(start, 1)])
    run(db, "SET TTL TO root.raw 5h", "DROP DATABASE root.raw")
    run(db, f"INSERT INTO root.raw.d(time, s) VALUES ({start + 8 * HOUR}, 2)")
    becomes(db, "SELECT s FROM root.out.d", [(start, 1), (start + 8 * HOUR, 2)])
    run(db, "DELETE FROM root.raw.d.s", f"INSERT INTO root.raw.d(time, s) VALUES ({start + 9 * HOUR}, 3)")
    becomes(db, "SELECT s FROM root.out.d", [(start, 1), (start + 9 * HOUR, 3)])


def test_a_delete_before_the_first_report_of_its_database_removes_the_result(db, monkeypatch):
    async def no_report(*_):
        pass

    with monkeypatch.context() as patch:
        patch.setattr(continuous_queries.ContinuousQueryController, "_report", no_report)
        run(
            db,
            f"INSERT INTO root.raw.d(time, s) VALUES (1, 1), ({HOUR}, 2)",
            "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY(1h) END",
        )
        becomes(db, "SELECT s FROM root.out.d", [(0, 1), (HOUR, 2)])
        run(db, "DELETE FROM root.raw.d.s WHERE time = 1")
    becomes(db, "SELECT s FROM root.out.d", [(HOUR, 2)])


def test_a_query_without_series_says_so_until_they_come(db):
    run(db, "CREATE CQ c BEGIN SELECT sum(s) INTO root.out.d(s) FROM root.raw.d GROUP BY(1h) END")
    wait_for(lambda: "no series" in str(rows(db, "SHOW CQS")[0][LAST_ERROR]), "the warning")
    run(db, "INSERT INTO root.raw.d(time, s) VALUES (1, 1)")
    wait_for(lambda: rows(db, "SHOW CQS")[0][LAST_ERROR] is None, "no warning")


MONTHS = "CREATE CQ months BEGIN SELECT sum(s) INTO root.months.::(s) FROM root.raw.* GROUP BY(1mo) END"


def test_a_query_whose_window_never_fits_into_the_ttl_is_refused(db):
    run(db, "CREATE DATABASE root.raw", "SET TTL TO root.raw 14d")
    run(db, "CREATE CQ days BEGIN SELECT sum(s) INTO root.days.d(s) FROM root.raw.d GROUP BY(1d) END")
    assert not db.warning
    with pytest.raises(RequestError, match=r"months would lose results.* up to 31 days, but some have a TTL of 14"):
        run(db, MONTHS)
    gaps = "CREATE CQ c BEGIN SELECT increase(s, 'max_gap'='40d') INTO root.c.d(s) FROM root.raw.d GROUP BY(1d) END"
    with pytest.raises(RequestError, match="for up to 41 days"):
        run(db, gaps)
    assert ["days"] == [row[0] for row in rows(db, "SHOW CQS")]


def test_a_ttl_that_is_too_short_for_a_query_is_refused(db, monkeypatch):
    monkeypatch.setattr(guarded_expiry, "REPORT_WAIT_MS", 0)  # SET TTL would wait for the open month in vain.
    run(db, MONTHS)
    with pytest.raises(RequestError, match="months would lose results"):
        run(db, "CREATE DATABASE root.raw WITH TTL=14d")
    assert [] == rows(db, "SHOW DATABASES")

    run(db, "INSERT INTO root.raw.d(time, s) VALUES (now(), 1)", "SET TTL TO root.raw 24d")
    assert "lose results" not in (db.warning or "")
    for path in ("root.raw", "root.raw.d"):
        with pytest.raises(RequestError, match=r"months would lose results.*DROP CQ months"):
            run(db, f"SET TTL TO {path} 23d")
    run(db, "SET TTL TO root.raw.d INF", "SET TTL TO root.raw 1d")
    assert "months may lose results" in db.warning, "the query reads no device with that TTL yet"
    with pytest.raises(RequestError, match="months would lose results"):
        run(db, "UNSET TTL TO root.raw.d")

    run(db, "INSERT INTO root.raw.later(time, s) VALUES (now(), 1)", "SET TTL TO root.raw 2d")
    assert "months may lose results" in db.warning, "a longer TTL is never refused"


# -- odd series, FILL, tags and owners


def recipe(item, rest=""):
    return f"CREATE CQ c BEGIN SELECT {item} INTO root.h.::(::) FROM root.a.** GROUP BY(1h) {rest} ALIGN BY DEVICE END"


def last_error(session):
    return rows(session, "SHOW CQS")[0][LAST_ERROR]


def test_each_target_has_its_own_type(db):
    run(db, "INSERT INTO root.a.door(time, open, value) VALUES (0, true, 1.5)", recipe("last_value(*)"))
    becomes(db, "SELECT open FROM root.h.door", [(0, True)])
    run(
        db,
        "INSERT INTO root.a.lamp(time, value) VALUES (0, 'on')",
        f"INSERT INTO root.a.door(time, open, value) VALUES ({HOUR}, false, 2.5)",
    )
    becomes(db, "SELECT open, value FROM root.h.door", [(0, True, 1.5), (HOUR, False, 2.5)])
    becomes(db, "SELECT value FROM root.h.lamp", [(0, "on")])
    assert last_error(db) is None


LARGE = ["CREATE TIMESERIES root.a.odd.v INT64", f"INSERT INTO root.a.odd(time, v) VALUES (0, {2**63 - 1})"]
ONE = "INSERT INTO root.a.odd(time, v) VALUES (0, 1)"


@pytest.mark.parametrize(
    ("item", "statements", "outcome"),
    [
        ("avg(*)", LARGE, [(0, 2.0**63)]),
        ("max_value(*)", LARGE, [(0, 2**63 - 1)]),
        ("avg(*)", ["CREATE TIMESERIES root.a.odd.v TIMESTAMP", ONE], []),
        ("sum(*)", LARGE, "may round"),
        ("avg(v)", ["INSERT INTO root.a.odd(time, v) VALUES (0, 'on')"], "does not take TEXT"),
        ("max_value(*)", ["CREATE TIMESERIES root.h.odd.v FLOAT", ONE], "not compatible"),
        ("max_value(*)", ["CREATE TIMESERIES root.h.odd.v DOUBLE", *LARGE], "round"),
    ],
)
def test_an_odd_series_costs_only_its_own_results(db, item, statements, outcome):
    run(db, "INSERT INTO root.a.good(time, v) VALUES (0, 1)", recipe(item), *statements)
    run(db, f"INSERT INTO root.a.good(time, v) VALUES ({HOUR}, 2)")
    becomes(db, "SELECT v FROM root.h.good", [(0, 1), (HOUR, 2)])
    if isinstance(outcome, str):
        wait_for(lambda: "left out root.a.odd.v" in str(rows(db, "SHOW CQ LOSSES")), "the loss")
        run(db, "INSERT INTO root.a.good(time, v) VALUES (1, 1)")
        wait_for(lambda: "left out: root.a.odd.v" in str(last_error(db)) and outcome in str(last_error(db)), "the name")
    else:
        becomes(db, "SELECT v FROM root.h.odd", outcome)
        assert (None, []) == (last_error(db), rows(db, "SHOW CQ LOSSES"))


def test_a_target_stays_with_the_source_that_has_created_it(db):
    run(
        db,
        f"INSERT INTO root.a.y.m(time, v) VALUES ({HOUR}, 1)",
        "CREATE CQ c BEGIN SELECT sum(v) INTO root.h.${3}(v) FROM root.a.** GROUP BY(1h) ALIGN BY DEVICE END",
    )
    becomes(db, "SELECT v FROM root.h.m", [(HOUR, 1)])
    run(db, "INSERT INTO root.a.x.m(time, v) VALUES (0, 7)", f"INSERT INTO root.a.y.m(time, v) VALUES ({HOUR + 1}, 2)")
    becomes(db, "SELECT v FROM root.h.m", [(HOUR, 3)])
    assert "left out: root.a.x.m.v" in last_error(db)


@pytest.mark.parametrize(
    "body",
    [
        "sum(**) INTO root.h.::(::) FROM root.a GROUP BY(1h)",
        "sum(*) INTO root.h.::(::) FROM root.a.** GROUP BY(1h) ALIGN BY DEVICE",
        "sum(s), sum(t) INTO root.h.::(s, t) FROM root.a.** WHERE s > 0 GROUP BY(1h) ALIGN BY DEVICE",
    ],
)
def test_more_sources_than_one_statement_may_match(db, monkeypatch, body):
    monkeypatch.setattr(scope_binder, "MAX_MATCHES", 12)
    monkeypatch.setattr(parts, "PART_SERIES", 3)
    monkeypatch.setattr(reads, "PART_SERIES", 3)
    run(db, *(f"INSERT INTO root.a.d{at}(time, s, t) VALUES (0, 1, {at})" for at in range(7)))
    run(db, f"CREATE CQ c BEGIN SELECT {body} END", "INSERT INTO root.a.d6(time, s, t) VALUES (1, 1, 4)")
    for at in range(7):
        becomes(db, f"SELECT s, t FROM root.h.d{at}", [(0, 2, 10) if at == 6 else (0, 1, at)])


def test_fill_gives_what_select_gives_between_the_first_and_the_newest_point(db):
    run(db, f"INSERT INTO root.a.d(time, v) VALUES ({100 * HOUR}, 1), ({160 * HOUR}, 2)", recipe("sum(*)", "FILL(0)"))
    for first, last in ((100, 160), (100, 230), (40, 230)):
        run(db, f"INSERT INTO root.a.d(time, v) VALUES ({first * HOUR}, 1), ({last * HOUR}, 2)")
        plain = f"SELECT sum(v) FROM root.a.d GROUP BY([{first * HOUR}, {(last + 1) * HOUR}), 1h) FILL(0)"
        becomes(db, f"SELECT v FROM root.h.d WHERE time < {10_000 * HOUR}", rows(db, plain))


def test_results_inherit_the_tags_of_their_source(db):
    internal(db).tag_keys("root.a.room", ["site"])
    run(
        db,
        "CREATE TIMESERIES root.a.room.ulm.t DOUBLE TAGS(unit=K)",
        "INSERT INTO root.a.room.ulm(time, t) VALUES (0, 20)",
        "INSERT INTO root.a.room.bonn(time, t) VALUES (0, 30)",
        recipe("avg(*)"),
    )
    by_tags = "SELECT avg(t) FROM root.h.** GROUP BY TAGS(site, unit)"
    wait_for(lambda: {("ulm", "K", 20), ("bonn", "NULL", 30)} == set(rows(db, by_tags)), "the tags")
    run(
        db,
        "ALTER TIMESERIES root.a.room.bonn.t ADD TAGS unit=C",
        "INSERT INTO root.a.room.bonn(time, t) VALUES (1, 30)",
    )
    wait_for(lambda: ("bonn", "C", 30) in rows(db, by_tags), "the new tag")


def test_drop_user_names_the_queries_that_it_stops_and_another_user_takes_them_over(db, node):
    run(db, "INSERT INTO root.a.d(time, v) VALUES (0, 1)")
    for user, privileges in (("anna", "USE_CQ, WRITE_DATA"), ("bert", "USE_CQ")):
        run(db, f"CREATE USER {user} 'secret12345'", f"GRANT {privileges} ON root.** TO USER {user}")
    with Session([node.client_address], "anna", "secret12345", dialect="current") as anna:
        anna.execute(recipe("sum(*)"))
    becomes(db, "SELECT v FROM root.h.d", [(0, 1)])
    db.execute("DROP USER anna")
    assert "continuous queries of anna have stopped: c." in db.warning
    assert [("STOPPED", "anna")] == [(row[2], row[5]) for row in rows(db, "SHOW CQS")]
    with Session([node.client_address], "bert", "secret12345", dialect="current") as bert:
        for rest, privilege in (("OWNER TO CURRENT_USER", "READ_DATA"), ("CLEAR LOSSES", "MAINTAIN")):
            with pytest.raises(RequestError, match=privilege):
                bert.execute(f"ALTER CQ c {rest}")
    run(db, "INSERT INTO root.a.d(time, v) VALUES (1, 2)", "ALTER CONTINUOUS QUERY c OWNER TO CURRENT_USER")
    becomes(db, "SELECT v FROM root.h.d", [(0, 3)])
    assert [("ACTIVE", "root")] == [(row[2], row[5]) for row in rows(db, "SHOW CQS")]


def test_a_query_with_many_paths_is_checked_before_it_is_proposed(db):
    def create(items, paths):
        selected = ", ".join(f"avg(m{at}) AS m{at}_avg" for at in range(items))
        sources = ", ".join(f"root.p{at}.**" for at in range(paths))
        return f"CREATE CQ c BEGIN SELECT {selected} INTO root.o.::(::) FROM {sources} GROUP BY(1h) ALIGN BY DEVICE END"

    with pytest.raises(RequestError, match="reads 120000 paths, and the limit is 4096"):
        db.execute(create(400, 300))
    run(db, "INSERT INTO root.p3.d(time, m7) VALUES (0, 1)", create(300, 10))
    becomes(db, "SELECT m7_avg FROM root.o.d", [(0, 1)])


@pytest.mark.long
@pytest.mark.timeout(2_400)
def test_130_000_sources(db):
    names, devices = [f"s{at}" for at in range(26)], [f"root.a.d{at}" for at in range(5_000)]
    run(db, "CREATE DATABASE root.a")
    db.insert_rows([(device, 0, names, [1.0] * len(names)) for device in devices])
    # The second run finds the targets of the first one beside its sources.
    db.insert_rows([(device, 48 * HOUR, names[-1:], [2.0]) for device in devices])
    run(db, "CREATE CQ c BEGIN SELECT avg(**) INTO root.h.::(::) FROM root.a GROUP BY(1h) END")

    def has_all_results():
        time.sleep(5)
        return [(15_000,)] == rows(db, "SELECT sum(s25) FROM root.h.* GROUP BY LEVEL = 1")

    wait_for(has_all_results, "the results", timeout_s=2_000)
    assert ([(130_000,)], None) == (rows(db, "COUNT TIMESERIES root.h.**"), last_error(db))


def test_a_condition_on_several_devices_warns_until_that_is_confirmed(db, node):
    def reasons():
        return [reason for *_, reason in rows(db, "SHOW CQ LOSSES")]

    def listed_losses():
        (report,) = node.report().continuous_queries
        return report.losses

    select = "SELECT max(t) INTO root.peaks.::({}) FROM root.raw.* WHERE t > -100 GROUP BY(1h)"
    create = f"CREATE CQ peaks BEGIN {select.format('${3}')} END"
    run(db, "INSERT INTO root.raw.a(time, t) VALUES (1, 90)", create)
    assert db.warning is None
    becomes(db, "SELECT t FROM root.peaks.a", [(0, 90.0)])
    assert [] == reasons()

    run(db, "INSERT INTO root.raw.b(time, t) VALUES (1, 95)")
    (reason,) = wait_for(reasons, "the loss")
    assert reason.startswith("t in WHERE stands for several devices")
    assert 1 == listed_losses()

    run(db, "ALTER CQ peaks CLEAR LOSSES", "ALTER CQ peaks CLEAR LOSSES")
    run(db, "INSERT INTO root.raw.a(time, t) VALUES (1, 91)")
    becomes(db, "SELECT t FROM root.peaks.a", [(0, 91.0)])
    with RUN:
        (notice,) = reasons()
        assert (True, 0) == (notice.startswith("notice: it is confirmed"), listed_losses())
        run(db, "DROP CQ peaks")
    assert [] == reasons()

    run(db, create)
    assert "add ALIGN BY DEVICE" in db.warning
    wait_for(reasons, "the loss of the new query")
    with RUN:
        run(db, "DROP CQ peaks", "ALTER CQ peaks CLEAR LOSSES")
    run(db, f"CREATE CQ peaks BEGIN {select.format('t')} ALIGN BY DEVICE END")
    assert (None, []) == (db.warning, reasons())
