"""Windows in days and months begin at the same time of day, whatever the clocks do."""

from datetime import UTC, timedelta, timezone
from itertools import islice, pairwise
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.server.query.functions.calendar import RUN_MAX_WINDOWS, Calendar
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.sql.times import timestamp_of, window_length
from iotdb_cluster.sql.tree import TimeGroups
from iotdb_cluster.types.precision import Precision

BERLIN = ZoneInfo("Europe/Berlin")
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS


def calendar_of(text: str, zone) -> Calendar:
    """The windows of `[start, end), unit, step`, or of `(start, end], ...`."""
    start, end, *lengths = text[1:].replace(")", "").replace("]", "").split(", ")
    times = [timestamp_of(each, zone) if "-" in each[1:] else int(each) for each in (start, end)]
    unit, step = (window_length(each, Precision.MS, calendar_months=True) for each in (lengths[0], lengths[-1]))
    return Calendar(TimeGroups(*times, unit, step, text[0] == "("), zone, Precision.MS)


def windows_of(text: str, zone, numbers: range | None = None) -> list[tuple[int, int]]:
    """Begin and end of every window of a GROUP BY, or of those with some numbers."""
    calendar = calendar_of(text, zone)
    grids = list(calendar.grids(range(calendar.count) if numbers is None else numbers))
    # Other nodes get only the windows, and count them themselves.
    assert all(grid.overlaps or grid == Grid.of(grid.windows) for grid in grids)
    return [each for grid in grids for each in zip(grid.starts().tolist(), (grid.lasts() + 1).tolist(), strict=True)]


def hours(windows) -> list[float]:
    return [(end - begin) / HOUR_MS for begin, end in windows]


@pytest.mark.parametrize(
    "span, lengths",
    [
        ("[2024-03-30, 2024-04-02)", [24, 23, 24]),
        ("[2024-10-26, 2024-10-29)", [24, 25, 24]),
        ("[2024-03-30 06:00, 2024-04-01 06:00)", [23, 24]),
    ],
)
def test_a_day_has_23_or_25_hours_where_the_clocks_change(span, lengths):
    found = windows_of(f"{span}, 1d", BERLIN)
    assert lengths == hours(found)
    assert all(end == begin for (_, end), (begin, _) in pairwise(found))


def test_weeks_count_days_and_hours_do_not():
    assert [7 * 24 - 1, 7 * 24] == hours(windows_of("[2024-03-25, 2024-04-08), 1w", BERLIN))
    assert [24, 24, 23] == hours(windows_of("[2024-03-30, 2024-04-02), 24h", BERLIN))


def test_a_shift_begins_at_the_same_hour_every_day():
    found = windows_of("[2024-03-30 06:00, 2024-04-02), 8h, 1d", BERLIN)
    assert [(timestamp_of(f"2024-{day} 06:00", BERLIN), 8.0) for day in ("03-30", "03-31", "04-01")] == [
        (begin, (end - begin) / HOUR_MS) for begin, end in found
    ]


def test_the_last_window_is_cut_at_the_end():
    assert [24, 22] == hours(windows_of("[2024-03-30, 2024-03-31 23:00), 1d", BERLIN))


@pytest.mark.parametrize("zone", [UTC, timezone(timedelta(hours=8))])
def test_with_an_offset_instead_of_a_zone_all_days_have_24_hours(zone):
    calendar = calendar_of(f"[0, {10**15}), 1d", zone)
    assert [Windows(0, 10**15 - 1, DAY_MS, DAY_MS)] == [grid.windows for grid in calendar.grids(range(calendar.count))]


def test_windows_are_computed_only_when_they_are_needed():
    for_ever = calendar_of(f"[0, {2**63}), 1d", BERLIN)
    assert (2**63 - 1) // DAY_MS + 1 == for_ever.count
    assert 0 == next(for_ever.grids(range(for_ever.count))).first
    beyond_the_calendar = calendar_of(f"[{10**16}, {2**63}), 1d", BERLIN)
    assert [RUN_MAX_WINDOWS] * 2 == [grid.count for grid in islice(beyond_the_calendar.grids(range(10**9)), 2)]
    assert 0 == calendar_of("[5, 5), 1ms", BERLIN).count == calendar_of("[5, 4), 1d", BERLIN).count


@pytest.mark.parametrize(
    "text",
    [
        "[2024-03-25, 2024-11-05), 1d",
        "[2024-10-20 02:30, 2024-11-05), 6h, 1d",
        "[2024-03-20, 2024-04-05), 3d, 1d",
        "(2023-01-31, 2024-11-05], 1mo",
        "[2023-01-31, 2024-11-05), 30d, 1mo",
        "[0, 100), 7ms",
    ],
)
@pytest.mark.parametrize("zone", [BERLIN, UTC])
def test_some_of_the_windows_are_computed_without_the_others(text, zone):
    every = windows_of(text, zone)
    assert len(every) == calendar_of(text, zone).count
    for low, high in ((0, 3), (5, 9), (len(every) - 2, len(every)), (4, 4)):
        assert every[low:high] == windows_of(text, zone, range(low, high))


def test_months_count_from_the_first_window():
    found = windows_of("[2024-01-31, 2024-04-30), 1mo", BERLIN)
    assert list(pairwise(timestamp_of(f"2024-{day}", BERLIN) for day in ("01-31", "02-29", "03-31", "04-30"))) == found


def test_windows_of_days_meet_also_at_a_time_that_the_clocks_skip():
    found = windows_of("[2024-03-29 02:30, 2024-04-03 02:30), 1d", BERLIN)
    assert [24, 24, 23, 24, 24] == hours(found)
    assert all(end == begin for (_, end), (begin, _) in pairwise(found))


def test_windows_may_overlap():
    assert [47, 47, 48, 24] == hours(windows_of("[2024-03-30, 2024-04-03), 2d, 1d", BERLIN))


def test_months_are_those_of_the_calendar_only():
    assert 12 * (9999 - 1970) == calendar_of(f"[0, {2**63 - 1}), 1mo", UTC).count
    with pytest.raises(ExpressionRefused, match="years 1 to 9998"):
        calendar_of(f"[{-(10**16)}, 0), 1mo", UTC)
