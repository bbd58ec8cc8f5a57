"""The directories of stopped nodes as the source of a backup. Nothing in them is changed.

Each log is applied to its end, because its tail may have been acknowledged. Of several replicas of a group, the one
with the highest term and index is taken: Raft would elect it. Logs are never merged.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeVar

from iotdb_cluster.backup.sources import Database
from iotdb_cluster.controllers.directory_format import has_format_1, read_manifests
from iotdb_cluster.controllers.group_maker import FOUNDING_ID, log_of, store_folder, stored_image
from iotdb_cluster.datagroup.entries import apply_change, decode_entry
from iotdb_cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.errors import CommandRefused, Corruption, MalformedInput, RequestError
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.partition.slots import slot_of
from iotdb_cluster.raft.log import RaftLog
from iotdb_cluster.storage.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.storage.identity import IdentityStore
from iotdb_cluster.storage.journal_reader import read_journal
from iotdb_cluster.storage.snapshots import MetaSnapshotFile
from iotdb_cluster.timeseries.jobs.move_content import move_content_of
from iotdb_cluster.timeseries.parquet.manifest import Manifest, SealedFile, load_manifest
from iotdb_cluster.timeseries.settings import StoreSettings
from iotdb_cluster.timeseries.store import GroupStore
from iotdb_cluster.transfer.pull import PULL_BYTES
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.formats import FORMAT_3
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, EntryId, GroupId, NodeId

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class _Replica:
    """`covered` is the last entry in its files, or in its meta snapshot."""

    disk: RealDisk
    node: NodeId
    log: RaftLog
    covered: EntryId

    @property
    def last(self) -> EntryId:
        return max(self.log.last_id, self.covered)

    def unapplied(self) -> Sequence[Entry]:
        if self.covered.index < self.log.snapshot.index and self.log.snapshot != FOUNDING_ID:
            raise Corruption(
                str(self.disk.root), 0, f"a log begins after entry {self.covered.index}, where its files end"
            )
        if self.covered.index > self.log.snapshot.index and not self.log.contains(self.covered):
            return ()  # the node stopped after it had installed a snapshot, which replaces its log
        return self.log.entries(max(self.covered.index, self.log.snapshot.index) + 1, self.log.last_index)


@dataclass(frozen=True, slots=True)
class _Group:
    """A replica after its whole log, with everything in files."""

    header: NodeId
    node: NodeId
    slots: HeldSlots
    manifest: Manifest


class StoppedNodes:
    """Implements `Source`. It writes to `scratch` only. Raises `CommandRefused` or `Corruption`."""

    def __init__(self, directories: Sequence[Path], scratch: RealDisk, say: Callable[[str], None]) -> None:
        self._scratch = scratch
        self._say = say
        replicas = _newest_replicas(directories)
        meta = replicas.pop(META_GROUP, None)
        self.state = MetaState() if meta is None else _meta_state(meta)
        if not self.state.is_founded:
            raise CommandRefused(f"{directories[0]}: this node never belonged to a cluster, so it has no data")
        self._groups: list[_Group] = []
        for header, replica in sorted(replicas.items()):
            try:
                self._groups.append(self._replayed(NodeId(header), replica))
            except Corruption as damage:
                why = f"{damage.path}: {damage.what.partition(';')[0]}"
                say(f"{replica.disk.root}: data group {header} is left out: {why}")
        # This copy of the meta log may lack databases that a data group has.
        held = {each.path for group in self._groups for each in group.manifest.storage_groups}
        unknown = [path for path in held if self.state.storage_group_error(path) is None]
        self.state = replace(self.state, storage_groups=tuple(sorted({*self.state.storage_groups, *unknown})))

    def use(self, path: str, work: Callable[[Database], T]) -> T | None:
        """During a move, two groups hold a database. The one that has come further has its newest points."""
        slot = slot_of(path)
        holders = [group for group in self._groups if group.slots.states.state_of(slot).is_held]
        if not holders:
            return None
        group = max(holders, key=lambda each: each.slots.states.state_of(slot).rank)
        if self.state.table is not None and self.state.table.header_of(slot) != group.header:
            self._say(f"{path} was moving, or had moved, to other nodes. It lacks what was written there")

        def read(file: SealedFile, offset: int) -> bytes:
            return self._scratch.read(f"{store_folder(group.header)}/{file.folder_path}", offset, PULL_BYTES)

        try:
            return work(Database(path, move_content_of(group.manifest, [path]), group.node, read))
        except (MalformedInput, FileNotFoundError) as damage:
            self._say(f"{path} is left out, because a file of node {group.node} is damaged or missing: {damage}")
            return None

    def _replayed(self, header: NodeId, replica: _Replica) -> _Group:
        folder, entries = store_folder(header), replica.unapplied()
        self._say(f"{replica.disk.root}: applying {len(entries)} log entries of data group {header}")
        _link_files(replica.disk.root / folder, self._scratch.root / folder)
        settings = StoreSettings(precision=self.state.precision, format=self.state.format)
        store = GroupStore.open(self._scratch, folder, settings, lambda work: work())
        assert self.state.founding is not None, "a founded cluster has a founding"
        first = self.state.founding.table
        founded = first.slots_of(header) if header in first.identifiers else ()
        slots = HeldSlots(founded, store.has_storage_group, store.storage_groups)
        if store.context:
            slots.restore(store.context)
        for entry in entries:
            with suppress(RequestError):  # the outcome of the entry, which was the same at the node
                apply_change(store, slots, entry.id, decode_entry(entry))
            if store.memory_bytes > settings.memtable_limit_bytes:
                _flush(store)
        _flush(store)
        return _Group(header, replica.node, slots, store.snapshot().manifest)


def _newest_replicas(directories: Sequence[Path]) -> dict[GroupId, _Replica]:
    newest: dict[GroupId, _Replica] = {}
    clusters: dict[bytes | None, Path] = {}
    for directory in directories:
        disk = RealDisk(directory, read_only=True)
        if is_in_use(directory / LOCK_FILE):
            raise CommandRefused(f"{directory}: the node runs. Stop it, or make the backup without --from-dir")
        identity = IdentityStore(disk).load()
        if identity is None:
            raise CommandRefused(f"{directory} is not the data directory of a node: it has no file 'identity'")
        clusters.setdefault(identity.cluster_id, directory)
        if len(clusters.keys() - {None}) > 1:
            raise CommandRefused(f"{' and '.join(map(str, clusters.values()))} belong to different clusters")
        logs = {group: log.recovered() for group, log in read_journal(disk, "raft").groups.items()}
        if identity.format < FORMAT_3:
            has_format_1(read_manifests(disk), logs)
        for group in (group for group in logs if logs[group].present):
            replica = _Replica(disk, identity.identifier, log_of(logs[group]), _covered(disk, group))
            # A new replica is empty until its leader fills it.
            if replica.last > (newest[group].last if group in newest else BEFORE_FIRST):
                newest[group] = replica
    return newest


def _covered(disk: RealDisk, group: GroupId) -> EntryId:
    if group == META_GROUP:
        image = stored_image(MetaSnapshotFile(disk))
        return BEFORE_FIRST if image is None else image.last
    return (load_manifest(disk, store_folder(NodeId(group))) or Manifest()).covered


def _meta_state(replica: _Replica) -> MetaState:
    image = stored_image(MetaSnapshotFile(replica.disk))
    state = MetaState() if image is None else image.state
    for entry in replica.unapplied():
        state, _ = state.apply(entry)
    return state


def _link_files(original: Path, copy: Path) -> None:
    """Make a directory that a store may change. Data files never change, so they are only linked."""
    for path in (path for path in original.rglob("*") if path.is_file()):
        target = copy / path.relative_to(original)
        target.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix == ".parquet":
            target.symlink_to(path.resolve())
        elif path.suffix not in (".part", ".tmp"):
            target.write_bytes(path.read_bytes())


def _flush(store: GroupStore) -> None:
    job = store.begin_seal(store.applied, store.context)
    job.run()
    job.finish()
