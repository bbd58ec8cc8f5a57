"""Compaction: merges files of a storage group, and drops deleted and replaced points."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.timeseries.jobs.seal import Job, StoreFolder, file_name, needed_deletions
from iotdb_cluster.timeseries.memory.deletions import LEAST_TIME, Deletion, spans_left, without_deleted
from iotdb_cluster.timeseries.parquet.file_layout import devices_by_file, fits_one_file, select_devices
from iotdb_cluster.timeseries.parquet.format import Signature
from iotdb_cluster.timeseries.parquet.manifest import Manifest, SealedFile, StorageGroupContent, save_manifest
from iotdb_cluster.timeseries.parquet.merging import Piece, merged, regrouped
from iotdb_cluster.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.timeseries.parquet.reader import FileAccess, FileReader, ReadCache
from iotdb_cluster.timeseries.parquet.writer import TEMPORARY_SUFFIX, write_sealed
from iotdb_cluster.timeseries.read.storage_group import Indexed
from iotdb_cluster.timeseries.settings import StoreSettings
from iotdb_cluster.types.paths import Pattern, series_path


@dataclass(frozen=True, slots=True)
class Choice:
    """The files of a storage group to be rewritten: those of neighbouring versions, or of one version."""

    storage_group: str
    files: tuple[SealedFile, ...]


@dataclass(slots=True)
class CompactionTask:
    """Input and result of a compaction. `base` is the durable manifest. `manifest` is None if the job stopped early."""

    base: Manifest
    choice: Choice
    inputs: tuple[Indexed, ...]
    written: list[Indexed] = field(default_factory=list)
    manifest: Manifest | None = None


class _Stopped(Exception):
    """The job stops early, because a seal is more urgent."""


class CompactionJob(Job):
    """Rewrites the chosen files, and makes a manifest durable that names the new files instead.

    It applies only the deletions of the manifest, so the files still hold the state at `covered`. It calls
    `should_stop` between row groups. A job that stops early, or finds a damaged file, changes nothing.
    """

    def __init__(
        self,
        place: StoreFolder,
        task: CompactionTask,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
        should_stop: Callable[[], bool],
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._should_stop = should_stop
        self._next_file = task.base.next_file
        self._version = max(file.version for file in task.choice.files)

    def _work(self) -> None:
        task = self._task
        try:
            for signature, devices in self._outputs():
                found = self._write(signature, devices)
                if found is not None:
                    task.written.append(found)
        except (_Stopped, FileDamaged):
            self._remove_written()
            return
        manifest = self._manifest([file for file, _ in task.written])
        save_manifest(self._place.disk, self._place.folder, manifest)
        task.manifest = manifest

    def _outputs(self) -> list[tuple[Signature, frozenset[str] | None]]:
        """The columns and devices of each file to be written. None means all devices."""
        inputs = self._task.inputs
        keys = {(name, data_type) for _, index in inputs for name, (_, data_type) in index.columns.items()}
        if fits_one_file(keys):
            return [(tuple(sorted(keys)), None)]
        found: dict[str, set[ColumnKey]] = {}
        for file, index in inputs:
            late = [deletion for deletion in self._task.base.deletions if deletion.number > file.clean]
            for device, names in index.measurements_by_device():
                for name in names:
                    # A series that was deleted may exist again with another type.
                    if not late or spans_left(_for_series(late, device, name), file.clean):
                        found.setdefault(device, set()).add((name, index.columns[name][1]))
        return list(devices_by_file(found))

    def _write(self, signature: Signature, devices: frozenset[str] | None) -> Indexed | None:
        plan = self._place.plan(
            self._task.choice.storage_group, self._next_file, self._version, self._task.base, signature
        )
        self._next_file += 1

        def rows() -> Iterator[DeviceRows]:
            # Each column is read once, so there is no cache.
            opened = OpenedFiles(self._place.disk, self._place.folder, 0, self._place.health)
            sources = [self._source(opened, each, signature, devices) for each in self._task.inputs]
            row_target = self._place.settings.rows_per_row_group_with(len(signature))
            return regrouped(merged(sources, row_target), row_target)

        return write_sealed(self._place.disk, plan, rows)

    def _source(
        self, opened: OpenedFiles, source: Indexed, signature: Signature, devices: frozenset[str] | None
    ) -> Iterator[Piece]:
        """The rows of a file without deleted ones, one row group at a time."""
        reader = FileReader(FileAccess(opened, ReadCache(0), ReadCache(0)), *source)

        def read(row_group: int) -> DeviceRows:
            if self._should_stop():
                raise _Stopped
            rows = reader.rows(row_group, signature)
            # An open file is mapped to memory. What was read of it counts as memory of this process.
            opened.forget(reader.file.folder_path)
            if devices is not None:
                rows = select_devices(rows, devices).with_values()
            return without_deleted(rows, reader.file.clean, self._task.base.deletions)

        for row_group in range(len(reader.index.row_groups)):
            yield Piece(reader.index.first_key_of(row_group), partial(read, row_group))

    def _manifest(self, written: list[SealedFile]) -> Manifest:
        choice, base = self._task.choice, self._task.base
        groups: list[StorageGroupContent] = []
        for group in base.storage_groups:
            if group.path == choice.storage_group:
                group = replace(group, files=replaced(group.files, choice.files, written))
            groups.append(group)
        return replace(
            base,
            storage_groups=tuple(groups),
            deletions=needed_deletions(base.deletions, groups),
            next_file=self._next_file,
        )

    def _remove_written(self) -> None:
        for file, _ in self._task.written:
            self._place.disk.remove(f"{self._place.folder}/{file.folder_path}")
        self._task.written.clear()
        begun = f"{self._place.folder}/{self._task.choice.storage_group}/{file_name(self._next_file - 1)}"
        self._place.disk.remove(begun + TEMPORARY_SUFFIX)


def _for_series(deletions: Iterable[Deletion], device: str, name: str) -> list[Deletion]:
    path = series_path(device, name)
    return [deletion for deletion in deletions if Pattern.parse(deletion.path).matches(path)]


def replaced(
    files: Iterable[SealedFile], removed: Iterable[SealedFile], added: Iterable[SealedFile]
) -> tuple[SealedFile, ...]:
    """Replace some files by others, and sort the result by version."""
    gone = {file.name for file in removed}
    kept = [file for file in files if file.name not in gone]
    return tuple(sorted([*kept, *added], key=lambda file: (file.version, file.name)))


def choose(
    groups: Mapping[str, Sequence[Indexed]],
    settings: StoreSettings,
    most_bytes: int | None = None,
    *,
    may_rewrite: bool = True,
) -> Choice | None:
    """Choose the files that are most worth compacting, or None.

    First choice is the longest run of seals that is worth merging. If there is none, and with `may_rewrite`, choose
    among the seals with many deleted rows or many deletions. The one that has waited longest comes first. Seals of
    which more than `most_bytes` would be left are not chosen.
    """
    best: tuple[str, list[_Seal]] | None = None
    seals = {path: _seals(groups[path]) for path in sorted(groups)}
    for path, found in seals.items():
        for run in _runs(found, settings):
            if best is None or len(run) > len(best[1]):
                best = path, run
    if best is not None:
        return Choice(best[0], tuple(file for seal in reversed(best[1]) for file, _ in seal.files))
    waiting = [
        Choice(path, tuple(file for file, _ in seal.files))
        for path, found in (seals.items() if may_rewrite else ())
        for seal in reversed(found)
        if seal.deleted > settings.compact_at_deleted * seal.rows or seal.deletions >= settings.compact_at_deletions
        if most_bytes is None or seal.left_bytes <= most_bytes
    ]
    return min(waiting, key=lambda choice: min(file.clean for file in choice.files), default=None)


@dataclass(slots=True)
class _Seal:
    """The files of one version."""

    files: list[Indexed] = field(default_factory=list)
    size: int = 0
    cells: int = 0
    rows: int = 0
    deleted: float = 0
    """About how many of the rows are deleted."""
    deletions: int = 0
    """The greatest number of deletions in one of the files."""
    left_bytes: float = 0
    """At most about so many bytes are left without the deleted rows."""


def _seals(files: Iterable[Indexed]) -> list[_Seal]:
    """The seals of a storage group, the newest first."""
    found: dict[int, _Seal] = {}
    for file, index in files:
        seal = found.setdefault(file.version, _Seal())
        seal.files.append((file, index))
        seal.size += file.size
        seal.cells += file.rows * len(index.types)
        seal.rows += file.rows
        # Several deletions may hide the same rows.
        deleted = [count for count in index.deleted.values() if count]
        seal.deleted += sum(deleted)
        # The file keeps all of them in the manifest, as long as one has deleted some of its rows.
        seal.deletions = max(seal.deletions, len(index.deleted) if deleted else 0)
        seal.left_bytes += file.size * (1 - max(deleted, default=0) / file.rows)
    return [found[version] for version in sorted(found, reverse=True)]


def _runs(seals: Sequence[_Seal], settings: StoreSettings) -> Iterator[list[_Seal]]:
    """Neighbouring seals that are worth merging."""
    small = sum(not _is_large(seal, settings) for seal in seals)
    start = 0
    while start < len(seals):
        run, is_full = _similar(seals, start, settings)
        is_worth = is_full or len(run) >= settings.compact_at_tiers
        if is_worth and _are_in_order(run, settings):
            run = list(takewhile(lambda seal: not _is_large(seal, settings), run)) or run[:1]
            is_worth = small >= settings.ordered_at_tiers and len(run) >= settings.compact_at_tiers
        if is_worth:
            yield run
        start += len(run)


def _similar(seals: Sequence[_Seal], start: int, settings: StoreSettings) -> tuple[list[_Seal], bool]:
    """The seal at `start`, and older ones up to the limits of a merge. True if one more like the first would not fit.

    Each has at most half as many cells again as all newer ones together. So a file must grow a lot before its points
    are written again. Bytes would not tell how much work that is: values that repeat need hardly any.
    """
    first = seals[start]
    run, size, cells = [first], first.size, first.cells

    def fits(seal: _Seal) -> bool:
        return size + seal.size <= settings.compacted_max_bytes and cells + seal.cells <= settings.compacted_max_cells

    for at in range(start + 1, len(seals)):
        seal = seals[at]
        if 2 * seal.cells > 3 * cells or not fits(seal):
            break
        run.append(seal)
        size += seal.size
        cells += seal.cells
    return run, len(run) > 1 and not fits(first)


def _is_large(seal: _Seal, settings: StoreSettings) -> bool:
    return seal.size >= settings.large_seal_bytes or 2 * seal.cells >= settings.compacted_max_cells


def _are_in_order(run: Sequence[_Seal], settings: StoreSettings) -> bool:
    """True if a merge would only put files one behind the other.

    Each device then has many rows in each file, and those of newer files are later.
    """
    files = [each for seal in reversed(run) for each in seal.files]
    if sum(file.rows for file, _ in files) < settings.many_device_rows * sum(len(index.devices) for _, index in files):
        return False
    newest: dict[str, int] = {}
    for _, index in files:
        for device, first, last in index.time_ranges():
            if first <= newest.get(device, LEAST_TIME):
                return False
            newest[device] = last
    return True
