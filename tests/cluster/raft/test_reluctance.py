"""A reluctant member leads only if no other one can (docs/internals/consensus.md, "Leadership")."""

from iotdb_cluster.cluster.raft.messages import AppendRequest
from iotdb_cluster.cluster.raft.transfer_target import META_WAIT_MS
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.links import Reluctance
from tests.cluster.raft.group import Group


def led_by_1(reluctant: dict[int, Reluctance]) -> Group:
    """Without any reluctance, member 2 would follow member 1: it has the lower number, and times out first."""
    group = Group(1, 2, 3)
    group.elect(1)
    group.beat(1)
    for number in (1, 2, 3):
        group[number].set_reluctant({NodeId(node): why for node, why in reluctant.items()})
    return group


def test_a_willing_member_wins_the_election_although_a_reluctant_one_times_out_first() -> None:
    group = led_by_1({2: Reluctance.AVOIDS_LEADING})
    group.crash(1)
    group.run(group.settings.election_timeout_max_ms)
    assert group[3].is_leader


def test_a_reluctant_member_is_elected_if_only_its_log_is_complete() -> None:
    group = led_by_1({2: Reluctance.SLOW_DISK})
    group.propose(1, "a")
    group.lose(1, 3, AppendRequest)
    group.deliver(1, 2, AppendRequest)
    group.crash(1)
    group.run(2 * group.settings.election_timeout_max_ms)
    assert (True, ["a"]) == (group[2].is_leader, group.texts(2))


def test_nobody_waits_if_all_are_equally_reluctant() -> None:
    group = led_by_1(dict.fromkeys((1, 2, 3), Reluctance.AVOIDS_LEADING))
    group.crash(1)
    group.run(group.settings.election_timeout_max_ms)
    assert group[2].is_leader


def test_a_stopping_leader_hands_over_to_the_more_willing_follower() -> None:
    group = led_by_1({2: Reluctance.SLOW_DISK, 3: Reluctance.AVOIDS_LEADING})
    group.stop(1)
    group.settle()
    assert group[3].is_leader


def test_a_stopping_leader_takes_a_reluctant_follower_if_the_willing_one_does_not_catch_up() -> None:
    group = led_by_1({2: Reluctance.AVOIDS_LEADING})
    group.hold_syncs(3)
    group.propose(1, "a")
    group.stop(1)
    group.run(META_WAIT_MS)
    assert group[1].is_leader
    group.run(group.settings.heartbeat_interval_ms + 2 * META_WAIT_MS)
    assert group[2].is_leader
