"""Reads data files: verifies their checksums, loads the index in their footer, and decodes columns and statistics.

A *part* is the rows of one device in one row group. `parquet/format.py` describes the layout.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from math import ceil
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from zlib_ng.zlib_ng import crc32

from iotdb_cluster.columns.arrow_arrays import cells_from_arrow, column_from_arrow, field_from_arrow
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, joined_column
from iotdb_cluster.columns.compact_ints import CompactInts
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.parquet_leaves import read_leaves
from iotdb_cluster.columns.runs import Positions, Runs, RunStatistics, equal_numbers
from iotdb_cluster.columns.sparse import Cells, SparseColumns, concatenated_cells
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.errors import Corruption, FileDamaged, MalformedInput, UnknownVersion
from iotdb_cluster.storage.timeseries.parquet.compact_columns import CompactColumn, compact_decimals
from iotdb_cluster.storage.timeseries.parquet.decimals import DECIMAL_TYPES, Scaling, unscale, with_plain
from iotdb_cluster.storage.timeseries.parquet.doubled_columns import whole_signature
from iotdb_cluster.storage.timeseries.parquet.format import (
    FIXED_COLUMNS,
    NOT_SCALED,
    FileForm,
    FileIndex,
    Signature,
    columns_by_type,
    read_index,
)
from iotdb_cluster.storage.timeseries.parquet.hours import Hours, read_hour_statistics, read_hours
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, DataFile
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile, OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.statistics import read_table, statistics_in
from iotdb_cluster.storage.timeseries.parquet.time_units import from_ticks
from iotdb_cluster.types.damage import read_stored, stored_size
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import release_too_old
from iotdb_cluster.types.schema import DataType

WAY_OUT = "the node fetches it from a replica; without one, 'iotdb-cluster status' says what to do"
_END_BYTES = 8
"""A Parquet file ends with the length of its footer and 4 bytes that never change."""


def verify_file(disk: Disk, path: str, file: DataFile) -> None:
    """Compare the file at `path` with its checksums. Raise `Corruption` for the first block that differs."""
    for _ in verified_blocks(disk, path, file):
        pass


def verify_footer(disk: Disk, path: str, file: DataFile) -> None:
    """Compare the size of a file and the blocks that hold its footer with the catalog. Raise `Corruption`."""
    end = _bytes(disk, path, max(0, file.size - _END_BYTES), _END_BYTES)
    footer = int.from_bytes(end[:4], "little")
    for _ in verified_blocks(disk, path, file, max(0, file.size - _END_BYTES - footer) // CHECK_BLOCK_BYTES):
        pass


def verified_blocks(disk: Disk, path: str, file: DataFile, first: int = 0) -> Iterator[None]:
    """Compare the blocks of a file with their checksums, one at each step. Raise `Corruption` if one differs.

    The file is not memory-mapped, because a bad sector under a mapping would kill the process.
    """
    try:
        size = stored_size(disk, path)
    except Corruption as damage:
        raise Corruption(path, 0, damage.what, WAY_OUT) from damage
    if size != file.size:
        raise Corruption(path, min(size, file.size), f"{size} bytes instead of {file.size}", WAY_OUT)
    for number, expected in enumerate(file.block_checks[first:], first):
        start = number * CHECK_BLOCK_BYTES
        end = min(start + CHECK_BLOCK_BYTES, size)
        if crc32(_bytes(disk, path, start, end - start)) != expected:
            raise Corruption(path, start, f"the checksum of bytes {start} to {end} is wrong", WAY_OUT)
        yield


def _bytes(disk: Disk, path: str, start: int, length: int) -> bytes:
    """Read a part of a file. A bad sector counts as damage to the file."""
    try:
        return read_stored(disk, path, start, length)
    except Corruption as damage:
        raise Corruption(path, damage.offset, damage.what, WAY_OUT) from damage


def index_in(disk: Disk, path: str, size: int) -> FileIndex:
    """The index in the footer of a file. Raise `MalformedInput` or an error of pyarrow if it is not a data file."""
    return _index_and_footer_in(disk, path, size)[0]


def _index_and_footer_in(disk: Disk, path: str, size: int) -> tuple[FileIndex, pq.FileMetaData]:
    def find_columns(listed: Signature, fills: Sequence[str]) -> Signature:
        # This may read pages that nobody has verified, so the file is not mapped.
        with pa.PythonFile(disk.reader(path), mode="r") as source:
            return whole_signature(OpenedFile(source), listed, fills)

    footer = OpenedFile(pa.BufferReader(pa.py_buffer(disk.view(path)))).metadata
    return read_index(footer, size, find_columns), footer


def load_index(disk: Disk, directory: str, file: DataFile) -> FileIndex:
    """The index of a file with a verified footer. Raise `Corruption` if the file does not match the manifest."""
    return _load_index_and_footer(disk, directory, file)[0]


def _load_index_and_footer(disk: Disk, directory: str, file: DataFile) -> tuple[FileIndex, pq.FileMetaData]:
    path = f"{directory}/{file.directory_path}"
    try:
        index, footer = _index_and_footer_in(disk, path, file.size)
        if sum(index.row_groups) != file.rows or int(index.parts.rows[:].sum()) != file.rows:
            raise MalformedInput(f"its parts are not the {file.rows} rows of the manifest")
    except FileNotFoundError as error:
        raise Corruption(path, 0, "the file is missing", WAY_OUT) from error
    except UnknownVersion as error:
        raise release_too_old(f"{path} is {error.message}") from error
    except MemoryError:
        raise  # That of pyarrow is an `ArrowException`, too, but it says nothing about the file.
    except (pa.ArrowException, OSError, MalformedInput) as error:  # pyarrow raises OSError for bad Thrift
        raise Corruption(path, max(0, file.size - 8), str(error), WAY_OUT) from error
    return index, footer


def verified_index(disk: Disk, directory: str, file: DataFile) -> FileIndex:
    """Verify the footer of a file, and load its index. Raise `Corruption`."""
    verify_footer(disk, f"{directory}/{file.directory_path}", file)
    return load_index(disk, directory, file)


_ENTRY_BYTES = 500
"""The memory of an entry in a cache, without the contents of its arrays."""

_TIMES = FIXED_COLUMNS.index("time")

SHARED_ROWS = 16_384
SHARED_PARTS = 8
"""The rows and the devices from which a row group's times and decimals are cached as small integers.

Most readers of such a row group want few of its rows, but must decode all of them. The cache then holds more columns,
and readers convert only the rows that they select.
"""

LONG_TEXT_BYTES = 8 << 20
_BATCHES_MAX = 64
_BATCH_COLUMNS_MAX = 1_024
"""The limits for decoding a row group in batches, which is done if it has more than `LONG_TEXT_BYTES` of strings.

If it decoded them at once, pyarrow would hold four copies of the strings. Each column of each batch takes time, so many
columns have fewer batches.
"""

VALUE_BYTES = 8
_COMPACT_VALUE_BYTES = 4
"""The estimated bytes per value in a compact column. A sensor's values mostly need 2 bytes, and timestamps 4."""


@dataclass(frozen=True, slots=True)
class FileAccess:
    """The open files and caches through which a directory is read. Background jobs may have caches of their own."""

    opened: OpenedFiles
    cache: ReadCache
    statistics: ReadCache
    indexes: ReadCache = field(default_factory=lambda: ReadCache(0))

    def index_of(self, file: DataFile) -> FileIndex:
        """Return the index from a file's footer, through the cache. The caller must keep the file from being removed.

        If the footer is damaged, note that for its repair, and raise `FileDamaged`.
        """
        index = self.cached_index(file)
        if index is None:
            disk, directory = self.opened.disk, self.opened.directory
            try:
                verify_footer(disk, f"{directory}/{file.directory_path}", file)
                index, footer = _load_index_and_footer(disk, directory, file)
            except Corruption as damage:
                self.opened.note_damage(file.directory_path, damage)
                raise FileDamaged(str(damage)) from damage
            self.keep_index(file, index)
            self.opened.keep_footer(file.directory_path, footer)
        return index

    def cached_index(self, file: DataFile) -> FileIndex | None:
        index: FileIndex | None = self.indexes.get(file.directory_path)
        return index

    def keep_index(self, file: DataFile, index: FileIndex) -> None:
        self.indexes.put(file.directory_path, index, index.memory_bytes)


class FileReader:
    """Reads one data file. Only one thread at a time may use it."""

    def __init__(self, access: FileAccess, file: DataFile, index: FileIndex) -> None:
        self.file = file
        self.index = index
        self._access = access
        self._path = file.directory_path

    def times(self, row_group: int) -> Column:
        """Return the timestamps of a row group, which stay in the cache."""
        times: Column | None = self._access.cache.get((self._path, row_group, _TIMES))
        return self._decoded(row_group, [_TIMES], keep=True)[_TIMES] if times is None else times

    def has_statistics(self, rows: int | Positions) -> bool | Mask:
        """Tell whether a device with this many rows in a row group has statistics there. `rows` may be an array."""
        return rows >= (self.index.statistics_rows or self.file.rows + 1)

    def column_bytes(self, row_group: int) -> int:
        """About how much of the cache one column of a row group takes."""
        is_scaled = self.index.form is FileForm.SCALED and NOT_SCALED not in self.index.digits[row_group]
        value_bytes = _COMPACT_VALUE_BYTES if is_scaled and self._is_kept_compact(row_group) else VALUE_BYTES
        return value_bytes * self.index.row_groups[row_group]

    def statistics(self, parts: Positions, column: ColumnKey, names: Sequence[str]) -> RunStatistics:
        """Return a column's statistics for some parts (rows of one device in one row group), given by their positions.

        `names` are the aggregates to include, such as the sum.
        """
        position = self._position_of(column)
        found = self._access.statistics.get((self._path, position))
        if found is None:
            described = np.flatnonzero(self.has_statistics(self.index.parts.rows[:]))
            with self._parquet() as parquet:
                found = described, read_table(parquet.statistics_words, position - len(FIXED_COLUMNS), len(described))
            self._access.statistics.put(
                (self._path, position), found, _ENTRY_BYTES + described.nbytes + found[1].nbytes
            )
        stored = partial(statistics_in, found[1], found[0].searchsorted(parts), column[1])
        return self._with_true_minima(stored, parts, column, names)

    def hours(self, segment: int) -> Hours:
        """Return the rows and times of each hour in one segment of the file's hourly statistics.

        They stay cached, because each measurement needs them.
        """
        index, key = self.index.hours, (self._path, "hours", segment)
        assert index is not None
        found: Hours | None = self._access.cache.get(key)
        if found is None:
            with self._noticing_damage():
                block = self._hour_block(segment, 0)
                found = read_hours(block, index.segments[segment], self.index.parts, index.length)
            self._access.cache.put(key, found, _ENTRY_BYTES + sum([each.nbytes for each in found]))
        return found

    def hour_statistics(
        self, segment: int, column: ColumnKey, names: Sequence[str], *, keep: bool
    ) -> RunStatistics | None:
        """Return a column's hourly statistics in one segment of `FileIndex.hours`, or None if it has no points there.

        `names` are the aggregates to include. With `keep`, the result stays in the cache.
        """
        position = self.index.position_of(column)
        if position is None:
            return None
        key = self._path, "hours", segment, position, tuple(names)
        found: RunStatistics | None = self._access.cache.get(key)
        if found is None:
            hours = self.hours(segment)
            with self._noticing_damage():
                block = self._hour_block(segment, 1 + position - len(FIXED_COLUMNS))
                if not block:
                    return None
                stored = partial(read_hour_statistics, block, hours, column[1])
                found = self._with_true_minima(stored, hours.parts, column, names)
            if keep:
                arrays = [found.runs, found.counts, found.first, found.last, *found.partials.values()]
                self._access.cache.put(key, found, _ENTRY_BYTES + sum([each.nbytes for each in arrays]))
        return found

    def _with_true_minima(
        self, stored: Callable[[Sequence[str]], RunStatistics], parts: Positions, key: ColumnKey, names: Sequence[str]
    ) -> RunStatistics:
        """Read statistics with `stored`, and compute each minimum that a NaN may have spoilt from the points instead.

        `parts` has the position of the part (rows of one device in one row group) that each run lies in. See
        `FileIndex.has_sure_minima`.
        """
        found = stored(names)
        if self.index.has_sure_minima or "least" not in names or key[1] not in DECIMAL_TYPES:
            return found
        doubtful = (found if "greatest" in names else stored(("greatest",))).with_nan()
        if not len(doubtful):
            return found
        least = found.partials["least"].copy()
        for number, own in equal_numbers(parts[found.runs[doubtful]]):
            (part,) = self.index.parts.listed(number, number + 1)
            whole = self.whole_columns(part.row_group, [None, key], keep=True)
            times, values = (column.slice(part.first_row, part.first_row + part.rows) for column in whole)
            points = values.present(times.values)
            items = doubtful[own]
            begins = points.times.searchsorted(found.first[items])
            ends = points.times.searchsorted(found.last[items], "right")
            least[items] = Runs(begins, ends).reduced("least", points.values)
        return found._replace(partials={**found.partials, "least": least})

    def _hour_block(self, segment: int, number: int) -> bytes:
        assert self.index.hours is not None
        start, end = self.index.hours.segments[segment].offsets[number : number + 2].tolist()
        block = _bytes(self._access.opened.disk, self._full_path, start, end - start)
        if len(block) < end - start:
            raise MalformedInput("the file ends within its hourly statistics")
        return block

    def rows(self, row_group: int, wanted: Container[ColumnKey] | None = None) -> DeviceRows:
        """Read a whole row group. With `wanted`, other columns may be left out."""
        devices, ends = self.index.rows_in(row_group)
        keys = [] if self.index.is_sparse else list(self.index.keys)
        if wanted is not None:
            keys = [key for key in keys if key in wanted]
        times, *values = self.whole_columns(row_group, [None, *keys], keep=False)
        expanded = {key: column.expanded() for key, column in zip(keys, values, strict=True)}
        columns = self.sparse_columns(row_group) if self.index.is_sparse else expanded
        return DeviceRows(devices, ends.astype(ENDS), times.values, columns)

    def sparse_columns(self, row_group: int) -> SparseColumns:
        """All values in a row group of a sparse file. They stay cached, because a query often reads several series."""
        found: SparseColumns | None = self._access.cache.get((self._path, row_group))
        if found is None:
            types, names = [of for _, of in columns_by_type(self.index.types)], tuple(self.index.columns)
            cells = self._cells(row_group, types, names)
            if len(names) < len(self.index.keys):
                places = {name: at for at, name in enumerate(names)}
                name_of_column = np.array([places[name] for name, _ in self.index.keys], np.int32)
                cells = {of: replace(own, columns=name_of_column[own.columns]) for of, own in cells.items()}
            found = SparseColumns(self.index.row_groups[row_group], cells)
            self._access.cache.put((self._path, row_group), found, found.size_bytes)
        return found

    def _cells(self, row_group: int, types: Sequence[DataType], names: Sequence[str]) -> dict[DataType, Cells]:
        """Decode the columns of a sparse file."""
        leaves = [len(FIXED_COLUMNS) + leaf for leaf in range(2 * len(types))]
        is_long = self._has_long_texts(row_group)
        parts: dict[DataType, list[Cells]] = {data_type: [] for data_type in types}
        first_row = 0
        for table in self._batches(row_group, leaves) if is_long else [self._read(row_group, leaves)]:
            for data_type, lists in zip(types, table.columns, strict=True):
                cells = cells_from_arrow(lists, names, data_type)
                parts[data_type].append(replace(cells, rows=cells.rows + first_row) if first_row else cells)
            first_row += len(table)
        return {data_type: concatenated_cells(own) for data_type, own in parts.items()}

    def whole_columns(self, row_group: int, keys: Sequence[ColumnKey | None], *, keep: bool) -> list[Column]:
        """Return these columns of a whole row group, where the key None stands for the times.

        With `keep`, they stay in the cache.
        """
        if self.index.is_sparse and any(keys):
            values, (times,) = self.sparse_columns(row_group), self.whole_columns(row_group, [None], keep=keep)
            return [times if key is None else values.column(*key) for key in keys]
        positions = [_TIMES if key is None else self._position_of(key) for key in keys]
        found = {at: self._access.cache.get((self._path, row_group, at)) for at in positions}
        if missing := sorted(at for at, column in found.items() if column is None):
            found |= self._decoded(row_group, missing, keep=keep)
        return [found[at] for at in positions]

    def _position_of(self, key: ColumnKey) -> int:
        position = self.index.position_of(key)
        assert position is not None, f"{self._path} has no column {key}"
        return position

    def _decoded(self, row_group: int, positions: list[int], *, keep: bool) -> dict[int, Column]:
        """Decode the columns at ascending positions."""
        with self._noticing_damage():
            found = self._long_texts(row_group, positions) if self._has_long_texts(row_group) else {}
            others = [at for at in positions if at not in found]
            if others and self.index.form is FileForm.SCALED:
                found |= self._unscaled(row_group, others, is_compact=keep and self._is_kept_compact(row_group))
            elif others:
                arrays = zip(others, self._read(row_group, others).columns, strict=True)
                found |= {at: self._converted(row_group, at, array) for at, array in arrays}
        if keep:
            for at, column in found.items():
                self._access.cache.put((self._path, row_group, at), column, column.size_bytes)
        return found

    def _converted(self, row_group: int, position: int, array: Any) -> Column:
        """Convert an Arrow column without scaled decimals. Times that are stored as ticks become timestamps."""
        time_units = self.index.time_units
        if position != _TIMES or time_units is None:
            return column_from_arrow(array, self._type_at(position))
        return Column(from_ticks(field_from_arrow(array, DataType.INT64).values, time_units.units[row_group]))

    def _has_long_texts(self, row_group: int) -> bool:
        return self.index.text_bytes(row_group) > LONG_TEXT_BYTES

    def _leaf_of_texts(self, position: int) -> int:
        return self.index.leaves[position] if self.index.form is FileForm.SCALED else position

    def _long_texts(self, row_group: int, positions: list[int]) -> dict[int, Column]:
        """Decode the TEXT columns among `positions`, a few rows at a time."""
        keys = {at: self.index.keys[at - len(FIXED_COLUMNS)] for at in positions if self._type_at(at) is DataType.TEXT}
        if not keys:
            return {}
        leaves = [*map(self._leaf_of_texts, keys)]
        pieces = []
        for table in self._batches(row_group, leaves):
            columns = [column_from_arrow(array, DataType.TEXT) for array in table.columns]
            pieces.append((dict(zip(keys.values(), columns, strict=True)), 0, len(table)))
        return {at: Column(*joined_column(pieces, key)) for at, key in keys.items()}

    def _unscaled(self, row_group: int, positions: list[int], *, is_compact: bool) -> dict[int, Column]:
        """Decode columns of a file that stores decimals as scaled integers.

        The field `plain`, with the values that could not be scaled, is read only if `scaled` lacks some rows.
        """
        leaves, digits = self.index.leaves, NOT_SCALED * len(FIXED_COLUMNS) + self.index.digits[row_group]
        decimals = {at: data_type for at in positions if (data_type := self._type_at(at)) in DECIMAL_TYPES}
        # `plain` is the last field of its column.
        first_read = [leaves[at + 1] - 1 if digits[at] == NOT_SCALED else leaves[at] for at in positions]
        found: dict[int, Column] = {}
        scaled: dict[int, Column] = {}
        for at, array in zip(positions, self._read(row_group, first_read).columns, strict=True):
            if at == _TIMES and is_compact:
                found[at] = CompactColumn(CompactInts.of(self._converted(row_group, at, array).values))
            elif at not in decimals:
                found[at] = self._converted(row_group, at, array)
            elif digits[at] == NOT_SCALED:
                found[at] = field_from_arrow(array, decimals[at])
            else:
                scaled[at] = field_from_arrow(array, DataType.INT64)
        plain: dict[int, Column] = {}
        if incomplete := [at for at, column in scaled.items() if column.valid is not None]:
            arrays = self._read(row_group, [leaves[at + 1] - 1 for at in incomplete]).columns
            plain = {at: field_from_arrow(array, decimals[at]) for at, array in zip(incomplete, arrays, strict=True)}
        for at, column in scaled.items():
            dtype, scaling = NATIVE[decimals[at]], Scaling.named(digits[at])
            if is_compact:
                found[at] = compact_decimals(column, plain.get(at), scaling, dtype)
            else:
                unscaled = Column(unscale(column.values, scaling.digits, dtype, scaling.formula), column.valid)
                found[at] = with_plain(unscaled, plain[at]) if at in plain else unscaled
        return found

    def _is_kept_compact(self, row_group: int) -> bool:
        if self.index.row_groups[row_group] < SHARED_ROWS:
            # A tile has short row groups if its device has many bands. A reader of whole rows needs one of each.
            return self.file.is_tile
        return self.index.extent_of(row_group)[0] >= SHARED_PARTS

    def _type_at(self, position: int) -> DataType | None:
        """The type of the column at a position. None for the times."""
        return None if position == _TIMES else self.index.types[position - len(FIXED_COLUMNS)]

    def _read(self, row_group: int, leaves: list[int]) -> Any:
        with self._parquet() as parquet:
            table = read_leaves(parquet, row_group, leaves)
            self._check_rows(row_group, len(table))
            return table

    def _batches(self, row_group: int, leaves: list[int]) -> Iterator[Any]:
        """Read some columns of a row group like `_read`, but yield a few rows at a time."""
        count = min(_BATCHES_MAX, ceil(_BATCH_COLUMNS_MAX / len(leaves)))
        rows = 0
        with self._parquet() as parquet:
            for table in parquet.batches(row_group, leaves, ceil(self.index.row_groups[row_group] / count)):
                rows += len(table)
                yield table
            self._check_rows(row_group, rows)

    def _check_rows(self, row_group: int, rows: int) -> None:
        """Raise `MalformedInput` unless a decoded row group has as many rows as the index says.

        The header of a page has no checksum. If it is damaged, pyarrow may skip rows without an error.
        """
        if rows != self.index.row_groups[row_group]:
            raise MalformedInput(f"row group {row_group} of {self._path} has only {rows} rows")

    @contextmanager
    def _parquet(self) -> Iterator[Any]:
        """Borrow the opened file. Raise `FileDamaged` if it cannot be read because of damage.

        The footer is verified against the catalog's checksums before it is parsed. Parquet's own checksums leave out
        the footer, and a flipped bit there can change results without an error.
        """
        opened = self._access.opened
        verify = partial(verify_footer, opened.disk, self._full_path, self.file)
        with self._noticing_damage(), opened.borrow(self._path, verify, self.index.text_leaves) as parquet:
            yield parquet

    @contextmanager
    def _noticing_damage(self) -> Iterator[None]:
        """Turn an error that comes from damage into `FileDamaged`, and note the damage, so that it is repaired."""
        try:
            yield
        except (pa.ArrowException, OSError, MalformedInput, Corruption) as error:
            damage = self._damage_behind(error)
            if damage is None:
                raise
            self._access.opened.note_damage(self._path, damage)
            raise FileDamaged(str(damage)) from damage

    def _damage_behind(self, error: Exception) -> Corruption | None:
        """The damage that caused an error. None if the process has lacked memory or another resource."""
        try:
            verify_file(self._access.opened.disk, self._full_path, self.file)
        except Corruption as damage:
            return damage
        if isinstance(error, Corruption):
            return error
        # For a wrong page, pyarrow raises an `OSError` without a number.
        if isinstance(error, MemoryError) or (isinstance(error, OSError) and error.errno is not None):
            return None
        # The file has right checksums over wrong content.
        return Corruption(self._full_path, 0, str(error), WAY_OUT)

    @property
    def _full_path(self) -> str:
        return f"{self._access.opened.directory}/{self._path}"
