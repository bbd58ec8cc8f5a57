"""Compares the points of old series with those of their new ones, and writes the missing points.

A collector may write to a new series at any time, and its value must not be overwritten. So missing points are written
under a watch, after a second comparison (`apps/copying/watched_writes.py`).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.copying.watched_writes import WrittenMeanwhile
from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.stages import SeriesPair
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.storage.columns.blocks import ENDS, ColumnKey, DeviceRows, Positions
from iotdb_cluster.storage.columns.frames import Column, Mask, Points
from iotdb_cluster.storage.columns.runs import equal_numbers
from iotdb_cluster.storage.columns.sparse import Cells, SparseColumn, SparseColumns, cells_of
from iotdb_cluster.storage.columns.sparse_rows import common_cells
from iotdb_cluster.storage.columns.values import NATIVE, Value, Values, python_value
from iotdb_cluster.storage.columns.widening import are_rounded, check_no_wider
from iotdb_cluster.types.devices import Aggregation, DeviceScan, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import NARROWER, check_not_widened, may_round

_DEVICES_AT_ONCE = 500
"""The most devices of one scan."""
_COUNTS_AT_ONCE = 2_000


class _Batch(NamedTuple):
    """Pairs of devices with the same names and types of series, which one scan reads. Sorted by new device."""

    old_devices: tuple[str, ...]
    new_devices: tuple[str, ...]
    columns: Mapping[ColumnKey, ColumnKey]
    """The new name and type for each old one."""
    database: str
    """The database of the new devices."""


class Difference(NamedTuple):
    """A point of an old series that its new series cannot take."""

    new_path: str
    time: int
    old_value: Value
    new_value: Value | None
    """The other value that the new series has. None if its type would round the old value."""


@dataclass
class Comparison:
    """What one pass over the points of old series has found."""

    different: int = 0
    example: Difference | None = None
    first_difference: int = GREATEST_TIME
    """The earliest time of a point that counts as `different`."""
    has_expired_points: bool = False
    """True if the new series have refused some missing points as expired."""


@dataclass
class PointCopier:
    """Reads the old series of some pairs page by page, and compares them with the new series."""

    calls: RenameCalls
    pairs: Sequence[SeriesPair]
    database_of: Callable[[str], str]
    advance: Callable[[int], None] = lambda points: None
    """Is called with the number of points of each page that is done."""
    replaced_before: Mapping[str, int] = field(default_factory=dict)
    """By new series: the time before which a different value counts as missing, so that the old value replaces it."""
    _found: Comparison = field(default_factory=Comparison)

    def count(self) -> int:
        """Return the number of points of the old series."""
        total = 0
        for batch in self._batches():
            keys = list(batch.columns)
            for low in range(0, len(keys), _COUNTS_AT_ONCE):
                counts = tuple(Partial(PartialFunction.COUNT, key) for key in keys[low : low + _COUNTS_AT_ONCE])
                aggregation = Aggregation([0] * len(batch.old_devices), counts)
                scan = DeviceScan(batch.old_devices, None, LEAST_TIME, GREATEST_TIME, RowChoice.ALL)
                for block in self.calls.devices.query(replace(scan, aggregation=aggregation)):
                    total += sum(int(column.present(block.times).values.sum()) for column in block.columns.values())
        return total

    def compare(self) -> Comparison:
        """Compare all points, and write nothing. The new series must exist."""
        return self._pass(None)

    def copy(self, before_write: Callable[[], None]) -> Comparison:
        """Write the points that the new series lack. `before_write` is called between reading a page and writing it.

        Afterwards, each point that existed at the start is in its new series, has expired, or counts as `different`.
        """
        return self._pass(before_write)

    def _pass(self, before_write: Callable[[], None] | None) -> Comparison:
        self._found = Comparison()
        for batch in self._batches():
            names = frozenset(name for name, _ in batch.columns)
            scan = DeviceScan(
                batch.old_devices, names, LEAST_TIME, GREATEST_TIME, RowChoice.WITH_VALUES, takes_sparse_pages=True
            )
            for block in self.calls.devices.query(scan):
                rows = self._renamed(block, batch)
                missing = self._missing(rows, batch.database)
                if len(missing) and before_write is not None:
                    before_write()
                    missing_of = partial(self._missing, database=batch.database)
                    writer = self.calls.database(batch.database).watched_writer(missing_of)
                    self._found.has_expired_points |= bool(writer.write(missing))
                self.advance(rows.points)
        return self._found

    def _batches(self) -> Iterator[_Batch]:
        by_devices: dict[tuple[str, str], dict[ColumnKey, ColumnKey]] = {}
        for pair in self.pairs:
            (old_device, old_name), (new_device, new_name) = split_series(pair.old_path), split_series(pair.new_path)
            columns = by_devices.setdefault((new_device, old_device), {})
            columns[old_name, pair.before.data_type] = new_name, pair.after.data_type
        similar: dict[tuple[str, frozenset[tuple[ColumnKey, ColumnKey]]], list[tuple[str, str]]] = {}
        for devices, columns in sorted(by_devices.items()):
            similar.setdefault((self.database_of(devices[0]), frozenset(columns.items())), []).append(devices)
        for (database, items), device_pairs in similar.items():
            for low in range(0, len(device_pairs), _DEVICES_AT_ONCE):
                new_devices, old_devices = zip(*device_pairs[low : low + _DEVICES_AT_ONCE], strict=True)
                yield _Batch(old_devices, new_devices, dict(sorted(items)), database)

    def _renamed(self, block: DeviceBlock, batch: _Batch) -> DeviceRows:
        """Return a page of old points with the new names and types, without those that would be rounded."""
        devices = tuple(batch.new_devices[position] for position in block.positions.tolist())
        rows = DeviceRows(devices, block.counts.cumsum(dtype=ENDS), block.times, {})
        if isinstance(block.columns, SparseColumns):
            parts = [part for pair in block.columns.cells.items() for part in self._renamed_cells(rows, *pair, batch)]
            return replace(rows, columns=SparseColumns.of(len(rows), parts))
        cells: dict[ColumnKey, Points] = {}
        for key, column in block.columns.items():
            if not len(own := _cells_of(column, len(block))):
                continue
            if key not in batch.columns:
                raise WrittenMeanwhile(f"a series {key[0]} got another type")
            name, new_type = batch.columns[key]
            if may_round(key[1], new_type):
                is_rounded = are_rounded(Column(own.values))
                self._note_differences(rows, name, own.where(is_rounded), None)
                own = own.where(~is_rounded)
            cells[name, new_type] = (
                own if key[1] is new_type else Points(own.times, own.values.astype(NATIVE[new_type]))
            )
        return _with_cells(rows, cells)

    def _renamed_cells(
        self, rows: DeviceRows, old_type: DataType, cells: Cells, batch: _Batch
    ) -> Iterator[tuple[DataType, Cells]]:
        """Do for the points of one type in a sparse page what `_renamed` does for columns."""
        names, new_types = [""] * len(cells.names), np.zeros(len(cells.names), np.int64)
        for at in cells.used:
            if (cells.names[at], old_type) not in batch.columns:
                raise WrittenMeanwhile(f"a series {cells.names[at]} got another type")
            names[at], new_types[at] = batch.columns[cells.names[at], old_type]
        for number, positions in equal_numbers(new_types[cells.columns]):
            new_type, own = DataType(number), replace(cells.where(positions), names=names)
            if may_round(old_type, new_type):
                is_rounded = are_rounded(Column(own.values))
                self._note_different_cells(rows, own.where(is_rounded), None)
                own = own.where(~is_rounded)
            yield new_type, replace(own, values=own.values.astype(NATIVE[new_type], copy=False))

    def _missing_cells(self, rows: DeviceRows, columns: SparseColumns, database: str) -> SparseColumns:
        """Do for sparse rows what `_missing` does for columns."""
        is_missing = {data_type: np.ones(len(own.rows), np.bool_) for data_type, own in columns.cells.items()}
        for positions, stored_columns in self.calls.database(database).overlaps(rows) if columns.points else ():
            for stored_type, listed in cells_of(stored_columns, len(positions)):
                for narrower in columns.cells.keys() & NARROWER.get(stored_type, ()):
                    for name, _ in columns.keys() & {(listed.names[at], narrower) for at in listed.used}:
                        check_not_widened(f"a series {name}", narrower, stored_type)
                if (own := columns.cells.get(stored_type)) is not None:
                    places, theirs = common_cells(own, listed.moved(positions))
                    differs = _differ(own.values[places], listed.values[theirs])
                    other, missing = places[differs], is_missing[stored_type]
                    missing[places] = False
                    missing[other] = self._are_replaced(
                        rows, own.rows[other], (own.names[at] for at in own.columns[other])
                    )
                    differs &= ~missing[places]
                    self._note_different_cells(rows, own.where(places[differs]), listed.values[theirs[differs]])
        return SparseColumns(len(rows), {of: own.where(is_missing[of]) for of, own in columns.cells.items()})

    def _note_different_cells(self, rows: DeviceRows, cells: Cells, stored: Values | None) -> None:
        if len(cells.rows):
            self._note_differences(rows, cells.names[cells.columns[0]], Points(cells.rows, cells.values), stored)

    def _missing(self, rows: DeviceRows, database: str) -> DeviceRows:
        """Return the points that their series lack, and count those for which the series have another value."""
        if isinstance(rows.columns, SparseColumns):
            return replace(rows, columns=self._missing_cells(rows, rows.columns, database)).with_values()
        cells = {key: _cells_of(column, len(rows)) for key, column in rows.columns.items()}
        is_missing = {key: np.ones(len(own), np.bool_) for key, own in cells.items()}
        for positions, columns in self.calls.database(database).overlaps(rows) if cells else ():
            for key, own in cells.items():
                check_no_wider(columns, key)
                if key in columns:
                    stored = columns[key].present(positions)
                    places = np.minimum(own.times.searchsorted(stored.times), len(own) - 1)
                    is_shared = own.times[places] == stored.times
                    places, stored_values = places[is_shared], stored.values[is_shared]
                    differs = _differ(own.values[places], stored_values)
                    other = places[differs]
                    is_missing[key][places] = False
                    is_missing[key][other] = self._are_replaced(rows, own.times[other], repeat(key[0]))
                    differs &= ~is_missing[key][places]
                    different = Points(own.times[places[differs]], own.values[places[differs]])
                    self._note_differences(rows, key[0], different, stored_values[differs])
        missing = _with_cells(rows, {key: own.where(is_missing[key]) for key, own in cells.items()})
        return missing.with_values()

    def _are_replaced(self, rows: DeviceRows, positions: Positions, names: Iterable[str]) -> list[bool]:
        """Tell for some cells, each with the position of its row and its measurement, whether the old value wins."""
        if not self.replaced_before:
            return [False] * len(positions)
        devices = rows.ends.searchsorted(positions, "right").tolist()
        return [
            time < self.replaced_before.get(series_path(rows.devices[device], name), LEAST_TIME)
            for device, name, time in zip(devices, names, rows.times[positions].tolist(), strict=False)
        ]

    def _note_differences(self, rows: DeviceRows, name: str, cells: Points, stored: Values | None) -> None:
        """Count some points that differ. `name` is the measurement of the first, which may serve as the example."""
        if not len(cells):
            return
        self._found.different += len(cells)
        self._found.first_difference = min(self._found.first_difference, int(rows.times[cells.times].min()))
        if self._found.example is None:
            row = int(cells.times[0])
            path = series_path(rows.devices[int(rows.ends.searchsorted(row, "right"))], name)
            new_value = None if stored is None else python_value(stored, 0)
            self._found.example = Difference(path, int(rows.times[row]), python_value(cells.values, 0), new_value)


def _cells_of(column: Column, row_count: int) -> Points:
    """Return the values of a column, each with the position of its row in place of a time."""
    return column.present(np.arange(row_count))


def _with_cells(rows: DeviceRows, cells: Mapping[ColumnKey, Points]) -> DeviceRows:
    """Return the rows with other columns, which are given as `_cells_of` returns them."""

    def column_of(data_type: DataType, positions: Positions, values: Values) -> Column:
        return Column(values) if len(values) == len(rows) else SparseColumn(len(rows), data_type, positions, values)

    return replace(
        rows, columns={key: column_of(key[1], own.times, own.values) for key, own in cells.items() if len(own)}
    )


def _differ(old: Values, new: Values) -> Mask:
    differs: Mask = old != new
    return differs & ~(np.isnan(old) & np.isnan(new)) if old.dtype.kind == "f" else differs
