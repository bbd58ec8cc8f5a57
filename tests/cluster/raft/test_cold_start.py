"""The first election after a start waits for all nodes, but not for ever."""

from iotdb_cluster.cluster.raft.messages import Verdict, VoteAnswer, VoteRequest
from iotdb_cluster.types.identity import EntryId, NodeId
from tests.cluster.raft.group import BOOTSTRAP, SETTINGS, Group, entry, ids, members

TIMEOUT_MS = SETTINGS.election_timeout_max_ms
NEWER = [entry(1, 2), entry(1, 3)]


def started(*voters, nodes=None, wait_ms=0, **options):
    group = Group(*voters, **options)
    for number in group.members:
        group[number].begin_cold_start(ids(*(nodes or voters)), wait_ms)
    return group


def leaders(group):
    return [number for number, member in group.members.items() if member.raft.is_leader]


def run(group, ms, *running):
    for _ in range(ms // 50):
        group.wait(50, *running)
        group.settle(*running)


def test_the_longest_log_wins_although_two_others_are_a_majority_and_ask_first():
    group = started(1, 2, 3, logs={3: NEWER})
    run(group, TIMEOUT_MS)
    assert [3] == leaders(group)


def test_equal_logs_elect_a_leader_without_a_wait():
    group = started(1, 2, 3)
    group.time_out(1)
    group.settle()
    assert [1] == leaders(group)


def test_a_majority_is_enough_after_three_timeouts():
    group = started(1, 2, 3)
    run(group, 3 * TIMEOUT_MS, 1, 2)
    assert ([], ids(3)) == (leaders(group), group[1].awaited_nodes)
    run(group, 2 * TIMEOUT_MS, 1, 2)
    assert (1, ids()) == (len(leaders(group)), group[1].awaited_nodes)


def test_the_wait_begins_with_the_first_majority():
    group = started(1, 2, 3, logs={3: NEWER})
    run(group, 20 * TIMEOUT_MS, 1)
    run(group, 2 * TIMEOUT_MS, 1, 2)
    run(group, TIMEOUT_MS)
    assert [3] == leaders(group)


def test_a_longer_wait_ends_as_soon_as_the_last_node_responds():
    group = started(1, 2, 3, wait_ms=3_600_000, logs={3: NEWER})
    run(group, 30 * TIMEOUT_MS, 1, 2)
    run(group, TIMEOUT_MS)
    assert [3] == leaders(group)


def test_the_longest_log_wins_if_it_starts_late_and_another_node_is_dead():
    group = started(1, 2, 3, 4, 5, logs={4: NEWER})
    run(group, 2 * TIMEOUT_MS, 1, 2, 3)
    run(group, 5 * TIMEOUT_MS, 1, 2, 3, 4)
    assert [4] == leaders(group)


def test_a_longer_log_whose_node_dies_does_not_stop_the_majority():
    group = started(1, 2, 3, logs={3: NEWER})
    group.time_out(1)
    group.settle()
    group.time_out(2)
    group.settle()
    run(group, 11 * TIMEOUT_MS, 1, 2)
    assert 1 == len(leaders(group))


def test_a_member_that_has_heard_a_leader_waits_for_nobody():
    group = started(1, 2, 3)
    group.elect(1)
    run(group, 2 * TIMEOUT_MS, 2, 3)
    assert group[2].is_leader or group[3].is_leader


def test_the_only_voter_of_an_old_copy_asks_the_other_nodes():
    group = started(1, nodes=(1, 2))
    group.add(2, snapshot=EntryId(1, 5), membership=members([1, 2]))
    run(group, TIMEOUT_MS)
    assert [2] == leaders(group)


def test_a_candidate_that_has_left_in_the_newer_copy_hears_of_the_longer_log():
    group = started(1, 2, logs={1: NEWER})
    request = VoteRequest(2, NodeId(3), BOOTSTRAP, pre=True)
    assert VoteAnswer(Verdict.LOG_MISMATCH, 1) == group.receive(1, request)


def test_a_node_that_joined_after_the_other_copies_wins_once_it_has_called():
    group = started(1, 2, 3)
    group.add(4, snapshot=EntryId(1, 5), membership=members([1, 2, 3, 4]))
    for number in (1, 2, 3):
        group.receive(number, VoteRequest(2, NodeId(4), group[4].last_id, pre=True))
    run(group, TIMEOUT_MS)
    assert [4] == leaders(group)
