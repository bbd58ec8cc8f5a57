"""When a replica flushes, and when it looks for a compaction."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.datagroup.flushing.compaction_timing import (
    FOLD_DELAY_MS,
    SWEEP_INTERVAL_MS,
    CompactionTiming,
    Search,
)
from iotdb_cluster.cluster.datagroup.flushing.flush_timing import FlushReason, FlushTiming
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.background_time import CREDIT_MS, TIME_SHARE, BackgroundTime, Work
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.membership import Membership

LIMIT = 3_000_000


class Replica:
    """One of the members 1 to 3, whose store wants a flush if it has time and `has_wish`, or if memory is full."""

    def __init__(self, me=1):
        self.now_ms, self.log_bytes, self.worth_bytes, self.has_wish = 0, 0, MIB, False
        self.applied = EntryId(1, 0)
        self.context = SimpleNamespace(
            settings=Settings(log_keep_entries=10_000, flush_interval_s=60),
            clock=SimpleNamespace(now_ms=lambda: self.now_ms),
            me=SimpleNamespace(identifier=me),
        )
        jobs = SimpleNamespace(
            memtable_limit_bytes=LIMIT,
            wants_flush=lambda has_time, worth_bytes: (has_time and self.has_wish) or self.store.memory_bytes > LIMIT,
        )
        self.store = SimpleNamespace(memory_bytes=0, applied_points=0, covered=EntryId(1, 0), jobs=jobs)
        log = SimpleNamespace(bytes_behind=lambda index: self.log_bytes)
        self.raft = SimpleNamespace(membership=Membership(frozenset({1, 2, 3})), log=log)
        self.timing = FlushTiming(self, SimpleNamespace(worthwhile_bytes=lambda flushed_at_ms: self.worth_bytes))

    def reason_with(self, memory_bytes, *, has_time=True):
        self.store.memory_bytes = memory_bytes
        return self.timing.check(has_time=has_time)


@pytest.mark.parametrize(("me", "thirds"), [(1, 3), (2, 2), (3, 1)])
def test_replicas_first_flush_at_different_shares_and_then_when_they_are_full(me, thirds):
    replica = Replica(me)
    assert replica.reason_with(thirds * LIMIT // 3 - 1) is None
    assert FlushReason.OWN_SHARE is replica.reason_with(thirds * LIMIT // 3)
    replica.timing.note_begin(FlushReason.OWN_SHARE)
    assert replica.reason_with(LIMIT) is None
    assert FlushReason.STORE is replica.reason_with(LIMIT + 1)


def test_a_flush_that_all_replicas_make_puts_them_in_step_again():
    replica = Replica(3)
    replica.timing.note_begin(FlushReason.OWN_SHARE)
    replica.timing.is_requested = True
    assert FlushReason.REQUESTED is replica.reason_with(10)
    replica.timing.note_begin(FlushReason.REQUESTED)
    assert replica.reason_with(10) is None
    assert FlushReason.OWN_SHARE is replica.reason_with(LIMIT // 3)


def test_a_long_log_causes_a_flush_by_its_entries_or_by_its_bytes_beyond_those_of_memory():
    replica = Replica()
    replica.applied, replica.log_bytes = EntryId(1, 9_999), (64 + 32) * MIB - 1
    assert replica.reason_with(0) is None
    replica.log_bytes += 1
    assert FlushReason.LONG_LOG is replica.reason_with(0)
    replica.applied, replica.log_bytes = EntryId(1, 10_000), 0
    assert FlushReason.LONG_LOG is replica.reason_with(0)


def test_points_wait_for_the_interval_from_the_first_one_on():
    replica = Replica()
    replica.now_ms = 100_000
    assert replica.reason_with(10) is None
    replica.now_ms += 59_999
    assert replica.reason_with(10) is None
    replica.now_ms += 1
    assert FlushReason.OLD_POINTS is replica.reason_with(10)


def test_no_early_flush_begins_that_might_fill_the_disk():
    replica = Replica(3)
    replica.worth_bytes = None
    replica.reason_with(10)
    replica.now_ms = 60_000
    assert replica.reason_with(LIMIT) is None
    assert not replica.timing.is_quick


def test_the_wish_of_the_store_waits_for_time_but_full_memory_does_not():
    replica = Replica()
    replica.has_wish = True
    replica.timing.note_begin(FlushReason.OWN_SHARE)
    assert replica.reason_with(10, has_time=False) is None
    assert FlushReason.STORE is replica.reason_with(10)
    assert FlushReason.STORE is replica.reason_with(LIMIT + 1, has_time=False)


def compaction_timing(now_ms=lambda: 0):
    return CompactionTiming(0, BackgroundTime(SimpleNamespace(now_ms=now_ms)), group=1)


def test_a_search_without_a_result_is_repeated_only_after_a_change():
    timing = compaction_timing()
    assert Search.URGENT_WORK is timing.due_search(FOLD_DELAY_MS - 1, 0)
    timing.note_nothing_found(Search.URGENT_WORK)
    assert timing.due_search(FOLD_DELAY_MS - 1, 0) is None
    assert Search.ALL_WORK is timing.due_search(FOLD_DELAY_MS, 0)
    timing.note_nothing_found(Search.ALL_WORK)
    assert timing.due_search(FOLD_DELAY_MS, 0) is None
    timing.reopen(Search.URGENT_WORK)
    assert Search.URGENT_WORK is timing.due_search(FOLD_DELAY_MS, 0)


def test_folds_pause_after_a_burst_and_other_work_goes_on():
    now_ms = 2 * CREDIT_MS[Work.FOLDS]
    timing = compaction_timing(lambda: now_ms)
    timing.note_job(Search.URGENT_WORK, 0, now_ms)
    assert Search.ALL_WORK is timing.due_search(now_ms, 0)
    timing.note_job(Search.ALL_WORK, 0, now_ms)
    now_ms += CREDIT_MS[Work.FOLDS] / TIME_SHARE - 1
    assert Search.URGENT_WORK is timing.due_search(now_ms, 0)
    now_ms += 1
    assert Search.ALL_WORK is timing.due_search(now_ms, 0)


def test_a_sweep_is_due_once_in_each_interval_and_reopens_the_folds():
    timing = compaction_timing()
    timing.note_nothing_found(Search.ALL_WORK)
    assert [False, True, False] == [timing.take_sweep(SWEEP_INTERVAL_MS + later) for later in (-1, 0, 1)]
    assert timing.is_open(Search.ALL_WORK)
