"""A DELETE removes what it has named and no more, also of new series, and at the centre of a pipe."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.types import spans
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.two_sites import SOURCE, Site, TwoSites

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("statement", "new_series", "is_named"),
    [
        ("DELETE TIMESERIES root.plant.pump.*", "pump.motor.rpm", False),
        ("DELETE FROM root.plant.pump.*", "pump.motor.rpm", False),
        ("DELETE FROM root.plant.**.flow", "fan.rpm", False),
        ("DELETE FROM root.plant.p*.flow", "pool.flow", True),
    ],
)
def test_the_entry_means_the_same_for_a_series_that_is_created_after_the_check(statement, new_series, is_named):
    site = Site(SOURCE)
    site.put("pump.flow", [1])
    send = Writes._delete

    async def create_and_send(self, plans, deadline, series=()):
        device, _, name = f"{SOURCE}.{new_series}".rpartition(".")
        await self.execute(PlanKind.INSERT, device, encode_plan(InsertPlan(1, device, (name,), ("1.5",))), deadline)
        await send(self, plans, deadline, series)

    with patch.object(Writes, "_delete", create_and_send):
        site.sql(statement)
    assert ({} if is_named else {(new_series, 1): 1.5}) == site.content()


def replicated(series, times, **sites):
    found = TwoSites(**sites)
    for name in series:
        found.edge.put(name, times)
    found.once(deletes=True)
    return found


def listed(sites):
    return [(loss.cause, loss.detail, loss.first, loss.last) for loss in sites.edge.losses()]


@pytest.mark.long
def test_the_centre_keeps_its_own_points_between_a_hundred_deletes():
    sites = replicated(["press.bar", "pump.rpm"], range(0, 1_000, 10))
    own = {(series, time): 1.5 for series in ("press.bar", "pump.rpm") for time in range(5, 1_000, 10)}
    for series in ("press.bar", "pump.rpm"):
        sites.centre.put(series, range(5, 1_000, 10))
    for time in range(0, 1_000, 10):
        sites.edge.delete(("press.bar", "pump.rpm")[time // 10 % 2], time, time)
    sites.once(deletes=True)
    assert (sites.edge.content() | own, []) == (sites.centre.content(), listed(sites))
    sites.once(deletes=True)
    assert () == sites.edge.leader().node.cluster.state.pipes.named("ulm").deletes


def test_the_centre_keeps_its_own_points_of_a_series_that_only_the_wider_pattern_matches():
    sites = replicated(["press.bar", "press.oil.heat", "press.oil.bar"], [1])
    sites.centre.put("press.oil.heat", [2])
    sites.edge.sql(f"DELETE FROM {SOURCE}.**.bar")
    sites.once(deletes=True)
    assert ([("press.oil.heat", 1), ("press.oil.heat", 2)], []) == (sorted(sites.centre.content()), listed(sites))


def test_deletes_beyond_the_limit_are_listed_instead_of_carried(monkeypatch):
    monkeypatch.setattr(spans, "SPANS_MAX", 2)
    monkeypatch.setattr(spans, "NAMED_SPANS_MAX", 2)
    sites = replicated(["press.bar"], [10, 20, 30, 40, 50])
    sites.centre.put("press.bar", [45])
    for time in (10, 20, 30, 40, 50):
        sites.edge.delete("press.bar", time, time)
    sites.once(deletes=True)
    assert [30, 40, 45, 50] == [time for _, time in sorted(sites.centre.content())]
    for time in (30, 40, 50):
        assert any(
            cause is LossCause.DELETE_UNCLEAR and first <= time <= last for cause, _, first, last in listed(sites)
        )


@pytest.mark.parametrize("looks_between", [False, True])
def test_the_centre_keeps_the_points_of_a_series_that_was_dropped_and_created_again(looks_between):
    sites = replicated(["press.bar", "pump.rpm"], [10, 20])
    sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.press.bar")
    if looks_between:
        sites.once(deletes=True)
    sites.edge.put("press.bar", [30, 40])
    sites.once(deletes=True)
    sites.edge.sql(f"DELETE FROM {SOURCE}.** WHERE time <= 30")
    sites.once(deletes=True)
    assert [("press.bar", 10), ("press.bar", 20), ("press.bar", 40)] == sorted(sites.centre.content())
    assert [(LossCause.DELETE_OF_ONLY_COPY, f"{SOURCE}.press.bar", 10, 20)] == listed(sites)


def test_a_delete_passes_through_a_chain_of_pipes():
    first = replicated(["press.bar"], [10, 20])
    second = TwoSites(edge=first.centre, centre=Site("root.all", seed="third"))
    second.once(deletes=True, name="onward")
    first.edge.delete("press.bar", 0, 10)
    first.once(deletes=True)
    second.once(deletes=True, name="onward")
    assert ({("press.bar", 20): 1.5}, []) == (second.centre.content(), listed(second))
