"""Compaction: merges or splits files of a database, and drops deleted and replaced points."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from itertools import product

from iotdb_cluster.errors import Corruption, FileDamaged
from iotdb_cluster.storage.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.storage.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.jobs.file_rows import WideMerge, are_wide, pieces_of
from iotdb_cluster.storage.timeseries.jobs.flush import Job, StoreDirectory, file_name
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.memory.deletions import DeletionList, Span, spans_left
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, save_catalog
from iotdb_cluster.storage.timeseries.parquet.file_layout import (
    Layout,
    Share,
    fits_one_file,
    layout_of_shares,
    select_devices,
    shares_of_file,
    split_layout,
    suits_one_file,
)
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.merging import merged, regrouped
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, verify_file
from iotdb_cluster.storage.timeseries.parquet.writer import TEMPORARY_SUFFIX, write_data_file
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import surveyed
from iotdb_cluster.types.paths import series_path

_FOOTERS_BYTES = 64 << 20
"""The memory of the input files that stay open."""


@dataclass(slots=True)
class CompactionTask:
    """Input and result of a compaction. `base` is the durable catalog. `catalog` is None if the job stopped early."""

    base: Catalog
    files: FileSet
    """All files of the database. They are those of `base`, but may have newer facts."""
    choice: Choice
    widened: WidenedSeries
    """Those of the schema of `base`. With later ones, a backup of the new files would not fit its schema."""
    written: list[DataFile] = field(default_factory=list)
    catalog: Catalog | None = None


class _Stopped(Exception):
    """The job stops early, because a flush is more urgent, or the disk has no room."""


class CompactionJob(Job):
    """Rewrites the chosen files, and makes a catalog durable that names the new files instead.

    It applies only the deletions of the catalog, so the files still hold the state at `covered`. It calls
    `should_stop` before each write with its bytes, and after each read with 0. A job that stops early, or finds a
    damaged file, changes nothing.
    """

    def __init__(
        self,
        place: StoreDirectory,
        task: CompactionTask,
        access: FileAccess,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
        should_stop: Callable[[int], bool],
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._access = access
        self._should_stop = should_stop
        self._root = task.base.root
        self._next_file = self._root.next_file
        self._version = max(file.version for file in task.choice.files)
        self._inputs: list[Indexed] = []

    def _work(self) -> None:
        task = self._task
        if not all(map(self._is_intact, task.choice.files)):
            return
        split = self._place.splits.get(task.choice.database)
        try:
            self._inputs = [(file, self._access.index_of(file)) for file in task.choice.files]
            sources = [index.devices for _, index in self._inputs]
            written: list[Indexed] = []
            for (signature, devices), span in product(split_layout(self._outputs(), sources, split), task.choice.spans):
                found = self._write(signature, devices, span)
                if found is not None:
                    written.append(found)
                    task.written.append(surveyed(*found))
        except (_Stopped, FileDamaged):
            self._remove_written()
            return
        # The next job uses the names of a stopped one again, so their indexes must not enter the cache earlier.
        for file, index in written:
            self._access.keep_index(file, index)
        catalog = task.base.with_files(task.choice.database, task.files.replaced(task.choice.files, task.written))
        root = replace(self._root, next_file=self._next_file, format=self._place.settings.format)
        task.catalog = save_catalog(self._place.disk, self._place.directory, replace(catalog, root=root))

    def _is_intact(self, file: DataFile) -> bool:
        """Parquet's own checksums leave out the footer and the headers of pages. A new file would hide their damage."""
        try:
            verify_file(self._place.disk, f"{self._place.directory}/{file.directory_path}", file)
        except Corruption as damage:
            self._place.health.damaged[file.directory_path] = damage
            return False
        return True

    def _outputs(self) -> Layout:
        inputs = self._inputs
        keys = {(name, data_type) for _, index in inputs for name, (_, data_type) in index.columns.items()}
        kind_cells = self._place.settings.kind_cells
        shares = [(file, share) for file, index in inputs for share in shares_of_file(index)]
        if classes := self._task.widened.classes_in(keys):
            widened_devices = frozenset[str]().union(*classes.values())
            shares = [(file, part) for file, share in shares for part in self._converted(share, widened_devices)]
            keys = set[ColumnKey]().union(*[share.columns for _, share in shares])
        used_cells = sum([share.rows * len(share.columns) for _, share in shares])
        if suits_one_file(keys, sum([file.rows for file, _ in inputs]), used_cells, kind_cells):
            return [(tuple(sorted(keys)), None)]
        if fits_one_file(keys):
            return layout_of_shares([share for _, share in shares], kind_cells)
        return layout_of_shares((left for each in shares for left in self._without_deleted_series(*each)), kind_cells)

    def _converted(self, share: Share, widened_devices: frozenset[str]) -> Iterator[Share]:
        """Divide a share by the columns that its devices have once their values are in their present types."""
        members: dict[frozenset[ColumnKey], list[str]] = {}
        for device in sorted(share.devices):
            columns = share.columns
            if device in widened_devices:
                columns = frozenset([self._task.widened.present_key(device, key) for key in columns])
            members.setdefault(columns, []).append(device)
        for columns, devices in members.items():
            yield Share(columns, devices, share.rows * len(devices) // len(share.devices))

    def _without_deleted_series(self, file: DataFile, share: Share) -> Iterator[Share]:
        """Leave out the series that are deleted whole. Such a series may exist again with another type."""
        later = [deletion for deletion in self._root.deletions if deletion.number > file.clean]
        if not later:
            yield share
            return
        deletions = DeletionList(later)

        def is_left(device: str, key: ColumnKey) -> bool:
            own = deletions.for_series(series_path(device, key[0]))
            return not own or bool(spans_left(own, file.clean))

        for device in share.devices:
            columns = frozenset([key for key in share.columns if is_left(device, key)])
            yield Share(columns, (device,), share.rows // len(share.devices))

    def _write(self, signature: Signature, devices: frozenset[str] | None, span: Span) -> Indexed | None:
        task, settings = self._task, self._place.settings
        plan = self._place.plan(task.choice.database, self._next_file, self._version, self._root, signature)
        files = [each for each in self._inputs if devices is None or not devices.isdisjoint(each[1].devices)]
        columns = task.widened.with_former_keys(signature)
        self._next_file += 1

        def select(rows: DeviceRows) -> DeviceRows:
            self._check_stop(0)
            return task.widened.convert(rows if devices is None else select_devices(rows, devices).with_values())

        def rows() -> Iterator[DeviceRows]:
            opened = OpenedFiles(self._place.disk, self._place.directory, _FOOTERS_BYTES, self._place.health)
            deletions, row_target = self._root.deletions, settings.rows_per_row_group_with(len(signature))
            if are_wide(files, len(signature), settings):
                merge = WideMerge(opened, files, deletions, span, select, devices, task.widened.with_former_keys)
                return merge.row_groups(signature, row_target, max(1, settings.piece_cells // row_target))
            sources = [pieces_of(opened, each, deletions, span, select, devices, columns) for each in files]
            piece_rows = settings.rows_per_piece_with(len(signature))
            return regrouped(merged(sources, piece_rows), row_target)

        return write_data_file(self._place.disk, replace(plan, before_write=self._check_stop), rows)

    def _check_stop(self, next_bytes: int) -> None:
        if self._should_stop(next_bytes):
            raise _Stopped

    def _remove_written(self) -> None:
        for file in self._task.written:
            self._place.disk.remove(f"{self._place.directory}/{file.directory_path}")
        self._task.written.clear()
        begun = f"{self._place.directory}/{self._task.choice.database}/{file_name(self._next_file - 1)}"
        self._place.disk.remove(begun + TEMPORARY_SUFFIX)
