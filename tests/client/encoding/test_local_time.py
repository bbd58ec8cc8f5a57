"""Times without an offset are in the session's zone, however they are written and wherever they are shown."""

from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.client.dbapi import connect
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.given_times import read_single_times
from iotdb_cluster.client.tables.local_times import place_local_times, utc_times
from iotdb_cluster.sql.times import timestamp_of
from iotdb_cluster.types.precision import Precision
from tests.nodes.rig import RunningNode

BERLIN = ZoneInfo("Europe/Berlin")
NOON = datetime(2024, 7, 1, 12)  # noqa: DTZ001
NOON_MS = 1_719_828_000_000
"""Noon in Berlin, at +02:00."""

local_times = st.datetimes(datetime(1900, 1, 1), datetime(2100, 1, 1))  # noqa: DTZ001
near_changes = st.builds(
    lambda day, minutes: day + timedelta(minutes=minutes),
    st.sampled_from([datetime(2024, 3, 31), datetime(2024, 10, 27), datetime(1995, 10, 29)]),  # noqa: DTZ001
    st.integers(min_value=-60, max_value=60 * 25),
)


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe", "Asia/Kolkata"])
@given(times=st.lists(local_times | near_changes, max_size=20))
def test_columns_and_statements_read_local_times_alike(zone, times):
    texts = [at.isoformat(timespec="milliseconds") for at in times]
    local_ms = np.array([np.datetime64(text, "ms") for text in texts], "datetime64[ms]").astype(np.int64)
    assert [timestamp_of(text, ZoneInfo(zone)) for text in texts] == utc_times(local_ms, ZoneInfo(zone))[0].tolist()


def test_one_rule_for_all_that_a_session_takes_and_gives(node: RunningNode):
    with Session([node.client_address], time_zone="Europe/Berlin") as session:
        session.execute("INSERT INTO root.noon.sql(timestamp, s) VALUES(2024-07-01 12:00, 1)")
        session.insert_row("root.noon.row", NOON, ["s"], [1])
        session.insert_rows([("root.noon.rows", NOON, ["s"], [1])])
        session.insert_tablet("root.noon.frame", pd.DataFrame({"s": [1]}, index=[NOON]))
        session.insert_tablet(
            "root.noon.utc", pd.DataFrame({"s": [1]}, index=[pd.Timestamp(NOON_MS, unit="ms", tz="UTC")])
        )
        session.insert_tablet("root.noon.arrow", pa.table({"Time": [NOON], "s": [1]}))
        with connect([node.client_address], time_zone="Europe/Berlin") as connection:
            connection.cursor().execute("INSERT INTO root.noon.dbapi(timestamp, s) VALUES(?, ?)", (NOON, 1))
        result = session.query("SELECT ** FROM root.noon WHERE time >= 2024-07-01T12:00 AND time < 2024-07-02")
        assert 7 == len(result.columns)
        frame = result.to_pandas()
        assert [pd.Timestamp("2024-07-01 12:00", tz=BERLIN)] == list(frame.index)
        assert "2024-07-01T12:00:00+02:00" == frame.index[0].isoformat()


def test_an_hour_that_comes_twice_is_two_hours_in_a_table_in_the_order_of_time(node: RunningNode):
    local = pd.to_datetime([f"2024-10-27 {text}" for text in ("01:30", "02:30", "02:30", "03:30")])
    hours = [pd.Timestamp("2024-10-26 23:30", tz="UTC") + pd.Timedelta(hours=number) for number in range(4)]
    frame = pd.DataFrame({"s": range(4)}, index=local)
    two = pd.concat({"a": frame, "b": frame}, names=["device"])
    with Session([node.client_address], time_zone="Europe/Berlin") as session:
        session.insert_tablet("root.twice.frame", frame)
        session.insert_tablet("root.twice.columns", ["s"], ["INT64"], local, [range(4)])
        session.insert_table(two, prefix="root.twice.by_device")
        session.insert_table(two.swaplevel().sort_index(kind="stable"), prefix="root.twice.by_time")
        names = pa.array(["a"] * 4, pa.string_view())
        session.insert_table({"time": local, "device": names, "s": range(4)}, prefix="root.twice.arrow")
        for device in ("frame", "columns", "by_device.a", "by_device.b", "by_time.a", "by_time.b", "arrow.a"):
            assert hours == list(session.query(f"SELECT s FROM root.twice.{device}").to_pandas().index), device
        session.insert_tablet("root.twice.newest_first", frame[::-1])
        assert hours == list(session.query("SELECT s FROM root.twice.newest_first").to_pandas().index)


def test_rows_with_equal_times_are_not_taken_for_two_hours():
    texts = ("01:50", "02:00", "02:00", "02:30", "02:30", "03:10")
    local = np.array([f"2024-10-27T{text}" for text in texts], "datetime64[ms]").astype(np.int64)
    hours = place_local_times(local, BERLIN, Precision.MS)[0] - local
    assert [-2] * 5 + [-1] == (hours // 3_600_000).tolist()


def autumn(clocks: str):
    return np.array([f"2024-10-27T{clock}" for clock in clocks.split()], "datetime64[ms]")


def hours_of(times, local) -> str:
    """A digit for each row: 1 for summer time, and 2 for winter time."""
    return "".join(map(str, (times - local.astype(np.int64)) // 3_600_000 + 3))


@pytest.mark.parametrize(
    ("clocks", "in_table", "in_list", "warns"),
    [
        ("02:10 02:11 02:09 02:12 02:13", "11222", "11111", True),
        ("02:13 02:12 02:09 02:11 02:10", "22211", "11111", True),
        ("02:10 02:09 02:59 02:00 02:01 02:02", "111222", "111222", True),
        ("02:49 02:50 02:10 02:51", "1122", "1111", True),
        ("02:30 02:30", "12", "11", True),
        ("01:59 02:00 02:00", "112", "111", True),
        ("02:30 02:00", "11", "11", True),
        ("02:58 02:59 02:00", "112", "112", False),
        ("02:00 02:59 02:58", "211", "211", False),
        ("02:59 02:00", "12", "12", False),
        ("02:10 02:50", "11", "11", True),
        ("02:11 02:10", "11", "11", True),
        ("02:00 02:30 03:00 03:30", "2222", "2222", True),
        ("03:30 03:00 02:30", "222", "222", True),
        ("02:10 02:20 09:00", "112", "112", True),
        ("01:30 02:00 02:30", "111", "111", False),
        ("02:30", "1", "1", False),
        ("02:30 08:30", "12", "12", False),
        ("00:10 02:10 02:50 06:00", "1112", "1112", False),
        ("02:00 02:30 02:00 02:30", "1122", "1122", False),
        ("02:01 02:30 02:02 02:31", "1122", "1122", False),
        ("01:10 02:10 02:09 03:10", "1122", "1122", False),
        ("03:30 02:30 02:30 01:30", "2211", "2211", False),
    ],
)
def test_the_repeated_hour_is_right_or_gets_a_warning(clocks, in_table, in_list, warns):
    local = autumn(clocks)
    times, changes = place_local_times(local.astype(np.int64), BERLIN, Precision.MS)
    assert (in_table, warns) == (hours_of(times, local), changes.is_guessed)
    listed = read_single_times(local.tolist(), BERLIN, Precision.MS)
    assert (in_list, warns) == (hours_of(listed.values, local), listed.clock_changes.is_guessed)


def test_only_the_steps_within_a_device_tell_the_direction_of_a_table():
    local, devices = autumn("02:59 02:00 02:59 02:00 01:59"), np.array([0, 0, 1, 1, 2])
    times, changes = place_local_times(local.astype(np.int64), BERLIN, Precision.MS, lambda: devices)
    assert ("12121", False) == (hours_of(times, local), changes.is_guessed)


def test_a_statement_changes_the_zone_also_after_a_change_of_nodes(node: RunningNode):
    with Session([node.client_address], time_zone="UTC") as session:
        session.execute("SET TIME_ZONE = 'Europe/Berlin'")
        assert "Europe/Berlin" == session.time_zone
        session.drop()
        assert "Europe/Berlin" == session.get_time_zone()


def test_the_mean_of_each_day_is_that_of_the_local_day(node: RunningNode):
    hours = pd.date_range("2024-03-30", "2024-04-02", freq="h", inclusive="left", tz=BERLIN)
    frame = pd.DataFrame({"s": range(len(hours))}, index=hours)
    with Session([node.client_address], time_zone="Europe/Berlin") as session:
        session.insert_tablet("root.days.d", frame)
        for _ in range(2):
            found = session.query("SELECT count(s), avg(s) FROM root.days.d GROUP BY([2024-03-30, 2024-04-02), 1d)")
            wanted = frame["s"].resample("D").agg(["count", "mean"])
            assert wanted.to_numpy().tolist() == found.to_pandas().to_numpy().tolist()
            session.execute("FLUSH root.days")
        second = "SELECT count(s) FROM root.days.d GROUP BY([2024-03-30, 2024-04-02), 1d) LIMIT 1 OFFSET 1"
        assert [23] == [count for _, count in session.query(second)]
        session.set_time_zone("+01:00")
        found = session.query("SELECT count(s) FROM root.days.d GROUP BY([2024-03-30, 2024-04-02), 1d)")
        assert [24, 24, 23] == [count for _, count in found]
