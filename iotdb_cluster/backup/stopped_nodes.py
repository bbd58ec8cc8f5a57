"""The directories of stopped nodes as the source of a backup. Nothing in them is changed.

Each log is applied to its end, because its tail may have been acknowledged. Of several replicas of a group, the one
with the highest term and index is taken: Raft would elect it. If it is damaged, the next one is. Logs are never merged.
So replicas that have committed different entries are refused together: each may have writes that the other lacks.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import combinations, islice
from pathlib import Path

from iotdb_cluster.backup.parts import OfferedPart, content_in, uncovered
from iotdb_cluster.backup.sources import Work
from iotdb_cluster.backup.stopped_databases import with_databases_of_groups
from iotdb_cluster.controllers.startup.format_1 import has_format_1, read_manifests
from iotdb_cluster.controllers.startup.group_maker import BOOTSTRAP_ID, log_of, store_directory, stored_image
from iotdb_cluster.datagroup.entries import apply_change, decode_entry
from iotdb_cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.errors import CommandRefused, Corruption, MalformedInput, RequestError
from iotdb_cluster.logstore.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.logstore.identity import IdentityStore
from iotdb_cluster.logstore.journal_reader import read_journal
from iotdb_cluster.logstore.snapshots import MetaSnapshotFile
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.partition.moves import Rank
from iotdb_cluster.raft.log import RaftLog
from iotdb_cluster.timeseries.jobs.move_content import move_content_of
from iotdb_cluster.timeseries.parquet.manifest import DataFile, Manifest, load_manifest
from iotdb_cluster.timeseries.settings import StoreSettings
from iotdb_cluster.timeseries.store import GroupStore
from iotdb_cluster.transfer.pull import PULL_BYTES
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.history import CommittedHistory, contradict, history_of_snapshot
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, EntryId, GroupId, LogIndex, NodeId
from iotdb_cluster.types.report import group_name


@dataclass(frozen=True, slots=True, eq=False)
class _Replica:
    """`covered` is the last entry in its files, or in its meta snapshot."""

    disk: RealDisk
    node: NodeId
    log: RaftLog
    covered: EntryId
    stored_commit_index: LogIndex

    @property
    def committed(self) -> CommittedHistory:
        known = max(self.stored_commit_index, self.covered.index, self.log.snapshot.index)
        # The files are ahead of the log if the node stopped after it had installed a snapshot.
        is_replaced = self.covered.index > self.log.snapshot.index and not self.log.contains(self.covered)
        if is_replaced:
            return CommittedHistory(history_of_snapshot((), self.covered), self.covered.index)
        return CommittedHistory(self.log.history, known)

    @property
    def last(self) -> EntryId:
        return max(self.log.last_id, self.covered)

    def unapplied(self) -> Sequence[Entry]:
        if self.covered.index < self.log.snapshot.index and self.log.snapshot != BOOTSTRAP_ID:
            raise Corruption(
                str(self.disk.root), 0, f"a log begins after entry {self.covered.index}, where its files end"
            )
        if self.covered.index > self.log.snapshot.index and not self.log.contains(self.covered):
            return ()  # the node stopped after it had installed a snapshot, which replaces its log
        return self.log.entries(max(self.covered.index, self.log.snapshot.index) + 1, self.log.last_index)


@dataclass(frozen=True, slots=True)
class _Group:
    """A replica after its whole log, with everything in files."""

    node: NodeId
    directory: str
    slots: HeldSlots
    manifest: Manifest


class StoppedNodes:
    """Implements `Source`. It writes to `scratch` only. Raises `CommandRefused` or `Corruption`."""

    def __init__(self, directories: Sequence[Path], scratch: RealDisk, say: Callable[[str], None]) -> None:
        self._scratch = scratch
        self._say = say
        self._replicas = _replicas_in(directories, say)
        meta = self._replicas.pop(META_GROUP, None)
        self.state = MetaState() if meta is None else _meta_state(meta[0])
        if not self.state.is_bootstrapped:
            raise CommandRefused(f"{directories[0]}: this node never belonged to a cluster, so it has no data")
        self._replayed: dict[_Replica, _Group | None] = {}
        self._newest = {group: each for group in sorted(self._replicas) for each in islice(self._readable(group), 1)}
        self._names = [self.state.slot_map, *(each.slots.states.slot_map for each in self._newest.values())]
        held = [each for group in self._newest.values() for each in group.manifest.databases]
        logs = [replica.log for replicas in self._replicas.values() for replica in replicas]
        self.state = with_databases_of_groups(self.state, held, logs, say)

    def use(self, path: str, work: Work) -> list[OfferedPart]:
        """During a move, two groups hold a bucket. The one that has come further has its newest points."""
        holders = self._holders(path, self._newest.items())
        if len(holders) < BUCKETS:
            # The directories may be copies from different moments: one after a release, and one before its install.
            older = [(group, each) for group in self._newest for each in self._readable(group)]
            holders = self._holders(path, older) | holders
        regions: dict[GroupId, set[int]] = {}
        for bucket in sorted(holders):
            regions.setdefault(holders[bucket], set()).add(bucket)
        parts: list[OfferedPart] = []
        for group, region in regions.items():
            is_known = self.state.slot_map.is_spread(path) or len(region) == BUCKETS
            if is_known and any(self.state.group_of_bucket(path, bucket) != group for bucket in region):
                self._say(f"{path} was moving, or had moved, to other nodes. It lacks what was written there")
            for each in self._readable(group):
                buckets = uncovered(parts).intersection(region, self._ranks(each, path))
                content = content_in(each.manifest, self.state, path, buckets)
                # An older replica that lacks the database must not make it look empty.
                if buckets and (each is self._newest[group] or content.databases):
                    try:
                        work(part := OfferedPart(each.node, content, buckets, partial(self._read, each)))
                        parts.append(part)
                    except (MalformedInput, FileNotFoundError) as damage:
                        self._say(f"{path} of node {each.node} is left out: a file is damaged or missing: {damage}")
                if region.isdisjoint(uncovered(parts)):
                    break
        return parts

    def _holders(self, path: str, replicas: Iterable[tuple[GroupId, _Group]]) -> dict[int, GroupId]:
        """For each bucket that one of these replicas holds, the group in which its moves have come furthest."""
        held = [(rank, group, bucket) for group, each in replicas for bucket, rank in self._ranks(each, path).items()]
        return {bucket: group for _, group, bucket in sorted(held)}

    def _ranks(self, replica: _Group, path: str) -> dict[int, Rank]:
        """The buckets of a database that a replica holds, and how far their moves have come there."""
        slots, is_spread = replica.slots.states, any(each.is_spread(path) for each in self._names)
        states = [slots.state_of(slot) for slot in slots.slot_map.slots_of(path)]
        if slots.slot_map.is_spread(path):
            return {bucket: state.rank for bucket, state in enumerate(states) if state.is_held}
        # It stopped before the database was spread. So it has the oldest points of all buckets, or nothing at all.
        if not states[0].is_held or (is_spread and not move_content_of(replica.manifest, [path]).databases):
            return {}
        return dict.fromkeys(range(BUCKETS), (-1, states[0].move) if is_spread else states[0].rank)

    def lost_to_drops(self) -> set[str]:
        return set()

    def _read(self, group: _Group, file: DataFile, offset: int) -> bytes:
        return self._scratch.read(f"{group.directory}/{file.directory_path}", offset, PULL_BYTES)

    def _readable(self, group: GroupId) -> Iterator[_Group]:
        """The replicas of a group, newest first. Each log is applied when it is first needed."""
        for place, replica in enumerate(self._replicas[group]):
            if replica not in self._replayed:
                self._replayed[replica] = None
                with _left_out_if_damaged(replica.disk, group, self._say):
                    self._replayed[replica] = self._replay(NodeId(group), replica, f"{place}/{group}")
            if found := self._replayed[replica]:
                yield found

    def _replay(self, header: NodeId, replica: _Replica, directory: str) -> _Group:
        entries = replica.unapplied()
        self._say(f"{replica.disk.root}: applying {len(entries)} log entries of data group {header}")
        _link_files(replica.disk.root / store_directory(header), self._scratch.root / directory)
        settings = StoreSettings(precision=self.state.precision, format=self.state.format)
        store = GroupStore.open(self._scratch, directory, settings, lambda work: work())
        assert self.state.bootstrap is not None, "a bootstrapped cluster has a bootstrap"
        first = self.state.bootstrap.table
        bootstrapped = first.slots_of(header) if header in first.identifiers else ()
        slots = HeldSlots(bootstrapped, store.has_database, store.databases)
        if store.context:
            slots.restore(store.context)
        for entry in entries:
            with suppress(RequestError):  # the outcome of the entry, which was the same at the node
                apply_change(store, slots, entry.id, decode_entry(entry))
            if store.memory_bytes > settings.memtable_limit_bytes:
                _flush(store)
        _flush(store)
        return _Group(replica.node, directory, slots, store.snapshot().manifest)


@contextmanager
def _left_out_if_damaged(disk: RealDisk, group: GroupId, say: Callable[[str], None]) -> Iterator[None]:
    try:
        yield
    except Corruption as damage:
        if group == META_GROUP:
            raise
        say(f"{disk.root}: data group {group} is left out: {damage.path}: {damage.what}")


def _replicas_in(directories: Sequence[Path], say: Callable[[str], None]) -> dict[GroupId, list[_Replica]]:
    """The replicas of each group, newest first."""
    found: dict[GroupId, list[_Replica]] = {}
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
        if not supports(identity.format, Feature.CONVERTED_DIRECTORIES):
            has_format_1(read_manifests(disk), logs)
        for group in (group for group in logs if logs[group].present):
            with _left_out_if_damaged(disk, group, say):
                replica = _Replica(
                    disk, identity.identifier, log_of(logs[group]), _covered(disk, group), logs[group].commit_index
                )
                # A new replica is empty until its leader fills it.
                if replica.last > BEFORE_FIRST:
                    found.setdefault(group, []).append(replica)
    return {group: _newest_first(group, replicas) for group, replicas in found.items()}


def _newest_first(group: GroupId, replicas: Sequence[_Replica]) -> list[_Replica]:
    """Sort the replicas of a group. One that lacks committed entries of another comes last, whatever its term."""
    for one, other in combinations(replicas, 2):
        if one.committed.contradicts(other.committed):
            raise CommandRefused(
                f"{one.disk.root} and {other.disk.root} have committed different entries in group "
                f"{group_name(None if group == META_GROUP else group)}, so each may have writes that the other lacks. "
                "Back them up separately, each into a destination of its own"
            )

    def is_outdated(replica: _Replica) -> bool:
        known = [other.committed for other in replicas]
        return any(contradict(replica.committed.history, each.history, each.commit_index) for each in known)

    return sorted(replicas, key=lambda each: (not is_outdated(each), each.last), reverse=True)


def _covered(disk: RealDisk, group: GroupId) -> EntryId:
    if group == META_GROUP:
        image = stored_image(MetaSnapshotFile(disk))
        return BEFORE_FIRST if image is None else image.last
    return (load_manifest(disk, store_directory(NodeId(group))) or Manifest()).covered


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
    job = store.begin_flush(store.applied, store.context)
    job.run()
    job.finish()
