"""The node as a whole, as controllers and services see it."""

from collections.abc import Sequence
from typing import Protocol

from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.status.report import Report


class OwnNode(Protocol):
    waits_for: dict[str, str]
    """Until the node knows a cluster: the seed nodes that did not answer, or their answers, by address."""

    def remember_address(self, node: Node) -> None:
        """Remember the address of a node until the meta log has it."""

    def note_hello(self, peer: Introduction) -> None:
        """A caller has introduced itself. It has proved nothing yet."""

    def bootstrap_cluster(self, initial_members: Sequence[Node]) -> None:
        """Bootstrap the cluster with the other seed nodes, which are all known now."""

    def regenerate_identifier(self, among: range) -> None:
        """Draw a new identifier, unless other nodes may know the present one already."""

    async def take_new_identifier(self, among: range) -> None:
        """As a joining node, draw a new identifier: the present one is in use, or gives a bad place on the ring."""

    async def begin_joining(self) -> None:
        """Never bootstrap from now on, and take the entries of an existing cluster. It may be called again."""

    def set_obstacle(self, obstacle: str | None) -> None:
        """Say in the report and in the log what keeps this node from its place in the cluster."""

    def rejoin(self) -> None:
        """Let a removed node join as a new one. Raises `RequestError` on any other node."""

    def check_membership(self) -> None:
        """Another node says that this one was removed: ask the others whether that is true."""

    def removed(self, meta_index: int) -> None:
        """End this node for good. Another node has reported its removal, at or before entry `meta_index`."""

    def report(self) -> Report:
        """The state of this node, for people."""
