"""A DELETE at the edge also reaches the paths that a pipe's centre has from before a rename."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.types import spans
from iotdb_cluster.types.pipes import ExpiredTimes
from tests.sim.cluster.rename_scene import run_rename
from tests.sim.cluster.two_sites import SOURCE, TwoSites

GOOD, BAD = [10, 30], [20, 40]


def sent():
    sites = TwoSites()
    sites.edge.put("a.v", GOOD)
    sites.edge.put("a.v", BAD, -9999.5)
    sites.once(deletes=True)
    return sites


def rename(site, old, new):
    status, output = run_rename(site, f"{site.database}.{old}", f"{site.database}.{new}")
    assert 0 == status, output


def times_at_centre(sites, series):
    return sorted(time for path, time in sites.centre.content() if path == series)


def losses(sites):
    return [(loss.cause, loss.detail, loss.first, loss.last) for loss in sites.edge.losses()]


@pytest.mark.parametrize(
    ("renames", "deleted", "has_caught_up"),
    [
        ([("a", "b")], "b.v WHERE v < 0", True),
        ([("a", "b")], "b.* WHERE time >= 20", False),
        ([("*.v", "*.w")], "a.w WHERE w < 0", False),
        ([("a", "b"), ("b.v", "b.w")], "b.w WHERE w < 0", False),
    ],
)
def test_the_rename_at_the_centre_brings_no_deleted_point_back(renames, deleted, has_caught_up):
    sites = sent()
    for paths in renames:
        rename(sites.edge, *paths)
    if has_caught_up:
        sites.once(deletes=True)
    state = sites.edge.newest_state()
    assert state.pipes == decode_state(encode_state(state)).pipes
    sites.edge.sql(f"DELETE FROM {SOURCE}.{deleted}")
    sites.once(deletes=True)
    assert sorted(time for _, time in sites.edge.content()) == times_at_centre(sites, "a.v")
    for paths in renames:
        rename(sites.centre, *paths)
    assert sites.edge.content() == sites.centre.content()
    sites.once(deletes=True)
    assert ((), []) == (sites.edge.newest_state().pipes.named("ulm").renames, losses(sites))


def test_a_series_that_has_taken_the_old_name_keeps_its_points():
    sites = sent()
    rename(sites.edge, "a", "b")
    sites.edge.put("a.v", [20, 50])
    sites.once(deletes=True)
    sites.edge.sql(f"DELETE FROM {SOURCE}.b.v")
    sites.once(deletes=True)
    assert (sites.edge.content(), []) == (sites.centre.content(), losses(sites))


def test_a_delete_is_not_carried_over_to_a_series_that_was_renamed_to_a_former_name():
    sites = sent()
    sites.edge.put("b.v", GOOD)
    rename(sites.edge, "b", "c")
    rename(sites.edge, "a", "b")
    sites.edge.sql(f"DELETE FROM {SOURCE}.c.v")
    sites.once(deletes=True)
    assert sorted(GOOD + BAD) == times_at_centre(sites, "a.v")


@pytest.mark.parametrize("dropped", ["a", "b"])
def test_the_old_path_keeps_the_only_copy_of_a_dropped_series(dropped):
    sites = sent()
    if dropped == "b":
        rename(sites.edge, "a", "b")
    sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.{dropped}.v")
    sites.once(deletes=True)
    sites.edge.put(f"{dropped}.v", [50])
    sites.once(deletes=True)
    if dropped == "a":
        rename(sites.edge, "a", "b")
    sites.edge.sql(f"DELETE FROM {SOURCE}.b.v")
    sites.once(deletes=True)
    assert sorted(GOOD + BAD) == times_at_centre(sites, "a.v")
    assert [(LossCause.DELETE_OF_ONLY_COPY, f"{SOURCE}.a.v", 10, 40)] == losses(sites)


def test_the_old_path_keeps_the_points_that_have_expired_under_the_new_one():
    sites = sent()
    rename(sites.edge, "a", "b")
    sites.edge.sql(f"DELETE FROM {SOURCE}.b.v")
    with patch.object(ExpiredTimes, "of", lambda _, device: 20 if device == ".b" else -1):
        sites.once(deletes=True)
    assert [10, 20] == times_at_centre(sites, "a.v")


def test_the_old_path_keeps_the_points_that_the_edge_never_had():
    sites = TwoSites()
    sites.centre.put("a.v", [10])
    sites.edge.put("a.v", [30])
    sites.once(deletes=True)
    rename(sites.edge, "a", "b")
    sites.edge.sql(f"DELETE FROM {SOURCE}.b.v")
    sites.once(deletes=True)
    assert [10] == times_at_centre(sites, "a.v")
    assert [(LossCause.DELETE_NOT_CARRIED, f"{SOURCE}.a.v", 10, 10)] == losses(sites)


def test_a_delete_that_is_no_longer_known_exactly_is_listed_for_the_old_path():
    sites = sent()
    rename(sites.edge, "a", "b")
    with patch.object(spans, "LISTED_SPANS_MAX", 0):
        sites.edge.sql(f"DELETE FROM {SOURCE}.b.v WHERE v < 0")
        sites.once(deletes=True)
    assert sorted(GOOD + BAD) == times_at_centre(sites, "a.v")
    assert {(LossCause.DELETE_UNCLEAR, f"{SOURCE}.a.v")} == {loss[:2] for loss in losses(sites)}
