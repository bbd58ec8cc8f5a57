"""Whom a node accepts: by its settings, and by the starts that its directory remembers."""

from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.identity import Identity, LocalAddress
from iotdb_cluster.types.identity import Node, NodeId, Start
from tests.nodes.clocks import HandClock

ME = Node("10.0.0.1", 9003, NodeId(1), 40010)
PEER = Node("10.0.0.2", 9003, NodeId(2), 40010)
HERE = LocalAddress("10.0.0.1", 9003, 40010, 55560)


class Known:
    """Two nodes of one cluster: what one of them knows, and what the other says."""

    def __init__(self) -> None:
        self.in_log: Start | None = None
        self.state: Any = SimpleNamespace(
            node=lambda identifier: PEER, start_of=lambda identifier: self.in_log, is_bootstrapped=True
        )
        self.mine = self._introductions(ME, (Start(1, 1),))

    def _introductions(
        self, node: Node, starts: tuple[Start, ...], *, is_blind: bool = False, **settings: Any
    ) -> Introductions:
        identity = Identity(node.identifier, HERE, cluster_id=None if is_blind else bytes(16), starts=starts)
        return Introductions(lambda: node, Settings(**settings), [], lambda: identity, lambda: self.state, HandClock())

    def fault_of(self, *starts: Start) -> str | None:
        """Why a peer that remembers these starts is refused."""
        return self.mine.fault_of_answer(PEER.identifier, self._introductions(PEER, starts).own())


@pytest.fixture
def known() -> Known:
    return Known()


def test_a_peer_that_remembers_its_known_starts_is_accepted(known: Known) -> None:
    assert None is known.fault_of(Start(1, 11))
    assert None is known.fault_of(Start(1, 11), Start(2, 12))
    known.in_log = Start(3, 13)
    assert None is known.fault_of(Start(3, 13), Start(4, 14))


def test_a_peer_that_forgot_a_start_it_told_this_node_is_an_old_copy(known: Known) -> None:
    known.fault_of(Start(1, 11), Start(2, 12))
    assert "start number 2" in str(known.fault_of(Start(1, 11)))
    assert "start number 2" in str(known.fault_of(Start(1, 11), Start(2, 99)))


def test_a_peer_that_forgot_a_start_in_the_meta_log_is_an_old_copy(known: Known) -> None:
    known.fault_of(Start(1, 11))
    known.in_log = Start(3, 13)
    assert "start number 3" in str(known.fault_of(Start(1, 11), Start(2, 12), Start(3, 99)))


@pytest.mark.parametrize("is_blind", [True, False])
@pytest.mark.parametrize("setting, other, usual", [("replica_num", 5, 3), ("timestamp_precision", "ns", "ms")])
def test_some_settings_must_only_be_equal_until_the_cluster_is_bootstrapped(
    known: Known, is_blind: bool, setting: str, other: Any, usual: Any
) -> None:
    mine = known._introductions(ME, (Start(1, 1),), is_blind=is_blind)
    peer = known._introductions(PEER, (Start(1, 2),), is_blind=True, **{setting: other}).own()
    expected = f"{setting} is {other!r} there and {usual!r} here: a cluster has one value" if is_blind else None
    assert expected == mine.refusal_of(peer)
