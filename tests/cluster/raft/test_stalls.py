"""A leader steps down when nothing moves for its entries, however long they take."""

import pytest

from iotdb_cluster.cluster.raft.events import BytesMoved, Propose
from iotdb_cluster.cluster.raft.messages import AppendRequest, Heartbeat
from iotdb_cluster.types.identity import NodeId
from tests.cluster.raft.group import Group, put

STALL_MS = 3_000
BEAT_MS = 100


def with_entry_under_way(*voters, **more):
    group = Group(*voters, leader_stall_timeout_ms=STALL_MS, **more)
    group.elect(1)
    group.beat(1)
    group.step(1, Propose("w", put("large")))
    return group


def leads_for_ms(group, act, limit_ms=3 * STALL_MS):
    """All peers answer heartbeats, but no append arrives by itself. `act` gets the number of each heartbeat."""
    for beat in range(1, limit_ms // BEAT_MS + 1):
        act(beat)
        group.wait(BEAT_MS, 1)
        if not group[1].is_leader:
            return beat * BEAT_MS
        for peer in group[1].progress:
            while group.under_way(1, peer, Heartbeat):
                group.deliver(1, peer, Heartbeat)
    return None


def moving(group, *peers, term=None):
    def act(beat):
        group.step(1, *(BytesMoved(NodeId(peer), term or group[1].term, 10_000 * beat) for peer in peers))

    return act


def test_a_leader_stays_while_its_entries_move_to_a_majority_and_steps_down_after_they_stop():
    group = with_entry_under_way(1, 2, 3)
    assert leads_for_ms(group, moving(group, 2)) is None
    assert STALL_MS == leads_for_ms(group, lambda beat: None)


@pytest.mark.parametrize(
    ("voters", "learners", "peers", "term"),
    [
        pytest.param((1, 2, 3, 4, 5), (), (2,), None, id="to a minority"),
        pytest.param((1, 2, 3), (4,), (4,), None, id="to a learner"),
        pytest.param((1, 2, 3), (), (2, 3), 77, id="for another term"),
    ],
)
def test_other_bytes_excuse_no_stall(voters, learners, peers, term):
    group = with_entry_under_way(*voters, learners=learners)
    assert STALL_MS + BEAT_MS == leads_for_ms(group, moving(group, *peers, term=term))


def test_a_voter_that_has_the_entry_counts_with_one_that_is_getting_it():
    group = with_entry_under_way(1, 2, 3, 4, 5)
    group.deliver(1, 3, AppendRequest)
    assert leads_for_ms(group, moving(group, 2)) is None


def test_moving_bytes_do_not_excuse_the_disk_of_the_leader():
    group = Group(1, 2, 3, leader_stall_timeout_ms=STALL_MS)
    group.elect(1)
    group.hold_syncs(1)
    group.step(1, Propose("w", put("large")))
    assert STALL_MS + BEAT_MS == leads_for_ms(group, moving(group, 2, 3))


def test_an_append_that_breaks_off_at_the_same_place_again_and_again_does_not_advance():
    group = with_entry_under_way(1, 2, 3)
    again_and_again = moving(group, 2, 3)
    assert STALL_MS + 5 * BEAT_MS >= leads_for_ms(group, lambda beat: again_and_again(beat % 5))


def test_a_leader_stays_while_it_works_off_a_backlog():
    group = with_entry_under_way(1, 2, 3, append_max_entries=1)
    group.step(1, Propose("more", put(*"x" * 20)))

    def one_entry_a_second(beat):
        if beat % 10 == 0:
            group.deliver(1, 2, AppendRequest)

    assert leads_for_ms(group, one_entry_a_second) is None
    assert group[1].commit_index < group[1].last_id.index
