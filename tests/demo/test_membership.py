"""A scene fails if a node does not leave as it should."""

import io
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from rich.console import Console
from thriftpy2.thrift import TApplicationException

from iotdb_cluster.cli.local.cluster import LocalCluster, remembered_nodes
from iotdb_cluster.demo import membership, progress
from iotdb_cluster.demo.membership import call_remove_node, show_shares, wait_for_exit
from iotdb_cluster.demo.time_line import TimeLine
from iotdb_cluster.errors import CommandRefused
from tests.nodes.rig import IP, one_node


@pytest.fixture
def console():
    return Console(width=80, record=True, file=io.StringIO())


@pytest.fixture
def cluster(tmp_path):
    """Its nodes are not started."""
    opened = LocalCluster.open(tmp_path, node_count=3)
    yield opened
    opened.stop()


def test_a_refused_removal_ends_the_scene_with_its_code(tmp_path, console):
    with one_node(tmp_path) as running:
        node = SimpleNamespace(name="node1", ip=IP, meta_port=running.settings.local_meta_port)
        with pytest.raises(CommandRefused, match="removeNode returned -9 for node1"):
            call_remove_node(SimpleNamespace(nodes=[node]), node, TimeLine(console))


def test_a_node_that_cannot_be_asked_is_named(cluster, console):
    with pytest.raises(CommandRefused, match="removeNode has failed at node1"):
        call_remove_node(cluster, cluster.nodes[2], TimeLine(console))


@pytest.mark.parametrize("first", [-10, TApplicationException(message="701 TIME_OUT: the leader has changed")])
def test_a_call_without_a_result_is_repeated(cluster, console, monkeypatch, first):
    meta = Mock(removeNode=Mock(side_effect=[first, -10, -1]))
    monkeypatch.setattr(membership, "make_client", Mock(return_value=meta))
    monkeypatch.setattr(membership, "POLL_S", 0)

    call_remove_node(cluster, cluster.nodes[2], TimeLine(console))

    assert console.export_text().endswith("-1: the removal is committed\n")


@pytest.mark.parametrize(
    ("outcome", "message"), [(1, "exited with status 1"), (-9, "It was killed"), (None, "until node3 exits")]
)
def test_a_removed_node_must_exit_by_itself_and_without_an_error(cluster, console, monkeypatch, outcome, message):
    monkeypatch.setattr(progress, "LOOK_S", 0)
    monkeypatch.setattr(progress, "STALL_S", 0)
    leaving = cluster.nodes[2]
    leaving.process = Mock(poll=Mock(return_value=outcome))

    with pytest.raises(CommandRefused, match=message):
        wait_for_exit(cluster, leaving, TimeLine(console))


def test_a_kept_cluster_does_not_start_its_removed_node_again(cluster, console):
    leaving = cluster.nodes[1]
    leaving.process = Mock(poll=Mock(return_value=0))

    wait_for_exit(cluster, leaving, TimeLine(console))

    assert ["node1", "node3"] == [node.name for node in remembered_nodes(cluster.directory)]


def test_uneven_shares_are_shown_and_end_the_scene(console):
    report = SimpleNamespace(share_of={1: 0.75, 2: 0.25}.get)
    nodes = [SimpleNamespace(name=f"node{each}", identifier=each, report=lambda: report) for each in (1, 2)]
    with pytest.raises(CommandRefused, match="not spread evenly"):
        show_shares(SimpleNamespace(nodes=nodes, wait_until_ready=Mock()), TimeLine(console))
    assert "node1 75%, node2 25%" in console.export_text()


def test_a_wait_lasts_as_long_as_something_new_happens(monkeypatch):
    now_s = 0
    monkeypatch.setattr(progress, "monotonic", lambda: now_s)
    observe = Mock(side_effect=[[step] for step in (*range(50), 0, 1)])
    guard = progress.StallGuard("it is done", observe)
    for _ in range(51):
        now_s += 0.6 * progress.STALL_S
        guard.check()
    now_s += 0.6 * progress.STALL_S
    with pytest.raises(CommandRefused, match="no progress for 120 s while waiting until it is done"):
        guard.check()
