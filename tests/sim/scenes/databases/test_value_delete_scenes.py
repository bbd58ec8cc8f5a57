"""A DELETE with a condition on values, beside writes, faults, continuous queries and pipes."""

from contextlib import contextmanager
from random import Random
from unittest.mock import AsyncMock, Mock, patch

import pytest

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.comparison import Comparison
from iotdb_cluster.apps.pipe.copier import Copier
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.errors import ChangeRunning, NoLeader, OutcomeUnknown, RequestError
from iotdb_cluster.protocol.payloads import pipes
from iotdb_cluster.server.requests.continuous import run
from iotdb_cluster.server.requests.into import copied_points
from iotdb_cluster.server.requests.statements import value_deletes
from iotdb_cluster.server.requests.statements.executor import Statements
from iotdb_cluster.server.requests.watches import DatabaseWatch
from iotdb_cluster.storage.timeseries.watches import Watches
from iotdb_cluster.types.pipes import ExpiredTimes
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.query_scene import COARSE, COARSE_MS, FINE, FINE_MS, QueryScene
from tests.sim.cluster.two_sites import SOURCE, Site, TwoSites

pytestmark = pytest.mark.slow

BAD = -9999.0
DELETE = f"DELETE FROM {SOURCE}.*.bar WHERE bar = {BAD}"


def plant(devices=("pump",), nodes=1, groups=1):
    """Each device has bad values at the times 10, 30 and 50, and good ones between them."""
    site = Site(SOURCE, nodes)
    site.sql(f"CREATE DATABASE {SOURCE} WITH DATA_REGION_GROUP_NUM={groups}")
    site.balanced()
    for device in devices:
        site.put(f"{device}.bar", [10, 30, 50], BAD)
        site.put(f"{device}.bar", [20, 40])
    return site


def times_of(site, series="pump.bar"):
    return sorted(time for name, time in site.content() if name == series)


@contextmanager
def between_read_and_delete(site, statements):
    """Run the next of `statements` whenever a DELETE has read its rows. Yields the list of its attempts."""
    send, attempts, statements = value_deletes.delete_times, [], iter(statements)

    async def interfere_and_send(node, database, deleted, watch):
        attempts.append(deleted)
        if text := next(statements, None):
            parts, session = site.nodes[-1].node.parts(), new_session()
            executor = Statements(parts.node, parts.writes, Mock())
            await executor.change(session).carry_out(executor.parsed(text, session))
        await send(node, database, deleted, watch)

    with patch.object(value_deletes, "delete_times", interfere_and_send):
        yield attempts


def insert(time, value, name="bar"):
    return f"INSERT INTO {SOURCE}.pump(time, {name}) VALUES ({time}, {value})"


def run_once(site, text=DELETE):
    return site.attempt(text, site.nodes[0])


def correct_a_point_meanwhile():
    site = plant()
    with between_read_and_delete(site, [insert(30, 2.5)]):
        assert run_once(site) is None
    return times_of(site)


def test_a_point_that_is_corrected_meanwhile_stays():
    assert [20, 30, 40] == correct_a_point_meanwhile()


def test_without_the_watch_the_correction_would_be_lost():
    with patch.object(Watches, "check", lambda *_: None):
        assert [20, 40] == correct_a_point_meanwhile()


def test_a_row_stays_if_it_gets_the_value_that_it_lacked():
    site = plant()
    site.put("pump.status", [20], 1)
    with between_read_and_delete(site, [insert(30, 1, "status")]):
        assert run_once(site, f"DELETE FROM {SOURCE}.pump.bar WHERE status IS NULL") is None
    assert [20, 30] == times_of(site)


def test_a_collector_of_new_points_causes_no_second_attempt():
    site = plant()
    with between_read_and_delete(site, (insert(time, 1.5) for time in range(51, 99))) as attempts:
        assert run_once(site) is None
    assert (1, [20, 40, 51]) == (len(attempts), times_of(site))


def test_a_program_that_keeps_writing_an_old_point_does_not_hold_up_the_others():
    site = plant()
    with between_read_and_delete(site, [insert(20, 1.5)] * 1_000):
        assert run_once(site) is None
    assert [20, 40] == times_of(site)


def test_the_statement_gives_up_if_a_matching_point_keeps_changing(monkeypatch):
    monkeypatch.setattr(value_deletes, "_CONFLICTS_MAX", 5)
    site = plant()
    with between_read_and_delete(site, [insert(50, BAD)] * 1_000):
        error = run_once(site)
    assert isinstance(error, ChangeRunning)
    assert "keep changing" in error.message and "you can repeat the statement" in error.message
    assert [20, 40, 50] == times_of(site)


def test_the_late_entry_of_a_statement_that_timed_out_spares_a_correction():
    site, delayed = plant(), []

    async def time_out(*arguments):
        delayed.append(arguments)
        raise OutcomeUnknown("no response")

    # The entry that ends the watch is lost, too.
    with patch.object(value_deletes, "delete_times", time_out), patch.object(DatabaseWatch, "end", AsyncMock()):
        assert isinstance(run_once(site), OutcomeUnknown)
    assert run_once(site) is None
    site.put("pump.bar", [30], 2.5)
    errors = []
    site.nodes[0].run(value_deletes.delete_times(*delayed[0]), lambda _, error: errors.append(error))
    site.until(lambda: bool(errors))
    assert isinstance(errors[0], ChangeRunning)
    assert [20, 30, 40] == times_of(site)


def test_a_statement_that_fails_midway_does_not_claim_to_have_had_no_effect(monkeypatch):
    monkeypatch.setattr(value_deletes, "_WATCHED_DEVICES", 1)
    site, send = plant(["fan", "pump"]), value_deletes.delete_times

    async def fail_for_the_pump(node, database, deleted, watch):
        if deleted[0].device.endswith("pump"):
            raise NoLeader("no leader")
        await send(node, database, deleted, watch)

    with patch.object(value_deletes, "delete_times", fail_for_the_pump):
        assert isinstance(run_once(site), OutcomeUnknown)
    assert run_once(site) is None
    assert [20, 40] == times_of(site) == times_of(site, "fan.bar")


def test_consecutive_points_count_as_one_range_and_too_many_ranges_are_refused(monkeypatch):
    monkeypatch.setattr(value_deletes, "RANGES_MAX", 4)
    monkeypatch.setattr(copied_points, "PAGE_CELLS", 14)
    site = plant()
    site.put("pump.bar", [*range(51, 80), *range(81, 100), 200], BAD)
    site.put("pump.bar", [80, 100])
    site.put("pump.rpm", [65, 150])
    before = site.content()
    error = run_once(site)
    assert isinstance(error, RequestError) and "more than 4 separate time ranges" in error.message
    assert before == site.content()
    with between_read_and_delete(site, []) as attempts:
        assert run_once(site, f"{DELETE} AND time > 10") is None
    assert [[(30, 30), (50, 79), (81, 99), (200, 200)]] == [list(each.spans) for each in attempts[0]]
    assert ([10, 20, 40, 80, 100], [65, 150]) == (times_of(site), times_of(site, "pump.rpm"))


def test_the_devices_of_a_spread_database_lose_their_points_on_all_replicas_for_good():
    devices = [f"d{number}" for number in range(8)]
    site = plant(devices, nodes=3, groups=3)
    site.sql("FLUSH")
    site.put("d3.bar", [30], 2.5)
    assert run_once(site) is None
    expected = {(f"{device}.bar", time): 1.5 for device in devices for time in (20, 40)} | {("d3.bar", 30): 2.5}
    for step in (lambda: None, site.restart_all, lambda: site.sql("FLUSH"), site.restart_all):
        step()
        site.run_ms(5_000)
        assert expected == site.content()
        counts = [site.attempt(f"SELECT count(bar) FROM {SOURCE}.* GROUP BY LEVEL=1", node) for node in site.nodes]
        assert [[len(expected)]] * 3 == [rows.columns[0].values.tolist() for rows in counts]


def test_hundreds_of_ranges_cause_a_flush_and_the_rewrite_that_ends_their_deletion():
    site = plant()
    site.put("pump.bar", range(100, 5_000))
    site.put("pump.bar", range(100, 5_000, 10), BAD)
    site.sql("FLUSH")
    site.run_ms(5_000)
    assert run_once(site) is None
    site.run_ms(20_000)
    catalog = site.member(site.nodes[0], site.owner(SOURCE)).store.files.catalog
    assert ((), 2 + 4_900 - 490) == (
        catalog.root.deletions,
        sum(file.rows for file in catalog.file_sets[SOURCE].between()),
    )


def test_two_tiers_of_queries_follow_and_keep_the_results_between_the_points():
    scene = QueryScene()
    times = range(scene.start, scene.start + 25 * COARSE_MS, FINE_MS // 2)
    without_points = scene.start + 12 * COARSE_MS
    scene.write("d", [time for time in times if not without_points <= time < without_points + FINE_MS])
    bad = Random(1).sample(sorted(scene.written["d"]), 150)
    scene.write("d", bad, BAD)
    scene.sql(FINE)
    scene.sql(COARSE)
    scene.come_to_rest()
    scene.sql(f"INSERT INTO root.fine.d(time, s) VALUES ({without_points}, 7)")
    scene.sql(f"DELETE FROM root.raw.d.s WHERE s = {BAD}")
    scene.written["d"] = {time: value for time, value in scene.written["d"].items() if value != BAD}
    scene.come_to_rest()
    scene.written["d"][without_points] = 7
    assert scene.sums("d", FINE_MS) == scene.points("root.fine.d")
    assert scene.sums("d", COARSE_MS) == scene.points("root.coarse.d")


def test_a_pipe_carries_a_thousand_points_and_keeps_the_own_points_of_the_centre_between_them():
    sites = TwoSites()
    for series in ("press.bar", "pump.bar"):
        sites.edge.put(series, range(0, 10_000, 10))
        sites.edge.put(series, range(0, 10_000, 20), BAD)
    sites.once(deletes=True)
    sites.centre.put("pump.bar", own := range(5, 10_000, 500))
    sites.edge.sql(DELETE)
    sites.edge.restart_all()
    assert 1_000 == sites.once(deletes=True).counts.deleted_points
    assert sites.edge.content() | {("pump.bar", time): 1.5 for time in own} == sites.centre.content()
    assert [] == sites.edge.losses()
    sites.once(deletes=True)
    assert () == sites.edge.leader().node.cluster.state.pipes.named("ulm").deletes


def with_deleted_rows(*, before_delete=lambda sites: None):
    """A pipe has copied 200 rows of 20 series, and then the edge has deleted every second row of all but `ok`."""
    sites, names = TwoSites(), [f"s{number}" for number in range(20)]
    rows = ", ".join(f"({time}, {time % 2}{', 1.5' * len(names)})" for time in range(200))
    sites.edge.sql(f"INSERT INTO {SOURCE}.plc(time, ok, {', '.join(names)}) VALUES {rows}")
    sites.once(deletes=True)
    before_delete(sites)
    sites.edge.sql(f"DELETE FROM {SOURCE}.plc.s* WHERE ok = 0")
    sites.calls.clear()
    return sites


def test_a_pipe_sends_the_list_of_deleted_rows_whole_and_spares_the_points_that_were_written_again():
    sites = with_deleted_rows()
    sites.edge.put("plc.s3", [10, 12], 2.5)
    with patch.object(Comparison, "_by_points", side_effect=AssertionError):
        assert 1_998 == sites.once(deletes=True).counts.deleted_points
    assert (1, []) == (sites.calls.count("pipeRemovals"), sites.edge.losses())
    assert sites.edge.content() == sites.centre.content()


def test_a_centre_of_the_previous_release_gets_single_removals():
    sites = with_deleted_rows()
    with patch.object(PipeClient, "takes_lists", False), patch.object(pipes, "encode_removals", None):
        assert 2_000 == sites.once(deletes=True).counts.deleted_points
    assert sites.edge.content() == sites.centre.content()


def test_a_list_spares_the_only_copy_of_a_dropped_series():
    def create_again(sites):
        sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.plc.s3")
        sites.edge.put("plc.s3", [500])

    sites = with_deleted_rows(before_delete=create_again)
    sites.once(deletes=True)
    assert [*range(200), 500] == times_of(sites.centre, "plc.s3")
    assert [*range(1, 200, 2)] == times_of(sites.centre, "plc.s4")
    assert {LossCause.DELETE_OF_ONLY_COPY} == {loss.cause for loss in sites.edge.losses()}


@pytest.mark.parametrize("cause", ["protected", "expired"])
def test_a_list_spares_the_times_at_which_the_centre_may_have_the_only_copy(cause):
    sites, carry_deletes = with_deleted_rows(), Copier.carry_deletes

    def with_protection(copier, spans, link, deletes):
        return carry_deletes(copier, spans, link._replace(protected_ranges=(MarkedSpan(0, 99),)), deletes)

    has_expired = patch.object(ExpiredTimes, "of", lambda times, device: 99)
    with patch.object(Copier, "carry_deletes", with_protection) if cause == "protected" else has_expired:
        sites.once(deletes=True)
    assert [*range(100), *range(101, 200, 2)] == times_of(sites.centre, "plc.s4")


def test_a_query_removes_the_results_of_all_series_by_one_entry():
    scene, names = QueryScene(), [f"s{number}" for number in range(20)]
    times = range(scene.start, scene.start + 20 * FINE_MS, FINE_MS // 2)
    rows = ", ".join(f"({time}{f', {time // FINE_MS % 2}' * len(names)})" for time in times)
    scene.sql(f"INSERT INTO root.raw.d(time, {', '.join(names)}) VALUES {rows}")
    scene.sql(FINE)
    scene.come_to_rest()
    with patch.object(run, "delete_times", side_effect=run.delete_times) as delete_times:
        scene.sql("DELETE FROM root.raw.d.* WHERE s0 = 0")
        scene.come_to_rest()
    expected = {(f"d.{name}", time): 2 for name in names for time in times[::2] if time // FINE_MS % 2}
    assert expected == scene.points_below("root.fine")
    assert {len(names)} == {len(call.args[2]) for call in delete_times.call_args_list}
