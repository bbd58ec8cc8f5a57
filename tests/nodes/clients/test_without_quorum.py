"""What users are told about dead nodes, and about statements that cannot find a majority."""

import pytest

from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeyChanges
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.errors import NoLeader, OutcomeUnknown
from iotdb_cluster.pending import drive
from tests.nodes.rig import new_nodes, running, wait_for, wait_until_settled

pytestmark = pytest.mark.slow


def meta_leader(asked):
    return next(group.leader for group in ask_cluster(asked.meta_address).groups if group.header is None)


def test_a_statement_names_the_lost_quorum_and_says_that_it_had_no_effect(tmp_path):
    with running(new_nodes(tmp_path, 3)) as nodes:
        wait_until_settled(nodes)
        with Session([node.client_address for node in nodes[::-1]], timeout_ms=8_000) as session:
            session.execute("INSERT INTO root.plant.press(time, force) VALUES (2024-03-05, 1)")
            nodes[0].stop()
            nodes[1].stop()
            wait_for(lambda: not any(group.leader for group in ask_cluster(nodes[2].meta_address).groups), "no leader")
            for statement in (
                "INSERT INTO root.plant.press(time, force) VALUES (2024-03-06, 2)",
                "CREATE USER anna 'password'",
                "SELECT force FROM root.plant.press",
            ):
                with pytest.raises(NoLeader, match=r"no quorum.* from 2 of its 3 nodes") as raised:
                    session.execute(statement)
                assert "had no effect" in raised.value.message


def test_a_write_that_the_leader_has_logged_says_that_it_may_still_take_effect(tmp_path):
    with running(new_nodes(tmp_path, 3)) as nodes:
        wait_until_settled(nodes)
        leader = meta_leader(nodes[0])
        *followers, leading = sorted(nodes, key=lambda node: node.node.identifier == leader)
        wait_for(lambda: all(node.silent_s is not None for node in ask_cluster(leading.meta_address).nodes), "probes")
        member = leading._process._node.cluster.member
        for follower in followers:
            follower.stop()
        deadline = member.context.write_deadline()
        with pytest.raises(OutcomeUnknown, match=r"may still take effect\. There is no quorum"):
            drive(member.execute([plan_of(TagKeyChanges().payload())], deadline), member.context.clock)


def test_the_age_of_a_dead_node_outlasts_an_election(tmp_path):
    def silent_s(asked, dead):
        (found,) = [node for node in ask_cluster(asked.meta_address).nodes if node.identifier == dead]
        return found.silent_s or 0

    with running(new_nodes(tmp_path, 3)) as nodes:
        wait_until_settled(nodes)
        leader = meta_leader(nodes[0])
        victim, other, leading = sorted(nodes, key=lambda node: node.node.identifier == leader)
        dead = victim.node.identifier
        wait_for(lambda: silent_s(other, dead), "a first answer")
        victim.stop()
        wait_for(lambda: silent_s(other, dead) > 3, "three seconds of silence")
        leading.stop()
        assert silent_s(other, dead) > 3
        leading.start()
        wait_for(lambda: meta_leader(other), "a new leader")
        assert silent_s(other, dead) > 3
