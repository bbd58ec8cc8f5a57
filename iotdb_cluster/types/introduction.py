"""The first message that nodes exchange on a new connection."""

from dataclasses import dataclass

from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.identity import Node, NodeId, Start


@dataclass(frozen=True, slots=True)
class Introduction:
    """A node's description of itself.

    Only responses have the fields from `refusal` on. Except for `members`, these describe the caller.
    """

    node: Node
    cluster_id: bytes | None
    start: Start
    recent_starts: tuple[Start, ...]
    seed_list: str
    blind: bool
    """True if the node knows no cluster yet."""
    replica_num: int
    timestamp_precision: str
    slot_count: int
    hash_seed: int
    cluster_name: str
    required_format: int
    """The format that the node's directory has, so its peers must read it."""
    newest_format: int = FORMAT_2
    """The newest format that the node reads."""
    release: str | None = None
    client_port: int | None = None
    """The port of the node for clients."""
    time_ms: int | None = None
    """The time of day, in milliseconds since 1970 UTC. None from nodes of earlier versions."""
    zone: str = ""
    """The setting `zone`."""
    replaces: NodeId | None = None
    """From a joining node: the member whose place it takes."""
    removes_replaced: bool | None = None
    """From a joining node: True if it will have the members removed that it replaces."""
    is_disk_low: bool | None = None
    """True if less than twice `disk_reserve_mb` is free, so expired points must not be kept for continuous queries.

    Only a response has it.
    """
    refusal: str | None = None
    """Why the caller is refused."""
    members: tuple[Node, ...] = ()
    """All nodes of the cluster."""
    removed_at: int | None = None
    """Set if the caller was removed: the last entry of the meta log applied by the answering node."""
    is_old_copy: bool = False
    """True if the caller's directory is an old copy: it lacks a start of the caller that the answering node remembers.
    """

    @property
    def starts(self) -> tuple[Start, ...]:
        """The starts of the node's process that it remembers, the current one last."""
        return (*self.recent_starts, self.start)
