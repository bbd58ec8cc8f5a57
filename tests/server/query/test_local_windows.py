"""GROUP BY LOCAL TIME and the schedules of its continuous queries have the windows that a watched clock shows."""

from datetime import UTC, timedelta, timezone
from itertools import islice, pairwise, product
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.times import duration_of, timestamp_of
from iotdb_cluster.types.dates.recorded_zones import RecordedZone, changes_of
from iotdb_cluster.types.precision import Precision
from tests.random_sql.local_windows import HOUR, local_windows

BERLIN = ZoneInfo("Europe/Berlin")
DAY = 24 * HOUR
NOW = 1_800_000_000_000

CHANGES = [
    ("Europe/Berlin", "2024-03-30"),
    ("Europe/Berlin", "2024-10-26"),
    ("Europe/Dublin", "2024-10-26"),  # Its winter time is the exception.
    ("America/Santiago", "2024-09-07"),  # It skips midnight.
    ("America/Santiago", "2024-04-05"),  # It goes back to the day before.
    ("America/St_Johns", "2024-11-02"),
    ("Australia/Lord_Howe", "2024-04-06"),  # half an hour
    ("Australia/Lord_Howe", "2024-10-05"),
    ("Pacific/Chatham", "2024-09-28"),  # at 02:45
    ("Antarctica/Troll", "2024-03-30"),  # two hours
    ("Antarctica/Troll", "2024-10-26"),
    ("Pacific/Apia", "2011-12-28"),  # a whole day
    ("Asia/Kathmandu", "2024-03-30"),  # no change
]
LENGTHS = ["8h", "1h", "20m", "1d", "8h, 1d", "30m, 1d", "2h, 45m", "7h, 5h", "10m, 1h"]


def calendar_of(clause, zone, precision=Precision.MS):
    text = f"SELECT count(s) FROM root.a.d GROUP BY {clause}"
    return Calendar(parse(text, CURRENT, zone=zone, now=NOW, precision=precision).grouping, zone, precision)


def windows_in(calendar):
    grids = calendar.grids(range(calendar.count))
    return [each for grid in grids for each in zip(grid.starts().tolist(), (grid.lasts() + 1).tolist(), strict=True)]


def hours_of(clause, zone=BERLIN):
    return [(end - start) / HOUR for start, end in windows_in(calendar_of(clause, zone))]


def schedule_of(clauses, lengths, zone):
    body = f"SELECT sum(s) INTO root.b.d(s) FROM root.a.d GROUP BY LOCAL TIME({lengths})"
    return parse(f"CREATE CQ q {clauses} BEGIN {body} END", CURRENT, zone=zone, now=NOW).schedule


def watched(start, end, lengths, zone, first_shown=None):
    durations = list(map(duration_of, lengths.split(", ")))
    return local_windows(start, end, durations[0], durations[-1], zone, first_shown)


def test_the_night_shift_has_seven_or_nine_hours():
    assert [8, 8, 7, 8] == hours_of("LOCAL TIME([2024-03-30 06:00, 2024-03-31 14:00), 8h)")
    assert [8, 8, 9, 8] == hours_of("LOCAL TIME([2024-10-26 06:00, 2024-10-27 14:00), 8h)")
    assert [8, 9, 8] == hours_of("LOCAL TIME([2024-10-25 22:00, 2024-10-29), 8h, 1d)")[:3]
    assert [8, 8, 8, 8, 1] == hours_of("([2024-10-26 06:00, 2024-10-27 14:00), 8h)")


@pytest.mark.parametrize(("name", "day"), CHANGES)
def test_the_windows_are_those_of_a_watched_clock(name, day):
    zone = ZoneInfo(name)
    for clock, lengths in product(["00:00", "02:10", "06:00", "23:30"], LENGTHS):
        start = timestamp_of(f"{day} {clock}", zone)
        end = start + 3 * DAY + 1
        found = windows_in(calendar_of(f"LOCAL TIME([{day} {clock}, {end}), {lengths})", zone))
        assert watched(start, end, lengths, zone) == found, (clock, lengths)
        if "," not in lengths:
            assert [start, *[stop for _, stop in found]] == [*[first for first, _ in found], end]


@pytest.mark.parametrize(("name", "day"), CHANGES)
def test_each_run_of_a_continuous_query_has_the_same_windows_wherever_it_begins(name, day):
    zone = ZoneInfo(name)
    recorded = RecordedZone(name, changes_of(zone))
    for lengths in LENGTHS:
        schedule = schedule_of(f"RESAMPLE BOUNDARY {day} 02:10", lengths, recorded)
        end = schedule.boundary + 2 * DAY
        expected = [each for each in watched(schedule.boundary, end + 2 * DAY, lengths, zone) if each[0] < end]
        found = []
        for low in range(0, schedule.window_at(end - 1) + 1, 2):
            run = Calendar(schedule.groups_of(range(low, low + 2)), recorded, Precision.MS)
            found += [each for each in windows_in(run) if each[0] < min(end, schedule.start_of(low + 2))]
        assert expected == found, lengths
        for start, stop in expected:
            window = schedule.window_at(start)
            assert (start, stop) == (schedule.start_of(window), schedule.end_of(window))
            due_at = schedule.due_at(window)
            assert (stop <= due_at, schedule.due(due_at - 1) <= window < schedule.due(due_at)) == (True, True)


@pytest.mark.parametrize("lengths", ["8h", "20m", "1h, 20m"])
@pytest.mark.parametrize("start", ["2024-10-27T02:10+02:00", "2024-10-27T02:10+01:00", "2024-10-27T01:10Z"])
def test_the_first_window_may_begin_in_the_repeated_hour(start, lengths):
    first = timestamp_of(start, None)
    found = windows_in(calendar_of(f"LOCAL TIME([{start}, {first + DAY}), {lengths})", BERLIN))
    assert watched(first, first + DAY, lengths, BERLIN) == found


def test_windows_count_from_a_written_time_that_the_clocks_skip():
    assert [7, 8, 8] == hours_of("LOCAL TIME([2024-09-08, 2024-09-09), 8h)", ZoneInfo("America/Santiago"))
    assert [7, 8] == hours_of("LOCAL TIME([2024-03-31 02:00, 2024-03-31 18:00), 8h)")


@pytest.mark.parametrize("name", ["Europe/Berlin", "Asia/Kathmandu", "Pacific/Kiritimati", "America/Santiago"])
def test_without_a_boundary_the_windows_count_from_local_midnight(name):
    zone = ZoneInfo(name)
    schedule = schedule_of("", "8h", zone)
    for day in ("2024-01-15", "2024-07-15"):
        first = schedule.window_at(timestamp_of(f"{day} 03:00", zone))
        starts = [timestamp_of(f"{day} {hour}:00", zone) for hour in (0, 8, 16)]
        assert starts == [schedule.start_of(first + later) for later in range(3)]


@pytest.mark.parametrize("lengths", ["1mo", "1w", "8h, 1mo", "1y, 1mo"])
def test_months_and_weeks_are_those_of_plain_windows(lengths):
    clause = f"([2024-01-31 06:00, 2025-03-01), {lengths})"
    assert windows_in(calendar_of(clause, BERLIN)) == windows_in(calendar_of(f"LOCAL TIME{clause}", BERLIN))


@pytest.mark.parametrize("zone", [UTC, timezone(timedelta(hours=1))])
def test_a_fixed_offset_has_windows_of_one_length(zone):
    assert calendar_of("LOCAL TIME([2024-03-30, 2024-04-02), 8h)", zone).is_regular


def test_finer_units_keep_their_fractions():
    found = windows_in(
        calendar_of("LOCAL TIME([2024-03-30 22:00:00.000000001, 2024-03-31 07:00), 8h)", BERLIN, Precision.NS)
    )
    assert (1, 7 * HOUR * 10**6) == (found[0][0] % 10**9, found[0][1] - found[0][0])


@pytest.mark.parametrize("start", [-(2**63) + 1, -62_135_769_600_000, 253_402_041_600_000, 2**63 - 9 * DAY])
def test_windows_go_on_beyond_the_calendar(start):
    found = windows_in(calendar_of(f"LOCAL TIME([{start}, {start + 8 * DAY}), 8h)", BERLIN))
    assert list(pairwise(range(start, start + 8 * DAY + 1, 8 * HOUR))) == found


def test_windows_are_computed_only_when_they_are_needed():
    calendar = calendar_of(f"LOCAL TIME([0, {2**63 - 1}), 8h)", BERLIN)
    assert [0] == [grid.first for grid in islice(calendar.grids(range(calendar.count)), 1)]
    assert 12 * (9999 - 1970) == calendar_of(f"LOCAL TIME([1970-01-01, {2**63 - 1}), 1mo)", BERLIN).count


def test_steps_below_a_minute_are_refused():
    with pytest.raises(RequestError, match="at least a minute apart. For shorter ones, leave out LOCAL"):
        calendar_of("LOCAL TIME([2024-03-30, 2024-04-02), 1h, 59s)", BERLIN)
