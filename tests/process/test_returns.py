"""Nodes that come back: with an empty directory, from an old copy, damaged, or as another node in their old place."""

import shutil

import psutil
import pytest
import yaml

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.session import Session
from tests.process.clusters import (
    GROUPS,
    all_written,
    check_on_every_member,
    has_settled,
    log_of,
    owners_of_slots,
    report_of,
    running,
)
from tests.process.conftest import is_alive, wait_for
from tests.project.followers import Followers

pytestmark = [pytest.mark.process, pytest.mark.long]

OF_THE_NODE = ("identity", "raft", "data")


def move(names, source, target):
    target.mkdir(exist_ok=True)
    for name in names:
        if (source / name).exists():
            (source / name).rename(target / name)


def followers_with_changes_to_come(cluster):
    """A DELETE and a write come after the last run of the pipe."""
    address = (cluster.nodes[0].ip, cluster.nodes[0].client_port)
    with Session([address], dialect="current") as session:
        session.execute("INSERT INTO root.plant.d(time, v) VALUES (1, 1.5), (2, 1.5)")
        followers = Followers(address, "root.plant")
        session.execute("DELETE FROM root.plant.d.v WHERE time = 1")
        session.execute("INSERT INTO root.plant.d(time, v) VALUES (3, 2.5), (4, 2.5)")
    return followers


def test_a_seed_node_with_an_empty_directory_is_refused_with_the_way_out(cluster, tmp_path):
    node = cluster.nodes[2]
    identifier = report_of(node).node.identifier
    cluster.kill(node)
    move(OF_THE_NODE, node.directory, tmp_path / "kept")
    cluster.start_node(node)
    assert 2 == node.process.wait(120)
    assert f"'iotdb-cluster replace {identifier}'" in log_of(node)
    # With its own directory it is welcome.
    move(OF_THE_NODE, node.directory, tmp_path / "empty")
    move(OF_THE_NODE, tmp_path / "kept", node.directory)
    cluster.start_node(node)
    wait_for(lambda: has_settled(cluster, 3), "it is back")
    assert identifier == report_of(node).node.identifier


def test_an_old_copy_of_a_directory_is_refused_by_those_who_know_of_a_later_start(cluster, tmp_path):
    node = cluster.nodes[2]
    cluster.kill(node)
    shutil.copytree(node.directory, tmp_path / "copy")
    known = log_of(node).count("start_known")
    cluster.start_node(node)
    wait_for(lambda: log_of(node).count("start_known") > known, "the others know of this start")
    cluster.kill(node)
    move(OF_THE_NODE, node.directory, tmp_path / "kept")
    move(OF_THE_NODE, tmp_path / "copy", node.directory)
    cluster.start_node(node)
    assert 2 == node.process.wait(120)
    assert "its directory is an old copy" in log_of(node)
    move(OF_THE_NODE, node.directory, tmp_path / "old")
    move(OF_THE_NODE, tmp_path / "kept", node.directory)


def test_a_dead_initial_member_is_replaced_at_its_own_address_in_a_cluster_of_as_many_nodes_as_replicas(
    cluster, writers, run_command, tmp_path
):
    node = cluster.nodes[2]
    old = report_of(node).node.identifier
    rows = writers(cluster, GROUPS[:4])
    wait_for(all_written(rows, 10), "rows before")
    followers = followers_with_changes_to_come(cluster)
    cluster.kill(node)
    conf = str(node.directory / "conf")
    refused = run_command("replace", str(old), "-c", conf)
    assert (1, True) == (refused.returncode, "'iotdb-cluster rejoin'" in refused.stderr), refused
    unknown = run_command("replace", str(old + 1), "-c", conf)
    assert (1, True) == (unknown.returncode, f"the cluster has no node {old + 1}" in unknown.stderr), unknown
    move(OF_THE_NODE, node.directory, tmp_path / "lost")
    try:
        done = run_command("replace", str(old), "-c", conf)
        assert (0, "removed") == (done.returncode, done.stdout.splitlines()[-1]), done
        new = report_of(node).node.identifier
        assert {new} == {each.identifier for each in report_of(cluster.nodes[0]).members} - set(running(cluster))
        assert old != new
    finally:
        # It runs in the background: from here on as a process of the test again.
        report = report_of(node)
        if report is not None:
            psutil.Process(report.pid).terminate()
            wait_for(lambda: not is_alive(report.pid), "it has stopped")
        cluster.start_node(node)
    wait_for(lambda: has_settled(cluster, 3), "the others are settled")
    assert not {old} & set(owners_of_slots(cluster).values())
    wait_for(all_written(rows, 10), "rows with the new node")
    for writer in rows:
        writer.stop()
    check_on_every_member(cluster, rows)
    followers.check()


def test_a_node_with_a_damaged_log_comes_back_as_a_new_one(cluster, run_command):
    node = cluster.add_node()
    wait_for(lambda: has_settled(cluster, 4), "the new node is in")
    followers = followers_with_changes_to_come(cluster)
    old = report_of(node).node.identifier
    cluster.kill(node)
    segment = max((node.directory / "raft").iterdir(), key=lambda path: path.stat().st_size)
    data = bytearray(segment.read_bytes())
    # The segment of a killed node ends with the zeros that were filled in ahead.
    data[len(data.rstrip(b"\0")) // 3] ^= 0x40
    segment.write_bytes(data)
    cluster.start_node(node)
    assert 2 == node.process.wait(120)
    try:
        done = run_command("rejoin", "-c", str(node.directory / "conf"))
        assert (0, True) == (done.returncode, done.stdout.endswith("\nremoved\n")), done
        assert old != report_of(node).node.identifier
        assert (node.directory / f"left-{old}" / "raft" / segment.name).read_bytes() == data
        assert {old} & set(running(cluster)) == set()
        followers.check()
    finally:
        cluster.nodes.remove(node)
        leave(cluster, node, run_command)


def leave(cluster, node, run_command):
    """Remove a node that runs in the background; it stops itself."""
    asked = cluster.nodes[0]
    run_command("remove", f"{node.ip}:{node.meta_port}", "--meta", f"{asked.ip}:{asked.meta_port}")
    wait_for(lambda: not (node.directory / "node.pid").exists(), "it has stopped itself")


def test_nodes_with_different_seed_lists_say_so_and_found_nothing(tmp_path):
    cluster = LocalCluster.open(tmp_path / "c", node_count=2)
    first, second = cluster.nodes
    path = second.directory / "conf" / "iotdb-cluster.yaml"
    values = yaml.safe_load(path.read_text())
    values["seed_nodes"] += f",127.0.0.1:{second.meta_port + 1}:{second.data_port + 1}"
    path.write_text(yaml.safe_dump(values))
    try:
        cluster.start()
        for node in (first, second):
            wait_for(lambda node=node: "make the lists equal" in log_of(node), f"{node.name} says it")
            assert "seed_nodes are " in log_of(node)
            wait_for(lambda node=node: (found := report_of(node)) is not None and found.blind, f"{node.name} is blind")
    finally:
        for node in cluster.nodes:
            cluster.kill(node)
        cluster.stop()
