"""The tag keys of measurements count against the limit on series, and stay until a user drops them."""

from unittest.mock import patch

import pytest

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.errors import TooManySeries
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.databases import Databases
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites

pytestmark = pytest.mark.slow

DROP_KEYS = "DROP UNUSED TAG KEYS"


def claim(site, names, keys=("area",)):
    """Returns the error, if there is one."""
    node, outcomes = site.nodes[0], []
    claims = [(f"{site.database}.{name}", keys) for name in names]
    work = node.node.parts().writes.databases.claim_tag_keys(claims, node.node.context.write_deadline())
    node.run(work, lambda value, error: outcomes.append(error))
    site.until(lambda: bool(outcomes))
    return outcomes[0]


def state_of(site):
    return site.nodes[0].node.cluster.state


def measurements(site):
    return [path.removeprefix(f"{SOURCE}.") for path, _ in state_of(site).tag_keys.below(SOURCE)]


def test_claims_share_their_entries_and_stop_at_the_limit_until_unused_keys_are_dropped():
    site = Site(SOURCE, series_memory_limit_mb=1)
    site.put("TI_0.north.value", [1])
    before = state_of(site).applied
    assert isinstance(claim(site, [f"TI_{number}" for number in range(5_000)]), TooManySeries)
    assert 2_000 < len(measurements(site)) < 3_000
    assert state_of(site).applied < before + 10
    report = site.nodes[0].node.report().series
    assert report.limit_bytes <= report.size_bytes < 1.01 * report.limit_bytes
    assert None is claim(site, ["TI_0"])
    assert DROP_KEYS in claim(site, ["press"]).message

    site.sql(f"DELETE TIMESERIES {SOURCE}.TI_*.**")
    assert len(measurements(site)) > 2_000
    site.sql(f"{DROP_KEYS} {SOURCE}.TI_*.**")
    assert [] == measurements(site)
    assert None is claim(site, ["press"])


def test_keys_stay_while_a_series_of_any_key_set_of_their_measurement_needs_them():
    site = Site(SOURCE)
    for series in ("press.a.bar", "press.b.bar", "`press,zone`.a.bar", "pump.a.rpm"):
        site.put(series, [1])
    claim(site, ["press", "pump", "unwritten"])
    for pattern in ("press.a.*", "press.**"):
        with patch.object(Databases, "free_tag_keys") as free:
            site.sql(f"DELETE TIMESERIES {SOURCE}.{pattern}")
            site.sql(f"{DROP_KEYS} {SOURCE}.press")
        free.assert_not_called()  # Even for a moment, that would let another writer claim other keys.
        assert ["press", "pump", "unwritten"] == measurements(site)
    site.sql(f"DELETE TIMESERIES {SOURCE}.`press,zone`.**")
    site.sql(f"{DROP_KEYS} {SOURCE}.p*")
    assert ["pump", "unwritten"] == measurements(site)


def test_keys_come_back_for_a_series_that_is_created_while_they_are_freed():
    site = Site(SOURCE)
    site.put("press.a.bar", [1])
    claim(site, ["press"])
    free = Databases.free_tag_keys

    async def create_and_free(self, entries, deadline):
        device = f"{SOURCE}.press.b"
        insert = encode_plan(InsertPlan(1, device, ("bar",), ("1.5",)))
        await site.nodes[0].node.parts().writes.execute(PlanKind.INSERT, device, insert, deadline)
        await free(self, entries, deadline)

    site.sql(f"DELETE TIMESERIES {SOURCE}.press.**")
    with patch.object(Databases, "free_tag_keys", create_and_free):
        site.sql(f"{DROP_KEYS} {SOURCE}.press.**")
    assert {("press.b.bar", 1): 1.5} == site.content()
    assert ["press"] == measurements(site)


def test_keys_stay_for_the_centre_of_a_pipe():
    sites = TwoSites()
    sites.edge.put("press.a.bar", [1])
    claim(sites.edge, ["press"])
    sites.once()
    sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.press.**")
    sites.edge.sql(f"{DROP_KEYS} root.**")
    assert ["press"] == measurements(sites.edge)


def test_keys_without_a_database_can_be_dropped():
    site = Site(SOURCE)
    claim(site, ["press"])
    site.sql(f"{DROP_KEYS} root.**")
    assert [] == measurements(site)


@pytest.mark.parametrize("target", [TARGET, "root.sites.ulm"])
def test_a_pipe_sends_nothing_to_a_path_with_other_keys_until_the_centre_drops_them(target, tmp_path):
    sites = TwoSites(centre=Site(target, seed="centre"))
    sites.centre.sql(f"CREATE DATABASE {target}")
    for site, key, time in ((sites.edge, "line", 1), (sites.centre, "hall", 2)):
        claim(site, ["energy"], (key,))
        site.put("energy.a.kwh", [time])
    sites.edge.put("energy.b.kwh", [1])
    sites.centre.sql(f"{DROP_KEYS} {target}.energy")
    conflict = f"{target}.energy has the tag keys (line) at the edge, but (hall) at the centre"
    for options in ({"may_adopt": True}, {}, {"overwrite": tmp_path}):
        with pytest.raises(PipeRefused) as refused:
            sites.once(**options)
        assert conflict in refused.value.message
    assert {("energy.a.kwh", 2): 1.5} == sites.centre.content()
    assert [] == sites.centre.rows(f"SHOW TIMESERIES {target}.energy.b.*")
    assert conflict in sites.verify()

    sites.centre.sql(f"DELETE TIMESERIES {target}.energy.**")
    sites.centre.sql(f"{DROP_KEYS} {target}.energy")
    sites.once()
    assert sites.edge.content() == sites.centre.content()
    assert [] == sites.verify()


def test_a_pipe_stops_if_a_writer_at_the_centre_claims_other_keys_just_before_it():
    sites = TwoSites()
    claim(sites.edge, ["energy"], ("line",))
    sites.edge.put("energy.a.kwh", [1])
    write_schema = PipeClient.write_schema

    def claim_and_write(*arguments):
        claim(sites.centre, ["energy"], ("hall",))
        write_schema(*arguments)

    with patch.object(PipeClient, "write_schema", claim_and_write), pytest.raises(PipeRefused, match="tag keys"):
        sites.once()
    assert {} == sites.centre.content()


def test_other_keys_that_no_device_of_the_edge_uses_do_not_stop_a_pipe():
    sites = TwoSites()
    sites.once()
    claim(sites.edge, ["energy"], ("line",))
    claim(sites.centre, ["energy"], ("hall",))
    sites.edge.put("energy.a.north.kwh", [1])
    sites.once()
    assert {("energy.a.north.kwh", 1): 1.5} == sites.centre.content()
