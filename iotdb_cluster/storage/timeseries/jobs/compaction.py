"""Compaction: merges or splits files of a database, and drops deleted and replaced points."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import product

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import Corruption, FileDamaged, JobFailed
from iotdb_cluster.storage.timeseries.jobs.file_rows import (
    WideMerge,
    are_wide,
    first_visible_series,
    merge_suits_sparse_form,
    pieces_of,
    sparse_piece_rows,
)
from iotdb_cluster.storage.timeseries.jobs.job import Job, StoreDirectory, file_name
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.jobs.proof import FileChecksums, OnProved, ProvedChecksum, prove_compaction
from iotdb_cluster.storage.timeseries.jobs.visible_files import VisibleFiles
from iotdb_cluster.storage.timeseries.memory.deletions import concerns
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, save_catalog
from iotdb_cluster.storage.timeseries.parquet.file_layout import (
    Kind,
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
from iotdb_cluster.storage.timeseries.parquet.writer import FilePlan, SortedRows, write_data_file
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import DatabaseDeletions, hiding_in, surveyed
from iotdb_cluster.storage.timeseries.schema.file import load_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.spans import Span

_FOOTERS_BYTES = 64 << 20
"""The memory limit for the footers of the input files that stay open."""


@dataclass(slots=True)
class CompactionTask:
    """Input and result of a compaction. `base` is the durable catalog. `catalog` is None if the job had no effect."""

    base: Catalog
    files: FileSet
    """All data files of the database. They are those of `base`, but may have newer `FileFacts`."""
    choice: Choice
    widened: WidenedSeries
    """The series whose data type was widened, according to the schema of `base`.

    If the job converted series that were widened later, a backup of the new files would not fit its schema.
    """
    written: list[DataFile] = field(default_factory=list)
    catalog: Catalog | None = None


class _Stopped(Exception):
    """The job stops early, for example because a flush, a move or a copy is more urgent, or the disk lacks space."""


class CompactionJob(Job):
    """Rewrites the chosen files, and makes a catalog durable that names the new files instead.

    It applies only the deletions of the catalog, so the files still hold the state at `covered`. It calls `should_stop`
    before each write with its bytes, and after each read with 0. The job changes nothing if it stops early, finds a
    damaged file, or reads back other points than its inputs have.
    """

    def __init__(
        self,
        place: StoreDirectory,
        task: CompactionTask,
        access: FileAccess,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
        on_failure: Callable[[JobFailed], None],
        on_proved: OnProved,
        should_stop: Callable[[int], bool],
        proved_checksum: ProvedChecksum = lambda file: None,
    ) -> None:
        super().__init__(on_finish, on_end, on_failure)
        self._on_proved = on_proved
        self._proved_checksum = proved_checksum
        self._planned: list[FilePlan] = []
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
        visible = VisibleFiles(self._place, self._root.deletions, task.widened, lambda: self._check_stop(0))
        try:
            self._inputs = [(file, self._access.index_of(file)) for file in task.choice.files]
            written = self._write_all()
            checksums = prove_compaction(
                visible, self._inputs, written, task.files, self._access.index_of, self._proved_checksum
            )
        except _Stopped, FileDamaged:
            self._place.remove_planned(self._planned)
            return
        except JobFailed:
            self._place.remove_planned(self._planned)
            raise
        self._save(written, checksums)

    def _save(self, written: Sequence[Indexed], checksums: FileChecksums) -> None:
        save_compaction(self._place, self._task, self._access, self._on_proved, written, checksums, self._next_file)

    def _write_all(self) -> list[Indexed]:
        choice = self._task.choice
        sources = [index.devices for _, index in self._inputs]
        layout = split_layout(self._outputs(), sources, self._place.splits.get(choice.database))
        written = [
            self._write(signature, devices, span) for (signature, devices), span in product(layout, choice.spans)
        ]
        return [each for each in written if each is not None]

    def _is_intact(self, file: DataFile) -> bool:
        """Compare a whole input file with its checksums, and record its damage if it has any.

        Parquet's own checksums leave out the footer and the page headers, and a new file would hide damage there.
        """
        try:
            verify_file(self._place.disk, f"{self._place.directory}/{file.directory_path}", file)
        except Corruption as damage:
            self._place.health.damaged[file.directory_path] = damage
            return False
        return True

    def _outputs(self) -> Layout:
        """Decide which devices and columns each new file gets."""
        inputs = self._inputs
        keys = {key for _, index in inputs for key in index.keys}
        kind_cells = self._place.settings.kind_cells
        shares = [(file, share) for file, index in inputs for share in shares_of_file(index)]
        if classes := self._task.widened.classes_in(keys):
            widened_devices = frozenset[str]().union(*classes.values())
            shares = [(file, part) for file, share in shares for part in self._converted(share, widened_devices)]
            keys = set[ColumnKey]().union(*[share.columns for _, share in shares])
        used_cells = sum([share.rows * len(share.columns) for _, share in shares])
        if suits_one_file(keys, sum([file.rows for file, _ in inputs]), used_cells, kind_cells):
            return [(tuple(sorted(keys)), None)]
        if fits_one_file(keys) or not self._has_deleted_points():
            return layout_of_shares([share for _, share in shares], kind_cells)
        return layout_of_shares(self._of_present_series(shares), kind_cells)

    def _converted(self, share: Share, widened_devices: frozenset[str]) -> Iterator[Share]:
        """Divide devices with common columns by the columns that they have once their widened series are converted."""
        members: dict[frozenset[ColumnKey], list[str]] = {}
        for device in sorted(share.devices):
            columns = share.columns
            if device in widened_devices:
                columns = frozenset([self._task.widened.present_key(device, key) for key in columns])
            members.setdefault(columns, []).append(device)
        for columns, devices in members.items():
            yield Share(columns, devices, share.rows * len(devices) // len(share.devices))

    def _has_deleted_points(self) -> bool:
        choice = self._task.choice
        deletions = [deletion for deletion in self._root.deletions if concerns(deletion, choice.database)]
        return any(hiding_in(file, deletions) for file in choice.files)

    def _of_present_series(self, shares: Sequence[tuple[DataFile, Share]]) -> list[Share]:
        """Leave out the columns of deleted series, which may exist again with another type.

        Only the schema tells which series are deleted. The deletions do not, because a copy from another replica
        restricts each of them to the time range of some files.
        """
        schema = self._schema()
        present: list[Share] = []
        left_out: dict[tuple[DataFile, Kind], set[str]] = {}
        for file, share in shares:
            for device in share.devices:
                columns = frozenset([key for key in share.columns if _has_series(schema, device, key)])
                present.append(Share(columns, (device,), share.rows // len(share.devices)))
                if columns != share.columns:
                    left_out.setdefault((file, share.columns - columns), set()).add(device)
        indexes = dict(self._inputs)
        for (file, columns), devices in left_out.items():
            self._check_hidden((file, indexes[file]), frozenset(devices), columns)
        return present

    def _schema(self) -> SchemaTree:
        """Load the schema that belongs to the job's catalog.

        The schema in memory will not do, because it may lack series whose deletion is only in the log.
        """
        try:
            return load_schema(self._place.disk, self._place.directory, self._root.schema)
        except Corruption as damage:
            self._place.catalog.note_damage(damage)
            raise JobFailed(f"{damage.path} is damaged, and the next flush writes it again") from damage

    def _check_hidden(self, source: Indexed, devices: frozenset[str], columns: Kind) -> None:
        """Raise `JobFailed` unless deletions hide all points that these devices have in these columns."""
        self._check_stop(0)
        visible = first_visible_series(self._opened_files(), source, self._root.deletions, devices, columns)
        if visible is not None:
            device, (name, data_type) = visible
            raise JobFailed(
                f"{source[0].directory_path} has {data_type.name} points of {series_path(device, name)} that were "
                "never deleted, but the schema has no such series"
            )

    def _write(self, signature: Signature, devices: frozenset[str] | None, span: Span) -> Indexed | None:
        task, settings = self._task, self._place.settings
        # A tile is never merged here. It stays a tile when it is split or written again.
        is_tile = all(file.is_tile for file, _ in self._inputs)
        plan = self._next_plan(signature, is_tile=is_tile)
        row_target = max(self._inputs[0][1].row_groups) if is_tile else settings.rows_per_row_group_with(len(signature))
        files = [each for each in self._inputs if devices is None or not devices.isdisjoint(each[1].devices)]
        columns = task.widened.with_former_keys(signature)

        def select(rows: DeviceRows) -> DeviceRows:
            self._check_stop(0)
            return task.widened.convert(rows if devices is None else select_devices(rows, devices).with_values())

        deletions = self._root.deletions

        def by_bands() -> Iterator[DeviceRows]:
            former_keys = task.widened.with_former_keys
            merge = WideMerge(self._opened_files(), files, deletions, span, select, devices, former_keys, settings)
            return merge.row_groups(signature, row_target)

        def pieces(piece_rows: int) -> Iterator[DeviceRows]:
            opened = self._opened_files()
            sources = [pieces_of(opened, each, deletions, span, select, devices, columns) for each in files]
            return merged(sources, piece_rows, settings.held_bytes)

        group_rows = settings.rows_per_row_group_with(len(signature))
        rows: SortedRows
        if are_wide(files, len(signature), settings):
            rows = by_bands
        else:
            rows = partial(pieces, sparse_piece_rows(files, len(signature)) or group_rows)
        if merge_suits_sparse_form(files, deletions, devices, span, len(signature), rows):
            return write_data_file(self._place.disk, replace(plan, is_sparse=True), rows)
        if group_rows > settings.rows_per_piece_with(len(signature)):
            return write_data_file(self._place.disk, plan, by_bands)
        return write_data_file(self._place.disk, plan, lambda: regrouped(pieces(group_rows), row_target, settings))

    def _next_plan(self, signature: Signature, *, is_tile: bool) -> FilePlan:
        plan = self._place.plan(self._task.choice.database, self._next_file, self._version, self._root, signature)
        plan = replace(plan, name=self._name_of(self._next_file), before_write=self._check_stop, is_tile=is_tile)
        plan = replace(plan, may_be_full=self._columns_with_gaps.isdisjoint(signature))
        self._planned.append(plan)
        self._next_file += 1
        return plan

    @cached_property
    def _columns_with_gaps(self) -> set[ColumnKey]:
        """The columns of the inputs that have empty cells, or that could not get the full layout for another reason."""
        return set[ColumnKey]().union(*[index.keys for _, index in self._inputs if not index.may_become_full])

    def _name_of(self, number: int) -> str:
        return file_name(number)

    def _opened_files(self) -> OpenedFiles:
        return OpenedFiles(self._place.disk, self._place.directory, _FOOTERS_BYTES, self._place.health)

    def _check_stop(self, next_bytes: int) -> None:
        if self._should_stop(next_bytes):
            raise _Stopped


def save_compaction(
    place: StoreDirectory,
    task: CompactionTask,
    access: FileAccess,
    on_proved: OnProved,
    written: Sequence[Indexed],
    checksums: FileChecksums,
    next_file: int,
) -> None:
    """Save a catalog that lists the verified new files instead of the job's inputs, and store it in the task."""
    database = task.choice.database
    root = replace(task.base.root, next_file=next_file, format=place.settings.format)
    # The next job uses the names of a stopped one again, so their indexes must not enter the cache earlier.
    for file, index in written:
        access.keep_index(file, index)
    known = DatabaseDeletions.of(root, database)
    task.written = [surveyed(file, index, known) for file, index in written]
    files = task.files.replaced(task.choice.files, task.written)
    on_proved(database, checksums, files)
    catalog = replace(task.base.with_files(database, files), root=root)
    task.catalog = save_catalog(place.disk, place.directory, catalog)


def _has_series(schema: SchemaTree, device: str, key: ColumnKey) -> bool:
    series = schema.measurement(device, key[0])
    return series is not None and series.data_type is key[1]
