"""Saves what is left of a data group without an undamaged replica, and reports what each damaged file has lost."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.apps.backup.rescue.damaged_catalog import CatalogRescue, RootState
from iotdb_cluster.apps.backup.rescue.damaged_meta import RescuedMeta
from iotdb_cluster.apps.backup.rescue.directory import NodeDirectory
from iotdb_cluster.apps.backup.rescue.findings import RescueFindings, timestamp_text
from iotdb_cluster.apps.backup.rescue.footers import with_series_of_files
from iotdb_cluster.apps.backup.rescue.lenient_replay import LenientReplay
from iotdb_cluster.apps.backup.rescue.logged_writes import written_times
from iotdb_cluster.apps.backup.rescue.scratch_store import ReplayedGroup, ScratchStore, link_files
from iotdb_cluster.cluster.controllers.startup.group_maker import BOOTSTRAP_ID, last_dropped, store_directory
from iotdb_cluster.errors import Corruption
from iotdb_cluster.protocol.payloads.moves import install_in, read_step
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    DatabaseContent,
    Manifest,
    save_manifest,
)
from iotdb_cluster.storage.timeseries.schema.file import SCHEMA_PREFIX, decode_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId, GroupId, NodeId
from iotdb_cluster.types.messages.wording import counted

_NAMED_SERIES = 10


class GroupRescue:
    """Rescues a data group from a damaged replica, by repairing a copy of its store and replaying the log."""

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
        """True as long as the repaired copy is known to have the same series and hash slots as the node had."""

    def run(self) -> ReplayedGroup:
        self._findings.say(f"{self._source.disk.root}: reading all files of data group {self._header}")
        link_files(self._source.disk, self._header, self._scratch, self._copy)
        manifest = self._mended_manifest()
        save_manifest(self._scratch, self._copy, manifest)
        self._is_exact &= self._meta.has_first_table or bool(manifest.context)
        self._is_exact &= manifest.covered.index >= last_dropped(self._log.snapshot)
        covered = max(manifest.covered, BOOTSTRAP_ID)
        copy = ScratchStore(self._scratch, self._copy, self._header, self._meta.state)
        last_flush = self._last_flush(manifest)
        manifest = self._replay(copy, covered)
        self._report_log(covered, last_flush, manifest)
        slots = copy.slots.states if self._is_exact else None
        return ReplayedGroup(self._source.node, self._source.disk.root, self._copy, slots, manifest, copy.store.history)

    # -- the files

    def _mended_manifest(self) -> Manifest:
        catalog = CatalogRescue(self._source.disk, self._original, self._meta.state.precision, self._findings)
        manifest, root, schema = catalog.run(self._log.snapshot, self._installs())
        is_incomplete = manifest.awaited is not None
        if is_incomplete:
            self._report_incomplete(manifest)
            self._is_exact = False
            manifest = replace(manifest, awaited=None)
        if root is not RootState.INTACT:
            return self._without_root(manifest, root)
        if schema is None:
            self._report_schema(manifest)
            self._is_exact = False
            return self._with_series(manifest, SchemaTree())
        # The schema is that of the new time ranges. The old ones may have series that it lacks.
        return self._with_series(manifest, schema) if is_incomplete else manifest

    def _report_incomplete(self, manifest: Manifest) -> None:
        self._findings.note_uncertain(
            f"{self._source.disk.root} was catching up with {self._databases(manifest)}. It has the points from before "
            "its absence, but only some of the later writes and deletions. The directory of another member has them all"
        )

    def _installs(self) -> dict[int, EntryId]:
        entries = [entry for entry in self._log.entries if install_in(entry.kind, entry.body)]
        return {read_step(entry.body).move: entry.id for entry in entries}

    def _without_root(self, manifest: Manifest, root: RootState) -> Manifest:
        """Add the databases and series to a manifest that was rebuilt from the footers of data files.

        This is needed if the store's own manifest is lost, or is older than some files. The user is warned of the
        effects.
        """
        self._is_exact = False
        tree = self._unverified_schema()
        known = {database.path: database for database in manifest.databases}
        databases = [known.get(path, DatabaseContent(path)) for path in sorted({*known, *tree.databases})]
        manifest = replace(manifest, databases=tuple(databases))
        self._report_root(manifest, root)
        if not tree.databases:
            self._report_schema(manifest)
        # The files may cover more than the log has dropped. Applying those entries again leads to the same points.
        return self._with_series(replace(manifest, covered=self._log.snapshot), tree)

    def _report_root(self, manifest: Manifest, root: RootState) -> None:
        databases = self._databases(manifest)
        reason = "listed the deletions" if root is RootState.LOST else "lacks the latest deletions"
        self._findings.note_uncertain(
            f"deleted or expired points and deleted series may return in {databases}, because the "
            f"manifest {reason}. In data that has moved between nodes, overwritten values may return, too"
        )
        if root is RootState.OUTDATED:
            self._findings.note_uncertain(
                f"the manifest is older than some data files. If the directory was copied while its node ran, "
                f"other files of {databases} may be missing"
            )
        # A flush without points leaves no file, so this gap is no proof of a loss.
        if manifest.covered.index < last_dropped(self._log.snapshot):
            self._findings.note_uncertain(
                f"writes and other changes in {databases} may be missing after {self._last_flush(manifest)}, because "
                f"the files end at entry {manifest.covered.index}, and the log begins after {self._log.snapshot.index}"
            )

    def _with_series(self, manifest: Manifest, tree: SchemaTree) -> Manifest:
        mended = with_series_of_files(self._scratch, self._copy, manifest, tree)
        self._report_new_types([each.path for each in mended.deletions if each not in manifest.deletions])
        return mended

    def _report_new_types(self, series: Sequence[str]) -> None:
        if series:
            self._findings.note_uncertain(
                f"the type of {_some(series)} has changed. The points of the earlier type count as deleted"
            )

    def _unverified_schema(self) -> SchemaTree:
        """Read the newest schema file without its checksum, which was in the manifest.

        Return an empty schema if that fails.
        """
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

    def _replay(self, copy: ScratchStore, covered: EntryId) -> Manifest:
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

    def _report_log(self, covered: EntryId, last_flush: str, manifest: Manifest) -> None:
        entries = self._log.after(covered)
        databases = self._databases(manifest)
        effect = "Values that they had deleted or overwritten may return, and series may lack their tags"
        if lost := self._log.lost_after(covered):
            before_gap = [entry for index, entry in enumerate(entries, covered.index + 1) if entry.index == index]
            since = self._moment_after(before_gap) or last_flush
            self._findings.note_lost(f"{lost} of the writes and other changes in {databases} after {since}. {effect}")
        if self._log.may_lack_end:
            since = self._moment_after(entries) or last_flush
            self._findings.note_uncertain(
                f"writes and other changes in {databases} may be missing after {since}. {effect}"
            )

    def _moment_after(self, entries: Sequence[Entry]) -> str | None:
        """Describe when the last write among these entries happened, or return None without one.

        Log entries have no time of day. But most points are written at about their own timestamp, so the text names the
        greatest timestamp of the write.
        """
        for time in written_times(reversed(entries)):
            return f"the write of the timestamp {timestamp_text(time, self._meta.state.precision)}"
        return None

    def _last_flush(self, manifest: Manifest) -> str:
        if not manifest.files:
            return "the last flush"
        newest = max(manifest.files, key=lambda file: (file.version, file.max_time))
        time = timestamp_text(newest.max_time, self._meta.state.precision)
        return f"the last flush in the files, which reaches the timestamp {time}"

    def _databases(self, manifest: Manifest) -> str:
        """Return the names of the group's databases for a message, including those of which nothing is left."""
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
