"""The steps that a node takes by itself in one run (docs/internals/life-cycle.md, "One command")."""

from dataclasses import dataclass

from iotdb_cluster.settings import SeedNode
from iotdb_cluster.types.identity import NodeId


@dataclass(frozen=True, slots=True, kw_only=True)
class StartOptions:
    """Without any option, a node bootstraps a cluster, or goes on with that of its directory."""

    joins: bool = False
    """A node without a cluster joins an existing one. The directory stores this choice."""
    replaces: NodeId | None = None
    """The member whose place the node takes when it joins."""
    removes_replaced: bool = False
    """The node has its predecessors removed: the member that it `replaces`, and any other at its address."""
    is_auto: bool = False
    """The node chooses between a bootstrap and a join, and has its predecessors removed. It outlives its removal."""
    former_members: tuple[SeedNode, ...] = ()
    """With `is_auto`: the members that an earlier node of this directory knew. A join asks them, too."""
