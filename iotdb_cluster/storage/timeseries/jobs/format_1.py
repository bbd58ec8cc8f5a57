"""Converts the store of a data group from format 1.

Each data file is written again, with stored names and without its deleted points. The new files count once the new
manifest is durable, and only then the old ones are removed. After a crash, the next start begins again.
"""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import structlog

from iotdb_cluster.columns.arrow_arrays import column_from_arrow
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory, file_name
from iotdb_cluster.storage.timeseries.jobs.leftovers import remove_leftovers
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent, move_prefix, staged_name
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.file_form import rows_suit_sparse_form
from iotdb_cluster.storage.timeseries.parquet.file_layout import select_devices
from iotdb_cluster.storage.timeseries.parquet.format import COLUMNS_KEY, FIXED_COLUMNS, PARTS_KEY
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    MANIFEST_VERSION,
    DatabaseContent,
    DataFile,
    Manifest,
    save_manifest,
)
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.storage.timeseries.parquet.writer import FilePlan, row_groups, write_data_file
from iotdb_cluster.storage.timeseries.schema.file import runs_of, whole_schema, write_schema
from iotdb_cluster.storage.timeseries.schema.tree import SeriesRun, measurement_of
from iotdb_cluster.types.format_1 import old_nodes, old_pattern, respelled
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series, stored_node
from iotdb_cluster.types.schema import DataType

log = structlog.get_logger()


def migrate(place: StoreDirectory, old: Manifest) -> Manifest:
    """Convert a store with a manifest of version 1. Raise `Corruption`, or `StartRefused` without enough disk space."""
    disk, directory = place.disk, place.directory
    total = sum(file.size for file in old.files)
    if disk.free_bytes() < total:
        raise StartRefused(
            f"converting {directory} from format 1 needs {total // MIB + 1} MB of free disk space, but "
            f"{disk.free_bytes() // MIB} MB are free. Nothing is lost: make room, and start the node again"
        )
    log.info("migration_begins", directory=directory, files=len(old.files), total_mb=total // MIB)
    numbers = count(old.next_file)
    names = map(file_name, numbers)
    databases: list[DatabaseContent] = []
    done = 0
    for database in old.databases:
        converter = _Converter(place, database, old.deletions)
        files: list[DataFile] = []
        for file in database.files:
            files += converter.converted(file, file.name, names)
            before, done = done, done + file.size
            if 100 * done // total > 100 * before // total:
                log.info("migration_progress", directory=directory, percent=100 * done // total)
        databases.append(replace(database, runs=(), files=tuple(files)))
    series = {database.path: _respelled_series(database) for database in old.databases}
    schema = write_schema(disk, directory, next(numbers), whole_schema(series))
    new = replace(
        old,
        databases=tuple(databases),
        deletions=(),
        next_file=next(numbers),
        schema=schema,
        version=MANIFEST_VERSION,
        format=MINIMUM_FORMAT,
    )
    save_manifest(disk, directory, new)
    remove_leftovers(disk, directory, new)
    log.info("migration_done", directory=directory)
    return new


def converted_move(place: StoreDirectory, move: int, old: MoveContent) -> MoveContent:
    """Convert the fetched files of a move that was begun in format 1, and return the content with the new files.

    The old files stay until the move ends, because other members may still pull them.
    """
    databases: list[DatabaseContent] = []
    for database in old.databases:
        converter = _Converter(place, database, old.deletions)
        names = (f"{move_prefix(move)}new-{number}" for number in count())
        files = [new for file in database.files for new in converter.converted(file, staged_name(move, file), names)]
        for file in files:
            directory = f"{place.directory}/{database.path}"
            place.disk.rename(f"{directory}/{file.name}", f"{directory}/{staged_name(move, file)}")
        databases.append(replace(database, runs=_respelled_series(database), files=tuple(files)))
    return MoveContent(old.covered, tuple(databases))


def _respelled_series(database: DatabaseContent) -> tuple[SeriesRun, ...]:
    schemas = ((one.created, replace(one.schema, path=respelled(one.schema.path))) for one in database.series)
    return runs_of((created, split_series(each.path)[0], measurement_of(each)) for created, each in schemas)


class _Output(NamedTuple):
    """The device and the columns that one new file takes from an old one."""

    renamed_device: str | None
    """A device with a new name gets a file of its own, because rows are sorted by device."""
    columns: tuple[ColumnKey, ...]


class _Converter:
    """Converts the data files of one database from format 1."""

    def __init__(self, place: StoreDirectory, database: DatabaseContent, deletions: Sequence[Deletion]) -> None:
        self._place = place
        self._deletions = deletions
        self._series = {(one.schema.path, one.schema.data_type) for one in database.series}

    def converted(self, file: DataFile, name_here: str, new_names: Iterator[str]) -> Iterator[DataFile]:
        """Write and yield the new files for an old file. They have its version, and no device is in two of them."""
        place = self._place
        path = f"{place.directory}/{file.database}/{name_here}"
        verify_file(place.disk, path, file)
        old = _OldFile(OpenedFile(pa.BufferReader(pa.py_buffer(place.disk.view(path)))))
        deletions = [each for each in self._deletions if each.hides_in(file.clean, file.min_time, file.max_time)]
        for output, devices in self._outputs(old).items():
            plan = FilePlan(
                directory=place.directory,
                database=file.database,
                name=next(new_names),
                version=file.version,
                clean=file.clean,
                signature=tuple(sorted((stored_node(name), data_type) for name, data_type in output.columns)),
                precision=place.settings.precision,
                origin={"converted_from": file.digest.hex()},
            )
            rows = partial(self._rows, old, output, frozenset(devices), deletions)
            plan = replace(plan, is_sparse=rows_suit_sparse_form(rows(), len(plan.signature), file.rows))
            written = write_data_file(place.disk, plan, rows)
            if written is not None:
                yield written[0]

    def _outputs(self, old: _OldFile) -> dict[_Output, list[str]]:
        """Distribute the devices of a file over new files. Usually there is one.

        Two columns may get the same name in the new spelling, if they belong to different devices or to a deleted
        series. Each device keeps only the column that its own series has.
        """
        uses = Counter(stored_node(name) for name, _ in old.columns)
        distinct = [key for key in old.columns if uses[stored_node(key[0])] == 1]
        contested = [key for key in old.columns if uses[stored_node(key[0])] > 1]
        outputs: dict[_Output, list[str]] = {}
        for device in old.devices:
            own = [key for key in contested if (series_path(device, key[0]), key[1]) in self._series]
            renamed = None if respelled(device) == device else respelled(device)
            outputs.setdefault(_Output(renamed, (*distinct, *own)), []).append(device)
        return outputs

    def _rows(
        self, old: _OldFile, output: _Output, devices: frozenset[str], deletions: Sequence[Deletion]
    ) -> Iterator[DeviceRows]:
        row_target = self._place.settings.rows_per_row_group_with(len(output.columns))
        for found in old.rows(devices, output.columns):
            rows = _without_deleted(found, deletions)
            names = rows.devices if output.renamed_device is None else (output.renamed_device,)
            columns = {(stored_node(name), data_type): column for (name, data_type), column in rows.columns.items()}
            rows = DeviceRows(names, rows.ends, rows.times, columns)
            for low, high in row_groups(rows.ends, row_target):
                yield rows.slice(low, high)


class _OldFile:
    """A data file of format 1.

    Its footer does not say which columns a device uses, and may have many entries for one device in a row group.
    """

    def __init__(self, parquet: OpenedFile) -> None:
        self._parquet = parquet
        texts = parquet.metadata.metadata
        self.columns = [(name, DataType(number)) for name, number in json.loads(texts[COLUMNS_KEY.encode()])]
        placed = json.loads(texts[PARTS_KEY.encode()])
        self.devices: list[str] = placed["devices"]
        self._row_counts: dict[int, Counter[str]] = {}
        for row_group, device, rows, _, _ in placed["parts"]:
            self._row_counts.setdefault(row_group, Counter())[self.devices[device]] += rows

    def rows(self, devices: frozenset[str], keys: Sequence[ColumnKey]) -> Iterator[DeviceRows]:
        """The rows of some devices, one row group at a time."""
        positions = {key: at for at, key in enumerate(self.columns, len(FIXED_COLUMNS))}
        for row_group, counts in self._row_counts.items():
            if not devices.isdisjoint(counts):
                table = self._parquet.read_row_group(row_group, use_threads=False)
                times = column_from_arrow(table.column(1), None).values
                columns = {key: column_from_arrow(table.column(positions[key]), key[1]) for key in keys}
                ends = np.cumsum(list(counts.values()), dtype=ENDS)
                yield select_devices(DeviceRows(tuple(counts), ends, times, columns), devices)


def _without_deleted(rows: DeviceRows, deletions: Sequence[Deletion]) -> DeviceRows:
    """Remove deleted points, matching paths as format 1 spelled them. The new spelling could match another series."""
    valid = {
        key: np.ones(len(rows), np.bool_) if column.valid is None else column.valid.copy()
        for key, column in rows.columns.items()
    }
    patterns = [(old_pattern(deletion.path), deletion.until) for deletion in deletions]
    for place, device in enumerate(rows.devices):
        low, high = rows.bounds(place)
        nodes = old_nodes(device)
        for pattern, until in patterns:
            measurement = pattern.measurement_of(nodes)
            if measurement is None:
                continue
            for key, is_valid in valid.items():
                if measurement in (WILDCARD, key[0]):
                    is_valid[low:high] &= rows.times[low:high] > until
    columns = {key: Column(column.values, valid[key]) for key, column in rows.columns.items()}
    return DeviceRows(rows.devices, rows.ends, rows.times, columns).with_values()
