"""A cluster grows from one node to three replicas of everything while clients write."""

import pytest

from iotdb_cluster.client.session import Session
from tests.process.clusters import GROUPS, address, all_written, check_on_every_member, has_settled
from tests.process.conftest import wait_for

pytestmark = [pytest.mark.process, pytest.mark.long]


def test_one_node_becomes_three_and_the_first_one_may_be_lost(cluster_of, writers, run_command):
    cluster = cluster_of(1)
    (first,) = cluster.nodes
    early = writers(cluster, GROUPS[:2])
    wait_for(all_written(early, 20), "rows on one node")
    cluster.add_node(replica_num=3)  # the setting of a node that joins does not matter
    cluster.add_node()
    wait_for(lambda: has_settled(cluster, 3), "both are in")
    assert "1\n" == run_command("replicas", "--meta", address(first)).stdout
    refused = run_command("replicas", "4", "--meta", address(first))
    assert (1, "") == (refused.returncode, refused.stdout)
    assert (
        "4 replicas are not possible: a cluster of 3 nodes can have 1 to 3; add nodes first for more" in refused.stderr
    )
    done = run_command("replicas", "3", "--meta", address(first))
    assert (0, "every data group has 3 replicas") == (done.returncode, done.stdout.splitlines()[-1]), done
    assert "replicas: 3" in run_command("status", "--meta", address(cluster.nodes[1])).stdout
    wait_for(all_written(early, 20), "rows with three replicas")
    for writer in early:
        writer.stop()

    late = writers(cluster, GROUPS[2:4])
    wait_for(all_written(late, 20), "rows by way of all nodes")
    cluster.kill(first)
    wait_for(all_written(late, 20), "rows without the first node")
    with Session([(node.ip, node.client_port) for node in cluster.nodes[1:]]) as session:
        for writer in early:
            ((count,),) = session.query(f"SELECT count(v) FROM {writer.group}.d")
            assert len(writer.acknowledged) <= count <= len(writer.acknowledged) + len(writer.unknown)
    cluster.start_node(first)
    wait_for(lambda: has_settled(cluster, 3), "the first one is back")
    for writer in late:
        writer.stop()
    check_on_every_member(cluster, [*early, *late])

    lowered = run_command("replicas", "1", "--meta", address(first))
    assert (0, "every data group has 1 replica") == (lowered.returncode, lowered.stdout.splitlines()[-1]), lowered
    wait_for(lambda: has_settled(cluster, 3), "replicas are dropped")
    check_on_every_member(cluster, [*early, *late])
