"""ALTER TIMESERIES ... SET DATA TYPE, at three nodes of which one has no replica of a database."""

from contextlib import ExitStack
from functools import partial

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.requests.widening import Widening
from iotdb_cluster.storage.timeseries.read.device_scan import DeviceScanner
from tests.nodes.asking import rows

pytestmark = pytest.mark.slow

ODD = 2**53 + 1
MINUTE = 60_000
QUERIES = (
    "SELECT v FROM $.d0",
    "SELECT v FROM $.d0 WHERE v > 5.5 ORDER BY TIME DESC LIMIT 3",
    "SELECT LAST v FROM $.d0",
    "SELECT LAST v FROM $.* ORDER BY TIMESERIES",
    "SELECT sum(v), min_value(v), first_value(v) FROM $.d0",
    "SELECT avg(v), max_value(v) FROM $.d0 GROUP BY ([0, 36000000), 2h)",
    "SELECT count(v), max_value(v) FROM $.* GROUP BY ([0, 36000000), 2h)",
    "SELECT sum(v), last_value(v) FROM $.*",
    "SELECT sum(v) FROM $.* GROUP BY LEVEL = 1",
    "SELECT time_weighted_avg(v) FROM $.* WHERE time >= 0 AND time < 36000000",
    "SELECT count(v) FROM $.* WHERE v > 3 ALIGN BY DEVICE",
    "SELECT max_value(v) FROM $.* ALIGN BY DEVICE",
    "SELECT v FROM $.* WHERE time < 180000 ALIGN BY DEVICE",
)
OF_MIXED_TYPES = QUERIES[:-3]


@pytest.fixture
def sessions(trio):
    with ExitStack() as stack:
        yield [stack.enter_context(Session([node.client_address], dialect="current")) for node in trio]


@pytest.fixture
def db(sessions, new_name):
    name = new_name()
    sessions[0].execute(f"CREATE DATABASE {name} WITH DATA_REGION_GROUP_NUM=1")
    return name


def widen(session, path, data_type="DOUBLE"):
    session.execute(f"ALTER TIMESERIES {path} SET DATA TYPE {data_type}")


def widen_on_all_replicas(nodes, path):
    """A repetition changes nothing, but its node must first have applied the change."""
    for node in (*nodes, nodes[0]):
        with Session([node.client_address], dialect="current") as session:
            widen(session, path)


def types(session, pattern):
    return [row[3] for row in sorted(rows(session, f"SHOW TIMESERIES {pattern}"))]


def before_first_call(monkeypatch, owner, name, action):
    original = getattr(owner, name)

    def once(*arguments, **options):
        monkeypatch.setattr(owner, name, original)
        action()
        return original(*arguments, **options)

    monkeypatch.setattr(owner, name, once)


def answer(session, query, db):
    return repr(rows(session, query.replace("$", db))).replace(db, "$")


@pytest.mark.long
@pytest.mark.parametrize("old, new", [("INT32", "INT64"), ("INT64", "DOUBLE"), ("FLOAT", "DOUBLE")])
def test_each_query_answers_as_if_the_series_always_had_the_new_type(sessions, db, new_name, old, new):
    session, twin = sessions[0], new_name()
    session.execute(f"CREATE DATABASE {twin} WITH DATA_REGION_GROUP_NUM=1")
    # These are enough rows for statistics, also by the hour.
    times = list(range(0, 600 * MINUTE, MINUTE))
    for number in range(8):
        values = [(number + at) % 11 for at in range(600)]
        session.insert_tablet(f"{db}.d{number}", ["v"], [old], times, [values])
        session.insert_tablet(f"{twin}.d{number}", ["v"], [old if number % 2 else new], times, [values])
    session.execute("FLUSH")
    for name in (db, twin):
        session.insert_rows([(f"{name}.d2", time, ["v"], [-1]) for time in times[:2]])
    before = [answer(each, query, db) for each in sessions for query in OF_MIXED_TYPES]
    for number in range(0, 8, 2):
        widen(session, f"{db}.d{number}.v", new)
    for name in (db, twin):
        session.insert_row(f"{name}.d2", MINUTE, ["v"], [2**40])
    expected = [answer(session, query, twin) for query in OF_MIXED_TYPES] * len(sessions)
    assert before != expected
    assert expected == [answer(each, query, db) for each in sessions for query in OF_MIXED_TYPES]


@pytest.mark.parametrize("query", [*QUERIES[:3], *(pytest.param(each, marks=pytest.mark.long) for each in QUERIES[3:])])
def test_a_query_that_has_found_the_old_type_begins_again(trio, sessions, db, monkeypatch, query):
    for number, session in enumerate(sessions):
        line = f"{db}.line{number}"
        session.insert_table({"time": [1] * 70, "device": [f"{line}.d{at}" for at in range(70)], "v": [7] * 70})
        assert {"INT64"} == set(types(session, f"{line}.**"))
        before_first_call(monkeypatch, QueryPlanner, "answer", partial(widen_on_all_replicas, trio, f"{line}.*.v"))
        during = answer(session, query, line)
        assert {"DOUBLE"} == set(types(session, f"{line}.**"))
        assert answer(session, query, line) == during


def test_a_page_of_a_scan_has_the_points_of_a_series_that_is_widened_meanwhile(trio, sessions, db, monkeypatch):
    sessions[0].insert_tablet(f"{db}.d", ["v"], ["INT32"], [1], [[7]])
    before_first_call(monkeypatch, DeviceScanner, "_columns", partial(widen_on_all_replicas, trio, f"{db}.d.v"))
    (block,) = sessions[0].scan([f"{db}.d"])
    assert [[7]] == [column.values.tolist() for column in block.columns.values()]


def test_values_are_those_of_cast_and_labels_stay(sessions, db):
    session = sessions[0]
    session.execute(f"CREATE TIMESERIES {db}.d.f(level) FLOAT TAGS(unit=cm) ATTRIBUTES(maker=acme)")
    session.insert_tablet(f"{db}.d", ["f", "n"], ["FLOAT", "INT64"], [1, 2], [[0.1, float("inf")], [2**60, -(2**63)]])
    cast = rows(session, f"SELECT CAST(f AS DOUBLE), CAST(n AS DOUBLE) FROM {db}.d")
    (before,) = rows(session, f"SHOW TIMESERIES {db}.d.f")
    for path in ("level", "n", "*"):
        widen(session, f"{db}.d.{path}")
    assert [(*before[:3], "DOUBLE", *before[4:])] == rows(session, f"SHOW TIMESERIES {db}.d.f")
    session.execute(f"ALTER TIMESERIES {db}.d.f DROP unit, widened_from")
    assert repr(cast) == repr(rows(session, f"SELECT level, n FROM {db}.d"))


WRITES = {
    "tablet": lambda session, device, value: session.insert_tablet(device, ["v"], ["INT64"], [5], [[value]]),
    "row": lambda session, device, value: session.insert_row(device, 5, ["v"], [value]),
    "table": lambda session, device, value: session.insert_table({"time": [5], "device": [device], "v": [value]}),
    "statement": lambda session, device, value: session.execute(f"INSERT INTO {device}(time, v) VALUES (5, {value})"),
}


@pytest.mark.parametrize("way", WRITES)
def test_a_write_that_was_prepared_for_the_old_type_is_stored_and_never_rounded(sessions, db, monkeypatch, way):
    sessions[0].execute(f"CREATE TIMESERIES {db}.d.v INT64")
    before_first_call(monkeypatch, DataGroupMember, "_propose_prepared", lambda: widen(sessions[1], f"{db}.d.v"))
    WRITES[way](sessions[0], f"{db}.d", 7)
    with pytest.raises(RequestError, match="round"):
        WRITES[way](sessions[0], f"{db}.d", ODD)
    assert "[(5, 7.0)]" == repr(rows(sessions[0], f"SELECT v FROM {db}.d"))


@pytest.mark.parametrize("way", WRITES)
def test_an_integer_that_arrives_after_the_check_is_kept_and_refuses_the_change(sessions, db, monkeypatch, way):
    sessions[0].execute(f"CREATE TIMESERIES {db}.d.v INT64")
    check = Widening._rounded_points

    async def check_and_write(widening):
        rounded = await check(widening)
        WRITES[way](sessions[1], f"{db}.d", ODD)
        return rounded

    monkeypatch.setattr(Widening, "_rounded_points", check_and_write)
    with pytest.raises(RequestError, match=f"integer {ODD} at time 5.*Nothing was changed"):
        widen(sessions[0], f"{db}.d.v")
    assert [(5, ODD)] == rows(sessions[0], f"SELECT v FROM {db}.d")


@pytest.mark.long
@pytest.mark.parametrize("integer", [ODD, -ODD, 2**63 - 1])
def test_one_stored_integer_refuses_a_whole_pattern_until_it_is_gone(sessions, new_name, integer):
    session, db = sessions[0], new_name()
    session.execute(f"CREATE DATABASE {db} WITH DATA_REGION_GROUP_NUM=3")
    for number in range(6):
        values = [integer if (number, at) == (4, 300) else at for at in range(600)]
        session.insert_tablet(f"{db}.d{number}", ["v"], ["INT64"], list(range(600)), [values])
    session.execute("FLUSH")
    for each in sessions:
        with pytest.raises(RequestError, match=f"d4.v has the integer {integer} at time 300"):
            widen(each, f"{db}.*.v")
    assert ["INT64"] * 6 == types(session, f"{db}.**")
    session.insert_row(f"{db}.d4", 300, ["v"], [300])
    widen(session, f"{db}.*.v")
    assert ["DOUBLE"] * 6 == types(session, f"{db}.**")
    assert [sum(range(600))] * 6 == list(rows(session, f"SELECT sum(v) FROM {db}.*")[0][-6:])


@pytest.mark.parametrize(
    "old, new",
    [("DOUBLE", "INT64"), ("INT32", "FLOAT"), ("INT64", "TEXT"), ("DATE", "INT64"), ("INT32", "TIMESTAMP")],
)
def test_other_changes_point_to_the_recipe(sessions, db, old, new):
    sessions[0].execute(f"CREATE TIMESERIES {db}.d.v {old}")
    with pytest.raises(RequestError, match=f'is {old}, and cannot become {new}.*"Change a type" in docs/corrections'):
        widen(sessions[0], f"{db}.d.v", new)


def test_a_device_is_no_series(sessions, db):
    sessions[0].execute(f"CREATE TIMESERIES {db}.d.v INT32")
    with pytest.raises(RequestError, match="does not exist"):
        widen(sessions[0], f"{db}.d")


@pytest.mark.parametrize("way", ["row", "table", "statement"])
@pytest.mark.parametrize("value, advised", [(2**40, "INT64"), (0.5, "DOUBLE")])
def test_a_refused_value_names_the_type_that_takes_it(sessions, db, way, value, advised):
    sessions[0].execute(f"CREATE TIMESERIES {db}.d.v INT32")
    with pytest.raises(RequestError, match=f"SET DATA TYPE {advised}"):
        WRITES[way](sessions[0], f"{db}.d", value)
    widen(sessions[0], f"{db}.d.v", advised)
    WRITES[way](sessions[0], f"{db}.d", value)
    assert [(5, value)] == rows(sessions[0], f"SELECT v FROM {db}.d")


def test_it_needs_write_schema_shows_no_unreadable_value_and_is_audited(trio, sessions, db):
    root, user = sessions[0], f"fitter_{db[5:]}"
    root.insert_tablet(f"{db}.d", ["id", "v"], ["INT64"] * 2, [1], [[ODD], [1]])
    root.execute(f"CREATE USER {user} 'fitter-secret'")
    with Session([trio[0].client_address], user, "fitter-secret", dialect="current") as fitter:
        with pytest.raises(RequestError, match="WRITE_SCHEMA"):
            widen(fitter, f"{db}.d.v")
        root.execute(f"GRANT WRITE_SCHEMA ON {db}.** TO USER {user}")
        with capture_logs() as logs:
            with pytest.raises(RequestError, match="has an integer beyond"):
                widen(fitter, f"{db}.d.id")
            widen(fitter, f"{db}.*.v")
    audited = [(each["user"], each["objects"], each["outcome"]) for each in logs if each.get("action") == "SetDataType"]
    assert [(user, [f"{db}.d.id"], "refused"), (user, [f"{db}.d.v"], "done")] == audited
