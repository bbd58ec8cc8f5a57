"""Offers the rows of a table to the import in batches, which can be checked, written and compared."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.values import mask_of
from iotdb_cluster.apps.import_export.importer.comparing.points import OF_TABLE, POINT, Names, Points, no_points
from iotdb_cluster.apps.import_export.importer.layout import STORED_AS
from iotdb_cluster.apps.import_export.importer.parts import TimeFilter, Written
from iotdb_cluster.apps.import_export.importer.reader import Reader, Rows, Values
from iotdb_cluster.apps.import_export.importer.series.rounding import are_rounded_cells
from iotdb_cluster.apps.import_export.importer.sources.table import ALL_ROWS, BadRow, spread
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.tables.arrow import TYPE_NAME
from iotdb_cluster.collisions.finding import fingerprints
from iotdb_cluster.collisions.suspect_times import SuspectTimes
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import RowsRefused, StatusCode

TIME, DEVICE = "\0time", "\0device"
"""The names of the time and device columns in the tables that are passed to `insert_table`. No series can have them."""
_SPARSE_COLUMNS_MAX = 100
"""The most sparse columns in one table. More would save requests, but each adds an empty cell to all other rows."""
_DENSE_COLUMNS_MAX = 10_000
"""The most other columns in one table. The client needs about 3 kB for each while it sends them."""


@dataclass(frozen=True, slots=True)
class TablePart:
    """A batch of consecutive rows of a table, ready to be checked or written. It implements `SourcePart`."""

    reader: Reader
    rows: Rows
    names: Names

    @property
    def row_count(self) -> int:
        return len(self.rows.times)

    @property
    def done(self) -> int:
        return self.rows.batch.done

    def mark(self, suspects: SuspectTimes) -> None:
        """Report the timestamps of each device to `suspects`, which looks for points that overwrite each other.

        A row covers all series of its device, so the series need no timestamps of their own.
        """
        columns = self.reader.columns
        is_used = np.bincount(self.rows.keys) > 0
        used = np.flatnonzero(is_used).tolist()
        if columns.devices:
            devices = self.names.numbers_of(self.reader.keys[key].device for key in used)[:, None]
        else:
            devices = np.tile(self.names.numbers_of({column.device for column in columns.measured}), (len(used), 1))
        keys = (is_used.cumsum() - 1)[self.rows.keys]
        cell_count = sum(len(self.rows.batch.filled(column.place)[1]) for column in columns.measured)
        suspects.take(self.rows.times, keys, devices, cell_count)

    def points(self, wanted: TimeFilter | None = None) -> Points:
        rows = self.rows if wanted is None else self.rows.take(np.flatnonzero(wanted(self.rows.times)))
        if not len(rows.times):
            return no_points()
        used, codes = np.unique(rows.keys, return_inverse=True)
        keys = [self.reader.keys[key] for key in used.tolist()]
        columns = [no_points()]
        for values in rows.values:
            is_valid = mask_of(values.array.is_valid())
            own: Iterable[int] = range(len(keys))
            own_codes = codes
            if not isinstance(values.at, slice):
                own, own_codes = np.unique(codes[values.at], return_inverse=True)
            devices = self.names.numbers_of(keys[code].device or values.column.device for code in own)
            measurements = self.names.numbers_of(keys[code].measurement or values.column.measurement for code in own)
            array = values.array.drop_null()
            array = array.cast(pa.binary()) if pa.types.is_string(array.type) else array
            points = np.empty(len(array), POINT)
            points["device"] = devices[own_codes[is_valid]]
            points["measurement"] = measurements[own_codes[is_valid]]
            points["time"] = rows.times[values.at][is_valid]
            points["value"] = fingerprints(array.to_numpy(zero_copy_only=False))
            points["rest_ns"] = OF_TABLE
            points["type"] = STORED_AS[values.type_name]
            columns.append(points)
        return np.concatenate(columns)

    def rows_of_points(self) -> Positions:
        rows = np.arange(self.row_count)
        own = [rows[values.at][mask_of(values.array.is_valid())] for values in self.rows.values]
        return np.concatenate([rows[:0], *own])

    def shifted(self, shifts: Times) -> TablePart:
        return replace(self, rows=replace(self.rows, times=self.rows.times + shifts))

    def are_rounded(self) -> Mask:
        masks = [are_rounded_cells(self.reader, self.rows, values) for values in self.rows.values]
        return np.concatenate([np.zeros(0, np.bool_), *masks])

    def write(self, session: InternalSession, on_bad: BadRow) -> Written:
        """Write the rows. Rows that are older than the TTL are counted as refused; any other error is raised."""
        places_by_reason: dict[str, set[int]] = {}
        refused_points = [no_points()]
        count = 0
        for rows, table in (each for part in _dense_parts(self.rows) for each in _tables(self.reader, part)):
            try:
                count += session.insert_table(table, device=DEVICE, time=TIME)
            except RowsRefused as refused:
                for row, error in refused.errors.items():
                    if error.code != StatusCode.OUT_OF_TTL_ERROR:
                        raise error from refused
                    places_by_reason.setdefault(error.message, set()).add(int(rows.places[row]))
                refused_points.append(replace(self, rows=rows.take(np.array(sorted(refused.errors)))).points())
                count += sum(len(each.array) - each.array.null_count for each in rows.values) - len(refused_points[-1])
        expired = {}
        for reason, places in places_by_reason.items():
            times = self.rows.times[np.isin(self.rows.places, list(places))]
            expired[reason] = len(times), int(times.min()), int(times.max())
        return Written(count, len(set().union(*places_by_reason.values())), np.concatenate(refused_points), expired)


@dataclass(frozen=True, slots=True)
class TableSource:
    """A table as a `Source`: it yields the rows of its reader in batches."""

    reader: Reader
    names: Names

    @property
    def size(self) -> int:
        return self.reader.table.size

    def parts(self, on_bad: BadRow) -> Iterator[TablePart]:
        return (TablePart(self.reader, rows, self.names) for rows in self.reader.rows(on_bad))


def _dense_parts(rows: Rows) -> Iterator[Rows]:
    """Divide the values into parts whose columns span all their rows. A part of sparse columns has few rows."""
    sparse = [each for each in rows.values if not isinstance(each.at, slice)]
    dense = [each for each in rows.values if isinstance(each.at, slice)]
    for start in range(0, len(dense), _DENSE_COLUMNS_MAX):
        yield replace(rows, values=dense[start : start + _DENSE_COLUMNS_MAX])
    for start in range(0, len(sparse), _SPARSE_COLUMNS_MAX):
        group = sparse[start : start + _SPARSE_COLUMNS_MAX]
        own = np.unique(np.concatenate([np.asarray(each.at) for each in group]))
        arrays = [spread(each.array, own.searchsorted(np.asarray(each.at)), len(own)) for each in group]
        values = [Values(each.column, each.reading, array, ALL_ROWS) for each, array in zip(group, arrays, strict=True)]
        yield Rows(rows.batch, rows.places[own], rows.times[own], rows.keys[own], values)


def _tables(reader: Reader, rows: Rows) -> Iterator[tuple[Rows, pa.Table]]:
    """Divide rows into tables in which each measurement has one column, and each row one device."""
    parts = [rows]
    if reader.columns.series:
        used, codes = np.unique(rows.keys, return_inverse=True)
        names = np.unique([reader.keys[key].measurement for key in used.tolist()], return_inverse=True)[1][codes]
        parts = list(map(rows.take, np.split(np.argsort(names, kind="stable"), np.cumsum(np.bincount(names))[:-1])))
    for part in parts:
        used, codes = np.unique(part.keys, return_inverse=True) if len(reader.keys) > 1 else (part.keys[:1], part.keys)
        keys = [reader.keys[key] for key in used.tolist()]
        seen: Counter[str] = Counter()
        tables: dict[tuple[str, int], list[Values]] = {}
        for each in part.values:
            seen[each.column.series_of(keys[0])] += 1
            tables.setdefault((each.column.device, seen[each.column.series_of(keys[0])]), []).append(each)
        for (device, _), values in tables.items():
            devices = pa.DictionaryArray.from_arrays(codes, [key.device or device for key in keys])
            headings = [keys[0].measurement or each.column.measurement for each in values]
            fields = [
                pa.field(name, each.array.type, metadata={TYPE_NAME: each.type_name})
                for name, each in zip(headings, values, strict=True)
            ]
            table = pa.table([each.array for each in values], schema=pa.schema(fields))
            table = table.append_column(TIME, pa.array(part.times)).append_column(DEVICE, devices)
            yield replace(part, values=values), table
