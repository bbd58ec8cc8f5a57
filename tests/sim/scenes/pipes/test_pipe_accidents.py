"""A pipe after an accident: it overwrites nothing unasked, mends or lists each gap, and proves what it compared."""

from contextlib import nullcontext

import pytest

from iotdb_cluster.apps.pipe import gaps, sweep
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.cluster.metagroup.pipes import pipe as stored_pipe
from iotdb_cluster.cluster.metagroup.pipes.notes import LeftOutSeries
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.schema import DataType
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites, saved_points

pytestmark = pytest.mark.slow

HOUR_MS = 3_600_000
BAR, RPM = "press.bar", "pump.rpm"


def established(**sides):
    sites = TwoSites(**sides)
    for series in (BAR, RPM):
        sites.edge.put(series, [10, 20, 30])
    sites.once(deletes=True)
    return sites


@pytest.fixture
def sites():
    return established()


def causes(sender):
    return [loss.cause for loss in sender.losses]


def fail_over_and_correct(sites):
    sites.centre.sql("DROP PIPE ulm")
    sites.centre.put(BAR, [20], 20.5)


# -- a new or adopted pipe overwrites nothing unasked ------------------------------------------------------------------


@pytest.mark.parametrize("may_adopt", [False, True])
def test_a_restored_main_site_leaves_the_corrections_of_the_standby(sites, may_adopt):
    fail_over_and_correct(sites)
    sites.edge.restore(sites.edge.content())
    sites.once(may_adopt=may_adopt)
    sites.edge.put(RPM, [19, 21])
    sites.once(repairs=True)
    assert sites.edge.content() | {(BAR, 20): 20.5} == sites.centre.content()
    assert [("ulm", LossCause.VALUES_KEPT, f"{SOURCE}.{BAR}", 20, 20)] == sites.edge.losses()


@pytest.mark.parametrize("accident", ["main restored", "pipe dropped at main", "standby restored", "standby set back"])
def test_a_sender_that_knows_nothing_of_the_failover_is_refused_by_a_standby_with_newer_points(sites, accident):
    disks = sites.centre.disks()
    sites.once()
    sites.centre.sql("DROP PIPE ulm")
    if accident == "main restored":
        sites.edge.restore(sites.edge.content())
    elif accident == "pipe dropped at main":
        sites.edge.sql("DROP PIPE ulm")
    elif accident == "standby restored":
        sites.centre.restore(sites.centre.content())
    else:
        sites.centre.go_back_to(disks)
    sites.sleep(5)
    sites.centre.put(BAR, [20, sites.edge.now], 20.5)
    sites.edge.put(RPM, [sites.edge.now + 1])
    at_standby = sites.centre.content()
    for _ in range(2):
        with pytest.raises(PipeRefused, match="root.ulm.press has newer points at the centre.*--adopt"):
            sites.once()
    assert (at_standby, [LossCause.VALUES_KEPT]) == (sites.centre.content(), causes(sites.once(may_adopt=True)))
    assert sites.edge.content() | at_standby == sites.centre.content()


def test_deleted_and_future_points_and_other_devices_are_no_sign_of_a_failover(sites):
    now = sites.edge.now
    sites.edge.put(BAR, [now - HOUR_MS, now + 1_000 * HOUR_MS])
    sites.edge.put(RPM, [now + HOUR_MS])
    sites.once()
    sites.edge.delete(BAR, now - HOUR_MS, now + 1_000 * HOUR_MS)
    sites.centre.restore(sites.centre.content() | {("kiln.heat", now + HOUR_MS): 1.5})
    assert [] == sites.once().losses


def test_pending_changes_do_not_undo_a_correction_at_the_standby(sites):
    sites.edge.put(RPM, [15, 25])
    fail_over_and_correct(sites)
    assert [LossCause.VALUES_KEPT] == causes(sites.once(may_adopt=True))
    assert sites.edge.content() | {(BAR, 20): 20.5} == sites.centre.content()


def test_what_the_standby_writes_during_the_rescue_stays(sites):
    sites.edge.delete(RPM, 40, 50)
    sites.centre.sql("DROP PIPE ulm")
    steps = []

    def fate(method):
        """The link fails at the last checkpoint, so the sender compares again."""
        steps.append(method)
        if method == "pipeStep" and steps.count(method) == 2:
            sites.centre.put(BAR, [20], 20.5)
            sites.centre.put(RPM, [45])
            return "request"
        return None

    sites.fate = fate
    assert [LossCause.DELETE_NOT_CARRIED, LossCause.VALUES_KEPT] == causes(sites.once(may_adopt=True, deletes=True))
    assert sites.edge.content() | {(BAR, 20): 20.5, (RPM, 45): 1.5} == sites.centre.content()


def test_only_the_conflict_is_protected_and_it_outlasts_its_warning_and_the_daily_comparison(sites):
    fail_over_and_correct(sites)
    sites.once(may_adopt=True)
    sites.edge.put(RPM, [20], 3.5)
    sites.edge.put(BAR, [10, 30], 3.5)
    sites.once()
    sites.edge.sql("ALTER PIPE ulm CLEAR LOSSES")
    sites.edge.nodes[0].clock.wall_offset_ms += sweep.EVERY_MS
    sites.sleep(31)
    sender = sites.once()
    assert (True, []) == (sender.pipe.sweep.ended_at_ms > 0, sender.losses)
    assert sites.edge.content() | {(BAR, 20): 20.5} == sites.centre.content()


def test_a_repair_ends_a_conflict_that_the_user_has_settled_at_the_edge(sites):
    fail_over_and_correct(sites)
    sites.once(may_adopt=True)
    sites.edge.put(BAR, [20], 20.5)
    assert [] == sites.once(repairs=True).losses
    sites.edge.put(BAR, [20], 21.5)
    sites.once()
    assert sites.edge.content() == sites.centre.content()


def test_overwrite_saves_each_value_before_it_replaces_it_and_ends_the_protection(sites, tmp_path):
    fail_over_and_correct(sites)
    sites.once(may_adopt=True)
    saved_at_writes = []
    sites.fate = lambda method: saved_at_writes.append(saved_points(tmp_path)) if method == "pipeRows" else None
    assert [] == sites.once(overwrite=tmp_path).losses
    assert [{(BAR, 20, 20.5)}] == saved_at_writes
    sites.edge.put(BAR, [20], 3.5)
    sites.once()
    assert sites.edge.content() == sites.centre.content()


def test_overwrite_replaces_nothing_if_it_cannot_save(sites, tmp_path):
    fail_over_and_correct(sites)
    with pytest.raises(PipeRefused, match="cannot be saved in .*unmounted"):
        sites.once(may_adopt=True, overwrite=tmp_path / "unmounted")
    assert [LossCause.VALUES_KEPT] == causes(sites.once())
    assert 20.5 == sites.centre.content()[BAR, 20]


def test_labels_stay_at_the_centre_even_if_the_edge_gets_their_series_only_later(sites):
    sites.edge.tag(BAR, "bar")
    sites.edge.tag(RPM, "rpm")
    sites.once()
    sites.edge.restore({(BAR, 40): 1.5})
    assert [LossCause.LABELS_KEPT] == causes(sites.once(may_adopt=True))
    sites.edge.put(RPM, [40])
    assert [LossCause.LABELS_KEPT] * 2 == causes(sites.once())
    assert {BAR: "bar", RPM: "rpm"} == sites.centre.tags()


def test_kept_labels_are_listed_once_and_follow_the_edge_again_after_they_were_equal(sites):
    sites.centre.tag(BAR, "bar")
    sites.once(may_adopt=True)
    sites.edge.sql("ALTER PIPE ulm CLEAR LOSSES")
    assert [] == sites.once().losses
    for unit, expected in (("Pa", [LossCause.LABELS_KEPT]), ("bar", []), ("psi", [])):
        sites.edge.tag(BAR, unit)
        assert expected == causes(sites.once())
    assert {BAR: "psi"} == sites.centre.tags()


def test_a_series_that_was_left_out_at_the_adoption_is_protected_once_it_fits(sites):
    sites.edge.restore({(BAR, 20): "'high'"})
    sites.once(may_adopt=True)
    sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.{BAR}")
    sites.edge.put(BAR, [20], 99.5)
    assert [LossCause.VALUES_KEPT] == causes(sites.once())
    assert 1.5 == sites.centre.content()[BAR, 20]


def test_a_pipe_does_not_own_another_target(sites):
    sites.centre = Site("root.bonn", seed="other centre")
    sites.centre.put(BAR, [20], 20.5)
    assert [LossCause.VALUES_KEPT] == causes(sites.once())


@pytest.mark.parametrize("history", ["restore", "restore and failover", "snapshot"])
def test_an_old_copy_of_the_edge_is_noticed_although_the_centre_has_once_gone_back(sites, history):
    old_centre = sites.centre.disks()
    for _ in range(3):
        sites.once()
    old_edge = sites.edge.disks()
    if history == "snapshot":
        sites.centre.go_back_to(old_centre)
    else:
        sites.centre.restore({})
    sites.edge.put(BAR, [20], 20.5)
    sites.once()
    if history == "restore and failover":
        sites.centre.sql("DROP PIPE ulm")
    sites.edge.go_back_to(old_edge)
    with nullcontext() if history == "restore" else pytest.raises(PipeRefused, match="--adopt"):
        sites.once()
    assert 20.5 == sites.centre.content()[BAR, 20]


def test_a_pipe_owns_its_restored_centre(sites):
    sites.centre.restore({(BAR, 20): 99.5})
    assert [] == sites.once().losses
    assert sites.edge.content() == sites.centre.content()


# -- each gap is mended or listed --------------------------------------------------------------------------------------


def test_a_series_that_the_sender_creates_again_gets_its_history(sites):
    sites.centre.sql(f"DELETE TIMESERIES {TARGET}.{BAR}")
    fates = iter(["answer"])
    sites.fate = lambda method: next(fates, None) if method == "pipeSeries" else None
    sites.once()
    assert sites.edge.content() == sites.centre.content()


def test_a_new_series_causes_no_check_of_the_history(sites):
    sites.centre.delete(BAR, 10, 10)
    sites.edge.put("press.heat", [sites.edge.now])
    assert 1 == sites.once().counts.points


def test_a_series_that_is_no_longer_left_out_gets_its_history_although_the_warning_is_the_same(sites):
    for name in "abcd":
        sites.centre.put(f"kiln.{name}", [1], "true")
    for name in "abc":
        sites.edge.put(f"kiln.{name}", [1])
    warning = sites.once().pipe.left_out
    sites.centre.sql(f"DELETE TIMESERIES {TARGET}.kiln.c")
    sites.edge.put("kiln.d", [sites.edge.now])
    assert warning == sites.once().pipe.left_out
    assert 1.5 == sites.centre.content()["kiln.c", 1]


def leave_out_a_series(sites):
    sites.centre.sql(f"CREATE TIMESERIES {TARGET}.kiln.heat FLOAT")
    sites.edge.put("kiln.heat", [10, 20])
    assert (LeftOutSeries(".kiln", "heat", DataType.DOUBLE, DataType.FLOAT),) == sites.once().pipe.notes.left_out
    sites.edge.sql(f"SET TTL TO {SOURCE} {HOUR_MS}ms")
    sites.sleep(12)


def test_a_left_out_series_holds_the_expiry_of_its_device_until_it_is_sent(sites):
    leave_out_a_series(sites)
    held = sites.edge.content()
    assert [("kiln.heat", 10), ("kiln.heat", 20)] == list(held)
    sites.centre.sql(f"DELETE TIMESERIES {TARGET}.kiln.heat")
    sites.round_trip_s = 6  # Rounds of the expiry pass between the end of the conflict and the rows.
    assert [] == sites.once().losses
    assert held.items() <= sites.centre.content().items()
    sites.sleep(12)
    assert {} == sites.edge.content()


def test_too_many_left_out_series_hold_the_whole_database(sites, monkeypatch):
    for module in (stored_pipe, gaps):
        monkeypatch.setattr(module, "LEFT_OUT_MAX", 1)
    leave_out_a_series(sites)
    assert 8 == len(sites.edge.content())


def test_a_low_disk_ends_the_wait_for_a_left_out_series_with_a_loss(sites):
    leave_out_a_series(sites)
    with sites.edge.low_disk():
        sites.sleep(12)
    (loss,) = sites.edge.losses()
    assert ({}, LossCause.EXPIRED_LEFT_OUT, True) == (sites.edge.content(), loss.cause, loss.first <= 10 <= loss.last)


def test_points_that_the_centre_refuses_are_reported_and_sent_once_it_takes_them(sites):
    sites.centre.sql(f"SET TTL TO {TARGET} {HOUR_MS}ms")
    sites.sleep(6)
    sites.edge.put(BAR, [5_000, sites.edge.now])
    assert [LossCause.TOO_OLD_FOR_CENTRE] == causes(sites.once())
    assert "job_dropping" in set(sites.edge.problems()) & set(sites.centre.problems())
    sites.centre.sql(f"UNSET TTL TO {TARGET}")
    assert [] == sites.once().losses
    assert sites.edge.content() == sites.centre.content()


def test_a_running_sender_refills_what_a_brief_ttl_has_deleted_at_the_centre(sites):
    def story():
        yield 3
        sites.centre.sql(f"SET TTL TO {TARGET} {HOUR_MS}ms")
        yield 6
        assert {} == sites.centre.content()
        sites.centre.sql(f"UNSET TTL TO {TARGET}")
        yield 60

    sites.play(story())
    assert sites.edge.content() == sites.centre.content()


@pytest.mark.parametrize("is_snapshot", [False, True])
def test_a_restored_centre_may_lack_what_has_expired_at_the_edge(sites, is_snapshot):
    disks = sites.centre.disks()
    sites.edge.put(BAR, [40])
    sites.once()
    sites.edge.sql(f"SET TTL TO {SOURCE} {HOUR_MS}ms")
    sites.sleep(12)
    if is_snapshot:
        sites.centre.go_back_to(disks)
    else:
        sites.centre.restore({(BAR, 10): 1.5})
    (loss,) = sites.once().losses
    assert (LossCause.CENTRE_RESTORED, True) == (loss.cause, loss.first <= 40 <= loss.last)


def test_a_delete_at_times_that_had_once_expired_is_listed(sites):
    sites.edge.sql(f"SET TTL TO {SOURCE} {HOUR_MS}ms")
    sites.sleep(12)
    sites.edge.sql(f"UNSET TTL TO {SOURCE}")
    sites.edge.put(BAR, [40])
    sites.once(deletes=True)
    sites.edge.delete(BAR, 40, 40)
    assert [("ulm", LossCause.DELETE_AFTER_EXPIRY, f"{SOURCE}.{BAR}", 40, 40)] == sites.once(deletes=True).losses
    assert (7, True) == (len(sites.centre.content()), sites.verdict(deletes=True).expired_until is not None)


def test_a_delete_after_a_jump_of_the_edges_clock_is_carried_or_listed(sites):
    sites.edge.sql(f"SET TTL TO {SOURCE} {HOUR_MS}ms")
    for jump_ms in (10_000 * HOUR_MS, -10_000 * HOUR_MS):
        sites.edge.nodes[0].clock.wall_offset_ms += jump_ms
        sites.sleep(40)
    now = sites.edge.now
    sites.edge.put(BAR, [now])
    sites.once(deletes=True)
    assert (BAR, now) in sites.centre.content()
    sites.edge.delete(BAR, now, now)
    listed = causes(sites.once(deletes=True))
    assert ([LossCause.DELETE_AFTER_EXPIRY] if (BAR, now) in sites.centre.content() else []) == listed


def test_a_pending_delete_is_listed_by_a_sender_without_deletes(sites):
    sites.edge.delete(BAR, 20, 20)
    assert [LossCause.DELETE_SWITCHED_OFF] == causes(sites.once())
    assert (BAR, 20) in sites.centre.content()


def test_a_delete_of_a_left_out_series_is_listed(sites):
    sites.centre.put("kiln.heat", [10], "true")
    sites.edge.put("kiln.heat", [10])
    sites.edge.delete("kiln.heat", 10, 10)
    assert [LossCause.DELETE_LEFT_OUT] == causes(sites.once(deletes=True))


@pytest.mark.parametrize("statement", ["DROP PIPE ulm", "ALTER PIPE ulm CLEAR LOSSES", None])
def test_a_dropped_source_is_a_problem_until_somebody_deals_with_it(sites, statement):
    sites.edge.restore({})
    assert ["pipe_points_lost"] == sites.edge.problems()
    assert "root.plant was dropped" in sites.edge.rows("SHOW PIPE LOSSES")[0][-1]
    if statement:
        sites.edge.sql(statement)
    else:
        sites.once(may_adopt=True)
    assert ([], []) == (sites.edge.problems(), sites.edge.rows("SHOW PIPE LOSSES"))


# -- a proof says only what it compared --------------------------------------------------------------------------------


def test_verify_counts_the_points_apart_that_the_ttl_of_one_device_refuses(sites):
    sites.centre.sql(f"SET TTL TO {TARGET}.press {HOUR_MS}ms")
    sites.edge.put(BAR, [sites.edge.now])
    sites.sleep(6)
    sites.once()
    verdict = sites.verdict()
    assert (4, 3, []) == (verdict.points, verdict.skipped_points, verdict.differences)


# -- chains ------------------------------------------------------------------------------------------------------------


def test_a_chain_refuses_a_second_pipe_of_one_name_at_either_end(sites):
    first, second = sites.edge, sites.centre
    third = Site("root.all", seed="third")
    third.put(BAR, [10])
    sites.edge, sites.centre = third, first
    with pytest.raises(PipeRefused, match="at the centre: .* a pipe ulm in the other direction"):
        sites.once()
    sites.edge, sites.centre = second, third
    with pytest.raises(PipeRefused, match="at the edge: .* a pipe ulm in the other direction"):
        sites.once()
    sites.once(name="south")
    assert first.content() == third.content()
