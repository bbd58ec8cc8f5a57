"""A leader collects entries for a voter that the last quorum did not need."""

import pytest

from iotdb_cluster.cluster.raft.events import Propose
from iotdb_cluster.cluster.raft.messages import AppendRequest
from iotdb_cluster.cluster.raft.sending import SPARE_MAX_BYTES
from iotdb_cluster.types.entries import EntryKind, Payload
from tests.cluster.raft.group import Group

DELAY_MS = 30


def with_spare_3(**settings: int) -> Group:
    """Member 3 has answered the append of "a" after it was committed."""
    group = Group(1, 2, 3, spare_append_delay_ms=DELAY_MS, **settings)
    group.elect(1)
    group.beat(1)
    write(group, "a")
    group.deliver(1, 3, AppendRequest)
    return group


def write(group: Group, *texts: str) -> None:
    """Commit one entry after the other, with member 2."""
    for text in texts:
        group.propose(1, text)
        group.deliver(1, 2, AppendRequest)


def appends_to(group: Group, peer: int) -> list[list[bytes]]:
    calls = group.under_way(1, peer, AppendRequest)
    return [[entry.body for entry in call.message.entries] for call in calls]  # type: ignore[union-attr]


def test_a_spare_voter_gets_the_entries_of_the_delay_in_one_call() -> None:
    group = with_spare_3()
    write(group, "b", "c")
    assert ["a", "b", "c"] == group.texts(1)
    group.wait(DELAY_MS - 1, 1)
    assert [] == appends_to(group, 3)
    group.wait(1, 1)
    assert [[b"b", b"c"]] == appends_to(group, 3)


def test_rare_writes_go_to_all_voters_at_once() -> None:
    group = with_spare_3()
    group.wait(DELAY_MS, 1)
    group.propose(1, "b")
    assert [[b"b"]] == appends_to(group, 2) == appends_to(group, 3)


def test_a_spare_voter_takes_the_place_of_one_that_hangs() -> None:
    group = with_spare_3()
    group.propose(1, "b")
    group.wait(DELAY_MS, 1)
    assert ["a"] == group.texts(1)
    group.deliver(1, 3, AppendRequest)
    assert ["a", "b"] == group.texts(1)
    group.propose(1, "c")
    assert [[b"c"]] == appends_to(group, 3)


def test_a_failed_append_to_another_voter_ends_the_delay() -> None:
    group = with_spare_3()
    group.propose(1, "b")
    group.lose(1, 2, AppendRequest)
    assert [[b"b"]] == appends_to(group, 3)


def test_a_strong_read_ends_the_delay() -> None:
    group = with_spare_3()
    write(group, "b")
    group.read(1)
    assert [[b"b"]] == appends_to(group, 3)


def test_no_delay_begins_while_the_voter_lacks_entries_of_a_strong_read() -> None:
    group = with_spare_3()
    group.wait(DELAY_MS, 1)
    write(group, "b", "c")
    group.read(1)
    group.deliver(1, 3, AppendRequest)
    assert [[b"c"]] == appends_to(group, 3)


def test_a_step_of_a_move_ends_the_delay() -> None:
    """A member that gets an install after the end of its move needs a snapshot."""
    group = with_spare_3()
    write(group, "b")
    group.step(1, Propose("move", (Payload(EntryKind.MOVE_STEP, b"install"),)))
    assert [[b"b", b"install"]] == appends_to(group, 3)


def test_large_entries_go_to_all_voters_at_once() -> None:
    group = with_spare_3()
    group.propose(1, "b" * SPARE_MAX_BYTES)
    assert 1 == len(appends_to(group, 3))


def test_a_hand_over_does_not_wait_for_the_delay() -> None:
    group = with_spare_3()
    write(group, "b")
    group.transfer(1, 3)
    group.settle()
    assert group[3].is_leader


@pytest.mark.parametrize("limit", [{"append_max_entries": 2}, {"append_max_bytes": 1_000}])
def test_a_full_call_ends_the_delay(limit: dict[str, int]) -> None:
    group = with_spare_3(**limit)
    write(group, "b" * 600)
    assert [] == appends_to(group, 3)
    write(group, "c" * 600)
    assert 1 == len(appends_to(group, 3))


def test_proposals_wait_in_a_batch_although_the_spare_voter_has_no_call() -> None:
    group = with_spare_3()
    group.propose(1, "b")
    assert group[1].is_busy_appending
