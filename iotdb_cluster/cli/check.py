"""Checks the directory of a stopped node, and sets damaged data files aside."""

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from iotdb_cluster.apps.backup.rescue.findings import rows_of_file
from iotdb_cluster.cli.progress_bar import ProgressBar
from iotdb_cluster.cluster.controllers.startup.format_1 import has_format_1
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    bootstrap_in_log,
    last_dropped,
    log_of,
    store_directory,
    stored_image,
)
from iotdb_cluster.cluster.controllers.startup.log_end import check_log_end
from iotdb_cluster.cluster.controllers.startup.manifests import read_manifests
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.logstore.check import Finding, check_directory
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, IdentityStore
from iotdb_cluster.storage.logstore.journal_reader import read_journal
from iotdb_cluster.storage.logstore.snapshots import MetaSnapshotFile
from iotdb_cluster.storage.timeseries.jobs.check import damage_in, set_aside
from iotdb_cluster.storage.timeseries.parquet.usable import Miswritten
from iotdb_cluster.types.damage import (
    DATA_FILE_SUFFIX,
    REWRITE_ADVICE,
    advice_after_setting_aside,
    is_unreachable,
    may_exist,
    rescue_advice,
    set_aside_advice,
    unreachable_advice,
)
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP, GroupId, NodeId
from iotdb_cluster.types.precision import Precision

Logs = dict[GroupId, RecoveredGroup]

_REPAIRED_BY_OTHERS = (
    "start the node, and it is repaired from the other replicas. If none has these points, 'status' says what to do"
)
_REPAIRED_IF_OTHERS_ARE_RIGHT = (
    "start the node. It is repaired if another replica has valid files. "
    f"If 'status' goes on showing the damage, {REWRITE_ADVICE}"
)


@dataclass(frozen=True, slots=True)
class _MiswrittenFile(Finding):
    has_rows: bool = False


def check_node(directory: Path, only: Container[str] | None = None) -> list[Finding]:
    """Check the log, identity, snapshots and data files of a stopped node, and return the damage and notes found.

    The node must not be running, because a half-written record would look like damage. Raises `CommandRefused`.

    Reading years of data files takes hours. If `only` is given, data files at other paths are not read.
    """
    disk = RealDisk(directory, read_only=True)
    if not any(may_exist(disk, name) for name in (IDENTITY_FILE, "raft")):
        inside = sorted(str(path.parent) for path in directory.glob(f"*/{IDENTITY_FILE}"))
        hint = f"; {' and '.join(inside)} {'is' if len(inside) == 1 else 'are'}" if inside else ""
        raise CommandRefused(f"{directory}: is not the directory of a node{hint}")
    if is_in_use(directory / LOCK_FILE):
        raise CommandRefused(f"{directory}: the node runs; stop it first")
    findings = check_directory(disk)
    logs = _readable_logs(disk)
    if not any(finding.is_damage for finding in findings):
        findings += _lost_end(disk, logs)
    stores = {f"data/{header}": 0 for header in disk.list_directory("data")}
    stores |= {store_directory(NodeId(group)): last_dropped(log.snapshot) for group, log in _of_data(logs).items()}
    with ProgressBar() as bar:
        for number, (store, at_least) in enumerate(stores.items(), 1):
            bar.begin(f"checking data group {number} of {len(stores)}", None)
            findings += map(_finding_of, damage_in(disk, store, at_least, only, partial(bar.update, note="")))
    findings += _incomplete_stores(disk)
    return findings if any(finding.is_damage for finding in findings) else findings + _upgrade_notes(disk, logs)


def _incomplete_stores(disk: RealDisk) -> Iterator[Finding]:
    what = "it is incomplete, because a copy was replacing its files in steps. Start the node, and the copy goes on"
    for store, manifest in read_manifests(disk).items():
        if manifest.awaited is not None:
            yield Finding(store, 0, what, is_damage=False)


def _finding_of(damage: Corruption) -> Finding:
    if isinstance(damage, Miswritten):
        return _MiswrittenFile(damage.path, damage.offset, damage.what, has_rows=damage.has_rows)
    return Finding(damage.path, damage.offset, damage.what)


def _readable_logs(disk: RealDisk) -> Logs:
    """Return the Raft log of each group, or no logs if the journal is damaged, which `check_directory` reports."""
    try:
        return {group: log.recovered() for group, log in read_journal(disk, "raft").groups.items()}
    except Corruption:
        return {}


def _of_data(logs: Logs) -> Logs:
    return {group: log for group, log in logs.items() if group != META_GROUP and log.present}


def _lost_end(disk: RealDisk, logs: Logs) -> Iterator[Finding]:
    if identity := IdentityStore(disk).load():
        try:
            check_log_end(disk, identity, read_manifests(disk), logs)
        except Corruption as damage:
            yield Finding(damage.path, damage.offset, damage.what)


def _upgrade_notes(disk: RealDisk, logs: Logs) -> list[Finding]:
    """Return a note if the directory has format 1, which the next start will convert.

    If the conversion is not possible, raise `StartRefused`, as that start would.
    """
    manifests, identity = read_manifests(disk), IdentityStore(disk).load()
    if identity is None or supports(identity.format, Feature.CONVERTED_DIRECTORIES):
        return []
    note = Finding("data", 0, "it has format 1. The next start converts it, which cannot be undone", is_damage=False)
    return [note] if has_format_1(manifests, logs) else []


def advice_for(directory: Path, findings: Sequence[Finding]) -> str:
    """Return advice on what to do about the damage that `check_node` has found."""
    if _is_unfit(directory):
        return f"do what the line about {IDENTITY_FILE} says"
    paths = [finding.path for finding in findings if finding.is_damage]
    if _unreachable_files(directory, paths):
        return unreachable_advice(str(directory))
    miswritten = [finding for finding in findings if isinstance(finding, _MiswrittenFile)]
    if all(path.startswith("data/") for path in paths) and _has_replicas(directory):
        return _REPAIRED_IF_OTHERS_ARE_RIGHT if miswritten else _REPAIRED_BY_OTHERS
    if sum(finding.has_rows for finding in miswritten) == len(paths):
        return f"start the node. All rows can be read, so {REWRITE_ADVICE}"
    return (set_aside_advice if _is_only_in_data_files(findings) else rescue_advice)(str(directory))


def _is_unfit(directory: Path) -> bool:
    """Tell whether the node has marked itself as unfit to run again.

    Such a node may hold writes that the other replicas lack, and its identity file records the remedy.
    """
    try:
        identity = IdentityStore(RealDisk(directory, read_only=True)).load()
    except Corruption:
        return False
    return identity is not None and identity.unfit is not None


def _unreachable_files(directory: Path, paths: Iterable[str]) -> list[str]:
    disk = RealDisk(directory, read_only=True)
    return sorted(path for path in paths if path.endswith(DATA_FILE_SUFFIX) and is_unreachable(disk, path))


def _has_replicas(directory: Path) -> bool:
    logs = _of_data(_readable_logs(RealDisk(directory, read_only=True)))
    memberships = [log_of(log).membership for log in logs.values()]
    return any(membership is not None and len(membership.all_voters) > 1 for membership in memberships)


def _is_only_in_data_files(findings: Sequence[Finding]) -> bool:
    return all(finding.path.endswith(DATA_FILE_SUFFIX) for finding in findings if finding.is_damage)


def set_damaged_aside(directory: Path, findings: Sequence[Finding], given_up: Sequence[str] = ()) -> list[str]:
    """Move a node's damaged data files to its directory `damaged`, so that it can run without them, and return lines
    that describe the loss.

    `findings` is the result of `check_node`. Raises `CommandRefused` if other nodes may have the points, unless
    `given_up` names the files, and then only the named files are moved. Nothing is moved if some of the damage is
    outside the data files, or if one of the files cannot be moved.
    """
    damaged = {finding.path for finding in findings if finding.is_damage}
    if intact := sorted(set(given_up) - damaged):
        raise CommandRefused(f"{directory} has no damaged file {intact[0]}: pass the path that 'status' shows")
    if not _is_only_in_data_files(findings):
        return ["nothing is set aside, because that helps only if all damage is in data files"]
    if unreachable := _unreachable_files(directory, damaged):
        return [f"nothing is set aside, because a bad sector prevents moving {unreachable[0]}"]
    if _has_replicas(directory) and not given_up:
        raise CommandRefused(f"{directory}: {_REPAIRED_BY_OTHERS}")
    with closing(RealDisk(directory)) as disk:
        files = [
            file
            for header in disk.list_directory("data")
            for file in set_aside(disk, f"data/{header}", given_up or damaged)
        ]
        precision = _precision(disk)
    lines: list[str] = []
    for file in files:
        lines.append(
            f"set aside: {file.directory_path} with {file.rows} rows of {file.database}, now in {directory}/damaged"
        )
        lines.append(f"lost: {rows_of_file(file, precision)}")
    return [*lines, advice_after_setting_aside(str(directory))] if lines else []


def _precision(disk: RealDisk) -> Precision:
    image = stored_image(MetaSnapshotFile(disk))
    bootstrap = bootstrap_in_log(_readable_logs(disk).get(META_GROUP)) if image is None else image.state.bootstrap
    return Precision.MS if bootstrap is None else bootstrap.precision
