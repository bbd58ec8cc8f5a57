"""A planned restart of one node after the other costs a writer next to nothing."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.errors import RequestError, StatusCode
from tests.nodes.rig import LoggedIn, said, stock
from tests.process.clusters import all_written, check_on_every_member, has_settled, log_of, report_of
from tests.process.conftest import wait_for
from tests.process.moving import groups_that_will_move

pytestmark = pytest.mark.process


def leads_its_group(node):
    report = ask_report((node.ip, node.meta_port))
    return report is not None and any(
        group.role == "leader" and group.header == report.node.identifier for group in report.groups
    )


def test_a_rolling_restart_hands_groups_over_and_fails_no_write(cluster_of, writers):
    cluster = cluster_of(3)
    rows = writers(cluster, ("root.one", "root.other"))
    wait_for(all_written(rows, 50), "rows")
    restart_each_node(cluster, rows)


@pytest.mark.long
def test_a_rolling_restart_hands_groups_over_and_fails_no_write_also_when_slots_have_moved(cluster_of, writers):
    cluster = cluster_of(4)
    rows = writers(cluster, (*groups_that_will_move(cluster, 2), "root.other"))
    wait_for(all_written(rows, 50), "rows")
    cluster.add_node()
    wait_for(lambda: has_settled(cluster, 5), "slots with rows have moved to the fifth")
    cluster.wait_until_ready()
    restart_each_node(cluster, rows)


def restart_each_node(cluster, rows):
    for node in cluster.nodes:
        # Each of them leads something when it is stopped: after a while its own group is its again.
        wait_for(lambda node=node: leads_its_group(node), f"{node.name} leads its group")
        before = len(log_of(node))
        node.process.send_signal(signal.SIGTERM)
        assert 0 == node.process.wait(120)
        # It has seen the next leader, so no writer had to wait for an election time-out.
        events = [json.loads(line) for line in log_of(node)[before:].splitlines()]
        assert (str(node.identifier), "follower") in [(str(each.get("group")), each.get("role")) for each in events]
        cluster.start_node(node)
        cluster.wait_until_ready()
    for writer in rows:
        writer.stop()
        assert {} == writer.unknown
    check_on_every_member(cluster, rows)


def test_a_stopping_node_refuses_a_write_that_waits_for_a_leader(cluster_of):
    cluster = cluster_of(3, write_deadline_ms=120_000)
    last, *others = cluster.nodes
    with stock("TSIService", (last.ip, last.client_port)) as client, ThreadPoolExecutor(1) as pool:
        session = LoggedIn(client)
        assert StatusCode.SUCCESS_STATUS == said(session.insert("root.a.d", 1, v="1.5"))[0]
        for node in others:
            cluster.kill(node)
        wait_for(lambda: all(group.leader is None for group in report_of(last).groups), "no group has a leader")
        answer = pool.submit(session.insert, "root.a.d", 2, v="2.5")
        # The write reaches the node while this read uses up its time.
        with Session([(last.ip, last.client_port)], timeout_ms=1_000) as reader, pytest.raises(RequestError):
            list(reader.query("SELECT v FROM root.a.d"))
        last.process.send_signal(signal.SIGTERM)
        code, message = said(answer.result())
    assert (StatusCode.NODE_READ_ONLY, True) == (code, "this node stops" in message), message
    assert 0 == last.process.wait(120)


@pytest.mark.long
def test_after_a_fail_over_every_header_leads_its_group_again(cluster_of):
    cluster = cluster_of(3)
    lost = cluster.nodes[0]
    cluster.kill(lost)
    wait_for(lambda: not leads_its_group(lost), "the loss")
    cluster.start_node(lost)
    cluster.wait_until_ready()
    wait_for(lambda: all(leads_its_group(node) for node in cluster.nodes), "every header leads its group")
