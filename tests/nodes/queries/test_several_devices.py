"""A path that stands for several devices. TAGS and LEVEL test each by itself; elsewhere, IoTDB's result warns."""

import re

import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import StatusError
from tests.client.internal import internal
from tests.nodes.rig import one_node

pytestmark = pytest.mark.slow

OVENS = "root.w.oven.**"
READINGS = {"north.a": (20, 90, 22), "north.b": (30, -999, 32), "south.c": (40, 95, 42)}
"""-999 is an error code. The last readings of the ovens have different times."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with (
        one_node(tmp_path_factory.mktemp("ovens")) as node,
        Session([node.client_address], dialect="current") as session,
    ):
        session.execute("CREATE DATABASE root.w")
        internal(session).tag_keys("root.w.oven", ["hall", "id"])
        for number, (device, heats) in enumerate(READINGS.items()):
            for time, heat, load in zip((1, 2, 10 + number), heats, (1, 0, 2), strict=True):
                session.execute(f"INSERT INTO root.w.oven.{device}(time, t, u) VALUES ({time}, {heat}, {load})")
        session.execute("INSERT INTO root.w.oven.south.c(time, door) VALUES (2, true)")
        session.execute("INSERT INTO root.w.grid(time, is_on) VALUES (1, true), (2, false)")
        yield node


@pytest.fixture(params=["current", "2020"])
def session(node, request):
    with Session([node.client_address], dialect=request.param) as session:
        yield session


@pytest.fixture
def current(node):
    with Session([node.client_address], dialect="current") as session:
        yield session


@pytest.mark.parametrize(
    ("items", "condition", "north", "south"),
    [
        ("count(t), max_value(t)", "t > -100", (5, 90), (3, 95)),
        ("count(t), max_value(t)", "t > 80 AND time < 5", (1, 90), (1, 95)),
        ("count(t), stddev_pop(t)", "u = 1 OR t < 0", (3, pytest.approx(482.7, abs=0.1)), (1, 0)),
        ("count(t), max_value(t)", "door", (0, None), (1, 95)),
        ("count(t), max_value(t)", "door IS NULL", (6, 90), (2, 42)),
        ("count(t), max_value(t)", "root.w.oven.**.t > 80", (1, 90), (1, 95)),
        ("count(t), max_value(t)", "root.w.grid.is_on AND t > 25", (1, 30), (1, 40)),
        ("count(t), max_value(t)", "root.w.oven.south.c.door", (2, 90), (1, 95)),
        ("count(t), max_value(t)", "diff(t) > 0", (2, 90), (1, 95)),
        ("sum(t * u), max_by(t, u)", "time > 0", (158, 22), (124, 42)),
        ("sum(t * u), count(CASE WHEN door THEN t END)", "u < 2", (50, None), (40, 1)),
    ],
)
def test_group_by_tags_tests_and_pairs_each_device_by_itself(current, items, condition, north, south):
    rows = current.query(f"SELECT {items} FROM {OVENS} WHERE {condition} GROUP BY TAGS(hall)")
    assert [("north", *north), ("south", *south)] == sorted(rows)
    assert current.warning is None


@pytest.mark.parametrize(
    "condition", ["t > -100", "u = 1 OR t < 0", "door", "door IS NULL", "root.w.grid.is_on AND t > 25", "diff(t) > 0"]
)
def test_group_by_level_tests_each_device_as_group_by_tags_does(current, condition):
    for item in ("count(t)", "max_value(t)", "sum(t)"):
        query = f"SELECT {item} FROM {OVENS} WHERE {condition} GROUP BY"
        by_tags = dict(current.query(f"{query} TAGS(hall)"))
        result = current.query(f"{query} LEVEL=3")
        assert by_tags == {name.split(".")[3]: cell for name, cell in zip(result.columns, *result, strict=True)}
        assert current.warning is None


def test_the_other_clauses_of_group_by_level_use_the_tested_rows(session):
    query = "SELECT count(t) + 1 FROM root.w.oven.*.* WHERE t > 25 GROUP BY ([0, 30), 10ms), LEVEL=1"
    assert [(10, 3), (0, 5)] == list(session.query(f"{query} HAVING max_value(u) > 0 ORDER BY count(u)"))


@pytest.mark.parametrize("condition", ["v > 0", "v * w > 0"])
def test_group_by_level_tests_each_of_many_devices(current, condition):
    rows = [(f"root.fleet.h{number % 2}.d{number}", number, ["v", "w"], [number % 3, 1]) for number in range(90)]
    current.insert_rows(rows)
    for level, expected in ((1, [60]), (2, [30, 30]), (3, [0] * 30 + [1] * 60)):
        (counts,) = current.query(f"SELECT count(w) FROM root.fleet.** WHERE {condition} GROUP BY LEVEL={level}")
        assert expected == sorted(counts)


def test_group_by_level_shares_a_full_path_among_all_devices(current):
    assert [(3,)] == list(current.query("SELECT count(t) FROM root.w.** WHERE root.w.grid.is_on GROUP BY LEVEL=1"))
    assert [(1,)] == list(current.query("SELECT count(t) FROM root.w.** WHERE door GROUP BY LEVEL=1"))


def test_windows_of_a_field_that_the_device_lacks_are_no_error(node):
    query = "SELECT __endTime, count(door) FROM root.w.oven.north.a GROUP BY ([0, 10), 5ms)"
    with InternalSession([node.client_address]) as unguarded:
        assert not any(row[2:] for row in unguarded.query(query))


def test_windows_of_tags_have_the_readings_of_each_device(session):
    rows = session.query("SELECT max_value(t) FROM root.w.oven.*.* WHERE t > -100 GROUP BY ([0, 20), 10ms), TAGS(hall)")
    assert [(0, "north", 90), (0, "south", 95), (10, "north", 32), (10, "south", 42)] == sorted(rows)


def test_a_listed_device_may_lack_a_series_of_the_condition(session):
    devices = "root.w.oven.north.a, root.w.oven.south.c"
    rows = session.query(f"SELECT count(t) FROM {devices} WHERE door = true GROUP BY TAGS(hall)")
    assert [("north", 0), ("south", 1)] == sorted(rows)


def test_an_aggregate_of_tags_may_name_two_devices(current):
    rows = current.query("SELECT min(a.t - b.t) FROM root.w.oven.north GROUP BY TAGS(hall)")
    assert [("north", -10)] == list(rows)


def test_groups_of_rows_cannot_test_each_device(current):
    with pytest.raises(StatusError, match="use windows of time, or ALIGN BY DEVICE"):
        current.query(f"SELECT count(t) FROM {OVENS} WHERE t > 0 GROUP BY SESSION(5ms), TAGS(hall)")


@pytest.mark.parametrize(
    ("statement", "warning"),
    [
        (f"SELECT count(t) FROM {OVENS} WHERE t > 80", "t in WHERE stands for several devices.* add ALIGN BY DEVICE"),
        (f"SELECT t FROM {OVENS} WHERE NOT (u > 0)", "u in WHERE stands for several devices"),
        (f"SELECT sum(t * u) FROM {OVENS} WHERE t > 80 GROUP BY LEVEL=2", "replace GROUP BY LEVEL by ALIGN BY DEVICE"),
        (f"SELECT max(t) FROM {OVENS} HAVING max(t) > 80", "t in HAVING stands for several devices"),
        (f"SELECT max(t) FROM {OVENS} GROUP BY LEVEL=3 HAVING max(t) > 80", "t in HAVING stands for several groups"),
        (f"SELECT sum(t * u) FROM {OVENS} GROUP BY LEVEL=2", r"sum\(t \* u\) combines the series of each device"),
        (f"SELECT max_by(t, u) FROM {OVENS}", r"max_by\(t, u\) combines.* add ALIGN BY DEVICE"),
        (f"SELECT max(t) INTO root.peaks.::(${{5}}) FROM {OVENS} WHERE t > -100", "t in WHERE stands for several"),
        ("SELECT time FROM root.w.oven.north.a WHERE t > 80", "a query of only the time has no rows"),
        ("SELECT time + 1 FROM root.w.oven.north.a", "a query of only the time has no rows"),
        ("SELECT count(time) FROM root.w.oven.north.a", r"use count_time\(\*\)"),
        ("SELECT max_value(time) FROM root.w.oven.north.a WHERE time > 5", "min_time and max_time"),
        ("SELECT count(t) FROM root.w.** WHERE is_on GROUP BY LEVEL=1", "for all, write root.w.grid.is_on"),
    ],
)
def test_a_surprising_result_of_iotdb_is_refused_or_has_a_warning(node, current, statement, warning):
    with InternalSession([node.client_address]) as unguarded:
        for _ in ("bound", "from the cache"):
            with pytest.raises(StatusError, match=warning):
                current.query(statement)
            list(unguarded.query(statement))
            assert re.search(warning, unguarded.warning or "")


@pytest.mark.parametrize(
    "statement",
    [
        f"SELECT count(t) FROM {OVENS} WHERE t > 80 ALIGN BY DEVICE",
        f"SELECT sum(t * u) FROM {OVENS} ALIGN BY DEVICE",
        f"SELECT t FROM {OVENS} WHERE root.w.grid.is_on",
        "SELECT t FROM root.w.oven.north.a WHERE * > 0",
        "SELECT max(a.t - b.t) FROM root.w.oven.north WHERE a.t > 0 AND b.t > 0",
        "SELECT max(*.t - a.t) FROM root.w.oven.north",
        f"SELECT sum(t * t) FROM {OVENS} GROUP BY LEVEL=2 HAVING count(t) > 0",
    ],
)
def test_a_statement_that_means_what_it_says_has_no_warning(current, statement):
    list(current.query(statement))
    assert current.warning is None


def test_the_result_beside_the_warning_is_that_of_iotdb(node, session):
    with InternalSession([node.client_address], dialect=session.dialect) as unguarded:
        assert [(1, 1, 1)] == list(unguarded.query("SELECT count(t) FROM root.w.oven.*.* WHERE t > -100"))
        assert re.search("add (ALIGN|GROUP) BY DEVICE", unguarded.warning)


def test_count_time_in_an_expression_is_one_count_of_all_series(current):
    rows = current.query("SELECT 2 * count_time(*) FROM root.w.oven.north.* HAVING count_time(*) > 3")
    assert (("2 * count_time(*)",), [(8,)]) == (rows.columns, list(rows))
    assert current.warning is None


@pytest.fixture(scope="module")
def pumps(node):
    """Each pump has two devices. Pump r has lost its inlet."""
    pressures = {
        "p.inlet": (1, -999),
        "p.outlet": (5, 6),
        "q.inlet": (10, 20),
        "q.outlet": (30, 50),
        "r.outlet": (7, 7),
    }
    with Session([node.client_address], dialect="current") as session:
        session.execute("CREATE DATABASE root.pumps")
        for device, (first, second) in pressures.items():
            session.execute(f"CREATE TIMESERIES root.pumps.{device}.bar DOUBLE TAGS(line=one)")
            session.execute(f"INSERT INTO root.pumps.{device}(time, bar) VALUES (1, {first}), (2, {second})")
        session.execute("INSERT INTO root.pumps.p(time, rpm) VALUES (1, 0), (2, 900)")
        session.execute("INSERT INTO root.pumps.q(time, rpm) VALUES (1, 900), (2, 0)")


@pytest.mark.usefixtures("pumps")
@pytest.mark.parametrize(
    ("query", "values"),
    [
        ("sum(outlet.bar - inlet.bar) FROM root.pumps.p WHERE inlet.bar > 0", (4,)),
        ("sum(outlet.bar), sum(inlet.bar) FROM root.pumps.p WHERE inlet.bar > 0", (5, 1)),
        ("sum(outlet.bar - inlet.bar) FROM root.pumps.*", (1059,)),
        ("sum(outlet.bar - inlet.bar) FROM root.pumps.* WHERE inlet.bar > 0", (54,)),
        ("sum(outlet.bar - inlet.bar) FROM root.pumps.p, root.pumps.q WHERE inlet.bar > 0", (54,)),
        ("sum(*.outlet.bar - *.inlet.bar) FROM root.pumps WHERE root.pumps.*.inlet.bar > 0", (54,)),
        ("sum(outlet.bar) FROM root.pumps.* WHERE inlet.bar > 0", (85,)),
        ("sum(outlet.bar), sum(inlet.bar) FROM root.pumps.** WHERE inlet.bar > 0", (85, 31)),
        ("sum(*.outlet.bar - p.inlet.bar) FROM root.pumps WHERE p.inlet.bar > 0", (39,)),
        ("sum(p.inlet.bar - *.outlet.bar) FROM root.pumps WHERE p.inlet.bar > 0", (-39,)),
        ("sum(outlet.bar) FROM root.pumps.p WHERE rpm > 0", (6,)),
        ("sum(*.bar) FROM root.pumps.q WHERE rpm > 0", (40,)),
        ("sum(outlet.bar) FROM root.pumps.* WHERE rpm > 0", (36,)),
        ("count(bar) FROM root.pumps.** WHERE rpm > 0", (0,)),
    ],
)
def test_a_path_that_names_another_device_means_that_of_the_same_machine(current, query, values):
    assert [("one", *values)] == list(current.query(f"SELECT {query} GROUP BY TAGS(line)"))
    assert current.warning is None
