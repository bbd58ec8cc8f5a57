"""Options for what a starting node does by itself (docs/internals/life-cycle.md, "One command")."""

from dataclasses import dataclass

from iotdb_cluster.settings import SeedNode
from iotdb_cluster.types.identity import NodeId


@dataclass(frozen=True, slots=True, kw_only=True)
class StartOptions:
    """Says whether a starting node bootstraps a cluster, joins one, or replaces a member.

    Without any option, a node bootstraps a cluster, or continues in the cluster of its data directory.
    """

    joins: bool = False
    """If True, a node without a cluster joins an existing one. The directory stores this choice."""
    replaces: NodeId | None = None
    """The member whose place the node takes when it joins."""
    removes_replaced: bool = False
    """If True, the node asks for the removal of the member that it `replaces`, and of any other at its address."""
    is_auto: bool = False
    """If True, the node chooses between bootstrapping and joining, and asks for the removal of the members that it
    replaces.

    Its process also keeps running after the node is removed.
    """
    former_members: tuple[SeedNode, ...] = ()
    """With `is_auto`, the members that an earlier node of this directory knew. A joining node asks them, too."""
