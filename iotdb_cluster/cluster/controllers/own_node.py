"""The node as a whole, as controllers and services see it."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.replacements import ConfirmationMissing
from iotdb_cluster.types.status.report import Report


class Obstacle(NamedTuple):
    """What keeps a node from taking its place in the cluster."""

    text: str
    """The cause and the remedy, for people."""
    awaits_confirmation: bool = False
    """True if the node goes on once a person has confirmed an earlier automatic replacement."""

    @classmethod
    def of(cls, error: RequestError) -> Obstacle:
        return cls(error.message, isinstance(error, ConfirmationMissing))


class OwnNode(Protocol):
    waits_for: dict[str, str]
    """The seed nodes that this node waits for while it knows no cluster: each one's response or error, by address."""
    silent_seeds: tuple[str, ...]
    """The addresses in `waits_for` at which no node has responded yet, so that waiting may be enough."""

    def remember_address(self, node: Node) -> None:
        """Remember the address of a node until the meta log has it."""

    def note_hello(self, peer: Introduction) -> None:
        """Record the introduction of a calling node. The caller has not yet proved what it says."""

    def bootstrap_cluster(self, initial_members: Sequence[Node]) -> None:
        """Bootstrap the cluster with the other seed nodes, which are all known now."""

    def regenerate_identifier(self, among: range) -> None:
        """Draw a new random identifier from `among`, unless other nodes may already know the present one."""

    async def take_new_identifier(self, among: range) -> None:
        """As a joining node, draw a new identifier: the present one is in use, or gives a bad place on the ring.

        It does nothing once the node knows its cluster or has received log entries.
        """

    async def begin_joining(self) -> None:
        """Switch to joining: never bootstrap from now on, and accept the entries of an existing cluster.

        It is safe to call this method again. Raises `StartRefused` if this directory has begun to bootstrap a cluster.
        """

    def set_obstacle(self, obstacle: Obstacle | None) -> None:
        """Record why this node cannot take its place in the cluster, for its status report and its log."""

    def rejoin(self) -> None:
        """Let a removed node join as a new one. Raises `RequestError` on any other node."""

    def check_membership(self) -> None:
        """Ask the other nodes whether this node was removed, because one of them has claimed so."""

    def removed(self, meta_index: int) -> None:
        """End this node for good. Another node has reported its removal, at or before entry `meta_index`."""

    def report(self) -> Report:
        """Return the status report of this node, which operators read."""
