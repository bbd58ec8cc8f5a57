"""Finds damage in a node's directory without changing anything."""

from collections.abc import Callable
from dataclasses import dataclass

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, IdentityStore
from iotdb_cluster.storage.logstore.journal_reader import Recovered, read_journal, segment_sequences
from iotdb_cluster.storage.logstore.segment import read_segment, segment_name
from iotdb_cluster.storage.logstore.snapshots import META_SNAPSHOT_FILE, MetaSnapshotFile, StoredSnapshot
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import META_GROUP


@dataclass(frozen=True, slots=True, order=True)
class Finding:
    """A problem that the check has found in a file.

    `is_damage` is False for a torn end of the log, which the next start cuts off, and for the note that the node was
    removed from its cluster.
    """

    path: str
    offset: int
    what: str
    is_damage: bool = True


def check_directory(disk: Disk, directory: str = "raft") -> list[Finding]:
    """Check the identity, the log and the meta snapshot of a stopped node, and return the sorted findings.

    Raises `ReleaseTooOld` if the directory has a later format.
    """
    findings: list[Finding] = []
    found_identity = _attempt(findings, IdentityStore(disk).load)
    found_snapshot = _attempt(findings, MetaSnapshotFile(disk).load)
    found_journal = _attempt(findings, lambda: read_journal(disk, directory))
    has_log = bool(segment_sequences(disk, directory))
    if has_log and not may_exist(disk, IDENTITY_FILE):
        findings.append(Finding(IDENTITY_FILE, 0, "there is a log, but no identity"))
    if found_identity is not None and found_identity.cluster_id is not None and not has_log:
        findings.append(Finding(directory, 0, f"node {found_identity.identifier} belongs to a cluster and has no log"))
    if found_identity is not None and found_identity.tombstone is not None:
        why = found_identity.tombstone.why
        findings.append(
            Finding(IDENTITY_FILE, 0, f"node {found_identity.identifier} was removed: {why}", is_damage=False)
        )
    if found_identity is not None and found_identity.unfit is not None:
        findings.append(Finding(IDENTITY_FILE, 0, found_identity.unfit))
    if found_journal is None:
        findings += _damaged_segments(disk, directory)
    else:
        findings += _tail(found_journal, directory)
        findings += _meta_log_behind(found_journal, found_snapshot, disk)
    return sorted(set(findings))


def _attempt[T](findings: list[Finding], read: Callable[[], T]) -> T | None:
    """Return the result of `read`. If it raises `Corruption`, add a finding and return None."""
    try:
        return read()
    except Corruption as error:
        findings.append(Finding(error.path, error.offset, error.what))
    return None


def _damaged_segments(disk: Disk, directory: str) -> list[Finding]:
    """Check each segment alone, because reading the whole log stops at the first damaged one."""
    findings: list[Finding] = []
    sequences = segment_sequences(disk, directory)
    for sequence in sequences:
        path = f"{directory}/{segment_name(sequence)}"
        try:
            scan = read_segment(path, read_stored(disk, path), sequence)
        except Corruption as error:
            findings.append(Finding(path, error.offset, error.what))
        else:
            if scan.torn is not None and sequence != sequences[-1]:
                findings.append(Finding(path, scan.end.length, f"{scan.torn}, although a later segment follows"))
    return findings


def _tail(journal: Recovered, directory: str) -> list[Finding]:
    newest = journal.newest
    if newest is None or newest.torn is None:
        return []
    path = f"{directory}/{segment_name(newest.header.sequence)}"
    what = (
        f"the log ends here ({newest.torn}). What follows is old or was never acknowledged. The next start removes it"
    )
    return [Finding(path, newest.end.length, what, is_damage=False)]


def _meta_log_behind(journal: Recovered, snapshot: StoredSnapshot | None, disk: Disk) -> list[Finding]:
    """Return a finding if the meta log has dropped entries that the meta snapshot does not contain.

    A snapshot file that exists but could not be read gives no finding here, because the caller has reported its damage.
    """
    log = journal.groups.get(META_GROUP)
    if log is None or not log.base.present or log.base.snapshot.index == 0:
        return []
    if snapshot is None and may_exist(disk, META_SNAPSHOT_FILE):
        return []
    reaches = 0 if snapshot is None else snapshot.last.index
    if reaches >= log.base.snapshot.index:
        return []
    what = f"the snapshot ends at entry {reaches}, but the meta log begins after entry {log.base.snapshot.index}"
    return [Finding(META_SNAPSHOT_FILE, 0, what)]
