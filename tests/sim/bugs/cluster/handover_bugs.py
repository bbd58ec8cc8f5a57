"""Known mistakes in hand-overs. Each breaks a rule of docs/internals/consensus.md, "Leadership transfer"."""

from collections.abc import Callable

from iotdb_cluster.cluster.raft.transfer import LeadershipTransfer
from iotdb_cluster.server.node.cluster_node import ClusterNode
from iotdb_cluster.types.identity import NodeId
from tests.sim.bugs.group.bugs import Bug
from tests.sim.cluster.handover_scene import fault_of_lagging_header, fault_of_stop_without_leader


def timeout_now_has_no_meta_index(self: LeadershipTransfer) -> None:
    """A header takes over although it cannot follow moves or new databases."""


def leader_forgets_who_is_behind(self: LeadershipTransfer, peer: NodeId) -> bool:
    """Each attempt to hand over to a header that lags blocks the writers."""
    return False


def waiting_writes_are_cut_off(self: ClusterNode) -> None:
    """A stopping node closes the connections of writes that it has neither appended nor forwarded."""


def _bug(owner: type, attribute: str, replacement: Callable[..., object]) -> Bug:
    return Bug(replacement.__name__, owner, attribute, replacement, budget=1)


BUGS: list[tuple[Bug, Callable[[int], str | None]]] = [
    (_bug(LeadershipTransfer, "_required_meta_index", timeout_now_has_no_meta_index), fault_of_lagging_header),
    (_bug(LeadershipTransfer, "_is_behind", leader_forgets_who_is_behind), fault_of_lagging_header),
    (_bug(ClusterNode, "refuse_waiting_calls", waiting_writes_are_cut_off), fault_of_stop_without_leader),
]
"""Each with the scene that must find it."""
