"""Refusals that only a rare race or mistake meets, and without which a pipe would lose points silently."""

from itertools import product

import pytest

from iotdb_cluster.cluster.metagroup.derived.continuous_queries import PlanOutdated
from iotdb_cluster.cluster.metagroup.derived.continuous_query import GuardedExpiry
from iotdb_cluster.cluster.metagroup.derived.continuous_query_steps import ExpiryAllowed, PointsChanged
from iotdb_cluster.cluster.metagroup.derived.pipe import Pipe
from iotdb_cluster.cluster.metagroup.derived.pipe_steps import PipeAccepted
from iotdb_cluster.cluster.metagroup.derived.pipes import Pipes
from iotdb_cluster.errors import DiskNearlyFull, OutOfTtl
from iotdb_cluster.storage.columns.expired_rows import count_expired_points
from iotdb_cluster.types.backlog import Backlog, Span, within
from iotdb_cluster.types.pipes import Database, PipeRefused
from iotdb_cluster.types.series_ranges import RANGES_MAX, SeriesRanges
from tests.apps.pipe.samples import INCOMING, NOTES, OPTIONS, ROWS, SOURCE


def test_an_expiry_is_refused_if_a_late_point_came_after_it_was_planned():
    caught_up = Pipes((Pipe(OPTIONS, "sender", 0, checks=Backlog()),))
    up_to_100 = ExpiryAllowed(GuardedExpiry(SOURCE.path, ((f"{SOURCE.path}.**", 100),)), b"basis")

    with_new_point = caught_up.after_changes(PointsChanged(SOURCE.path, (Span(101, 101),)))
    assert with_new_point == with_new_point.after_expiry(up_to_100, ())

    with_late_point = caught_up.after_changes(PointsChanged(SOURCE.path, (Span(100, 100),)))
    with pytest.raises(PlanOutdated, match="the pipe ulm has new work"):
        with_late_point.after_expiry(up_to_100, ())


def test_an_expiry_is_refused_if_a_series_was_left_out_after_it_was_planned():
    pipes = Pipes((Pipe(OPTIONS, "sender", 0, checks=Backlog(), notes=NOTES),))
    with pytest.raises(PlanOutdated, match="the pipe ulm has new work"):
        pipes.after_expiry(ExpiryAllowed(GuardedExpiry(SOURCE.path, ((f"{SOURCE.path}.**", 100),)), b"basis"), ())


@pytest.mark.parametrize(("devices", "names", "times"), [(1, 40, 40), (40, 40, 1), (RANGES_MAX + 1, 1, 1)])
def test_very_many_protected_ranges_are_joined_and_none_is_forgotten(devices, names, times):
    added = [
        ((f".d{device}", f"s{name}"), Span(device + 2 * time, device + 2 * time))
        for device, name, time in product(range(devices), range(names), range(times))
    ]
    ranges = SeriesRanges().with_ranges(added)
    assert len(ranges) <= RANGES_MAX
    assert all(within(ranges.of(key), span) for key, span in added)
    assert (devices > RANGES_MAX) == bool(ranges.of((".other", "s0")))


def test_only_rows_that_have_expired_may_be_left_out():
    assert 6 + 3 == count_expired_points(ROWS, {0: OutOfTtl("too old"), 1: OutOfTtl("too old")})
    with pytest.raises(DiskNearlyFull):
        count_expired_points(ROWS, {0: OutOfTtl("too old"), 1: DiskNearlyFull("no room")})


def test_two_stations_cannot_share_a_name_at_the_centre():
    """Otherwise DROP PIPE for one station would stop the other, too."""
    centre = Pipes().after(PipeAccepted(INCOMING))
    namesake = INCOMING._replace(target=Database("root.other", b"target-2"))

    with pytest.raises(PipeRefused, match="has a pipe bonn with another target"):
        centre.after(PipeAccepted(namesake))
