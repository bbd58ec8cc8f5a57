"""What operators read while the number of replicas changes."""

import pytest

from iotdb_cluster.client.admin.changes.replica_count import ReplicaChange
from iotdb_cluster.errors import CommandRefused, RemoteError, Unreachable
from tests.client.changing_cluster import Clock, patch_meta_client, patch_reports, report

BUSY = RemoteError("201 STILL_EXECUTING_STATUS: node 4 is leaving: try again when that is done", type=6)
REFUSED = RemoteError("303 METADATA_ERROR: 4 replicas are not possible on 3 nodes", type=6)


@pytest.fixture
def play(monkeypatch):
    """Changes the number to 3 with nodes that answer as they are told; returns what was said."""

    def run(answers, reports=(), timeout_s=60.0):
        calls, reports, said = iter(answers), iter(reports), []
        Clock(monkeypatch)

        class Client:
            def __init__(self, address, *, timeout_ms):
                pass

            def __enter__(self):
                return self

            def __exit__(self, *_):
                pass

            def set_replicas(self, count):
                assert 3 == count
                answer = next(calls)
                if answer is not None:
                    raise answer

        patch_meta_client(monkeypatch, Client)
        patch_reports(monkeypatch, lambda address, *, timeout_ms: next(reports))
        ReplicaChange(3, [("a", 1), ("b", 1)], said.append).run(timeout_s)
        return said

    return run


def seen(replica_num, *sizes, **more):
    groups = {header: tuple(range(1, size + 1)) for header, size in enumerate(sizes, 1)}
    return report([1, 2, 3], replica_num=replica_num, group_members=groups, **more)


def test_the_progress_is_said_until_every_group_has_its_members(play):
    silent = {"silent_ms": {2: 9_000}}
    reports = [seen(1, 1, 1, 1), seen(3, 1, 1, 1), seen(3, 3, 1, 1, **silent), seen(3, 3, 3, 3)]
    assert [
        "the nodes learn the new number",
        "0 of 3 data groups have 3 replicas",
        "1 of 3 data groups have 3 replicas; no response from a:1:2#2, for which groups may wait",
        "every data group has 3 replicas",
    ] == play([None], reports)


def test_the_verdict_on_zones_follows_the_change(play):
    said = play([None], [seen(3, 3, 3, 3, zones={1: "north", 2: "south", 3: "gate"})])
    assert "the cluster will survive the loss of any one of its 3 zones (gate, north, south)" == said[-1]


def test_a_busy_cluster_is_asked_again_and_a_silent_node_is_passed_over(play):
    said = play([BUSY, Unreachable("nobody there"), None], [seen(3, 3, 3, 3)])
    assert [
        "a:1: node 4 is leaving: try again when that is done",
        "b:1: nobody there",
        "every data group has 3 replicas",
    ] == said


def test_a_refusal_is_final(play):
    with pytest.raises(CommandRefused, match="^4 replicas are not possible on 3 nodes$"):
        play([REFUSED])


@pytest.mark.parametrize(
    ("answers", "words"), [([BUSY] * 100, "nothing was changed"), ([None], "the change continues in the background")]
)
def test_the_time_may_be_over(play, answers, words):
    with pytest.raises(CommandRefused, match=words):
        play(answers, [seen(3, 1, 1, 1)] * 100, timeout_s=2.0)
