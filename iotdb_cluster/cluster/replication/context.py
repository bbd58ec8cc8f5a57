"""The objects that all members of a node share: runtime, clock, disk, peers and settings."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.cluster.replication.optional_jobs import OPTIONAL_WORK, OptionalJobs
from iotdb_cluster.cluster.replication.peers import Peers
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.metrics import Metrics
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.background_time import BackgroundTime, Work
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.system.budgets.large_queries import LargeQueries
from iotdb_cluster.system.machine_memory import Memory
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.helpers.passwords import Hasher
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.membership import NO_QUORUM, majority_of

PROBE_ROUND_MS = 1_000
"""The interval and timeout of the probes between nodes, unless the election timeout is longer."""


class AddressBook(Protocol):
    """The known nodes and their addresses, from the meta log and from what other nodes have told this one."""

    def find(self, identifier: NodeId) -> Node | None:
        """The node with this identifier, if known."""

    def client_port_of(self, identifier: NodeId) -> int | None:
        """The client port of a node, if known."""


class Submit(Protocol):
    """Runs work in the background, one task after the other. Urgent tasks wait only for other urgent ones."""

    def __call__(self, work: Callable[[], None], *, is_urgent: bool = False) -> None: ...


@dataclass(slots=True)
class Context:
    """The dependencies that a node's group members share, collected so that the simulator can replace them.

    A real node replaces `large_queries`, `admission` and `owner_secret` while it starts. Apart from that, only `me` and
    the fields from `is_closing` on change. `me` changes because a new node may take another identifier, as long as no
    other node relies on the present one.
    """

    me: Node
    settings: Settings
    clock: Clock
    runtime: Runtime
    peers: Peers
    disk: Disk
    address_book: AddressBook
    draw: Callable[[int, int], int]
    """Returns a random number between two bounds, both included."""
    submit: Submit
    metrics: Metrics
    hasher: Hasher
    large_queries: LargeQueries = field(default_factory=LargeQueries)
    admission: Admission = field(default_factory=Admission)
    owner_secret: bytes = field(default=b"", repr=False)
    """The secret that the nodes of this Linux user share. It is empty if the node has a `cluster_secret`."""
    background: BackgroundTime = field(init=False)
    optional_jobs: dict[Work, OptionalJobs] = field(init=False)
    is_closing: bool = False
    """True in the last moments before the node stops, when calls no longer look for a leader."""
    slow_nodes: frozenset[NodeId] = frozenset()
    """The nodes that reads avoid: those that have found their disks slow, or their links bad."""
    stalled_nodes: frozenset[NodeId] = frozenset()
    """The nodes that have said in their last probes that they cannot catch up, maybe including this one."""
    is_disk_overstated: bool = False
    """True while the file system grants less space than it reports as free, as under a quota."""
    may_expiry_wait: bool = False
    """True if expired points may have to be kept until continuous queries or pipes have read them.

    That is so if they read a database with a TTL, or if the node does not know yet whether they do.
    """
    ballast_bytes: int = 0
    """The size of the ballast (the disk space set aside for emergencies) at its last check."""
    room_on_all_nodes: Callable[[], tuple[int, str]] = lambda: (1 << 62, "")
    """Returns the bytes that the fullest node has left under its memory limit for series, and that node's name.

    It is set once the node's controllers have been created.
    """
    silent_ms: Callable[[], Mapping[NodeId, int]] = dict
    """Returns the time since each other node last sent or answered a probe, if it has since this node started."""

    def __post_init__(self) -> None:
        self.background = BackgroundTime(self.clock)
        self.optional_jobs = {
            work: OptionalJobs(work, self.disk, self.clock, self._read_memory) for work in OPTIONAL_WORK
        }

    def _read_memory(self) -> Memory:
        return self.large_queries.read_memory()

    @property
    def is_disk_hanging(self) -> bool:
        """True while the event loop has waited so long for the disk that this node's groups elect other leaders."""
        return self.runtime.sync_times.running_ms >= self.settings.election_timeout_max_ms

    @property
    def quorum_wait_ms(self) -> int:
        """How long nodes must be silent to count as missing: two election timeouts, and two rounds of probes.

        A request waits as long for a missing quorum, which may just be returning. If it waited until its deadline, its
        client might no longer listen, and would not learn the cause.
        """
        return 2 * max(self.settings.election_timeout_max_ms, PROBE_ROUND_MS)

    def lack_of_quorum(self, voters: Collection[NodeId]) -> str:
        """Return the end of an error message if too many of a group's voters are missing, or else an empty string."""
        silent = sorted(node for node, ms in self.silent_ms().items() if ms > self.quorum_wait_ms and node in voters)
        if not silent or len(voters) - len(silent) >= majority_of(len(voters)):
            return ""
        hosts = ", ".join(address_text(node.meta_address) for node in map(self.address_book.find, silent) if node)
        return (
            f". {NO_QUORUM}, because the group has no response from {len(silent)} of its {len(voters)} nodes "
            f"({hosts}): start them, or check the network"
        )

    def write_deadline(self) -> Deadline:
        return Deadline.after_silence(self.clock, self.settings.write_deadline_ms)
