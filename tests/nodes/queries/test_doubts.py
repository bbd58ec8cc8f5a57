"""A statement whose result is probably wrong is refused for our own clients, and gets a warning for all others."""

import time

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError
from tests.random_sql.weighted_oracle import Stretch, WeightedCall

HOUR_MS = 3_600_000


class Plant:
    """A database with a guarded and an unguarded session. Statements and messages call the database DB."""

    def __init__(self, guarded, unguarded, database):
        self.guarded, self.unguarded, self.database = guarded, unguarded, database

    def write(self, series, points):
        device, name = f"{self.database}.{series}".rsplit(".", 1)
        self.guarded.insert_rows([(device, time, [name], [float(value)]) for time, value in points.items()])

    def rows(self, statement, session=None):
        result = (session or self.guarded).execute(statement.replace("DB", self.database))
        return [tuple(map(self._short, row)) for row in result or ()]

    def refusal(self, statement):
        with pytest.raises(StatusError) as refused:
            self.rows(statement)
        return self._short(refused.value.message)

    def doubt(self, statement):
        """Return the refusal of a query, which must be the warning of the unguarded session, and that one's rows."""
        refusal, rows = self.refusal(statement), self.rows(statement, self.unguarded)
        assert self._short(self.unguarded.warning).startswith(f"warning: {refusal}")
        return refusal, rows

    def _short(self, cell):
        return cell.replace(self.database, "DB") if isinstance(cell, str) else cell


@pytest.fixture(params=["current", "2020"])
def plant(node, new_name, request):
    """No dialect turns the refusals off."""
    with (
        Session([node.client_address], dialect=request.param) as guarded,
        InternalSession([node.client_address], dialect=request.param) as unguarded,
    ):
        yield Plant(guarded, unguarded, new_name())


def test_a_condition_that_all_devices_must_meet(plant):
    plant.write("a.v", {1: 21, 2: 22, 3: 23})
    plant.write("b.v", {3: 30, 4: 5, 5: 31})
    refusal, rows = plant.doubt("SELECT count(v) FROM DB.* WHERE v > 20")
    assert [(1, 1)] == rows
    assert " BY DEVICE" in refusal
    assert [("DB.a", 3), ("DB.b", 2)] == plant.rows("SELECT count(v) FROM DB.* WHERE v > 20 ALIGN BY DEVICE")
    assert "each full path with AND" in refusal
    assert rows == plant.rows("SELECT count(v) FROM DB.* WHERE DB.a.v > 20 AND DB.b.v > 20")


def test_a_condition_on_merged_devices(plant):
    plant.write("a.v", {1: 21, 2: 22})
    plant.write("b.v", {3: 30, 4: 5})
    for session in (plant.guarded, plant.unguarded):
        assert [(3,)] == plant.rows("SELECT count(v) FROM DB.* WHERE v > 20 GROUP BY LEVEL=1", session)
        assert session.warning is None
    refusal, _ = plant.doubt("SELECT count(v) FROM DB.* WHERE v > 20 GROUP BY SESSION(9ms), LEVEL=1")
    assert "replace GROUP BY LEVEL by" in refusal
    sessions = plant.rows("SELECT count(v) FROM DB.* WHERE v > 20 GROUP BY SESSION(9ms) ALIGN BY DEVICE")
    assert [(1, "DB.a", 2), (3, "DB.b", 1)] == sessions
    refusal, _ = plant.doubt("SELECT count(v) FROM DB.* GROUP BY LEVEL=2 HAVING max_value(v) > 25")
    assert "query it alone" in refusal
    assert [(2,)] == plant.rows("SELECT count(v) FROM DB.b GROUP BY LEVEL=2 HAVING max_value(v) > 25")


@pytest.mark.parametrize("plant", ["2020"], indirect=True)
def test_a_full_path_with_a_wildcard_in_the_condition_of_each_device(plant):
    plant.write("a.v", {1: 21, 2: 22})
    plant.write("b.v", {3: 30, 4: 5})
    count = "SELECT count(v) FROM DB.* WHERE {} > 20 ALIGN BY DEVICE".format
    assert "write only the name of its measurement" in plant.doubt(count("DB.*.v"))[0]
    assert [("DB.a", 2), ("DB.b", 1)] == plant.rows(count("v"))


def test_a_product_of_the_series_of_different_devices(plant):
    for series, value in {"a.volts": 2, "a.amps": 3, "b.volts": 5, "b.amps": 7}.items():
        plant.write(series, {1: value})
    refusal, (row,) = plant.doubt("SELECT sum(volts * amps) FROM DB.*")
    assert [6, 14, 15, 35] == sorted(row)
    assert " BY DEVICE. To combine two devices, name both" in refusal
    assert [("DB.a", 6), ("DB.b", 35)] == plant.rows("SELECT sum(volts * amps) FROM DB.* ALIGN BY DEVICE")
    assert [(14,)] == plant.rows("SELECT sum(a.volts * b.amps) FROM DB")


def test_a_continuous_query_that_mixes_devices_is_not_created(plant):
    plant.write("a.v", {1: 21})
    plant.write("b.v", {2: 22})
    name = plant.database.removeprefix("root.")
    create = f"CREATE CQ {name} BEGIN SELECT count(v) INTO DB_hot.::(::) FROM DB.* WHERE v > 20 GROUP BY(1d) {{}} END"
    assert "ALIGN BY DEVICE" in plant.refusal(create.format(""))
    plant.rows(create.format("ALIGN BY DEVICE"))
    plant.rows(f"DROP CQ {name}")


@pytest.mark.parametrize("call", ["time_weighted_sum(kw, 'unit'='1h')", "time_in_state(kw > 0, 'value'='true')"])
def test_a_held_value_needs_a_time_range(plant, call):
    plant.write("d.kw", {8 * HOUR_MS: 10, 9 * HOUR_MS: 50})
    refusal, rows = plant.doubt(f"SELECT {call} FROM DB.d")
    assert "which max_time returns" in refusal
    ((last,),) = plant.rows("SELECT max_time(kw) FROM DB.d")
    assert plant.rows(f"SELECT {call} FROM DB.d WHERE time <= {last}") in ([(10,)], [(3_600,)])
    assert "time <= now()" in refusal
    assert rows == plant.rows(f"SELECT {call} FROM DB.d WHERE time <= now()")


def test_a_range_with_a_lower_bound_ends_at_the_present(plant):
    plant.write("d.kw", {time.time_ns() // 1_000_000 - 2 * HOUR_MS: 10})
    energy = plant.rows("SELECT time_weighted_sum(kw, 'unit'='1h') FROM DB.d WHERE time >= now() - 1d")
    assert ([(pytest.approx(20, abs=0.5),)], None) == (energy, plant.guarded.warning)


def test_windows_and_counters_need_no_end(plant):
    plant.write("d.kw", {0: 10, 5: 50})
    assert [(0, 30)] == plant.rows("SELECT time_weighted_avg(kw) FROM DB.d GROUP BY ([0, 10), 10ms)")
    assert [(40,)] == plant.rows("SELECT increase(kw) FROM DB.d")
    assert plant.guarded.warning is None


@pytest.mark.parametrize(
    "readings",
    [
        [5000, 5001, 0, 5003, 5004],
        [5000, 5001, 0, 0, 2100, 5003, 5004],
        [5000, 5001, 3000, 5003, 5004],
        [5000, 5001, 90_000, 5003, 5004],
        [0, 5000, 1700, 0, 5003, 5004, 0],
    ],
)
def test_bad_readings_of_a_meter_that_never_restarts(plant, readings):
    plant.write("d.s", dict(enumerate(readings)))
    refusal, _ = plant.doubt("SELECT increase(s) FROM DB.d")
    remedy = "increase(CASE WHEN s > 0 THEN s END, 'restarts'='false')"
    assert remedy in refusal
    assert [(4,)] == plant.rows(f"SELECT {remedy} FROM DB.d")
    assert "'restarts'='true'" in refusal
    counted = WeightedCall("increase", "s", accepts_restarts=True).result([*enumerate(readings)], Stretch(0, 9, 0, 9))
    assert [(counted,)] == plant.rows("SELECT increase(s, 'restarts'='true') FROM DB.d")


@pytest.mark.parametrize("bounds", ["time > 30", "time > 10 AND time <= 20", "time >= 40 AND time < 50"])
def test_a_wrong_zero_is_refused_at_the_edge_of_the_range(plant, bounds):
    plant.write("d.s", {0: 5200, 10: 5201, 20: 0, 30: 0, 40: 5204, 50: 5205})
    refusal, ((rise,),) = plant.doubt(f"SELECT increase(s) FROM DB.d WHERE {bounds}")
    assert "bad reading" in refusal
    assert rise <= 1
    assert [(1,)] == plant.rows("SELECT increase(s) FROM DB.d WHERE time > 40")


@pytest.mark.parametrize(
    ("readings", "total"),
    [([0, 4.2, 4.5, 0, 0.3], 4.8), ([0, 0.3, 0, 0, 4.2], 4.5), ([0, 30, 0, 0, 0, 2, 9, 31, 0], 61)],
)
def test_a_daily_counter_may_have_large_steps(plant, readings, total):
    plant.write("d.s", dict(enumerate(readings)))
    assert [(pytest.approx(total),)] == plant.rows("SELECT increase(s) FROM DB.d")


def test_a_fall_and_its_rebound_in_different_windows_write_nothing(plant):
    plant.write("d.s", {0: 5000, 10: 0, 20: 5002})
    assert "bad reading" in plant.refusal("SELECT increase(s) INTO DB.out(s) FROM DB.d GROUP BY ([0, 30), 10ms)")
    assert [(0,)] == plant.rows("COUNT TIMESERIES DB.out.s")
    assert [(0, 0)] == plant.rows("SELECT increase(s) FROM DB.d GROUP BY ([0, 10), 10ms)")


def test_a_counter_that_restarts_every_day_is_not_refused(plant):
    plant.write("d.s", dict(enumerate([*range(0, 700, 100), *range(0, 70, 10), *range(30, 900, 100)])))
    assert [(600 + 60 + 830,)] == plant.rows("SELECT increase(s) FROM DB.d")
    assert "assumed a restart" in plant.guarded.warning


@pytest.mark.parametrize(
    ("readings", "remedy", "call", "total"),
    [
        ([700, -9999, 710], "CASE WHEN s >= 0 THEN s END", "increase(CASE WHEN s >= 0 THEN s END)", 10),
        ([700, -300], "'restarts'='false'", "increase(s, 'restarts'='false')", -1000),
        ([700, -300], "'restarts'='true'", "increase(s, 'restarts'='true')", 0),
        ([-10, -20, -30, -40, -50, -5], "-increase(-s, 'restarts'='true')", "-increase(-s, 'restarts'='true')", -45),
        ([-50, -20, 10, 40], "'restarts'='false'", "increase(s, 'restarts'='false')", 90),
    ],
)
def test_steps_below_zero(plant, readings, remedy, call, total):
    plant.write("d.s", dict(enumerate(readings)))
    assert remedy in plant.doubt("SELECT increase(s) FROM DB.d")[0]
    assert [(total,)] == plant.rows(f"SELECT {call} FROM DB.d")


@pytest.mark.parametrize(
    ("order", "expected"),
    [
        ("time DESC", [(12, 8), (8, 8), (4, 1), (0, 1)]),
        ("avg(v) DESC, time DESC LIMIT 3", [(12, 8), (8, 8), (4, 1)]),
        ("device, time DESC LIMIT 2 OFFSET 1 ALIGN BY DEVICE", [(8, 8), (4, 1)]),
    ],
)
def test_fill_comes_before_the_sort(plant, order, expected):
    plant.write("d.v", {0: 1, 8: 8})
    for session in (plant.guarded, plant.unguarded):
        rows = plant.rows(f"SELECT avg(v) FROM DB.d GROUP BY ([0, 16), 4ms) FILL(previous) ORDER BY {order}", session)
        assert (expected, None) == ([(row[0], row[-1]) for row in rows], session.warning)


@pytest.mark.parametrize("fill", ["previous", "previous, 3ms", "previous, 200s"])
def test_the_newest_rows_are_filled_from_older_ones(plant, fill):
    plant.write("d.a", dict.fromkeys([*range(1_000), 150_000, 150_002, 150_004], 1))
    plant.write("d.b", {1: 5, 150_003: 7})
    plant.write("d.c", {150_002: 9})
    query = f"SELECT a, b, c FROM DB.d FILL({fill})"
    newest_first = plant.rows(query)[::-1]
    assert newest_first == plant.rows(f"{query} ORDER BY time DESC")
    for offset, limit in ((0, 1), (1, 2), (2, 5_000)):
        expected = newest_first[offset : offset + limit]
        assert expected == plant.rows(f"{query} ORDER BY time DESC LIMIT {limit} OFFSET {offset}")


def test_many_devices_are_filled_before_the_sort(plant):
    for time_ms, names in ((1, ["a", "b"]), (2, ["a"])):
        rows = [(f"{plant.database}.d{number}", time_ms, names, [1.5] * len(names)) for number in range(70)]
        plant.guarded.insert_rows(rows)
    rows = plant.rows("SELECT a, b FROM DB.* FILL(previous) ORDER BY device, time DESC ALIGN BY DEVICE")
    assert [(2, 1.5), (1, 1.5)] * 70 == [(row[0], row[-1]) for row in rows]


@pytest.mark.parametrize(
    "items", ["time + 1, v INTO DB.out(time, v)", "v INTO DB.out(`Time`)", "v AS `timestamp` INTO DB.out(::)"]
)
@pytest.mark.parametrize("plant", ["current"], indirect=True)
def test_into_cannot_set_the_time(plant, items):
    plant.write("d.v", {7: 1})
    name = plant.database.removeprefix("root.")
    for statement in ("{}", "EXPLAIN CHANGES {}", f"CREATE CQ {name} RESAMPLE EVERY 1h BEGIN {{}} END"):
        assert "cannot be a target" in plant.refusal(statement.format(f"SELECT {items} FROM DB.d"))
    plant.rows("SELECT v INTO DB.out(v) FROM DB.d")
    plant.rows("SELECT v * 2 INTO DB.out(other) FROM DB.d")
    assert [(7, 1, 2)] == plant.rows("SELECT v, other FROM DB.out")


def test_a_tag_that_no_series_has(plant):
    plant.write("a.v", {1: 1})
    plant.write("b.v", {1: 2})
    assert "use GROUP BY LEVEL" in plant.doubt("SELECT sum(v) FROM DB.* GROUP BY TAGS(hal)")[0]
    assert [(3,)] == plant.rows("SELECT sum(v) FROM DB.* GROUP BY LEVEL=1")
    plant.rows("ALTER TIMESERIES DB.b.v ADD TAGS hall=north")
    assert plant.doubt("SELECT sum(v) FROM DB.* GROUP BY TAGS(hal)")[0].endswith("Their tags are: hall")
    assert {("NULL", 1), ("north", 2)} == set(plant.rows("SELECT sum(v) FROM DB.* GROUP BY TAGS(hall)"))


@pytest.mark.parametrize("plant", ["current"], indirect=True)
def test_a_query_of_only_the_time(plant):
    plant.write("d.v", {7: 1})
    assert "select a measurement" in plant.doubt("SELECT time FROM DB.d")[0]
    assert [(7, 1)] == plant.rows("SELECT time, v FROM DB.d")


def test_a_delete_with_swapped_bounds(plant):
    plant.write("d.v", {1: 1, 3: 1})
    assert "swap the bounds" in plant.doubt("DELETE FROM DB.d.v WHERE time > 5 AND time < 2")[0]
    plant.rows("DELETE FROM DB.d.v WHERE time > 3 AND time < 3")
    plant.rows("DELETE FROM DB.d.v WHERE time > 2 AND time < 5")
    assert [(1, 1)] == plant.rows("SELECT v FROM DB.d")


def test_a_misspelt_attribute_of_a_database(plant):
    assert "TLL is no attribute" in plant.refusal("CREATE DATABASE DB WITH TLL=3600000")
    assert [] == [row for row in plant.rows("SHOW DATABASES") if "DB" in row]
    plant.rows("CREATE DATABASE DB")
    assert "TLL is no attribute" in plant.doubt("ALTER DATABASE DB WITH DATA_REGION_GROUP_NUM=1, TLL=5")[0]


def test_a_grant_without_effect(plant):
    user = plant.database.removeprefix("root.") + "_user"
    plant.rows(f"CREATE USER {user} 'a long secret'")
    grant = f"GRANT USER {user} PRIVILEGES {{}} ON {{}}".format
    assert "grant it on root" in plant.refusal(grant("CREATE_USER", "DB"))
    assert "name a path" in plant.refusal(grant("READ_TIMESERIES", "DB.*.v"))
    assert [] == plant.rows(f"LIST USER PRIVILEGES {user}")
    plant.rows(grant("CREATE_USER", "root"))
    plant.rows(grant("READ_TIMESERIES", "DB.**"))
    plant.rows(f"DROP USER {user}")
