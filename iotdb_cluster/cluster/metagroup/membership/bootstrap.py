"""The bootstrap entry: the first one in the meta log of a cluster."""

from dataclasses import dataclass, replace

from iotdb_cluster.cluster.metagroup.membership.arrivals import NodeAddition
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, i32, read_all, text
from iotdb_cluster.protocol.payloads.roster import encode_owners, read_table
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.identity import CLUSTER_ID_BYTES, Node
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.precision import Precision


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """The facts that the first entry of a cluster's meta log sets: its id, hash seed, slot owners and time precision.

    The entry also lists the voters, which are not stored here.
    """

    cluster_id: bytes
    hash_seed: int
    table: PartitionTable
    precision: Precision = Precision.MS

    def payload(self) -> Payload:
        """The entry of kind MEMBERSHIP at index 1, with all nodes as voters."""
        precision = b"" if self.precision is Precision.MS else text(self.precision)
        return Payload(EntryKind.MEMBERSHIP, Membership(self.table.identifiers).encode() + self.encode() + precision)

    def encode(self) -> bytes:
        """Encode as `16 bytes cluster id | i32 hash seed | table`.

        In the entry, the precision follows if it is not `ms`.
        """
        return self.cluster_id + i32(self.hash_seed) + encode_owners(self.table)

    @classmethod
    def read(cls, reader: PayloadReader) -> Bootstrap:
        return cls(reader.take(CLUSTER_ID_BYTES), reader.i32(), read_table(reader))

    @classmethod
    def read_entry(cls, reader: PayloadReader) -> Bootstrap:
        """Read the bootstrap from a cluster's first log entry. `reader` must be positioned after the list of voters."""
        bootstrap = cls.read(reader)
        if reader.left:
            bootstrap = replace(bootstrap, precision=read_precision(reader))
        reader.expect_end()
        return bootstrap


def read_precision(reader: PayloadReader) -> Precision:
    """Read the name of a timestamp precision. Raises `MalformedInput` for an unknown one."""
    name = reader.text()
    try:
        return Precision(name)
    except ValueError:
        raise MalformedInput(f"{reader.what}: the precision of times {name[:40]!r} is not known") from None


def bootstrap_of(entry: Entry) -> Bootstrap | None:
    """Return the cluster's initial settings from its first log entry, or None for any other or a malformed entry."""
    if entry.kind != EntryKind.MEMBERSHIP or entry.index != 1:
        return None
    try:
        _, offset = Membership.decode(entry.body)
        return Bootstrap.read_entry(PayloadReader(entry.body, "bootstrap entry", offset))
    except MalformedInput:
        return None


def nodes_named_by(entry: Entry) -> tuple[Node, ...]:
    """Return the nodes, with their addresses, that a bootstrap or ADD_NODE entry adds, committed or not."""
    try:
        if entry.kind == EntryKind.ADD_NODE:
            return (read_all(NodeAddition.read, "ADD_NODE", entry.body).node,)
    except MalformedInput:
        return ()  # the state machine refuses this entry, too
    bootstrap = bootstrap_of(entry)
    return bootstrap.table.nodes if bootstrap else ()
