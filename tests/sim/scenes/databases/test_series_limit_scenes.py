"""At the limit of its smallest member, a group refuses new series. Nothing that is committed depends on the limit."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from iotdb_cluster.errors import RequestError
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.server.requests.into.select_into import SelectInto
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import address_text
from tests.sim.cluster.followers import Followers
from tests.sim.cluster.query_scene import COARSE, COARSE_MS, FINE, FINE_MS, QueryScene
from tests.sim.cluster.two_sites import TARGET, Site, TwoSites

pytestmark = pytest.mark.slow

PROBES_MS = 3_000
NEW_SERIES = "INSERT INTO root.notes.new(time, s) VALUES (1, 1)"


def restart_with_limit(scene, node, limit_mb):
    node.crash(power_loss=False)
    node.settings = replace(node.settings, series_memory_limit_mb=limit_mb)
    node.start()
    scene.run_ms(2 * PROBES_MS)


def fill(scene, first=0):
    """Create series with long attributes, until they take a little more than 1 MB."""
    for number in range(first, first + 10):
        scene.sql(f"CREATE TIMESERIES root.notes.d.s{number} INT32 ATTRIBUTES(note='{'x' * 27_700}')")
    scene.run_ms(PROBES_MS)


def refusal(scene, statement, node):
    outcome = scene.attempt(statement, node)
    assert isinstance(outcome, RequestError), outcome
    return outcome.message


def problems(scene):
    found = find_problems(HealthSurvey([node.node.report() for node in scene.nodes if node.is_alive]))
    return [(problem.kind, problem.subject) for problem in found if problem.kind.startswith("series")]


def with_small_follower(**options):
    scene = QueryScene(3, **options)
    scene.sql("CREATE DATABASE root.notes")
    small = next(node for node in scene.nodes[:2] if node.node.context.me.identifier != scene.owner("root.notes"))
    restart_with_limit(scene, small, 1)
    fill(scene)
    return scene, small


@pytest.mark.long
def test_the_smallest_member_decides_even_while_it_is_off():
    scene, small = with_small_follower()
    address = address_text(small.node.context.me.meta_address)
    assert [("series_at_limit", f"node {address}")] == problems(scene)
    for node in scene.nodes:
        assert f"series_memory_limit_mb on {address}" in refusal(scene, NEW_SERIES, node)
    scene.sql("INSERT INTO root.notes.d(time, s0) VALUES (1, 1)")

    small.crash(power_loss=True)
    scene.run_ms(10 * PROBES_MS)
    assert address in refusal(scene, NEW_SERIES, scene.leader(scene.owner("root.notes")))

    scene.sql("DELETE TIMESERIES root.notes.d.**")
    scene.sql(NEW_SERIES)
    small.start()
    scene.settle()
    assert [] == problems(scene)


@pytest.mark.long
def test_a_node_above_its_limit_opens_whole_and_a_small_new_one_takes_its_replicas_only_with_a_higher_limit():
    scene = QueryScene()
    fill(scene)
    fill(scene, 10)
    scene.sql("FLUSH")
    scene.sql("INSERT INTO root.notes.in_log(time, s) VALUES (1, 1)")
    (first,) = scene.nodes
    restart_with_limit(scene, first, 1)
    assert 21 == len(scene.rows("SHOW TIMESERIES root.notes.**"))

    scene._more_settings["series_memory_limit_mb"] = 1
    second = scene.add()
    scene.balanced()
    scene.remove(first)
    scene.run_ms(3 * PROBES_MS)
    assert "series_do_not_fit" in dict(problems(scene))
    assert second.node.report().series.size_bytes < MIB
    restart_with_limit(scene, second, 3)
    scene.until(lambda: not first.is_alive, 300_000)
    assert 21 == len(scene.rows("SHOW TIMESERIES root.notes.**"))
    assert second.node.report().series.size_bytes > 2 * MIB


def test_a_continuous_query_says_that_it_meets_the_limit_and_catches_up_afterwards():
    scene = QueryScene(series_memory_limit_mb=1)
    scene.write("a", range(scene.start, scene.start + 5 * FINE_MS, 1_000))
    fill(scene)
    scene.sql(FINE)
    scene.eventually(lambda: "query_failing" in scene.problems(), 600_000)
    assert "too many series" in str(scene.nodes[0].node.report().continuous_queries)

    scene.sql("DROP DATABASE root.notes")
    scene.eventually(lambda: not scene.problems(), 600_000)
    assert scene.sums("a", FINE_MS) == scene.points("root.fine.a")
    assert [] == scene.rows("SHOW CQ LOSSES")


def with_refused_target(nodes=1, **settings):
    """The target of `old` exists. That of `new` comes after the limit. Both have points for ten minutes."""
    scene = QueryScene(nodes, series_memory_limit_mb=1, **settings)
    for device in ("old", "new"):
        scene.sql(f"CREATE TIMESERIES root.raw.{device}.s DOUBLE")
    scene.write("old", [scene.start])
    scene.sql(FINE)
    scene.come_to_rest()
    fill(scene)
    for device in ("old", "new"):
        scene.write(device, range(scene.start + FINE_MS, scene.start + 60 * FINE_MS, 5_000))
    scene.come_to_rest()
    return scene


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_refused_target_holds_up_neither_the_results_nor_the_expiry_of_other_devices(nodes):
    scene = with_refused_target(nodes)
    assert scene.sums("old", FINE_MS) == scene.points("root.fine.old")
    assert ["query_failing"] == scene.problems()
    assert "root.raw.new.s wait for room" in str(scene.nodes[0].node.report().continuous_queries)

    scene.sql("SET TTL TO root.raw 60000ms")
    scene.come_to_rest()
    assert ({}, scene.written["new"]) == (scene.points("root.raw.old"), scene.points("root.raw.new"))

    scene.sql("DROP DATABASE root.notes")
    scene.eventually(lambda: not scene.problems(), 120_000)
    scene.come_to_rest()
    assert scene.sums("new", FINE_MS) == scene.points("root.fine.new")
    assert ({}, []) == (scene.points("root.raw.new"), scene.rows("SHOW CQ LOSSES"))


def test_if_expiry_cannot_wait_only_the_refused_device_loses_results():
    scene = with_refused_target(ttl_max_wait_s=0)
    scene.sql("SET TTL TO root.raw 60000ms")
    scene.come_to_rest()
    assert scene.sums("old", FINE_MS) == scene.points("root.fine.old")
    assert [("root.raw.new", scene.start + FINE_MS)] == [(loss.detail, loss.first) for loss in scene.queries.losses]
    scene.eventually(lambda: scene.problems() == ["query_results_lost"], 120_000)


def test_a_refused_target_costs_the_other_targets_of_its_device_nothing():
    """The limit reports one error for a row, so the run must not rely on its other values."""
    scene = QueryScene(series_memory_limit_mb=1)
    scene.sql("CREATE TIMESERIES root.raw.d.new DOUBLE")
    scene.write("d", [scene.start])
    scene.sql(FINE)
    scene.come_to_rest()
    fill(scene)
    write = SelectInto.write

    async def refuse_whole_rows(self, pieces, columns):
        new = [piece for piece in pieces if piece.copy.measurement == "new" and piece.points]
        refusals = await write(self, new or pieces, columns)
        return [refused._replace(pieces=[piece for piece in pieces if piece.points]) for refused in refusals]

    with patch.object(SelectInto, "write", refuse_whole_rows):
        scene.sql(f"INSERT INTO root.raw.d(time, s, new) VALUES ({scene.start + FINE_MS}, 2, 3)")
        scene.come_to_rest()
    assert {scene.start: 1, scene.start + FINE_MS: 2} == scene.points("root.fine.d")
    assert ["query_failing"] == scene.problems()


def test_the_wait_ends_when_the_sources_of_the_refused_targets_are_deleted():
    scene = with_refused_target()
    scene.sql("DELETE TIMESERIES root.raw.new.s")
    scene.eventually(lambda: not scene.problems(), 120_000)


def test_a_later_tier_gets_the_waiting_results_even_if_they_are_older_than_their_own_time_to_live():
    scene = with_refused_target()
    scene.sql(COARSE)
    scene.sql("SET TTL TO root.fine 120000ms")
    scene.come_to_rest()
    scene.sql("DROP DATABASE root.notes")
    scene.eventually(lambda: not scene.problems(), 120_000)
    scene.come_to_rest()
    for device in ("old", "new"):
        assert scene.sums(device, COARSE_MS) == scene.points(f"root.coarse.{device}")
    assert [] == scene.rows("SHOW CQ LOSSES")


def test_a_pipe_says_that_its_centre_meets_the_limit_and_sends_everything_afterwards():
    sites = TwoSites(centre=Site(TARGET, seed="centre", series_memory_limit_mb=1))
    sites.edge.put("press.bar", [sites.edge.start])
    sites.once()
    fill(sites.centre)
    sites.edge.put("press.bar", [sites.edge.start + 1])
    sites.edge.put("pump.rpm", [sites.edge.start])
    with pytest.raises(RequestError, match="too many series"):
        sites.once()

    sites.centre.sql("DROP DATABASE root.notes")
    sites.once()
    assert sites.edge.content() == sites.centre.content()
    assert [] == sites.edge.losses()


def test_tags_that_do_not_fit_at_the_centre_hold_up_no_points_and_follow_later():
    sites = TwoSites(centre=Site(TARGET, seed="centre", series_memory_limit_mb=1))
    sites.edge.put("press.bar", [sites.edge.start])
    sites.once()
    fill(sites.centre)
    sites.edge.sql(f"ALTER TIMESERIES {sites.edge.database}.press.bar ADD TAGS unit=bar")
    sites.edge.put("press.bar", [sites.edge.start + 1])
    sites.once()
    assert 2 == len(sites.centre.rows(f"SELECT bar FROM {TARGET}.press"))
    assert "unit" not in str(sites.centre.rows(f"SHOW TIMESERIES {TARGET}.**"))

    sites.centre.sql("DROP DATABASE root.notes")
    sites.once()
    assert "unit" in str(sites.centre.rows(f"SHOW TIMESERIES {TARGET}.**"))
    assert [] == sites.edge.losses()


def test_tags_that_do_not_fit_hold_up_no_results_of_a_continuous_query():
    scene = QueryScene(series_memory_limit_mb=1)
    scene.write("a", [scene.start])
    scene.sql(FINE)
    scene.come_to_rest()
    scene.sql(f"ALTER TIMESERIES root.raw.a.s ADD ATTRIBUTES note='{'x' * 250}'")
    fill(scene)
    scene.sql("ALTER TIMESERIES root.raw.a.s UPSERT TAGS(unit=bar) ATTRIBUTES(note=x)")
    scene.write("a", range(scene.start, scene.start + 5 * FINE_MS, 1_000))
    scene.come_to_rest()
    assert scene.sums("a", FINE_MS) == scene.points("root.fine.a")
    assert "unit" not in str(scene.rows("SHOW TIMESERIES root.fine.**"))
    assert "query_failing" not in scene.problems()


def test_at_the_limit_attributes_can_be_dropped_but_not_added():
    scene = QueryScene(series_memory_limit_mb=1)
    fill(scene)
    longer = "ALTER TIMESERIES root.notes.d.s0 ADD ATTRIBUTES more=x"
    assert "exceed series_memory_limit_mb" in refusal(scene, longer, scene.nodes[0])
    scene.sql("ALTER TIMESERIES root.notes.d.s1 DROP note")
    scene.sql(longer)


def test_continuous_queries_and_pipes_create_their_databases_beyond_the_limit_on_databases():
    scene = QueryScene(database_max_count=1)
    scene.write("a", range(scene.start, scene.start + 5 * FINE_MS, 1_000))
    assert "too many databases" in refusal(scene, NEW_SERIES, scene.nodes[0])
    scene.sql(FINE)
    scene.come_to_rest()
    assert scene.sums("a", FINE_MS) == scene.points("root.fine.a")

    sites = TwoSites(centre=Site(TARGET, seed="centre", database_max_count=1))
    sites.centre.sql(NEW_SERIES)
    sites.edge.put("press.bar", [sites.edge.start])
    sites.once()
    assert sites.edge.content() == sites.centre.content()


def test_the_advice_to_delete_series_makes_room_and_keeps_their_results_and_the_centre():
    scene = Site("root.notes", series_memory_limit_mb=1)
    scene.put("d.early", [1, 2])
    scene.put("oven.t", [1])
    followers = Followers(scene, "root.notes")
    fill(scene)
    assert "too many series" in refusal(scene, NEW_SERIES, scene.nodes[0])
    scene.put("oven.t", [2])

    scene.sql("DELETE TIMESERIES root.notes.d.**")
    scene.sql(NEW_SERIES)
    followers.check(gone={("d.early", 1): 1.5, ("d.early", 2): 1.5})
