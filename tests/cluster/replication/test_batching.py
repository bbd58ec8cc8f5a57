"""Which proposals go together: those of a batch's callers, who are waited for, but not for long."""

import pytest

from iotdb_cluster.cluster.replication.batching import (
    FAST_SYNC_MS,
    LARGE_PROPOSAL_BYTES,
    SKIPPED_WAITS_MAX,
    WAIT_MAX_MS,
    ProposalBatcher,
)
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import GroupId

GROUP = GroupId(7)
OTHER = GroupId(8)


def proposals(count: int, size: int = 0) -> list[Proposal]:
    return [Proposal((Payload(EntryKind.PHYSICAL_PLAN, bytes(size)),), (None,)) for _ in range(count)]


def add(batcher: ProposalBatcher, count: int = 1, group: GroupId = GROUP) -> list[bool]:
    """Which of so many proposals ask for a turn."""
    return [batcher.add(group, each) for each in proposals(count)]


def answered_together(count: int, took_ms: int = 4, then_ms: int = 1_004) -> ProposalBatcher:
    """A batch of so many was proposed and answered, and the turn is over."""
    batcher = ProposalBatcher()
    add(batcher, count)
    batcher.collect()
    batcher.take(GROUP, then_ms - took_ms)
    batcher.answered(GROUP, proposals(count), then_ms)
    batcher.hold([], then_ms)
    return batcher


def test_callers_of_a_batch_are_waited_for_and_only_the_last_of_them_asks_for_a_turn() -> None:
    batcher = answered_together(3)
    assert [False, False, True] == add(batcher, 3)
    batcher.collect()
    assert 0 == batcher.missing(GROUP, 1_005)
    assert 3 == len(batcher.take(GROUP, 1_005).proposals)


def test_what_came_meanwhile_waits_with_them() -> None:
    batcher = ProposalBatcher()
    add(batcher, 2)
    batcher.collect()
    batcher.take(GROUP, 1_000)
    add(batcher, 3)
    batcher.collect()
    batcher.answered(GROUP, proposals(2), 1_004)
    assert 2 == batcher.missing(GROUP, 1_004)


def test_they_are_waited_for_no_longer_than_twice_what_their_batch_took() -> None:
    batcher = answered_together(3, took_ms=4, then_ms=1_004)
    add(batcher)
    batcher.collect()
    assert 1_012 == batcher.hold([], 1_011)
    assert not batcher.is_due
    assert batcher.hold([], 1_012) is None
    assert batcher.is_due


def test_nobody_is_waited_for_longer_than_the_limit() -> None:
    batcher = answered_together(3, took_ms=500, then_ms=1_500)
    assert 1_500 + WAIT_MAX_MS == batcher.hold([], 1_501)


def test_a_single_caller_is_not_delayed() -> None:
    batcher = answered_together(1)
    assert [True] == add(batcher)
    assert 0 == batcher.missing(GROUP, 1_004)


def stays_away(batcher: ProposalBatcher, at_ms: int) -> int:
    """Four callers are answered and stay away; how many batches pass until such callers are waited for again."""
    assert 4 == batcher.missing(GROUP, at_ms)
    assert 0 == batcher.missing(GROUP, at_ms + WAIT_MAX_MS)
    passed = 0
    while True:
        batcher.answered(GROUP, proposals(4), at_ms + 1_000)
        if batcher.missing(GROUP, at_ms + 1_000):
            return passed
        passed += 1


def test_after_missing_callers_the_next_batches_do_not_wait() -> None:
    batcher = answered_together(4)
    found = [stays_away(batcher, 1_004 + 1_000 * number) for number in range(6)]
    assert [2, 4, 8, SKIPPED_WAITS_MAX, SKIPPED_WAITS_MAX, SKIPPED_WAITS_MAX] == found


def test_returning_callers_are_expected_again() -> None:
    batcher = answered_together(4)
    assert [2, 4] == [stays_away(batcher, 1_004), stays_away(batcher, 2_004)]
    add(batcher, 3)
    batcher.collect()
    assert 0 == batcher.missing(GROUP, 3_004 + WAIT_MAX_MS), "most of them are there"
    batcher.take(GROUP, 3_004)
    batcher.answered(GROUP, proposals(4), 4_004)
    assert 2 == stays_away(batcher, 4_004)


def test_proposals_of_a_busy_group_ask_for_no_turn_until_it_is_free() -> None:
    batcher = ProposalBatcher()
    batcher.hold([GROUP], 1_000)
    assert [False, False] == add(batcher, 2)
    assert [True] == add(batcher, 1, OTHER)
    batcher.collect()
    batcher.hold([GROUP, OTHER], 1_000)
    assert not batcher.is_due
    batcher.hold([OTHER], 1_001)
    assert batcher.is_due


def test_proposals_added_at_the_end_of_a_turn_get_a_turn() -> None:
    batcher = ProposalBatcher()
    batcher.hold([GROUP], 1_000)
    batcher.collect()
    assert [False] == add(batcher), "as the turn before had left it"
    batcher.hold([], 1_001)
    assert batcher.is_due


@pytest.mark.parametrize(
    ("is_alone", "size", "took_ms", "awaited"),
    [
        (True, LARGE_PROPOSAL_BYTES, FAST_SYNC_MS, 0),
        (False, LARGE_PROPOSAL_BYTES, FAST_SYNC_MS, 3),
        (True, LARGE_PROPOSAL_BYTES - 1, FAST_SYNC_MS, 3),
        (True, LARGE_PROPOSAL_BYTES, FAST_SYNC_MS + 1, 3),
    ],
)
def test_a_single_member_with_a_fast_disk_does_not_wait_for_large_proposals(
    is_alone: bool, size: int, took_ms: int, awaited: int
) -> None:
    batcher = ProposalBatcher()
    batcher.take(GROUP, 1_000 - took_ms)
    batcher.answered(GROUP, proposals(3, size), 1_000, is_alone=is_alone)
    assert awaited == batcher.missing(GROUP, 1_000)
