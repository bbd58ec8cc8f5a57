"""DELETE with a condition on values: what it removes, what it refuses, its count, and the privileges that it needs."""

import threading

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.scan import devices
from iotdb_cluster.server.requests.into import copied_points
from iotdb_cluster.server.requests.statements import matching_rows
from tests.client.internal import internal
from tests.nodes.rig import one_node, wait_for

ROWS = {
    "a(time, bar, ok, note)": (
        "(1, -9999, true, 'x'), (2, 0.1, false, 'n/a'), (3, NaN, null, null), (4, null, false, 'x')"
    ),
    "b(time, bar, rpm)": "(1, 5, 0), (2, -9999, 7), (3, -9999, null), (5, null, 0)",
    "b.motor(time, bar)": "(1, -9999), (2, 1)",
}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("value_deletes")) as started:
        yield started


@pytest.fixture
def root(node):
    with Session([node.client_address], time_zone="UTC") as session:
        yield session


@pytest.fixture
def db(root, database):
    root.execute(f"CREATE TIMESERIES {database}.a.bar(pressure) FLOAT")
    root.execute_batch([f"INSERT INTO {database}.{columns} VALUES {rows}" for columns, rows in ROWS.items()])
    return database


def points_of(session, db):
    with session.query(f"SELECT ** FROM {db}") as result:
        names = [name.removeprefix(f"{db}.") for name in result.columns]
        rows = list(result)
    return {f"{name}@{row[0]}" for row in rows for name, cell in zip(names, row[1:], strict=True) if cell is not None}


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize(
    ("statement", "deleted"),
    [
        ("DB.*.bar WHERE bar = -9999", "a.bar@1 b.bar@2 b.bar@3"),
        ("DB.**.bar WHERE bar = -9999 AND time < 3", "a.bar@1 b.bar@2 b.motor.bar@1"),
        ("DB.**.bar WHERE bar = -9999 AND (time = 1 OR time = 3)", "a.bar@1 b.bar@3 b.motor.bar@1"),
        ("DB.b.bar WHERE bar = 5 OR time = 3", "b.bar@1 b.bar@3"),
        ("DB.b.bar WHERE bar = 1710313200 OR time / 1000 > 1710313200 OR time = 3", "b.bar@3"),
        ("DB.b.bar WHERE bar = 5 OR time > 1970-01-20T19:05:13.200", "b.bar@1"),
        ("DB.b.* WHERE bar = -9999", "b.bar@2 b.rpm@2 b.bar@3"),
        ("DB.b.* WHERE bar IS NULL OR rpm IS NULL", "b.bar@3 b.rpm@5"),
        ("DB.*.bar WHERE ok = false", "a.bar@2"),
        ("DB.*.bar WHERE NOT ok", "a.bar@2"),
        ("DB.*.bar WHERE ok IS NULL", "a.bar@3 b.bar@1 b.bar@2 b.bar@3"),
        ("DB.a.note, DB.b.rpm WHERE bar < 0", "a.note@1 b.rpm@2"),
        ("DB.a.bar, DB.a.pressure, DB.a.ok WHERE pressure = 0.1", "a.bar@2 a.ok@2"),
        ("DB.a.bar WHERE bar != bar", "a.bar@3"),
        ("DB.a.note WHERE note IN ('n/a', '')", "a.note@2"),
        ("DB.a.* WHERE note LIKE 'x%' AND time > 1", "a.ok@4 a.note@4"),
        ("DB.b.bar WHERE abs(bar) > 100 * rpm", "b.bar@1 b.bar@2"),
        ("DB.** WHERE bar > 1e9", ""),
    ],
)
def test_just_the_counted_points_go_and_a_repetition_changes_nothing(root, db, statement, deleted, is_flushed):
    if is_flushed:
        root.execute(f"FLUSH {db}")
    statement, deleted = f"DELETE FROM {statement.replace('DB', db)}", set(deleted.split())
    before = points_of(root, db)
    ((effect,),) = root.query(f"EXPLAIN CHANGES {statement}")
    assert effect.startswith(f"this deletes {len(deleted)} point")
    assert effect.endswith(f" of {len({point.partition('@')[0] for point in deleted})} series")
    assert before == points_of(root, db) and deleted <= before
    for _ in range(2):
        root.execute(statement)
        assert before - deleted == points_of(root, db)


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize("condition", ["ok = 0", "ok + 1 = 1", "ok < 1 OR time < 0", "ok IS NULL OR ok = 0"])
def test_the_search_reads_the_points_of_a_sparse_device_and_not_its_cells(
    root, database, monkeypatch, condition, is_flushed
):
    series, count = 300, 1_200
    root.insert_rows(
        [(f"{database}.plc", at, ["ok", f"s{at % series}"], [at // series % 2, 1.0]) for at in range(count)]
    )
    if is_flushed:
        root.execute("FLUSH")
    cells, read = [], devices.page_of_store

    def counted(*arguments):
        page = read(*arguments)
        is_sparse = isinstance(page.columns, SparseColumns)
        cells.append(page.columns.points if is_sparse else len(page.times) * len(page.columns))
        return page

    monkeypatch.setattr(devices, "page_of_store", counted)
    monkeypatch.setattr(copied_points, "PAGE_CELLS", 3_000)
    statement = f"DELETE FROM {database}.plc.s* WHERE {condition}"
    assert "deletes 600 points of 300 series" in str(list(root.query(f"EXPLAIN CHANGES {statement}")))
    cells.clear()
    root.execute(statement)
    assert sum(cells) <= 2 * 2 * count, "two reads of at most all points"
    assert [(count, 2, 2)] == list(root.query(f"SELECT count(ok), count(s0), count(s299) FROM {database}.plc"))


def test_a_tested_series_that_is_widened_meanwhile_is_tested_by_its_new_type(node, root, database, monkeypatch):
    root.execute_batch(
        [f"CREATE TIMESERIES {database}.d.v FLOAT", f"INSERT INTO {database}.d(time, v) VALUES (1, 0.1)"]
    )
    pending, plan = [f"ALTER TIMESERIES {database}.d.v SET DATA TYPE DOUBLE"], matching_rows.searches_for

    def widen_and_plan(*arguments):
        with Session([node.client_address]) as other:
            while pending:
                other.execute(pending.pop())
        return plan(*arguments)

    monkeypatch.setattr(matching_rows, "searches_for", widen_and_plan)
    root.execute(f"DELETE FROM {database}.d.v WHERE v = 0.1")
    # The FLOAT that is nearest to 0.1 is greater than the DOUBLE.
    assert "nothing was deleted" in root.warning


def test_an_overflow_in_one_device_does_not_round_the_integers_of_another(root, database):
    root.execute_batch([f"CREATE TIMESERIES {database}.{name}.v INT64" for name in "ab"])
    root.insert_rows([(f"{database}.a", 1, ["v"], [2**63 - 1]), (f"{database}.b", 1, ["v"], [2**53])])
    root.execute(f"DELETE FROM {database}.*.v WHERE v + 1 = {2**53}")
    assert {"a.v@1", "b.v@1"} == points_of(root, database)


def test_many_devices_are_read_in_several_queries(root, database, monkeypatch):
    monkeypatch.setattr(matching_rows, "_SERIES_PER_QUERY", 50)
    rows = [(f"{database}.`{n}`", time, ["a.b"], [float(time == n % 3)]) for n in range(100) for time in range(3)]
    root.insert_rows([(device, time, [f"`{name}`"], values) for device, time, (name,), values in rows])
    root.execute(f"DELETE FROM {database}.** WHERE `a.b` = 1")
    assert [(200, 0.0)] == list(root.query(f"SELECT count(*), sum(*) FROM {database}.* GROUP BY LEVEL = 1"))


@pytest.mark.parametrize("prefix", ["", "EXPLAIN CHANGES "])
@pytest.mark.parametrize(
    ("condition", "message"),
    [
        ("Bar IS NULL", "names Bar, and none of the devices has a measurement of that name"),
        ("bar = -9999 OR typo = 1", "names typo"),
        ("diff(bar) > 1", "only use values of the same row"),
        ("bar > avg(bar)", "only use values of the same row"),
        ("* = -9999", r"each device separately, so it cannot use \*"),
        ("motor.bar = 1", "each device separately, so it cannot use motor.bar"),
        ("DB.a.bar = 1", "each device separately, so it cannot use root"),
        ("bar + 1", "should be BOOLEAN"),
    ],
)
def test_a_condition_that_is_unclear_is_refused(root, db, prefix, condition, message):
    before = points_of(root, db)
    with pytest.raises(RequestError, match=message):
        root.execute(f"{prefix}DELETE FROM {db}.*.bar WHERE {condition.replace('DB', db)}")
    assert before == points_of(root, db)


@pytest.mark.parametrize(
    ("rest", "message"),
    [
        (".a.bar WHERE bar < 0 AND time < 1710313200", "looks like seconds"),
        (".a.bar WHERE bar < 0 OR time > 1710313200", "1710313200 looks like seconds"),
        (".a.bar WHERE bar < 0 AND (time < 3 OR 20240312 <= time)", "20240312 looks like a date"),
        (".a.bar WHERE bar < 0 AND time NOT BETWEEN 1710313200 AND 1710399600", "looks like seconds"),
        (".a.bar WHERE NOT (bar >= 0 AND time <= 1710313200)", "looks like seconds"),
        (".a.bar WHERE bar < 0 AND time > 9 AND time < 1", "swap the bounds"),
        (".a WHERE bar < 0", "lie below it"),
    ],
)
def test_the_doubts_about_times_and_paths_apply_too(root, db, rest, message):
    root.execute(f"INSERT INTO {db}.a(time, bar) VALUES (2024-03-13, 1)")  # The series no longer counts from zero.
    with pytest.raises(RequestError, match=message):
        root.execute(f"DELETE FROM {db}{rest}")


def test_the_prompt_and_the_console_get_the_count_and_the_followers(root, db):
    name = db.replace(".", "_")
    root.execute(f"CREATE CQ {name} BEGIN SELECT count(bar) INTO {db}_n.a(bar) FROM {db}.a GROUP BY(1d) END")
    question = confirmation_for(internal(root), f"DELETE FROM {db}.*.bar WHERE bar = -9999")
    root.execute(f"DROP CQ {name}")
    assert question.series == 2
    assert question.message.startswith("This deletes 3 points of 2 series. These continuous queries follow a DELETE")
    with pytest.raises(RequestError, match="names typo"):
        confirmation_for(internal(root), f"DELETE FROM {db}.*.bar WHERE typo = 1")


def test_the_audit_log_has_the_statement_and_the_series_with_matching_rows(root, db):
    with capture_logs() as logs:
        root.execute(statement := f"DELETE FROM {db}.*.bar WHERE bar = 5")
    (line,) = [line for line in logs if line["event"] == "audit"]
    assert ("DeleteByValue", statement, [f"{db}.b.bar"]) == (line["action"], line["statement"], line["objects"])


@pytest.mark.parametrize("prefix", ["", "EXPLAIN CHANGES "])
@pytest.mark.parametrize(
    ("readable", "may_delete", "condition", "lacking"),
    [
        (["bar", "ok"], False, "bar < 0", "WRITE"),
        ([], True, "bar < 0", "READ_DATA"),
        (["bar"], True, "ok IS NULL", "READ_DATA"),
        (["bar"], True, "typo IS NULL", "READ_DATA"),
        (["ok"], True, "ok", "READ_DATA"),
        (["bar", "ok"], True, "ok AND pressure < 0", None),
    ],
)
def test_the_user_must_read_what_the_statement_tests_and_counts(
    node, root, db, prefix, readable, may_delete, condition, lacking
):
    user = db.replace(".", "_")
    root.execute(f"CREATE USER {user} 'long secret'")
    for name in readable:
        root.execute(f"GRANT READ_DATA ON {db}.a.{name} TO USER {user}")
    if may_delete:
        root.execute(f"GRANT USER {user} PRIVILEGES DELETE_TIMESERIES ON {db}")
    before, statement = points_of(root, db), f"{prefix}DELETE FROM {db}.a.bar WHERE {condition}"
    with Session([node.client_address], user=user, password="long secret") as session:
        if lacking:
            with pytest.raises(RequestError, match=lacking):
                session.execute(statement)
        else:
            list(session.execute(statement) or ())
    assert (set() if lacking or prefix else {"a.bar@1"}) == before - points_of(root, db)


@pytest.mark.slow
def test_it_runs_at_any_node_while_a_collector_writes_bad_values_too(trio, new_name):
    database, stop, written = new_name(), threading.Event(), []

    def collect():
        with Session([trio[0].client_address]) as session:
            while not stop.is_set():
                time = len(written)
                session.insert_rows([(f"{database}.d{n}", time, ["v"], [float(time % 2)]) for n in range(3)])
                written.append(time)

    collector = threading.Thread(target=collect)
    collector.start()
    try:
        for node in trio:
            with Session([node.client_address]) as session:
                count = len(written) + 20
                wait_for(lambda count=count: len(written) > count, "the collector writes")
                session.execute(f"DELETE FROM {database}.*.v WHERE v = 1")
                rows = list(session.query(f"SELECT v FROM {database}.* WHERE time < {count}"))
                assert [(time, 0.0, 0.0, 0.0) for time in range(0, count, 2)] == rows
    finally:
        stop.set()
        collector.join()
