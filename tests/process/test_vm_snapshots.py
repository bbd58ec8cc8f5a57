"""A node is put back to a copy of its directory that was made while it ran, as a VM snapshot is.

A continuous query and a pipe follow the database meanwhile.
"""

import os
import shutil
import signal
import time

import psutil
import pytest

from iotdb_cluster.client.session import Session
from tests.process.clusters import log_of, report_of
from tests.process.conftest import wait_for
from tests.project.followers import Followers

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.usefixtures("no_node_stays")]

OF_THE_NODE = ("identity", "raft", "data")


def client_address(node):
    return f"{node.ip}:{node.client_port}"


def write(node, times):
    with Session([client_address(node)]) as session:
        for at in times:
            session.insert_row("root.plant.press", at, ["v"], [1.5])


def followers_at(node):
    return Followers((node.ip, node.client_port), "root.plant")


def copy_while_frozen(node, target):
    node.process.send_signal(signal.SIGSTOP)
    try:
        wait_for(lambda: psutil.Process(node.pid).status() == psutil.STATUS_STOPPED, "the node stands still")
        shutil.copytree(node.directory, target)
    finally:
        node.process.send_signal(signal.SIGCONT)


def put_back(node, copy):
    for name in OF_THE_NODE:
        for source, target in (
            (node.directory / name, copy / f"replaced-{name}"),
            (copy / name, node.directory / name),
        ):
            if source.exists():  # there is no `data` before the first flush
                source.rename(target)


def group_at(node, header):
    report = report_of(node)
    return next((group for group in report.groups if group.header == header), None) if report else None


def test_the_node_with_the_lost_writes_stops_and_its_message_leads_to_all_points(cluster, run_command, tmp_path):
    write(cluster.nodes[0], range(10))
    header = report_of(cluster.nodes[0]).header_of("root.plant.press")
    keeper, copied, absent = sorted(cluster.nodes, key=lambda node: report_of(node).node.identifier != header)
    wait_for(lambda: group_at(keeper, header).role == "leader", "the header leads")
    wait_for(lambda: report_of(copied).cluster_format == report_of(copied).newest_format, "the format is raised")
    followers = followers_at(keeper)
    copy_while_frozen(copied, tmp_path / "copy")
    cluster.kill(absent)
    write(keeper, range(10, 50))
    cluster.kill(keeper)
    cluster.kill(copied)
    put_back(copied, tmp_path / "copy")
    cluster.start_node(copied)
    cluster.start_node(absent)
    wait_for(lambda: (group := group_at(absent, header)) and group.leader, "the two others elect a leader")
    write(absent, [100])

    for _ in range(2):
        cluster.start_node(keeper)
        assert 2 == keeper.process.wait(120)
    assert "--from-dir" in log_of(keeper)
    status = run_command("status", "--check", "--meta", f"{absent.ip}:{absent.meta_port}")
    assert (True, True) == (status.returncode != 0, "--from-dir" in status.stdout + status.stderr), status

    rescued, node = str(tmp_path / "rescued"), ("--node", client_address(absent))
    for command in (
        ("backup", rescued, "--from-dir", str(keeper.directory)),
        ("restore", rescued, "--merge", *node),
        ("rejoin", "-c", str(keeper.directory / "conf")),
    ):
        done = run_command(*command)
        assert 0 == done.returncode, done
    assert header != report_of(keeper).node.identifier
    count = run_command("sql", "-e", "SELECT count(v) FROM root.plant.press", "--node", client_address(keeper))
    assert "51" in count.stdout, count
    followers.check()


def test_the_node_that_has_forgotten_writes_stops_and_rejoins(cluster, run_command, tmp_path):
    write(cluster.nodes[0], range(10))
    header = report_of(cluster.nodes[0]).header_of("root.plant.press")
    leader, copied, _ = sorted(cluster.nodes, key=lambda node: report_of(node).node.identifier != header)
    wait_for(lambda: group_at(leader, header).role == "leader", "the header leads")
    followers = followers_at(leader)
    copy_while_frozen(copied, tmp_path / "copy")
    write(leader, range(10, 50))
    wait_for(lambda: group_at(copied, header).commit_index == group_at(leader, header).last_index, "it has the writes")
    cluster.kill(copied)
    put_back(copied, tmp_path / "copy")

    for _ in range(2):
        cluster.start_node(copied)
        assert 2 == copied.process.wait(120)
    assert "is an old copy" in log_of(copied)
    status = run_command("status", "--check", "--meta", f"{leader.ip}:{leader.meta_port}")
    assert (True, True) == (status.returncode != 0, "rejoin" in status.stdout + status.stderr), status

    done = run_command("rejoin", "-c", str(copied.directory / "conf"))
    assert 0 == done.returncode, done
    count = run_command("sql", "-e", "SELECT count(v) FROM root.plant.press", "--node", client_address(copied))
    assert "50" in count.stdout, count
    followers.check()


def put_all_back(cluster, tmp_path):
    """Copy the nodes one after the other while a client writes, and put them back. The last copy has 30 points."""
    write(cluster.nodes[0], [0])
    followers = followers_at(cluster.nodes[0])
    for number, node in enumerate(cluster.nodes):
        write(node, range(10 * number, 10 * number + 10))
        header = report_of(node).header_of("root.plant.press")
        newest = max(group_at(each, header).commit_index for each in cluster.nodes)
        wait_for(lambda: group_at(node, header).commit_index >= newest, "it has the writes")  # noqa: B023
        copy_while_frozen(node, tmp_path / f"copy{number}")
    write(cluster.nodes[0], range(30, 40))
    for node in cluster.nodes:
        cluster.kill(node)
    for number, node in enumerate(cluster.nodes):
        put_back(node, tmp_path / f"copy{number}")
    return followers


def assert_that_all_go_on_from_the_newest_copy(cluster, run_command):
    cluster.wait_until_ready()
    for node in cluster.nodes:
        with Session([client_address(node)], dialect="current") as session:
            assert (
                list(range(30))
                == session.query("SELECT v FROM root.plant.press").to_arrow()[0].cast("int64").to_pylist()
            )
    write(cluster.nodes[0], [100])
    first = cluster.nodes[0]
    wait_for(
        lambda: run_command("status", "--check", "--meta", f"{first.ip}:{first.meta_port}").returncode == 0, "no fault"
    )
    assert all(node.is_running for node in cluster.nodes)


def test_all_machines_go_back_and_start_together(cluster, run_command, tmp_path):
    followers = put_all_back(cluster, tmp_path)
    for node in cluster.nodes:
        cluster.start_node(node)
    assert_that_all_go_on_from_the_newest_copy(cluster, run_command)
    followers.check()


def test_all_machines_go_back_and_the_newest_boots_late(cluster, run_command, tmp_path):
    """`LATE_BY_S` makes the gap longer than the default, which just exceeds the wait of an ordinary start."""
    followers = put_all_back(cluster, tmp_path)
    *early, late = cluster.nodes
    for node in early:
        with (node.directory / "conf" / "iotdb-cluster.yaml").open("a") as configuration:
            configuration.write("start_wait_s: 3600\n")
        cluster.start_node(node)
    wait_for(lambda: (report := report_of(early[0])) and report.awaited_nodes, "a majority waits")
    time.sleep(float(os.environ.get("LATE_BY_S", "15")))
    status = run_command("status", "--meta", f"{early[0].ip}:{early[0].meta_port}")
    assert f"{late.ip}:{late.meta_port} before they elect leaders" in " ".join((status.stdout + status.stderr).split())
    cluster.start_node(late)
    assert_that_all_go_on_from_the_newest_copy(cluster, run_command)
    followers.check()
