"""Loggers with and without summer time, at many intervals and in many zones: mistakes are noticed, and only those.

The client sees a table at once, and the importer sees it in pieces. Both must come to the same result.
"""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from iotdb_cluster.apps.import_export.importer.cells.times import TimeReader
from iotdb_cluster.client.tables import local_times
from iotdb_cluster.client.tables.given_times import read_single_times
from iotdb_cluster.client.tables.local_times import RepeatedHours, offset_at, place_local_times
from iotdb_cluster.client.tables.write_checks import CheckedRows, WriteChoices, check_rows
from iotdb_cluster.collisions.sent_values import SentValues
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision

MINUTE, HOUR = 60_000, 3_600_000
AUTUMNS = {
    "Europe/Berlin": ("2024-10-27 01:00Z", "+01:00"),
    "America/New_York": ("2024-11-03 06:00Z", "-05:00"),
    "America/Santiago": ("2024-04-07 03:00Z", "-04:00"),
    "America/St_Johns": ("2024-11-03 04:30Z", "-03:30"),
}
"""For each zone, a moment at which its clocks go back, and its offset afterwards."""


def around_autumn(zone, step, hours=6):
    """Return timestamps at a fixed interval around the change of the clocks, and the timestamp of that change."""
    change = pd.Timestamp(AUTUMNS[zone][0]).value // 10**6
    return np.arange(change - hours * HOUR, change + hours * HOUR, step), change


@pytest.mark.parametrize(
    ("now_minutes", "is_guessed"), [(-31, False), (-10, False), (-2, False), (15, True), (99, True)]
)
def test_a_collector_may_write_the_first_hour_while_the_second_lies_in_the_future(monkeypatch, now_minutes, is_guessed):
    """The rows are from 02:29 in the first hour. As that time of the second hour approaches, they may be from it."""
    _, change = around_autumn("Europe/Berlin", MINUTE)
    monkeypatch.setattr(local_times, "time_ns", lambda: (change + now_minutes * MINUTE) * 10**6)
    given = [datetime.fromisoformat(f"2024-10-27 02:29:0{second}") for second in range(3)]
    times = read_single_times(given, ZoneInfo("Europe/Berlin"), Precision.MS)
    assert is_guessed == times.clock_changes.is_guessed
    assert is_guessed or [change - 31 * MINUTE + 1_000 * second for second in range(3)] == times.values.tolist()


def clock_of(times, zone):
    return pd.to_datetime(times, unit="ms", utc=True).tz_convert(zone).tz_localize(None).as_unit("ms").asi8


def place(local, zone, devices=None, *, is_descending=False):
    """Convert local times as the client does, and check that the importer agrees if it gets them in pieces."""
    times, changes = place_local_times(local, ZoneInfo(zone), Precision.MS, lambda: devices)
    hours = RepeatedHours(is_descending)

    def read():
        pieces = np.array_split(np.arange(len(local)), min(12, len(local)))
        numbers = np.zeros(len(local), np.int64) if devices is None else devices
        return np.concatenate(
            [hours.utc_times(local[rows], ZoneInfo(zone), Precision.MS, pa.array(numbers[rows])) for rows in pieces]
        )

    imported = read()
    assert times.tolist() == (read() if hours.settle() else imported).tolist()
    assert (changes.not_repeated is None) == (hours.doubts.not_repeated is None)
    assert bool(len(changes.skipped)) == (hours.first_skipped is not None)
    assert changes.is_guessed or not hours.doubts.is_partial
    return times, changes


@pytest.mark.parametrize("zone", AUTUMNS)
@pytest.mark.parametrize("minutes", [1, 7, 10, 30, 60])
@pytest.mark.parametrize("direction", [1, -1])
def test_only_the_logger_without_summer_time_is_reported(zone, minutes, direction):
    times = around_autumn(zone, minutes * MINUTE)[0][::direction]
    placed, changes = place(clock_of(times, zone), zone, is_descending=direction < 0)
    assert (times.tolist(), False, None) == (placed.tolist(), changes.is_guessed, changes.not_repeated)
    winter = AUTUMNS[zone][1]
    late_by = np.random.default_rng(minutes).integers(0, 3_000, len(times))
    _, changes = place(clock_of(times + late_by, winter), zone, is_descending=direction < 0)
    assert winter == offset_at(changes.not_repeated // 1000, ZoneInfo(zone))


def test_one_logger_without_summer_time_is_noticed_among_others():
    times, _ = around_autumn("Europe/Berlin", 10 * MINUTE)
    local = np.column_stack([clock_of(times, zone) for zone in ("Europe/Berlin", "+01:00", "Europe/Berlin")]).ravel()
    assert place(local, "Europe/Berlin", np.arange(len(local)) % 3)[1].not_repeated


@pytest.mark.parametrize("minutes", [90, 120, 180, 360, 1440])
@pytest.mark.parametrize("clock", ["Europe/Berlin", "+01:00"])
def test_sparse_rows_get_no_warning(minutes, clock):
    for phase in range(0, minutes, 15):
        times = around_autumn("Europe/Berlin", minutes * MINUTE, hours=48)[0] + phase * MINUTE
        _, changes = place_local_times(clock_of(times, clock), ZoneInfo("Europe/Berlin"), Precision.MS)
        assert changes.not_repeated is None


def test_events_at_random_times_are_hardly_ever_taken_for_a_logger_without_summer_time():
    random, (_, change) = np.random.default_rng(1), around_autumn("Europe/Berlin", HOUR)
    alarms = 0
    for mean_minutes in [5, 15, 30, 60, 120] * 60:
        times = change - 4 * HOUR + random.exponential(mean_minutes * MINUTE, 100).cumsum().astype(np.int64)
        _, changes = place_local_times(clock_of(times, "Europe/Berlin"), ZoneInfo("Europe/Berlin"), Precision.MS)
        alarms += changes.not_repeated is not None
    assert alarms <= 3


@pytest.mark.parametrize("minutes", [10, 30])
def test_each_part_of_a_night_is_right_or_gets_a_warning(minutes):
    times, _ = around_autumn("Europe/Berlin", minutes * MINUTE, hours=2)
    local = clock_of(times, "Europe/Berlin")
    for first in range(len(times)):
        for end in range(first + 2, len(times) + 1):
            placed, changes = place_local_times(local[first:end], ZoneInfo("Europe/Berlin"), Precision.MS)
            is_right = times[first:end].tolist() == placed.tolist()
            assert is_right or changes.is_guessed, (first, end)
            assert changes.not_repeated is None
            begins_before_the_hour = times[first] < times[0] + HOUR
            assert not (begins_before_the_hour and changes.is_guessed), (first, end)


def test_a_file_that_begins_in_the_second_hour_is_noticed_below_an_unreadable_row():
    reader = TimeReader(ZoneInfo("Europe/Berlin"), "ymd")
    times, _ = reader.read(pa.array(["(local)", "2024-10-27 02:30", "2024-10-27 03:00"]))
    reader.hours.settle()
    assert (30 * MINUTE, True) == (times[2] - times[1], reader.hours.doubts.is_partial)


def test_a_table_that_is_sorted_by_the_clock_is_not_taken_for_a_logger_without_summer_time():
    local = np.sort(clock_of(around_autumn("Europe/Berlin", 10 * MINUTE)[0], "Europe/Berlin"))
    assert place_local_times(local, ZoneInfo("Europe/Berlin"), Precision.MS)[1].not_repeated is None


def test_one_row_of_each_device_gets_no_warning():
    local = clock_of(around_autumn("Europe/Berlin", HOUR)[1] + np.arange(5), "Europe/Berlin")
    assert not place(local, "Europe/Berlin", np.arange(5))[1].is_guessed


@pytest.mark.parametrize(("zone", "day"), [("Africa/Cairo", "2024-04-26"), ("America/Santiago", "2024-09-08")])
def test_daily_rows_get_no_warning_where_the_clocks_skip_midnight(zone, day):
    days = pd.date_range(pd.Timestamp(day) - pd.Timedelta(days=1), periods=3, unit="ms")
    times, changes = place(days.asi8, zone)
    assert [each.date() for each in days] == [datetime.fromtimestamp(at / 1000, ZoneInfo(zone)).date() for at in times]
    assert not len(changes.skipped)
    for rows in (list(days), [days[1]], [days[1], datetime.now(UTC)]):
        assert not len(read_single_times(rows, ZoneInfo(zone), Precision.MS).clock_changes.skipped)
    hours = pd.date_range(days[0], days[-1], freq="h", unit="ms")
    assert 1 == len(place(hours.asi8, zone)[1].skipped)


@pytest.mark.parametrize(
    ("clocks", "advice"),
    [("01:45 02:00 03:00 03:15", "the logger has summer time"), ("01:45 02:00 02:15 02:30", r"time_zone='\+01:00'")],
)
def test_a_fixed_offset_is_advised_only_if_the_rows_do_not_follow_summer_time(clocks, advice):
    zone = ZoneInfo("Europe/Berlin")
    times = read_single_times([datetime.fromisoformat(f"2024-03-31 {at}") for at in clocks.split()], zone, Precision.MS)
    rows = CheckedRows(times, ["root.a.b"], None, lambda rows: SentValues.of_columns([]))
    with pytest.raises(ValueRefused, match=advice):
        check_rows(rows, zone, Precision.MS, WriteChoices())
