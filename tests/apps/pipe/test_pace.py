"""Requests and pieces follow the speed of the link."""

import pytest

from iotdb_cluster.apps.pipe.pace import MOST_POINTS, Pace, Timer


@pytest.mark.parametrize("before", [100, 10_000_000])
@pytest.mark.parametrize("points_per_s", [1_000, 100_000, 500_000])
def test_a_request_takes_two_seconds_at_most_and_a_piece_eight(before, points_per_s):
    pace = Pace(Timer(now_s=lambda: 0.0))
    pace.after_call(0, begun_s=0.0)
    for speed in [before] * 10 + [points_per_s] * 10:
        pace.after_write(pace.request_points, begun_s=-pace.request_points / speed)
    assert min(MOST_POINTS, 2 * points_per_s) == pytest.approx(pace.request_points, rel=0.01)
    assert 8 * points_per_s == pytest.approx(pace.piece_points, rel=0.01)
