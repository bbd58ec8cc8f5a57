"""`hello` to a new node that has drawn the identifier of another one."""

from types import SimpleNamespace
from typing import Any

from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.identity import Node, NodeId, Start
from tests.nodes.clocks import HandClock

ME = Node("10.0.0.1", 9003, NodeId(1), 40010)
OTHER = Node("10.0.0.2", 9003, NodeId(2), 40010)
CLUSTER = bytes(16)


def introductions_of(node: Node, start: Start, *, cluster: bytes | None, known: dict[NodeId, Start]) -> Introductions:
    members = {each.identifier: each for each in (ME, OTHER)} if cluster else {}
    state: Any = SimpleNamespace(
        node=members.get, start_of=known.get, tombstones=frozenset(), nodes=tuple(members.values()), applied=9,
        is_bootstrapped=cluster is not None, format=2,
    )  # fmt: skip
    identity: Any = SimpleNamespace(cluster_id=cluster, start=start, recent_starts=(), format=2)
    return Introductions(lambda: node, Settings(), [], lambda: identity, lambda: state, HandClock())


def answer_to(caller: Node, start: Start, cluster: bytes | None) -> tuple[str | None, Node | None]:
    """What node 1 answers, knowing that node 2 was started twice: its refusal, and for whom it takes the caller."""
    here = introductions_of(ME, Start(1, 7), cluster=CLUSTER, known={OTHER.identifier: Start(2, 5)})
    there = introductions_of(caller, start, cluster=cluster, known={})
    return here.answer(there.own()).refusal, here.identified(caller)


def test_a_new_node_with_a_taken_identifier_is_neither_an_old_copy_nor_the_other_node() -> None:
    # It may ask to be added, and is told of the conflict: -5. As an old copy it would never start again.
    newcomer = Node("10.0.0.9", 9003, OTHER.identifier, 40010)
    assert (None, None) == answer_to(newcomer, Start(1, 3), None)
    # Nor has it changed what is known of the other one.
    assert (None, OTHER) == answer_to(OTHER, Start(3, 1), CLUSTER)
