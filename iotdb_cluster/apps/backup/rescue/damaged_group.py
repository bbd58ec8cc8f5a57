"""Saves what is left of a data group that has no undamaged replica, and says what each damaged file has cost."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from iotdb_cluster.apps.backup.rescue.damaged_meta import RescuedMeta
from iotdb_cluster.apps.backup.rescue.directory import NodeDirectory
from iotdb_cluster.apps.backup.rescue.findings import RescueFindings, rows_of_file, timestamp_text
from iotdb_cluster.apps.backup.rescue.footers import with_series_of_files
from iotdb_cluster.apps.backup.rescue.lenient_replay import LenientReplay
from iotdb_cluster.apps.backup.rescue.logged_writes import written_times
from iotdb_cluster.apps.backup.rescue.store_copy import ReplayedGroup, StoreCopy, link_files
from iotdb_cluster.cluster.controllers.startup.group_maker import BOOTSTRAP_ID, last_dropped, store_directory
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.check import current_manifest, damaged_files, data_files_in, without_files
from iotdb_cluster.storage.timeseries.jobs.found_files import FoundFile, describe_file, manifest_of
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE, DataFile, Manifest, save_manifest
from iotdb_cluster.storage.timeseries.schema.file import SCHEMA_PREFIX, decode_schema, load_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId, GroupId, NodeId
from iotdb_cluster.types.messages.wording import counted

_NAMED_SERIES = 10


class GroupRescue:
    """Mends a copy of the store until it opens, and then applies all entries that are left."""

    def __init__(
        self, source: NodeDirectory, group: GroupId, meta: RescuedMeta, scratch: RealDisk, findings: RescueFindings
    ) -> None:
        self._source = source
        self._header = NodeId(group)
        self._log = source.salvaged[group]
        self._meta = meta
        self._scratch = scratch
        self._findings = findings
        self._note_damage: Callable[[Corruption], None] = partial(findings.note_damage, source.disk.root)
        self._original = store_directory(self._header)
        self._copy = f"mended/{group}"
        self._is_exact = True
        """True while the copy has the series and the slots that the node had."""

    def run(self) -> ReplayedGroup:
        self._findings.say(f"{self._source.disk.root}: reading all files of data group {self._header}")
        link_files(self._source.disk, self._header, self._scratch, self._copy)
        manifest = self._mended_manifest()
        save_manifest(self._scratch, self._copy, manifest)
        self._is_exact &= self._meta.has_first_table or bool(manifest.context)
        covered = max(manifest.covered, BOOTSTRAP_ID)
        copy = StoreCopy(self._scratch, self._copy, self._header, self._meta.state)
        manifest = self._replay(copy, covered)
        self._report_log(covered, manifest)
        slots = copy.slots.states if self._is_exact else None
        return ReplayedGroup(self._source.node, self._source.disk.root, self._copy, slots, manifest)

    # -- the files

    def _mended_manifest(self) -> Manifest:
        disk = self._source.disk
        try:
            manifest = self._stored_manifest()
        except Corruption as damage:
            self._note_damage(damage)
            return self._manifest_from_footers()
        manifest = without_files(manifest, set(self._lost_files(manifest)))
        try:
            load_schema(disk, self._original, manifest.schema)
        except Corruption as damage:
            self._note_damage(damage)
            self._report_schema(manifest)
            self._is_exact = False
            return self._with_series(manifest, SchemaTree())
        return manifest

    def _stored_manifest(self) -> Manifest:
        """Raises `Corruption`. A damaged log may no longer show that there was a manifest, but data files do."""
        disk = self._source.disk
        path = f"{self._original}/{MANIFEST_FILE}"
        if not disk.exists(path) and data_files_in(disk, self._original):
            raise Corruption(path, 0, "the file is missing")
        return current_manifest(disk, self._original, last_dropped(self._log.snapshot))

    def _lost_files(self, manifest: Manifest) -> Iterator[DataFile]:
        for file, damage in damaged_files(self._source.disk, self._original, manifest):
            self._note_damage(damage)
            self._findings.note_lost(rows_of_file(file, self._meta.state.precision))
            yield file

    def _manifest_from_footers(self) -> Manifest:
        """The files may cover more than the log has dropped. Applying those entries again leads to the same points."""
        self._is_exact = False
        tree = self._unverified_schema()
        manifest = manifest_of(self._readable_files(), tree.databases, self._log.snapshot)
        self._findings.note_uncertain(
            f"deleted or expired points and deleted series may return in {self._databases(manifest)}, because the "
            "manifest listed the deletions. In data that has moved between nodes, overwritten values may return, too"
        )
        if not tree.databases:
            self._report_schema(manifest)
        return self._with_series(manifest, tree)

    def _with_series(self, manifest: Manifest, tree: SchemaTree) -> Manifest:
        mended = with_series_of_files(self._scratch, self._copy, manifest, tree)
        self._report_new_types([each.path for each in mended.deletions if each not in manifest.deletions])
        return mended

    def _report_new_types(self, series: Sequence[str]) -> None:
        if series:
            self._findings.note_uncertain(
                f"the type of {_some(series)} has changed. The points of the earlier type count as deleted"
            )

    def _readable_files(self) -> Iterator[FoundFile]:
        for path in data_files_in(self._source.disk, self._original):
            try:
                yield describe_file(self._source.disk, self._original, path)
            except Corruption as damage:
                self._note_damage(damage)
                self._findings.note_lost(f"the rows of {path}. Values that they had overwritten may return")

    def _unverified_schema(self) -> SchemaTree:
        """The newest schema file, whose checksum was in the manifest. It is empty if none can be read."""
        numbers = [name.removeprefix(SCHEMA_PREFIX) for name in self._source.disk.list_directory(self._original)]
        newest = max((int(number) for number in numbers if number.isdecimal()), default=None)
        if newest is not None:
            path = f"{self._original}/{SCHEMA_PREFIX}{newest}"
            try:
                # A crash may have left a part of a line.
                return decode_schema(read_stored(self._source.disk, path).rpartition(b"\n")[0], path)
            except Corruption as damage:
                self._note_damage(damage)
        return SchemaTree()

    def _report_schema(self, manifest: Manifest) -> None:
        self._findings.note_lost(
            f"the schema of {self._databases(manifest)}, but no point. Series lack their aliases, tags and attributes, "
            "and those without points are gone. DATE becomes INT32, TIMESTAMP INT64, and BLOB and STRING become TEXT. "
            "A series that had several types of numbers gets the widest one that its points have. If that is DOUBLE, "
            "integers beyond 2^53 may be rounded"
        )

    # -- the log

    def _replay(self, copy: StoreCopy, covered: EntryId) -> Manifest:
        entries = self._log.after(covered)
        lenient = LenientReplay(copy, entries, self._meta.state)

        def apply(entry: Entry) -> None:
            self._is_exact &= entry.index == max(copy.store.applied, covered).index + 1
            try:
                (copy if self._is_exact else lenient).apply(entry)
            except Corruption as damage:
                self._is_exact = False
                self._findings.note_lost(f"the data that was moving to data group {self._header}: {damage.what}")

        manifest = copy.replay(entries, apply)
        if lenient.guessed_series:
            self._findings.note_uncertain(f"the types of {_some(lenient.guessed_series)} are guessed from their values")
        self._report_new_types(lenient.replaced_series)
        if lenient.refusals:
            self._findings.note_uncertain(
                f"rows of {counted(len(lenient.refusals), 'write')} are left out. The node may have refused them, too. "
                f"The first reason is: {lenient.refusals[0]}"
            )
        return manifest

    def _report_log(self, covered: EntryId, manifest: Manifest) -> None:
        entries = self._log.after(covered)
        databases = self._databases(manifest)
        effect = "Values that they had deleted or overwritten may return, and series may lack their tags"
        if lost := self._log.lost_after(covered):
            before_gap = [entry for index, entry in enumerate(entries, covered.index + 1) if entry.index == index]
            since = self._moment_after(before_gap)
            self._findings.note_lost(f"{lost} of the writes and other changes in {databases} after {since}. {effect}")
        if self._log.may_lack_end:
            since = self._moment_after(entries)
            self._findings.note_uncertain(
                f"writes and other changes in {databases} may be missing after {since}. {effect}"
            )

    def _moment_after(self, entries: Sequence[Entry]) -> str:
        """Entries have no time of day. But most points are written at about the time that they name."""
        for time in written_times(reversed(entries)):
            return f"the write of the timestamp {timestamp_text(time, self._meta.state.precision)}"
        return "the last flush"

    def _databases(self, manifest: Manifest) -> str:
        """The databases of the group, including those of which nothing is left."""
        state = self._meta.state
        assert state.table is not None, "the cluster is bootstrapped"
        paths = {database.path for database in manifest.databases}
        for path in state.databases:
            if any(NodeId(region.group) == self._header for region in state.table.regions_of(path)):
                paths.add(path)
        return ", ".join(sorted(paths)) or f"data group {self._header}"


def _some(series: Sequence[str]) -> str:
    more = len(series) - _NAMED_SERIES
    return ", ".join(series[:_NAMED_SERIES]) + (f" and {more} more series" if more > 0 else "")
