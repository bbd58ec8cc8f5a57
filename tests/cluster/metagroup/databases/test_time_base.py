"""The guarded time ignores a jump for a day of running time, and then catches up."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.databases.time_base import DAY_MS, JUMPS_MAX_COUNT, Jump, TimeBase
from iotdb_cluster.errors import ChangeRunning, MalformedInput
from iotdb_cluster.protocol.payloads.reader import read_all

MINUTE_MS, HOUR_MS, YEAR_MS = 60_000, 3_600_000, 365 * DAY_MS
BEGIN_MS = 57 * YEAR_MS
RIGHT = TimeBase.trusting(BEGIN_MS)


def after_running(base, running_ms):
    return base.after(running_ms, base.clock_ms + running_ms)


errors_ms = st.sampled_from([0, HOUR_MS, -HOUR_MS, DAY_MS, 10 * YEAR_MS, -BEGIN_MS])


@given(st.lists(st.tuples(st.integers(0, 6), st.sampled_from([0, 16, 1_000]), errors_ms), max_size=23))
def test_no_error_within_a_day_of_running_brings_expiry_ahead_of_the_true_time(steps):
    base = RIGHT
    true_ms = BEGIN_MS
    for tens_of_minutes, hours_off, error_ms in steps:
        running_ms = tens_of_minutes * 10 * MINUTE_MS
        true_ms += running_ms + hours_off * HOUR_MS
        before = base
        base = base.after(running_ms, true_ms + error_ms)
        assert before.trusted_ms <= base.trusted_ms <= true_ms
        assert base == read_all(TimeBase.read, "base", base.encode())


def test_a_small_step_back_of_the_clock_does_not_lower_the_trusted_time():
    base = RIGHT.after(0, BEGIN_MS - MINUTE_MS)
    assert (BEGIN_MS - MINUTE_MS, BEGIN_MS) == (base.clock_ms, base.trusted_ms)


def test_a_jump_that_lasts_is_followed_gradually_after_a_day():
    base = after_running(RIGHT.after(0, BEGIN_MS + 30 * DAY_MS), DAY_MS)
    delays = [after_running(base, days * DAY_MS).ahead_ms // DAY_MS for days in range(5)]
    assert [30, 20, 10, 0, 0] == delays


def test_a_second_jump_waits_for_a_day_of_its_own():
    base = after_running(RIGHT.after(0, BEGIN_MS + HOUR_MS), 23 * HOUR_MS)
    base = after_running(base.after(0, base.clock_ms + YEAR_MS), 23 * HOUR_MS)
    assert YEAR_MS == base.ahead_ms


def test_a_jump_that_was_corrected_waits_anew_when_it_returns():
    base = RIGHT
    for _ in range(3):
        base = after_running(base.after(0, base.clock_ms + YEAR_MS), 23 * HOUR_MS)
        assert YEAR_MS == base.ahead_ms
        base = base.after(0, base.clock_ms - YEAR_MS)
        assert (0, ()) == (base.ahead_ms, base.jumps)


@pytest.mark.parametrize("boots_with", ["the right time", "1970", "the time of its shutdown"])
@pytest.mark.parametrize(("minutes_a_day", "most_days_late"), [(480, 3), (60, 27), (10, 160)])
def test_a_station_that_is_off_each_night_keeps_up_without_a_warning(boots_with, minutes_a_day, most_days_late):
    base = RIGHT
    for day in range(1, 2 * most_days_late + 20):
        true_ms = BEGIN_MS + day * DAY_MS
        first_ms = {"the right time": true_ms, "1970": 0}.get(boots_with, base.clock_ms)
        base = base.after(0, first_ms).after(0, true_ms)
        assert not base.unusual_jumps
        assert base.ahead_ms <= most_days_late * DAY_MS
        base = after_running(base, minutes_a_day * MINUTE_MS)


def test_a_machine_that_wakes_very_often_has_few_jumps_and_keeps_up():
    base = RIGHT
    for _ in range(800):
        base = base.after(4 * MINUTE_MS, base.clock_ms + HOUR_MS)
        assert len(base.jumps) <= JUMPS_MAX_COUNT
    assert 14 * DAY_MS <= base.ahead_ms < 16 * DAY_MS


def test_a_clock_that_is_set_for_the_first_time_is_followed_after_a_day():
    base = TimeBase.trusting(0).after(0, BEGIN_MS)
    assert [BEGIN_MS, 0] == [after_running(base, hours * HOUR_MS).ahead_ms for hours in (23, 24)]


def test_a_repeated_record_is_refused():
    first = read_all(TimeBase.read, "base", RIGHT.payload_after(None).body)
    first.check_follows(None)
    with pytest.raises(ChangeRunning):
        first.check_follows(first)


@pytest.mark.parametrize("jumps", [[Jump(-1)], [Jump(1, -1)], [Jump(1)] * (JUMPS_MAX_COUNT + 1)])
def test_impossible_jumps_are_not_read(jumps):
    with pytest.raises(MalformedInput):
        read_all(TimeBase.read, "base", TimeBase(0, 0, tuple(jumps)).encode())
