"""The file `identity`: which node this directory belongs to, its cluster, and its recent starts.

It is JSON for people to read, but only programs change it. Any byte that this module would write differently is damage.
"""

import json
import zlib
from dataclasses import asdict, dataclass, replace
from typing import Any

from iotdb_cluster.errors import Corruption, Fault, StartRefused
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import FORMAT_2, NEWEST_FORMAT, release_too_old
from iotdb_cluster.types.identity import CLUSTER_ID_BYTES, NodeId, Start
from iotdb_cluster.version import VERSION

IDENTITY_FILE = "identity"
PERMIT_FILE = "new-cluster"
"""The file that lets a node with the setting `cluster_id` bootstrap a cluster, once. It holds that setting's value."""
REJOIN_AFTER_REMOVAL = "'iotdb-cluster rejoin' adds this machine again as a new node, and keeps the old files"


@dataclass(frozen=True, slots=True)
class LocalAddress:
    """The address of the node at its last start."""

    ip: str
    meta_port: int
    data_port: int
    client_port: int


@dataclass(frozen=True, slots=True)
class Tombstone:
    """The record that a meta log entry at or before `meta_index` has removed this node, so it must not start again."""

    why: str
    removed_at_ms: int
    meta_index: int


@dataclass(frozen=True, slots=True)
class Identity:
    """The content of the file `identity`: a node's identifier, address, cluster and recent starts.

    `cluster_id` has 16 bytes. It is None until the node knows its cluster. `starts` begins with the last start that the
    meta log `acknowledged` and ends with the current one. If a peer knows a start that is missing here, and is not
    older than the first of `starts`, the directory is an old copy of a disk.
    """

    identifier: NodeId
    address: LocalAddress
    cluster_id: bytes | None = None
    acknowledged: Start | None = None
    starts: tuple[Start, ...] = ()
    tombstone: Tombstone | None = None
    joins: bool = False
    """True if the node asks to be added to an existing cluster, and never bootstraps one."""
    format: int = FORMAT_2
    """The version of the directory's on-disk format. No file in the directory has a later format.

    Releases that cannot read this format must not open the directory.
    """
    release: str | None = None
    """The software release that last raised the directory's `format`."""
    unfit: str | None = None
    """The reason why a replica in this directory must never run again, with the remedy."""

    @property
    def start(self) -> Start:
        if not self.starts:
            raise Fault(f"node {self.identifier} was never started")
        return self.starts[-1]

    @property
    def recent_starts(self) -> tuple[Start, ...]:
        """Remembered starts before the current one, oldest first."""
        return self.starts[:-1]


def encode_identity(identity: Identity) -> bytes:
    fields = asdict(identity)
    fields["cluster_id"] = None if identity.cluster_id is None else identity.cluster_id.hex()
    if identity.unfit is None:
        del fields["unfit"]
    number, release = fields.pop("format"), fields.pop("release")
    # Formats 1 and 2 both wrote the number 1, and refuse any other.
    content: dict[str, Any] = {"format": 1} if number == FORMAT_2 else {"format": number, "release": release}
    content["identity"] = fields
    content["checksum"] = _checksum(content)
    return (json.dumps(content, indent=2, sort_keys=True) + "\n").encode()


def decode_identity(data: bytes, path: str = IDENTITY_FILE) -> Identity:
    """Decode the bytes of an identity file. Raises `Corruption` for damage, and `ReleaseTooOld` for a later format."""
    try:
        content = json.loads(data)
        if content.pop("checksum") != _checksum(content):
            raise Corruption(path, 0, "the checksum is wrong")
        number, release = max(FORMAT_2, content["format"]), content.get("release")
        if number > NEWEST_FORMAT:
            raise release_too_old(f"{path}: the node's directory has format {number}", release)
        identity = replace(_from_fields(content["identity"]), format=number, release=release)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        offset = error.pos if isinstance(error, json.JSONDecodeError) else 0
        raise Corruption(path, offset, f"this is not an identity: {error}") from error
    expected = encode_identity(identity)
    if expected != data:
        pairs = enumerate(zip(expected, data, strict=False))
        offset = next((at for at, (a, b) in pairs if a != b), min(len(expected), len(data)))
        raise Corruption(path, offset, "the file was changed by hand or damaged")
    return identity


def _checksum(content: dict[str, Any]) -> str:
    return f"{zlib.crc32(json.dumps(content, sort_keys=True).encode()):08x}"


def _from_fields(fields: dict[str, Any]) -> Identity:
    cluster_id, acknowledged, tombstone = fields["cluster_id"], fields["acknowledged"], fields["tombstone"]
    return Identity(
        identifier=NodeId(fields["identifier"]),
        address=LocalAddress(**fields["address"]),
        cluster_id=None if cluster_id is None else bytes.fromhex(cluster_id),
        acknowledged=None if acknowledged is None else Start(**acknowledged),
        starts=tuple(Start(**start) for start in fields["starts"]),
        tombstone=None if tombstone is None else Tombstone(**tombstone),
        joins=fields["joins"] is True,
        unfit=fields.get("unfit"),
    )


class IdentityStore:
    """Reads and changes the identity of a directory. Each change is durable when its method returns."""

    def __init__(self, disk: Disk, path: str = IDENTITY_FILE) -> None:
        self._disk = disk
        self._path = path
        self._current: Identity | None = None

    @property
    def current(self) -> Identity:
        if self._current is None:
            raise Fault("the identity of this directory was not loaded")
        return self._current

    def load(self) -> Identity | None:
        if not may_exist(self._disk, self._path):
            return None
        self._current = decode_identity(read_stored(self._disk, self._path), self._path)
        return self._current

    def verify(self) -> None:
        """Read the file again, and raise `Corruption` if it is damaged or missing. Any thread may call this method."""
        decode_identity(read_stored(self._disk, self._path, uncached=True), self._path)

    def rewrite(self) -> None:
        self._write(self.current)

    def create(self, identifier: NodeId, address: LocalAddress, *, joins: bool = False) -> Identity:
        if self._disk.exists(self._path):
            raise StartRefused(f"{self._path} exists already: this directory has an identity")
        return self._write(Identity(identifier, address, joins=joins))

    def check_may_start(self) -> None:
        """Raise `StartRefused` if the node was removed from its cluster, or has stopped for good."""
        if self.current.unfit is not None:
            raise StartRefused(self.current.unfit)
        stone = self.current.tombstone
        if stone is not None:
            raise StartRefused(
                f"node {self.current.identifier} was removed from its cluster (meta log index {stone.meta_index}): "
                f"{stone.why}; {REJOIN_AFTER_REMOVAL}"
            )

    def record_start(self, random: int, address: LocalAddress | None = None) -> Identity:
        """Record a new start of the node's process. Raises `StartRefused` if the node may not start any more.

        The list of starts has no limit. If its oldest starts were dropped, a directory that was restored from an old
        copy would be accepted after enough starts of its own.
        """
        self.check_may_start()
        current = self.current
        count = current.starts[-1].count + 1 if current.starts else 1
        starts = (*current.starts, Start(count, random))
        return self._write(replace(current, starts=starts, address=address or current.address))

    def acknowledge_start(self, start: Start) -> Identity:
        """Record that the meta log knows `start`, and forget the older starts. An old acknowledgement changes nothing.

        Raise `Fault` if this directory should know `start` and does not: then it is an old copy of a disk.
        """
        current = self.current
        if start in current.starts:
            if start == current.acknowledged:
                return current
            starts = current.starts[current.starts.index(start) :]
            return self._write(replace(current, acknowledged=start, starts=starts))
        if current.starts and start.count < current.starts[0].count:
            return current
        raise Fault(
            f"the cluster knows start {start.count} of node {current.identifier}, this directory does not: "
            "it is an old copy; 'iotdb-cluster rejoin' brings the node back as a new one"
        )

    def change_identifier(self, identifier: NodeId) -> Identity:
        """Change the identifier. Only a node without a cluster may do so."""
        if self.current.cluster_id is not None:
            raise Fault(f"node {self.current.identifier} belongs to a cluster and cannot become node {identifier}")
        return self._write(replace(self.current, identifier=identifier))

    def join(self) -> Identity:
        """Record that the node asks to be added to an existing cluster. This is ignored once it is in a cluster."""
        if self.current.joins or self.current.cluster_id is not None:
            return self.current
        return self._write(replace(self.current, joins=True))

    def set_cluster_id(self, cluster_id: bytes) -> Identity:
        """Bind this directory to a cluster for good. That uses up its permit for a bootstrap, if it has one."""
        current = self.current
        if len(cluster_id) != CLUSTER_ID_BYTES:
            raise Fault(f"a cluster id of {len(cluster_id)} bytes instead of {CLUSTER_ID_BYTES}")
        if current.cluster_id == cluster_id:
            return current
        if current.cluster_id is not None:
            raise Fault(f"this directory belongs to cluster {current.cluster_id.hex()}, not to {cluster_id.hex()}")
        if self._disk.exists(PERMIT_FILE):
            self._disk.remove(PERMIT_FILE)
        return self._write(replace(current, cluster_id=cluster_id))

    def require_format(self, number: int) -> None:
        """Raise the directory's format to `number`, so that older releases refuse to open it.

        Call this method before anything is written in that format.
        """
        if number > self.current.format:
            self._write(replace(self.current, format=number, release=VERSION))

    def record_removal(self, tombstone: Tombstone) -> Identity:
        """Record that the node was removed, so that this directory never starts again. The first tombstone stays."""
        if self.current.tombstone is not None:
            return self.current
        return self._write(replace(self.current, tombstone=tombstone))

    def record_unfit(self, why: str) -> None:
        """Record why this directory must never start again.

        The reason is stored here because the nodes that know it may be down at this node's next start.
        """
        self._write(replace(self.current, unfit=why))

    def _write(self, identity: Identity) -> Identity:
        self._disk.write_durably(self._path, encode_identity(identity))
        self._current = identity
        return identity
