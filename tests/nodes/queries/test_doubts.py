"""A statement whose result is probably wrong is refused for our own clients, and gets a warning for all others."""

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError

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
        assert f"warning: {refusal}" == self._short(self.unguarded.warning)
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
    for device in "ab":
        plant.rows(f"ALTER TIMESERIES DB.{device}.v ADD TAGS hall=north")
    refusal, _ = plant.doubt("SELECT count(v) FROM DB.* WHERE v > 20 GROUP BY LEVEL=1")
    assert "replace GROUP BY LEVEL by GROUP BY TAGS" in refusal
    assert [("north", 3)] == plant.rows("SELECT count(v) FROM DB.* WHERE v > 20 GROUP BY TAGS(hall)")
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
@pytest.mark.parametrize("where", ["", "WHERE time >= 0"])
def test_a_held_value_in_a_range_without_an_end(plant, call, where):
    plant.write("d.kw", {8 * HOUR_MS: 10, 9 * HOUR_MS: 50})
    refusal, rows = plant.doubt(f"SELECT {call} FROM DB.d {where}")
    assert "time <= now()" in refusal
    assert rows == plant.rows(f"SELECT {call} FROM DB.d WHERE time <= now()")
    assert plant.rows(f"SELECT {call} FROM DB.d WHERE time <= {9 * HOUR_MS}") in ([(10,)], [(3_600,)])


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
    refusal, rows = plant.doubt("SELECT increase(s) FROM DB.d")
    remedy = "increase(CASE WHEN s > 0 THEN s END, 'restarts'='false')"
    assert remedy in refusal
    assert [(4,)] == plant.rows(f"SELECT {remedy} FROM DB.d")
    assert "'restarts'='true'" in refusal
    assert rows == plant.rows("SELECT increase(s, 'restarts'='true') FROM DB.d")


def test_a_fall_and_its_rebound_in_different_windows_write_nothing(plant):
    plant.write("d.s", {0: 5000, 10: 0, 20: 5002})
    assert "bad readings" in plant.refusal("SELECT increase(s) INTO DB.out(s) FROM DB.d GROUP BY ([0, 30), 10ms)")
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
        ([-10, -20, -30, -40, -50, -5], "-increase(-s)", "-increase(-s)", -45),
    ],
)
def test_steps_below_zero(plant, readings, remedy, call, total):
    plant.write("d.s", dict(enumerate(readings)))
    assert remedy in plant.doubt("SELECT increase(s) FROM DB.d")[0]
    assert [(total,)] == plant.rows(f"SELECT {call} FROM DB.d")


@pytest.mark.parametrize("order", ["time DESC", "avg(v)", "device, time DESC ALIGN BY DEVICE"])
def test_fill_from_later_times(plant, order):
    plant.write("d.v", {0: 1, 8: 8})
    filled = "SELECT avg(v) {} FROM DB.d GROUP BY ([0, 16), 4ms) FILL(previous) {}".format
    refusal, _ = plant.doubt(filled("", f"ORDER BY {order}"))
    assert "ORDER BY time ASC" in refusal
    assert [(0, 1), (4, 1), (8, 8), (12, 8)] == plant.rows(filled("", "ORDER BY time ASC"))
    assert "SELECT INTO" in refusal
    plant.rows(filled("INTO DB.filled(v)", ""))
    assert [(12, 8), (8, 8), (4, 1), (0, 1)] == plant.rows("SELECT v FROM DB.filled ORDER BY time DESC")


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT v FROM DB.d FILL(previous) ORDER BY device DESC ALIGN BY DEVICE",
        "SELECT v FROM DB.d FILL(previous) ORDER BY time, v DESC",
        "SELECT v FROM DB.d FILL(linear) ORDER BY time DESC",
        "SELECT avg(v) FROM DB.d FILL(previous) ORDER BY avg(v) ALIGN BY DEVICE",
    ],
)
def test_other_orders_of_fill_pass(plant, statement):
    plant.write("d.v", {0: 1})
    assert (1, None) == (len(plant.rows(statement)), plant.guarded.warning)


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
