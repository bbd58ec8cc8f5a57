"""What an unproven `hello` can make a node do."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.cluster.controllers.members.other_clusters import HINTS_MAX_COUNT, OtherClusters
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import Unreachable
from iotdb_cluster.pending import drive
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.identity import Node, NodeId
from tests.nodes.clocks import HandClock

OWN, OTHER = b"this cluster....", b"another cluster."
CALLER = Node("127.0.0.2", 9003, NodeId(2), 40010)


def called_back(*nodes: Node, cluster_id: bytes | None = OTHER) -> list[tuple[str, int]]:
    """The addresses that a node calls after a `hello` in the name of each of these nodes."""
    called = []

    async def introduce(ip: str, meta_port: int, timeout_ms: int) -> None:
        called.append((ip, meta_port))
        raise Unreachable("nobody is there")

    context: Any = SimpleNamespace(clock=HandClock(), settings=Settings(), peers=SimpleNamespace(introduce=introduce))
    others = OtherClusters(context, SimpleNamespace(state=MetaState()), SimpleNamespace(cluster_id=OWN))
    for node in nodes:
        others.note_hello(SimpleNamespace(node=node, cluster_id=cluster_id))
    drive(others.call_back(), context.clock)
    assert ((), None) == (others.callers, others.due_in_ms)
    return called


def test_only_callers_of_another_cluster_are_called_back() -> None:
    assert [CALLER.meta_address] == called_back(CALLER, CALLER)
    assert [] == called_back(CALLER, cluster_id=OWN) == called_back(CALLER, cluster_id=None)


def test_the_calls_of_a_round_are_bounded() -> None:
    assert HINTS_MAX_COUNT == len(called_back(*(replace(CALLER, meta_port=port) for port in range(1, 100))))


@pytest.mark.parametrize("host", ["", "a" * 1_000, "a\0b", "a..", "\x1b[2J", "::1%a..b", "::1%\0", "0.0.0.0", "ü"])
def test_a_malformed_host_is_not_called(host: str) -> None:
    assert [] == called_back(replace(CALLER, ip=host))


@pytest.mark.parametrize("port", [-1, 0, 65_536])
def test_a_malformed_port_is_not_called(port: int) -> None:
    assert [] == called_back(replace(CALLER, meta_port=port))
