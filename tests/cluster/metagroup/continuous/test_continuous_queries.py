"""A backlog never forgets a change, and continuous queries are whole in a snapshot."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.continuous import query as continuous_query
from iotdb_cluster.cluster.metagroup.continuous.query import (
    NOTHING_DEFERRED,
    ContinuousQuery,
    GuardedExpiry,
    Reach,
    Reopened,
    WaitPause,
)
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ANY_ROUND,
    ContinuousQueryAdded,
    ContinuousQueryAdvanced,
    ContinuousQueryDropped,
    ContinuousQueryTakenOver,
    ExpiryAllowed,
    LossesCleared,
    PointsChanged,
    RulesAdded,
    RunNotes,
    SeenQuery,
    read_continuous_query_step,
)
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.losses import LOSSES_MAX, Loss, LossCause
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.storage.timeseries.changed_ranges import ChangedRanges
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.patterns import Pattern, overlap
from iotdb_cluster.types.spans import ALL_TIMES, SPANS_MAX, MarkedSpan

TIMES = st.integers(ALL_TIMES.first, ALL_TIMES.last)
QUERY = ContinuousQuery("c", "text", "anna", b"id", "Z", 5, 10, ("root.a.**.s",), ("root.b.d.s",))


def covers(spans, time, deleted=""):
    paths = [path for first, last, path in spans if first <= time <= last]
    return any(Pattern.parse(path).matches(deleted) for path in paths if path) if deleted else "" in paths


@given(st.lists(st.lists(TIMES, min_size=1, max_size=40), max_size=8))
def test_changed_ranges_cover_every_written_time(batches):
    changes = ChangedRanges(Backlog(1))
    for times in batches:
        changes = changes.after_rows(np.array(times, np.int64)) if len(times) > 1 else changes.after_row(times[0])
    assert len(changes.backlog.waiting) <= SPANS_MAX
    assert all(covers(changes.backlog.waiting, time) for times in batches for time in times)


def test_many_deletes_and_writes_stay_covered_and_apart():
    spans = [MarkedSpan(10 * at, 10 * at, f"root.a.d{at}" if at % 2 else "") for at in range(400)]
    found = Backlog().with_changes(spans).waiting
    assert SPANS_MAX == len(found)
    assert all(covers(found, time, deleted) for time, _, deleted in spans)


def test_deletes_of_one_measurement_in_many_devices_spare_the_others():
    found = Backlog().with_changes(MarkedSpan(1, 2, f"root.a.d{at}.s") for at in range(100)).waiting
    assert all(covers(found, 1, f"root.a.d{at}.s") and not covers(found, 1, f"root.a.d{at}.t") for at in range(100))


def test_one_late_row_does_not_mark_the_time_since():
    changes = ChangedRanges(Backlog(1)).after_rows(np.array([0, *range(10**9, 10**9 + 500)]))
    assert (MarkedSpan(0, 0), MarkedSpan(10**9, 10**9 + 499)) == changes.backlog.waiting


def test_a_repeated_or_late_step_has_no_effect():
    step = ContinuousQueryAdvanced(*QUERY.step, 100, True, "")
    continuous_queries = (
        ContinuousQueries((QUERY,))
        .after(step)
        .after_changes(PointsChanged("root.a", (MarkedSpan(50, 60),)), notes_late=False)
    )
    assert (
        Backlog(1, (MarkedSpan(100, ALL_TIMES.last),), (MarkedSpan(40, 60),)) == continuous_queries.queries[0].backlog
    )
    assert (
        continuous_queries
        == continuous_queries.after(step)
        == continuous_queries.after(step._replace(round=1, created=4))
    )
    assert continuous_queries == continuous_queries.after_changes(
        PointsChanged("root.other", (MarkedSpan(1, 2),)), notes_late=True
    )
    changes = ChangedRanges().after_take(0).after_change(MarkedSpan(1, 2))
    assert changes == changes.after_take(0)


def test_a_snapshot_has_everything():
    query = QUERY._replace(backlog=Backlog(3, (ALL_TIMES,), (MarkedSpan(1, 2, "root.a.d"),)), error="why")
    state = MetaState(
        continuous_queries=ContinuousQueries().after(RulesAdded((query,), (("root.a.**", 7),))),
        ttls=Ttls((("root.**", 5),)),
    )
    assert state == decode_state(encode_state(state))


LOSS = Loss("c", LossCause.LEFT_OUT, "root.a.d.s", 1, 2)
NOTES = RunNotes(9, (LOSS,), (Reopened("root.b.d", 3, 8),), (MarkedSpan(4, 5),))
EXPIRY = ExpiryAllowed(
    GuardedExpiry("root.a", (("root.a.**", 5),), ("c",), 7), b"basis", (SeenQuery("c", 4, ANY_ROUND, 5),), (LOSS,)
)


def with_notes(notes):
    return ContinuousQueries((QUERY,)).after(ContinuousQueryAdvanced(*QUERY.step, 100, True, "", notes))


@pytest.mark.parametrize(
    "step",
    [
        ContinuousQueryAdded(QUERY, b"digest", ("b",)),
        ContinuousQueryAdvanced("c", 1, 2, 3, True, "why", NOTES),
        ContinuousQueryTakenOver("c", 5, "bert", b"other"),
        LossesCleared("c"),
        EXPIRY,
    ],
    ids=lambda step: type(step).__name__,
)
def test_a_step_of_format_5_is_read_as_it_was_written(step):
    assert step == read_all(read_continuous_query_step, "step", step.encode())


def test_a_snapshot_has_the_upkeep_and_an_expiry_shortens_the_reopened_times():
    state = MetaState(continuous_queries=with_notes(NOTES).after(EXPIRY))
    assert (Reopened("root.b.d", 6, 8),) == state.continuous_queries.queries[0].upkeep.reopened
    assert state == decode_state(encode_state(state))


def test_the_pause_of_a_wait_is_kept_in_entries_and_snapshots():
    step = EXPIRY._replace(expiry=EXPIRY.expiry._replace(pause=WaitPause(last_round=900, length=60)))
    assert step == read_all(read_continuous_query_step, "step", step.encode())
    state = MetaState(continuous_queries=with_notes(NOTES).after(step))
    assert (step.expiry,) == decode_state(encode_state(state)).continuous_queries.guarded


def test_deferred_windows_are_kept_in_entries_and_snapshots():
    step = ContinuousQueryAdvanced(*QUERY.step, 100, True, "", NOTES, deferred_from=40)
    assert step == read_all(read_continuous_query_step, "step", step.encode())
    # No fixture has these bytes, because its nodes would need a wrong clock.
    assert b"\x1a" + step._replace(deferred_from=NOTHING_DEFERRED).encode()[1:] + (40).to_bytes(8) == step.encode()
    state = MetaState(continuous_queries=ContinuousQueries((QUERY,)).after(step))
    assert encode_state(state).endswith(b"deferred windows" + bytes.fromhex("0000000c 00000001 0000000000000028"))
    assert 40 == decode_state(encode_state(state)).continuous_queries.named("c").deferred_from


def test_a_query_keeps_its_reach_and_a_change_of_a_source_covers_it():
    queries = ContinuousQueries((QUERY._replace(reach=Reach(max_gap=100, line_gap=40)),))
    assert queries == decode_state(encode_state(MetaState(continuous_queries=queries))).continuous_queries
    for database, affected in (("root.a", MarkedSpan(490, 600)), ("root.b", MarkedSpan(490, 500))):
        after = queries.after_changes(PointsChanged(database, (MarkedSpan(500, 500),)), notes_late=True)
        assert (affected,) == after.queries[0].backlog.waiting


@pytest.mark.parametrize("seen", [SeenQuery("c", 5, ANY_ROUND, 4), SeenQuery("c", 4, 0, 3)])
def test_an_expiry_that_was_planned_before_new_work_has_no_effect(seen):
    with pytest.raises(ChangeRunning):
        with_notes(NOTES).after(EXPIRY._replace(seen=(seen,)))


def test_many_losses_stay_covered_and_outlive_their_query_until_they_are_cleared():
    losses = tuple(LOSS._replace(first=10 * at, last=10 * at + 1) for at in range(LOSSES_MAX + 1))
    dropped = with_notes(RunNotes(losses=losses)).after(ContinuousQueryDropped("c"))
    assert (LOSS._replace(first=0, last=losses[-1].last),) == dropped.losses
    assert () == dropped.after(LossesCleared("c")).losses


def test_applying_a_checked_query_compares_no_patterns(monkeypatch):
    known, other = ContinuousQueries((QUERY,)), QUERY._replace(name="d")
    monkeypatch.delattr(continuous_query, "overlap")
    assert ["c", "d"] == [query.name for query in known.after(ContinuousQueryAdded(other, known.digest)).queries]
    with pytest.raises(ChangeRunning):
        known.after(ContinuousQueryAdded(other, ContinuousQueries().digest))


PATTERNS = st.lists(st.sampled_from(["a", "b", "ab", "a*", "*b", "*", "**"]), min_size=1, max_size=3)


@given(PATTERNS, PATTERNS, st.lists(st.sampled_from(["a", "b", "ab"]), min_size=1, max_size=4))
def test_patterns_with_a_common_path_overlap(one, other, nodes):
    one, other, path = (".".join(["root", *each]) for each in (one, other, nodes))
    matches = Pattern.of_statement(one).matches(path)
    assert matches == overlap([one], [path])
    assert overlap([one], [other]) or not (matches and Pattern.of_statement(other).matches(path))
