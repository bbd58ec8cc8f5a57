"""Reads the identity and the log of a stopped node, as far as they can be read."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from iotdb_cluster.apps.backup.rescue.findings import RescueFindings
from iotdb_cluster.cluster.controllers.startup.format_1 import has_format_1
from iotdb_cluster.cluster.controllers.startup.log_end import check_log_end
from iotdb_cluster.cluster.controllers.startup.manifests import read_manifests
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, decode_identity
from iotdb_cluster.storage.logstore.journal_reader import read_journal
from iotdb_cluster.storage.logstore.salvage import SalvagedLog, salvage_logs
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP, GroupId, NodeId


@dataclass(frozen=True, slots=True, eq=False)
class NodeDirectory:
    disk: RealDisk
    identity: Identity | None
    """The identity of the node, or None if its file is damaged."""
    whole_logs: Mapping[GroupId, RecoveredGroup]
    """The complete log of each replica of the node. It is empty if the node's log is damaged."""
    salvaged: Mapping[GroupId, SalvagedLog]
    """What can be read of each replica's log, whether it is damaged or not."""

    @property
    def node(self) -> NodeId:
        """The id of the node, or 0 if its identity is lost.

        A backup records the id only so that the next backup can ask the same replica.
        """
        return NodeId(0) if self.identity is None else self.identity.identifier


def read_directory(path: Path, findings: RescueFindings) -> NodeDirectory:
    """Read the identity and the logs in a stopped node's directory, and report damage to `findings`.

    Raises `CommandRefused`, or `StartRefused` if this release cannot open the directory.
    """
    disk = RealDisk(path, read_only=True)
    if is_in_use(path / LOCK_FILE):
        raise CommandRefused(f"{path}: the node runs. Stop it, or make the backup without --from-dir")
    if not (may_exist(disk, IDENTITY_FILE) or may_exist(disk, "raft") or _stored_groups(disk)):
        raise CommandRefused(f"{path} is not the data directory of a node: it has no file 'identity'")
    identity = None
    try:
        identity = decode_identity(read_stored(disk, IDENTITY_FILE))
    except Corruption as damage:
        findings.note_damage(path, damage)
    try:
        logs = _whole_logs(disk, identity)
    except Corruption as damage:
        findings.note_damage(path, damage)
        without_entries = dict.fromkeys([META_GROUP, *_stored_groups(disk)], SalvagedLog())
        return NodeDirectory(disk, identity, {}, without_entries | salvage_logs(disk, "raft", damage))
    salvaged = {group: SalvagedLog(log.snapshot, log.entries, may_lack_end=False) for group, log in logs.items()}
    return NodeDirectory(disk, identity, logs, salvaged)


def _stored_groups(disk: RealDisk) -> list[GroupId]:
    return [GroupId(int(name)) for name in disk.list_directory("data") if name.removeprefix("-").isdecimal()]


def _whole_logs(disk: RealDisk, identity: Identity | None) -> dict[GroupId, RecoveredGroup]:
    """Read the log of each replica. Raises `Corruption`.

    If the node's `identity` is known, the logs get the same checks as in a starting node.
    """
    logs = {group: log.recovered() for group, log in read_journal(disk, "raft").groups.items()}
    if not logs and _stored_groups(disk):
        raise Corruption("raft", 0, "there is data, but no log")
    if identity is not None:
        manifests = read_manifests(disk)
        check_log_end(disk, identity, manifests, logs)
        if not supports(identity.format, Feature.CONVERTED_DIRECTORIES):
            has_format_1(manifests, logs)
    return {group: log for group, log in logs.items() if log.present}
