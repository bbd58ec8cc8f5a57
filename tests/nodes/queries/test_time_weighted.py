"""The time-weighted aggregates: their rules, their sums over windows, and what goes wrong with them elsewhere."""

import math
from contextlib import ExitStack
from random import Random
from time import time_ns

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.aggregate import weighted
from iotdb_cluster.server.query.scan import devices as device_scans
from tests.nodes.asking import rows
from tests.nodes.queries.sensor import HOUR, MINUTE, SECOND, Sensor
from tests.random_sql.weighted_oracle import Stretch, WeightedCall, agree

LINEAR = "'method'='linear'"


@pytest.fixture(scope="module")
def db(node):
    with InternalSession([node.client_address], time_zone="Europe/Berlin") as session:
        yield session


@pytest.fixture
def sensor(db, database):
    return Sensor(db, f"{database}.d")


# -- the rules


def test_a_short_spike_has_little_weight(sensor):
    sensor.reports({0: 10, HOUR - SECOND: 1_000})
    assert [505] == sensor.hourly("avg(s)", 1)
    assert [10.275] == sensor.hourly("time_weighted_avg(s)", 1)
    assert [36_990] == sensor.hourly("time_weighted_sum(s)", 1)
    assert [10.275] == sensor.hourly("time_weighted_sum(s, 'unit'='1h')", 1)
    assert [1] == sensor.hourly("time_in_state(s, 'value'='1000')", 1)


def test_a_value_from_before_the_range_holds_through_empty_windows_until_its_gap_ends(sensor):
    sensor.reports({-HOUR // 2: 4, 5 * HOUR + 45 * MINUTE: 8})
    assert [4, 4, 4, None, None, 8] == sensor.hourly("time_weighted_avg(s, 'max_gap'='3h')", 6)
    assert [4, 4, 2, None, None, 2] == sensor.hourly("time_weighted_sum(s, 'max_gap'='3h', 'unit'='1h')", 6)
    assert [0, 0, 0, None, None, 15] == sensor.hourly("time_in_state(s, 'value'='8', 'max_gap'='3h', 'unit'='1m')", 6)
    assert [0, 0, 0, None, None, 0] == sensor.hourly("increase(s, 'max_gap'='3h')", 6)
    assert [0, 0, 0, 0, 0, 4] == sensor.hourly("increase(s)", 6)


def test_no_value_holds_beyond_the_present(sensor):
    now = time_ns() // 1_000_000
    sensor.reports({now - HOUR: 5, now + HOUR: 9})
    assert [pytest.approx(60, abs=5)] == sensor.ask("time_in_state(s, 'value'='5', 'unit'='1m')")
    assert [0] == sensor.ask("increase(s)")
    assert [5, None, None] == sensor.ask("time_weighted_avg(s)", f"GROUP BY ([{now - HOUR}, {now + 5 * HOUR}), 2h)")


def test_a_bound_decides_about_its_point_and_adds_no_time(sensor):
    sensor.reports({0: 1, HOUR: 3, 2 * HOUR: 7})
    for where, rise in ((f">= {HOUR} AND time < {2 * HOUR}", 2), (f"> {HOUR} AND time <= {2 * HOUR}", 4)):
        assert [3_600] == sensor.ask("time_in_state(s, 'value'='3')", f"WHERE time {where}")
        assert [rise] == sensor.ask("increase(s)", f"WHERE time {where}")
    assert [3] == sensor.ask("time_weighted_avg(s)", f"WHERE time BETWEEN {HOUR} AND {2 * HOUR}")
    assert [None] == sensor.ask("time_weighted_avg(s)", "WHERE time > 5 AND time < 3")
    left_open = f"GROUP BY ((0, {2 * HOUR}], 1h)"
    assert ([1, 3], [2, 4]) == (sensor.ask("time_weighted_avg(s)", left_open), sensor.ask("increase(s)", left_open))


def test_days_and_months_have_their_local_length(sensor):
    sensor.reports({1_709_000_000_000: True}, "BOOLEAN")
    hours = "time_in_state(s, 'value'='true', 'unit'='1h', 'max_gap'='1y')"
    assert [24, 23, 24] == sensor.ask(hours, "GROUP BY ([2024-03-30, 2024-04-02), 1d)")
    assert [31 * 24 - 1, 30 * 24] == sensor.ask(hours, "GROUP BY ([2024-03-01, 2024-05-01), 1mo)")


def test_states_of_any_type_and_expressions_of_one_series(db, sensor):
    sensor.reports({0: 70, 10 * MINUTE: 95, 25 * MINUTE: 60})
    assert [900] == sensor.hourly("time_in_state(s > 80, 'value'='true')", 1)
    assert [15 * 15] == sensor.hourly("time_weighted_sum(CASE WHEN s > 80 THEN s - 80 ELSE 0 END, 'unit'='1m')", 1)
    db.execute(f"INSERT INTO {sensor.path}(time, mode) VALUES (0, 'run'), ({MINUTE}, 'runs'), ({HOUR - SECOND}, 'run')")
    assert [61] == sensor.hourly("time_in_state(mode, 'value'='run')", 1)


def test_they_go_with_other_aggregates_and_clauses(db, sensor, database):
    sensor.reports({0: 2, 90 * MINUTE: 6})
    items = "max_value(s), time_weighted_avg(s, 'max_gap'='2h') * 2, mode(s)"
    query = f"SELECT {items} FROM {sensor.path} GROUP BY ([0, {5 * HOUR}), 1h)"
    assert [(2, 4, 2), (6, 8, 6), (None, 12, None)] == [row[1:] for row in rows(db, f"{query} LIMIT 3")]
    assert [8] == [row[2] for row in rows(db, f"{query} HAVING increase(s) > 0")]
    assert [-1, 12] == [row[2] for row in rows(db, f"{query} FILL(-1) ORDER BY TIME DESC LIMIT 2")]
    db.execute(f"SELECT time_weighted_avg(s) INTO {database}.out(s) FROM {sensor.path} GROUP BY ([0, {3 * HOUR}), 1h)")
    assert [2, 4, 6] == [row[1] for row in rows(db, f"SELECT s FROM {database}.out")]


@pytest.mark.parametrize(
    ("call", "clauses", "reason"),
    [
        ("time_weighted_avg(s)", "WHERE s > 1", "would seem to hold on"),
        ("time_weighted_avg(s)", "WHERE time < 5 OR time > 9", "one range of time"),
        ("time_weighted_avg(s)", "WHERE time != 5", "one range of time"),
        ("time_weighted_avg(s)", "WHERE time % 2 = 0", "one range of time"),
        ("time_weighted_avg(s)", "GROUP BY LEVEL = 1", "each series holds its own value"),
        ("time_in_state(s, 'value'='1')", "GROUP BY TAGS(hall)", "each series holds its own value"),
        ("increase(s)", "GROUP BY SESSION(1h)", "needs windows of time"),
        ("count(s)", "GROUP BY COUNT(s, 2) HAVING increase(s) > 0", "needs windows of time"),
        ("time_weighted_sum(s * t)", "", "has 2 series, but needs one"),
        ("time_weighted_sum(diff(s))", "", "depends on other points"),
        ("increase(s, 'restarts'='never')", "", "true or false"),
        ("time_weighted_avg(t)", "", "needs numbers, not TEXT"),
        ("time_weighted_avg(s, 'unit'='1h')", "", "has no option 'unit'"),
        (f"increase(s, {LINEAR})", "", "has no option 'method'"),
        ("time_weighted_avg(s, 'method'='cubic')", "", "previous or linear"),
        ("time_weighted_avg(s, 'max_gap'='60')", "", "needs a duration"),
        ("time_weighted_avg(s, 'max_gap'='1.5h')", "", "needs a duration"),
        ("time_weighted_avg(s, 'max_gap'='0s')", "", "needs a duration"),
        ("time_weighted_avg(s, 'max_gap'='5us')", "", "times count in ms"),
        ("time_in_state(s)", "", "as 'value'"),
        ("time_in_state(s, 'value'='run')", "", "a value of the type DOUBLE as 'value', not 'run'"),
        ("integral(s)", "", "use time_weighted_sum\\(s, 'method'='linear'\\)"),
    ],
)
def test_what_has_no_clear_meaning_is_refused_with_the_reason(db, sensor, call, clauses, reason):
    db.insert_row(sensor.path, 0, ["s", "t"], [1.0, "text"])
    with pytest.raises(RequestError, match=reason):
        sensor.ask(call, clauses)


# -- faults that other databases have had


def test_a_single_point_has_a_mean_and_the_last_point_of_a_window_counts(sensor):
    sensor.reports({0: 3, HOUR: 6, HOUR + 45 * MINUTE: 18})
    assert [3, 9] == sensor.hourly("time_weighted_avg(s)", 2)
    assert [18] == sensor.ask(f"time_weighted_avg(s, {LINEAR})", f"WHERE time >= {2 * HOUR} AND time < {3 * HOUR}")


def test_lines_reach_the_points_outside_of_the_range_and_never_extend_a_slope(sensor):
    sensor.reports({HOUR: 8, 2 * HOUR: 0, 4 * HOUR: 8})
    assert [None, 4, 2, 6, 8, 8] == sensor.hourly(f"time_weighted_avg(s, {LINEAR})", 6)
    between = f"WHERE time >= {150 * MINUTE} AND time < {3 * HOUR}"
    assert [3] == sensor.ask(f"time_weighted_avg(s, {LINEAR})", between)
    assert [None, 4, 0, None, 8] == sensor.hourly(f"time_weighted_avg(s, {LINEAR}, 'max_gap'='1h')", 5)


def test_a_line_through_zero_cancels_out(sensor):
    sensor.reports({0: -6, 2 * HOUR: 6})
    assert [-3, 3] == sensor.hourly(f"time_weighted_sum(s, {LINEAR}, 'unit'='1h')", 2)


def test_a_rise_is_whole_and_lies_in_the_window_of_its_later_point(sensor):
    base = 2**62
    sensor.reports({5: base, HOUR - 1: base + 3, HOUR: base + 4, HOUR + 9: 2, HOUR + 10: 7, 3 * HOUR: 8}, "INT64")
    assert [3, 1 + 2 + 5, 0, 1] == sensor.hourly("increase(s)", 4)
    with pytest.raises(RequestError, match=rf"{sensor.path}.s: .*CAST\(... AS DOUBLE\)"):
        sensor.hourly("time_weighted_sum(s)", 1)


def test_nan_neither_hides_a_reset_nor_reaches_other_windows(sensor):
    sensor.reports({0: 50, HOUR: math.nan, 2 * HOUR: 2, 3 * HOUR: 5})
    assert "[0.0, nan, nan, 3.0]" == str(sensor.hourly("increase(s)", 4))
    assert "[50.0, nan, 2.0, 5.0]" == str(sensor.hourly("time_weighted_avg(s)", 4))


def test_the_ends_of_time_do_not_overflow(sensor):
    sensor.reports({-(2**63): 1, 0: 5})
    assert [6] == sensor.ask(f"time_weighted_sum(s, {LINEAR}, 'unit'='1d')")
    assert [4] == sensor.ask("increase(s)")


# -- properties

END = 600
CALLS = (
    WeightedCall("time_weighted_sum", "*", 25, unit=1),
    WeightedCall("time_weighted_sum", "*", 40, is_linear=True, unit=1),
    WeightedCall("time_in_state", "*", 25, unit=1, state=3),
    WeightedCall("increase", "*", 30),
    WeightedCall("increase", "a", bad_value=0),
    WeightedCall("time_weighted_sum", "a", 40, is_linear=True, unit=1, bad_value=0),
    WeightedCall("time_weighted_avg", "*", 40, is_linear=True),
)
ADDITIVE = CALLS[:-1]


@pytest.fixture(scope="module")
def sessions(trio):
    with ExitStack() as stack:
        yield [stack.enter_context(InternalSession([node.client_address])) for node in trio]


@pytest.fixture(scope="module")
def fleet(sessions):
    """The sorted points by series. The database is spread, and has overlapping files, late points and a DELETE."""
    session, random, points = sessions[0], Random(3), {}
    session.execute("CREATE DATABASE root.weighted WITH DATA_REGION_GROUP_NUM=3")
    for turn in range(3):
        written = []
        for number in range(20):
            for time in random.sample(range(-50, END + 50), 1 + number):
                names = ["a", "b"] if number % 2 else [random.choice("ab")]
                values = [float(random.choice((-200, -1, 0, 0, 0, 3, 19, 20))) for _ in names]
                written.append((f"root.weighted.d{number:02}", time, names, values))
                for name, value in zip(names, values, strict=True):
                    points.setdefault(f"{written[-1][0]}.{name}", {})[time] = value
        session.insert_rows(written)
        if turn < 2:
            session.execute("FLUSH root.weighted")
    session.execute("DELETE FROM root.weighted.*.a WHERE time >= 200 AND time < 260")
    return {
        path: sorted(point for point in own.items() if not (path.endswith("a") and 200 <= point[0] < 260))
        for path, own in points.items()
    }


def results(session, call, clauses):
    """The results of all windows, by series."""
    if call.measurement != "*":
        by_series = {}
        for *_, device, value in rows(session, f"SELECT {call} FROM root.weighted.* {clauses} ALIGN BY DEVICE"):
            by_series.setdefault(f"{device}.{call.measurement}", []).append(value)
        return by_series
    with session.query(f"SELECT {call} FROM root.weighted.* {clauses}") as result:
        names, found = list(result.columns), list(result)
    paths = [name.partition("(")[2].partition(",")[0] for name in names if "(" in name]
    return {path: [row[at] for row in found] for at, path in enumerate(paths, -len(paths))}


def read_by(call, fleet):
    return {path: points for path, points in fleet.items() if call.measurement in ("*", path[-1])}


@pytest.fixture(params=["large pages", "small pages"])
def pages(request, monkeypatch):
    if request.param == "small pages":
        monkeypatch.setattr(device_scans, "PAGE_CELLS", 100)
        monkeypatch.setattr(weighted, "BATCH_CELLS", 200)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))])
def test_the_results_of_adjacent_windows_add_up_to_that_of_the_whole_range(sessions, fleet, pages, seed):
    random = Random(seed)
    for call in ADDITIVE:
        start, end = random.randrange(-80, 200), random.randrange(300, END + 100)
        where, bounds = random.choice([(">= {} AND time < {}", "[{}, {})"), ("> {} AND time <= {}", "({}, {}]")])
        whole = results(random.choice(sessions), call, f"WHERE time {where.format(start, end)}")
        windows = f"GROUP BY ({bounds.format(start, end)}, {random.choice([7, 25, 111])}ms)"
        for path, parts in results(random.choice(sessions), call, windows).items():
            known = [part for part in parts if part is not None]
            assert agree(whole[path][0], sum(known) if known else None), (str(call), path, windows)
        assert read_by(call, fleet).keys() == whole.keys()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))])
def test_any_windows_at_any_node_agree_with_the_oracle(sessions, fleet, pages, seed):
    random = Random(seed)
    for call in CALLS:
        start, length, step = random.randrange(-80, 200), random.randint(1, 90), random.randint(20, 60)
        windows = [Stretch.half_open(at, min(at + length, END)) for at in range(start, END, step)]
        found = results(random.choice(sessions), call, f"GROUP BY ([{start}, {END}), {length}ms, {step}ms)")
        for path, points in read_by(call, fleet).items():
            expected = [call.result(points, window) for window in windows]
            assert pytest.approx(expected) == found[path], (str(call), path, start, length, step)
