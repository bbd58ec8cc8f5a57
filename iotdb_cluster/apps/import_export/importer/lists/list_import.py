"""Reads a file as a table without time, and stores it. The table is stored as a whole, or not at all."""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.values import cell_text, mask_of
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions, Layout, listed, printable, shown
from iotdb_cluster.apps.import_export.importer.lists.column_types import ColumnConverter, FileColumn
from iotdb_cluster.apps.import_export.importer.parts import Progress
from iotdb_cluster.apps.import_export.importer.refusals import Refusals
from iotdb_cluster.apps.import_export.importer.sources.containers import Spool, inputs_of
from iotdb_cluster.apps.import_export.importer.sources.open_table import open_tables
from iotdb_cluster.apps.import_export.importer.sources.parquet_table import ParquetTable, plain_column
from iotdb_cluster.apps.import_export.importer.sources.table import Batch, Table
from iotdb_cluster.apps.import_export.importer.unused_options import check_options
from iotdb_cluster.client.calls.relation_calls import RelationCalls
from iotdb_cluster.errors import MalformedInput, PathIllegal, RequestError, ValueRefused
from iotdb_cluster.protocol.payloads.table_rows import columns_of
from iotdb_cluster.system.option_defaults import UNPACKED_MAX_BYTES
from iotdb_cluster.system.temporary_files import temporary_directory
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, split_series, stored_path
from iotdb_cluster.types.relations import RelationExists, check_column_names, check_name, check_table_size

_PREVIEW_ROWS = 5
_TEXT_PER_VALUE_BYTE = 3
"""The strings of a file are at most about this many times as large as the numbers that they become."""

_FOR_POINTS = {
    "prefix": "--prefix",
    "form": "--form",
    "time_columns": "--time-column",
    "start_time": "--start-time",
    "year": "--year",
    "device_columns": "--device-column",
    "series_column": "--series-column",
    "keep_all": "--keep-all",
    "keep_last": "--keep-last",
    "same_units": "--same-units",
}


def not_for_tables(flag: str) -> ValueRefused:
    return ValueRefused(f"{flag} is for points, and does not apply to --table: leave one of them out")


@dataclass(slots=True)
class ListImport:
    """A file that was read for `import --table`. After a refusal, the layout has what was found until then."""

    layout: Layout
    database: str = ""
    name: str = ""
    rows: pa.Table | None = None
    refusal: RequestError | None = None

    def check(self, calls: RelationCalls) -> None:
        """Raise the error that `store` would raise, and change nothing. Note the columns that would change."""
        rows = self._accepted_rows()
        calls.check_table(self.database, self.name, rows, replace=self.layout.replace)
        for old in calls.list(self.database):
            if old.name == self.name:
                new_types = {column.name: column.type_text for column in columns_of(rows.schema)}
                changes = [
                    f"'{shown(column.name)}' ({column.type_text}) {f'becomes {new}' if new else 'is gone'}"
                    for column in old.columns
                    if (new := new_types.get(column.name)) != column.type_text
                ]
                changed = f". Views and queries may notice that {', and '.join(changes[:10])}" if changes else ""
                self.layout.notes.append(f"this replaces the {old.row_count:,} rows of {old.full_name}{changed}")

    def store(self, calls: RelationCalls) -> int:
        """Store the table, and return the number of its rows."""
        return calls.store_table(self.database, self.name, self._accepted_rows(), replace=self.layout.replace).row_count

    def _accepted_rows(self) -> pa.Table:
        if self.refusal is not None:
            raise self.refusal
        assert self.rows is not None, "a file that was not refused has rows"
        return self.rows


def read_list(
    name: str,
    path: Path,
    options: ImportOptions,
    zone: str,
    *,
    is_zone_known: bool = True,
    on_progress: Callable[[Progress], None] = lambda at: None,
    unpacked_max_bytes: int = UNPACKED_MAX_BYTES,
) -> ListImport:
    """Read a file, and type its columns. The arguments are those of `open_import`, and a refusal is not raised."""
    job = ListImport(Layout.of(name, options))
    layout = job.layout
    try:
        job.database, job.name = _target_of(options)
        layout.time_zone = normalised(options.time_zone or zone)
        with temporary_directory("iotdb-import-") as directory:
            spool = Spool(Path(directory), unpacked_max_bytes, lambda done: on_progress(Progress(done, 0)))
            sources = inputs_of(name, path, spool, options.member)
            if len(sources) != 1:
                names = listed([source.name for source in sources])
                raise ValueRefused(f"{name}: a table comes from one file. Pass one of {names} as --member")
            layout.file = sources[0].name
            ((table, _),) = open_tables(sources[0], layout, spool)
            assert not isinstance(table, Path), "a list is never taken for line protocol"
            check_options(options, [layout])
            job.rows = _typed_rows(table, layout, on_progress)
        if layout.replace and not job.rows.num_rows:
            raise ValueRefused(
                f"{layout.file} has no rows, so --replace would empty {shown(options.table)}. Nothing was written. "
                "If you want an empty table, remove the old one with DROP TABLE, and import without --replace"
            )
        if layout.has_local_times and not is_zone_known:
            layout.doubts.append("it has local times, but the zone of this machine is unknown: pass --time-zone")
        Refusals().raise_with_doubts([layout])
    except (ValueRefused, PathIllegal, MalformedInput, RelationExists) as error:
        error.message = printable(error.message)
        job.refusal = error
    return job


def _target_of(options: ImportOptions) -> tuple[str, str]:
    """Return the database and the name of the table. Raises a `RequestError` if the options do not fit together."""
    for option, flag in _FOR_POINTS.items():
        if getattr(options, option):
            raise not_for_tables(flag)
    path = stored_path(f"{ROOT}.{options.table.removeprefix(f'{ROOT}.')}")
    if len(nodes_of(path)) < 3 or path.endswith("."):
        raise ValueRefused(
            f"--table '{shown(options.table)}': name the database and the table, such as shop.machines for the table "
            "machines in root.shop"
        )
    database, node = split_series(path)
    check_name(database, name_of(node))
    return database, name_of(node)


def _typed_rows(table: Table, layout: Layout, on_progress: Callable[[Progress], None]) -> pa.Table:
    batches = _all_batches(table, layout, on_progress)
    ends = list(accumulate(len(batch.columns[0]) for batch in batches))
    kept = _filled_rows(table, batches)

    def place_of(row: int) -> str:
        row = int(kept[row])
        at = bisect_right(ends, row)
        number, _ = batches[at].record(row - (ends[at - 1] if at else 0))
        return f"{table.unit} {number}"

    columns = [column._replace(cells=column.cells.take(kept)) for column in _file_columns(table, batches, layout)]
    converter = ColumnConverter(layout, columns, place_of)
    rows = pa.table([converter.convert(column) for column in columns], [column.name for column in columns])
    layout.rows = rows.num_rows
    layout.column_types = {column.name: [column.type_text] for column in columns_of(rows.schema)}
    first_rows = [_in_zone(column.combine_chunks(), layout.time_zone) for column in rows[:_PREVIEW_ROWS].columns]
    preview = [[cell_text(cells, row)[:200] for cells in first_rows] for row in range(len(first_rows[0]))]
    layout.preview = {"columns": rows.column_names, "rows": preview}
    return rows


def _filled_rows(table: Table, batches: Sequence[Batch]) -> NDArray[np.intp]:
    """Return the positions of the rows to store. In a text file, a row of empty cells only separates the others."""
    masks = [np.zeros(0, np.bool_)]
    for batch in batches:
        is_filled = np.full(len(batch.columns[0]), isinstance(table, ParquetTable))
        for cells in batch.columns:
            is_filled |= mask_of(cells.is_valid())
        masks.append(is_filled)
    return np.flatnonzero(np.concatenate(masks))


def _in_zone(values: pa.Array, zone: str) -> pa.Array:
    return values.cast(pa.timestamp("us", zone)) if pa.types.is_timestamp(values.type) else values


def _all_batches(table: Table, layout: Layout, on_progress: Callable[[Progress], None]) -> list[Batch]:
    """Read all rows. A file beyond the limits is refused as soon as that shows."""

    def refuse(number: int, cells: Sequence[str], reason: str) -> None:
        if any(map(str.strip, cells)):
            raise ValueRefused(
                f"{layout.file}, {table.unit} {number}: {reason}. Nothing was written. Correct it, or leave it out "
                "with --skip-lines"
            )

    batches: list[Batch] = []
    row_count = size_bytes = 0
    skipped = _skipped_places(layout)
    for batch in table.batches(refuse):
        batches.append(batch)
        row_count += len(batch.columns[0])
        size_bytes += sum(cells.nbytes for place, cells in enumerate(batch.columns) if place not in skipped)
        check_table_size(row_count, size_bytes // _TEXT_PER_VALUE_BYTE)
        on_progress(Progress(batch.done, table.size))
    return batches


def _skipped_places(layout: Layout) -> set[int]:
    return {layout.place_of(name, "--skip-column") for name in layout.skip_columns}


def _file_columns(table: Table, batches: Sequence[Batch], layout: Layout) -> list[FileColumn]:
    """Return the columns that are stored. One without a heading and without values is left out."""
    skipped = _skipped_places(layout)
    given = {layout.place_of(name, "--types"): type_name for name, type_name in layout.types.items()}
    columns = []
    for place, heading in enumerate(layout.headings):
        if place in skipped:
            continue
        declared = _declared_type(table, place, layout)
        parts = [(batch.with_empty_strings or batch.columns)[place] for batch in batches]
        cells = pa.concat_arrays(parts) if parts else _no_cells(declared)
        if heading:
            columns.append(FileColumn(heading, cells, declared, given.get(place, "")))
        elif cells.null_count < len(cells):
            raise ValueRefused(
                f"{layout.file}: column {place + 1} has values, but no heading. Pass {layout.skipping(place)}, or "
                "--names. If the headings stand in another line, pass --header-line"
            )
    check_column_names([column.name for column in columns])
    return columns


def _declared_type(table: Table, place: int, layout: Layout) -> pa.DataType | None:
    if not isinstance(table, ParquetTable):
        return pa.string() if table.declared.get(place) == "TEXT" else None
    declared = table.schema.field(place).type
    if pa.types.is_nested(getattr(declared, "storage_type", declared)):
        raise ValueRefused(
            f"{layout.file}, column '{shown(layout.headings[place])}': a table cannot store the type {declared}. "
            f"Pass {layout.skipping(place)}"
        )
    return declared


def _no_cells(declared: pa.DataType | None) -> pa.Array:
    return pa.array([], pa.string()) if declared is None else plain_column(pa.nulls(0), declared)
