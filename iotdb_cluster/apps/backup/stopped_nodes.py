"""Reads the directories of stopped nodes as the source of a backup, without changing anything in them.

A log is applied to its end, because its tail may have been acknowledged, unless the log of the group's newest replica
contradicts that tail. Of several replicas of a group, the newest one that a node could open is taken, and the others
serve its damaged time ranges. If none can be opened, what is left of the newest one is saved.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from iotdb_cluster.apps.backup.parts import OfferedPart, content_in, has_database, uncovered
from iotdb_cluster.apps.backup.rescue.damaged_group import GroupRescue
from iotdb_cluster.apps.backup.rescue.damaged_meta import RescuedMeta, rescue_meta
from iotdb_cluster.apps.backup.rescue.directory import read_directory
from iotdb_cluster.apps.backup.rescue.findings import RescueFindings, timestamp_text
from iotdb_cluster.apps.backup.rescue.ranges import RangeRescue
from iotdb_cluster.apps.backup.rescue.replicas import StoppedReplica, furthest_log, meta_state_of, replicas_in
from iotdb_cluster.apps.backup.rescue.scratch_store import ReplayedGroup, ScratchStore, link_files
from iotdb_cluster.apps.backup.sources import Work
from iotdb_cluster.apps.backup.stopped_databases import with_all_databases, with_databases_of_groups
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    BOOTSTRAP_ID,
    store_directory,
)
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.transfer.pull import PULL_BYTES
from iotdb_cluster.errors import CommandRefused, Corruption, MalformedInput
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.move_content import move_content_of
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.topology.moves import Rank
from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, GroupId, NodeId
from iotdb_cluster.types.incarnations import OLD_INCARNATION

_UNCERTAIN = -2
"""The first element of the rank of a damaged replica whose hash slots are uncertain.

If several data groups hold the same data, the highest rank is saved. Any replica with known slots ranks higher.
"""


class StoppedNodes:
    """The directories of stopped nodes as the `Source` of a backup.

    It writes only to `scratch`, and reports damage to `findings`. Raises `CommandRefused`.
    """

    def __init__(self, directories: Sequence[Path], scratch: RealDisk, say: Callable[[str], None]) -> None:
        self._scratch = scratch
        self._say = say
        self.findings = RescueFindings(say)
        self._directories = [read_directory(path, self.findings) for path in directories]
        self._replicas = replicas_in(self._directories, self.findings)
        groups = {group for each in self._directories for group in each.salvaged}
        self._meta = self._read_meta() if META_GROUP in groups else RescuedMeta(MetaState())
        self.state = self._meta.state
        if not self.state.is_bootstrapped:
            raise CommandRefused(f"{directories[0]}: this node never belonged to a cluster, so it has no data")
        self._replayed: dict[StoppedReplica, ReplayedGroup | None] = {}
        self._rescued: dict[GroupId, ReplayedGroup] = {}
        self._newest = {group: best for group in sorted(groups - {META_GROUP}) if (best := self._best_of(group))}
        self._names = [self.state.slot_map, *(each.slots.slot_map for each in self._newest.values() if each.slots)]
        held = [each for group in self._newest.values() for each in self._manifest_of(group).databases]
        if self._meta.is_whole:
            logs = [replica.log for replicas in self._replicas.values() for replica in replicas]
            self.state = with_databases_of_groups(self.state, held, logs, say)
        else:
            self.state = with_all_databases(self.state, held)

    def _read_meta(self) -> RescuedMeta:
        if replicas := self._replicas.pop(META_GROUP, None):
            return RescuedMeta(meta_state_of(replicas[0]))
        directory, _ = furthest_log(self._directories, META_GROUP)
        return rescue_meta(directory, self.findings)

    def _best_of(self, group: GroupId) -> ReplayedGroup | None:
        """Return the newest undamaged replica of a group, or else a rescued one.

        Return None if all replicas are new and empty.
        """
        if undamaged := next(self._readable(group), None):
            self._note_newer_damaged(group, undamaged)
            return undamaged
        directory, last = furthest_log(self._directories, group)
        is_empty = last == BEFORE_FIRST and not directory.salvaged[group].may_lack_end
        return None if is_empty else self._rescue(group)

    def _note_newer_damaged(self, group: GroupId, taken: ReplayedGroup) -> None:
        """Warn if a damaged replica has later entries than the one that is saved.

        It may have the only copy of the last writes.
        """
        directory, last = furthest_log(self._directories, group)
        if last > max(taken.manifest.covered, BOOTSTRAP_ID) and self.findings.has_damage_in(directory.disk.root):
            self.findings.note_uncertain(
                f"the damaged {directory.disk.root} has later entries of data group {group} than the replica that is "
                "saved. Back it up by itself into another destination, and add its points with 'restore --merge'"
            )

    def use(self, path: str, work: Work) -> list[OfferedPart]:
        """Call `work` with each data group's share (part) of a database in the directories, and return these parts.

        While a bucket (hash partition) moves, two groups hold it. The group in which the move has come further has the
        newest points, and supplies the bucket.
        """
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
            if (
                is_known
                and self._meta.is_whole
                and any(self.state.group_of_bucket(path, bucket) != group for bucket in region)
            ):
                self._say(f"{path} was moving, or had moved, to other nodes. It lacks what was written there")
            parts += self._use_region(path, group, frozenset(region), work)
            self._note_disputes(path, group)
        return parts

    def _note_disputes(self, path: str, group: GroupId) -> None:
        """Warn if the replicas of a database had unresolved differences.

        Only a person may choose a side, but a backup holds only one.
        """
        replicas = [self._newest[group], *self._readable(group)]
        spans = [span for each in replicas for span in each.history.disputes.by_database().get(path, ())]
        if not spans:
            return
        first = timestamp_text(min(span.first for span in spans), self.state.precision)
        last = timestamp_text(max(span.last for span in spans), self.state.precision)
        self.findings.note_uncertain(
            f"replicas of {path} differed from {first} to {last}, and this backup has only one side. "
            "Keep the directories. To compare the sides, back each up by itself into another destination"
        )

    def _use_region(self, path: str, group: GroupId, region: frozenset[int], work: Work) -> list[OfferedPart]:
        """Save the buckets (hash partitions) in `region` from the newest replica of a data group that has their points.

        The other replicas supply what is damaged in that replica.
        """
        newest = self._newest[group]
        if len(self._replicas.get(group, ())) > 1 and newest is not self._rescued.get(group):
            holders = [each for each in self._readable(group) if self._holds_all(group, each, path, region)]
            if len(holders) > 1 and holders[0] is newest:
                return [self._use_ranges(path, group, region, holders, work)]
        return self._use_replicas(path, group, region, work)

    def _holds_all(self, group: GroupId, replica: ReplayedGroup, path: str, region: frozenset[int]) -> bool:
        return has_database(replica.manifest, self.state, path) and region.issubset(self._ranks(group, replica, path))

    def _use_ranges(
        self, path: str, group: GroupId, region: frozenset[int], replicas: Sequence[ReplayedGroup], work: Work
    ) -> OfferedPart:
        """Save one data group's share of a database from the undamaged time ranges of several replicas, and return it.

        Each replica is tried in turn as the basis that the others repair. If rows are lost with every basis, the newest
        replica is taken.
        """
        rescue = RangeRescue(path, NodeId(group), replicas, self._scratch, self.findings)
        taken = next((each for each in replicas if not rescue.combined(each).lost), replicas[0])
        combined = rescue.combined(taken)

        def read(file: DataFile, offset: int) -> bytes:
            return read_stored(self._scratch, combined.paths[file.directory_path], offset, PULL_BYTES)

        part = OfferedPart(taken.node, content_in(combined.manifest, self.state, path, region), region, read=read)
        work(part)
        rescue.report(combined, self.state.precision)
        self._note_newer_damaged(group, taken)
        return part

    def _use_replicas(self, path: str, group: GroupId, region: frozenset[int], work: Work) -> list[OfferedPart]:
        """Save each bucket (hash partition) in `region` from the newest replica with undamaged files.

        The files of different replicas are not combined. If no undamaged replica has a bucket, a damaged one may be
        rescued.
        """
        parts: list[OfferedPart] = []
        has_met_damage = group in self._rescued

        def candidates() -> Iterator[ReplayedGroup]:
            yield from self._readable(group)
            if has_met_damage:
                yield self._rescue(group)

        for each in candidates():
            buckets = uncovered(parts).intersection(region, self._ranks(group, each, path))
            content = content_in(self._manifest_of(each), self.state, path, buckets)
            # An older replica that lacks the database must not make it look empty.
            if buckets and (each is self._newest[group] or content.databases):
                try:
                    work(part := OfferedPart(each.node, content, buckets, read=partial(self._read, each)))
                except (MalformedInput, Corruption) as error:
                    has_met_damage = True
                    what = error.what if isinstance(error, Corruption) else error.message
                    files = f"{store_directory(NodeId(group))}/{path}"
                    self.findings.note_damage(each.source, Corruption(files, 0, what))
                else:
                    parts.append(part)
                    if has_met_damage and each is not self._rescued.get(group):
                        self._note_newer_damaged(group, each)
            if region.isdisjoint(uncovered(parts)):
                break
        return parts

    def _manifest_of(self, replica: ReplayedGroup) -> Manifest:
        """Return the manifest of a replica.

        A damaged replica may have lost the incarnations of its databases. They count as at least
        those of the meta state.
        """
        if replica.slots is not None:
            return replica.manifest
        databases = [
            replace(each, incarnation=max(each.incarnation, self.state.incarnation_of(each.path) or OLD_INCARNATION))
            for each in replica.manifest.databases
        ]
        return replace(replica.manifest, databases=tuple(databases))

    def _holders(self, path: str, replicas: Iterable[tuple[GroupId, ReplayedGroup]]) -> dict[int, GroupId]:
        """Return the data group from which to save each bucket (hash partition) of a database that these replicas hold.

        If several groups hold a bucket, the one in which its move has come furthest is chosen.
        """
        held = [
            (rank, group, bucket) for group, each in replicas for bucket, rank in self._ranks(group, each, path).items()
        ]
        return {bucket: group for _, group, bucket in sorted(held)}

    def _ranks(self, group: GroupId, replica: ReplayedGroup, path: str) -> dict[int, Rank]:
        """Return the buckets (hash partitions) of a database that a replica holds, each with a rank.

        The rank says how far the bucket's moves between groups have come. The holder with the highest rank has the
        newest points.
        """
        slots = replica.slots
        if slots is None:
            return self._uncertain_ranks(group, replica, path)
        is_spread = any(each.is_spread(path) for each in self._names)
        states = [slots.state_of(slot) for slot in slots.slot_map.slots_of(path)]
        if slots.slot_map.is_spread(path):
            return {bucket: state.rank for bucket, state in enumerate(states) if state.is_held}
        # It stopped before the database was spread. So it has the oldest points of all buckets, or nothing at all.
        if not states[0].is_held or (is_spread and not move_content_of(replica.manifest, [path]).databases):
            return {}
        return dict.fromkeys(range(BUCKETS), (-1, states[0].move) if is_spread else states[0].rank)

    def _uncertain_ranks(self, group: GroupId, replica: ReplayedGroup, path: str) -> dict[int, Rank]:
        """Return the buckets (hash partitions) of a database that a damaged replica may hold, each with a low rank.

        The replica's hash slots are unknown. So the result has the buckets in which the replica has series, and the
        buckets that the meta state assigns to its group. Having series ranks higher.
        """
        runs = [run for each in replica.manifest.databases if each.path == path for run in each.runs]
        filled = {bucket_of(device) for run in runs for device in run.devices}
        owned = {bucket for bucket in range(BUCKETS) if self.state.group_of_bucket(path, bucket) == group}
        return {bucket: (_UNCERTAIN, 2 * (bucket in filled) + (bucket in owned)) for bucket in filled | owned}

    def read_whole[T](self, read: Callable[[], T], progress: Progress) -> T:
        return read()

    def lost_to_drops(self) -> set[str]:
        return set()

    def _read(self, group: ReplayedGroup, file: DataFile, offset: int) -> bytes:
        return read_stored(self._scratch, f"{group.directory}/{file.directory_path}", offset, PULL_BYTES)

    def _readable(self, group: GroupId) -> Iterator[ReplayedGroup]:
        """Yield the replicas of a group that a node could open, newest first.

        Each log is applied when it is first needed.
        """
        for place, replica in enumerate(self._replicas.get(group, ())):
            if replica not in self._replayed:
                self._replayed[replica] = self._replay(NodeId(group), replica, str(place))
            if found := self._replayed[replica]:
                yield found

    def _replay(self, header: NodeId, replica: StoppedReplica, place: str) -> ReplayedGroup | None:
        """Apply a replica's log to a copy of its store.

        Return None if the replica is damaged, or if it is unknown which hash slots its group had at the beginning of
        the log.
        """
        if replica.covered == BEFORE_FIRST and not self._meta.has_first_table:
            return None
        entries = replica.unapplied_beside(self._replicas[GroupId(header)][0])
        self._say(f"{replica.disk.root}: applying {len(entries)} log entries of data group {header}")
        directory = f"{place}/{store_directory(header)}"
        link_files(replica.disk, header, self._scratch, directory)
        try:
            copy = ScratchStore(self._scratch, directory, header, self._meta.state)
            manifest = copy.replay(entries, copy.apply)
        except Corruption as damage:
            original = damage.path.removeprefix(f"{place}/")
            self.findings.note_damage(replica.disk.root, Corruption(original, damage.offset, damage.what))
            return None
        return ReplayedGroup(
            replica.node, replica.disk.root, directory, copy.slots.states, manifest, copy.store.history
        )

    def _rescue(self, group: GroupId) -> ReplayedGroup:
        if group not in self._rescued:
            directory, _ = furthest_log(self._directories, group)
            self._rescued[group] = GroupRescue(directory, group, self._meta, self._scratch, self.findings).run()
        return self._rescued[group]
