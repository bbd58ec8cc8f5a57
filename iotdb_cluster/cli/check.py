"""Checks the directory of a stopped node, and sets damaged data files aside."""

from pathlib import Path

from iotdb_cluster.controllers.startup.format_1 import has_format_1, read_manifests
from iotdb_cluster.controllers.startup.group_maker import log_of
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.logstore.check import Finding, check_directory
from iotdb_cluster.logstore.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.logstore.identity import IDENTITY_FILE, IdentityStore
from iotdb_cluster.logstore.journal_reader import read_journal
from iotdb_cluster.timeseries.jobs.check import damage_in, set_aside
from iotdb_cluster.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP


def check_node(directory: Path) -> list[Finding]:
    """Damage and notes about log, identity, snapshots and data files; raises `CommandRefused`.

    The node must not run, because a half-written record would look like damage.
    """
    if not any((directory / name).exists() for name in (IDENTITY_FILE, "raft")):
        inside = sorted(str(path.parent) for path in directory.glob(f"*/{IDENTITY_FILE}"))
        hint = f"; {' and '.join(inside)} {'is' if len(inside) == 1 else 'are'}" if inside else ""
        raise CommandRefused(f"{directory}: is not the directory of a node{hint}")
    if is_in_use(directory / LOCK_FILE):
        raise CommandRefused(f"{directory}: the node runs; stop it first")
    disk = RealDisk(directory, read_only=True)
    findings = check_directory(disk)
    for header in disk.list_directory("data"):
        findings += [Finding(each.path, each.offset, each.what) for each in damage_in(disk, f"data/{header}")]
    return findings if any(finding.is_damage for finding in findings) else findings + _upgrade_notes(disk)


def _upgrade_notes(disk: RealDisk) -> list[Finding]:
    """Say if the next start converts the directory. Raises `StartRefused` if it cannot, as that start would."""
    manifests, identity = read_manifests(disk), IdentityStore(disk).load()
    if identity is None or supports(identity.format, Feature.CONVERTED_DIRECTORIES):
        return []
    logs = {group: log.recovered() for group, log in read_journal(disk, "raft").groups.items()}
    note = Finding("data", 0, "it has format 1. The next start converts it, which cannot be undone", is_damage=False)
    return [note] if has_format_1(manifests, logs) else []


def set_damaged_aside(directory: Path) -> list[DataFile]:
    """Let a node start without its damaged data files, if nobody else has their points; raises `CommandRefused`."""
    disk = RealDisk(directory)
    try:
        for group, log in read_journal(disk, "raft").groups.items():
            membership = log_of(log.recovered()).membership
            if membership is not None and len(membership.all_voters) > 1 and group != META_GROUP:
                raise CommandRefused(f"{directory}: other nodes have its points; start the node, and it is repaired")
        return [file for header in disk.list_directory("data") for file in set_aside(disk, f"data/{header}")]
    finally:
        disk.close()
