"""Work follows the change, not the history ("The test of work" in README.md).

Each day adds the points of one day, and touches three spans: two by an advancing expiry, and one by a late row.
"""

from collections import Counter
from functools import cache
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest

from tests.sim.cluster.clock_scene import DAY_MS
from tests.sim.cluster.plant_life import DAY_POINTS, REPLICAS, SPAN_DAYS, plant_with_history
from tests.sim.cluster.two_sites import SOURCE

pytestmark = pytest.mark.long

HISTORY_DAYS = 16
DAYS = 12
"""The counted days are three spans, with a sweep and a check of all files.

A job may fall on either side of the last day. With fewer days, one compaction would exceed the margin of a quarter.
"""

DAY_VALUES = DAY_POINTS * 3 // 2
"""A row has a timestamp and two points."""
DAY_BYTES = 20_000
"""The size of a day's file."""
TOUCHED_DAYS = 3 * SPAN_DAYS

DAILY_LIMITS = {
    "decoded": {
        "flushes": 1.1 * REPLICAS,
        "compaction": 5 * REPLICAS,
        "ordering": 4.5 * REPLICAS,
        "checksums": 2 * REPLICAS,
        "summaries": TOUCHED_DAYS * REPLICAS,
        "comparisons": 1.5 * TOUCHED_DAYS * REPLICAS,
        "continuous queries": SPAN_DAYS,
        "pipe": TOUCHED_DAYS,
        "backup": 2 * TOUCHED_DAYS,
        "publish": 2 * TOUCHED_DAYS,
    },
    "written": {
        "flushes": 1.1 * REPLICAS,
        "compaction": 1 * REPLICAS,
        "ordering": 0.75 * REPLICAS,
        "checksums": 0.1 * REPLICAS,
        "summaries": 0.5 * REPLICAS,
        "catalog": 2 * REPLICAS,
    },
    "sent": {"others": 2, "replication": 45, "pipe": 6, "backup": 1 + SPAN_DAYS, "publish": 1.5 * TOUCHED_DAYS},
}
"""As multiples of one day's values or bytes. Other kinds must have none, but for `CHECKED_VALUES`."""

CHECKED_VALUES = DAY_VALUES // 50
"""The last flush of a stopping node leaves no record of its proof. So the check decodes that small file once."""

UNITS = {"decoded": DAY_VALUES, "written": DAY_BYTES, "sent": DAY_BYTES}

SWEPT_DAYS = 4
"""Each day, a pipe compares so many days of older points. It comes round in a short history, and finds them cached."""

LISTED_BYTES = 600
"""Backups, `publish` and comparisons list all files or periods, and a sweep rewrites the pages of the catalog.

A day may send or write so much for each file.
"""


@cache
def weeks_after(history_days):
    """Let a plant live, and then delete a series. Return what was counted."""
    with TemporaryDirectory() as directory, plant_with_history(history_days, directory) as life:
        with life.meter.counting() as work:
            for day in range(DAYS):
                life.write_late_row()
                life.live_a_day()
                if day == 5:
                    life.restart(0)
        files = life.files()
        is_offering = any(node.node.offered_files.serves_copy for node in life.plant.nodes)
        unordered_from = min(file.min_time for file in files if not file.is_tile and file.rows > DAYS)
        unordered_days = (life.plant.now - unordered_from) / DAY_MS
        life.plant.sql(f"DELETE TIMESERIES {SOURCE}.d30.t")
        with life.meter.counting() as after_deletion:
            life.live_a_day()
    return SimpleNamespace(
        work=work, files=files, is_offering=is_offering, unordered_days=unordered_days, after_deletion=after_deletion
    )


def daily(weeks, measure):
    amounts = getattr(weeks.work, measure) - Counter(checks=CHECKED_VALUES)
    return {kind: amount / DAYS / UNITS[measure] for kind, amount in amounts.items()}


def beyond(amounts, limits):
    return {kind: round(amount, 2) for kind, amount in amounts.items() if amount > limits.get(kind, 0)}


@pytest.mark.parametrize("measure", UNITS)
def test_each_kind_of_work_is_bounded_by_the_changes(measure):
    amounts = daily(weeks_after(HISTORY_DAYS), measure)
    assert {} == beyond(amounts, DAILY_LIMITS[measure])
    assert DAILY_LIMITS[measure].keys() == amounts.keys(), "the meter has missed a kind of work"


def test_ordering_keeps_up_beside_backups_and_publish():
    weeks = weeks_after(HISTORY_DAYS)
    assert not weeks.is_offering
    assert weeks.unordered_days < SPAN_DAYS + 2


COUNTS = [(measure, kind) for measure, limits in DAILY_LIMITS.items() for kind in limits]


@pytest.mark.parametrize(("measure", "kind"), COUNTS)
def test_ten_times_the_history_adds_nothing_but_longer_lists(measure, kind):
    """The margin is for the moments at which jobs and expiries meet, which differ between any two runs."""
    young, old = weeks_after(HISTORY_DAYS), weeks_after(10 * HISTORY_DAYS)
    more_files = (len(old.files) - len(young.files)) / REPLICAS
    lists = more_files * LISTED_BYTES / DAY_BYTES if measure == "sent" or kind == "catalog" else 0
    swept = SWEPT_DAYS if (measure, kind) == ("decoded", "pipe") else 0
    assert daily(old, measure).keys() == daily(young, measure).keys()
    assert daily(old, measure)[kind] <= 1.25 * daily(young, measure)[kind] + lists + swept


def test_after_a_deleted_series_a_backup_copies_at_most_the_files_that_hold_it():
    weeks = weeks_after(10 * HISTORY_DAYS)
    holding = [file for file in weeks.files if file.series.meets([f"{SOURCE}.d30"], ["t"])]
    assert weeks.after_deletion.sent["backup"] <= sum(file.size for file in holding) / REPLICAS
