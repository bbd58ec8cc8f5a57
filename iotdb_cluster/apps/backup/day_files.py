"""Reads and writes the files of a published copy: one schema per database, and one Parquet file per UTC day."""

from collections.abc import Container, Iterable, Iterator, Sequence
from datetime import date, timedelta
from itertools import chain, count, pairwise
from pathlib import Path
from typing import Any, BinaryIO

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from iotdb_cluster.apps.backup.day_columns import RESERVED_NAMES, column_names, free_name, shared_columns
from iotdb_cluster.apps.backup.day_footers import DayFooters
from iotdb_cluster.apps.backup.device_tags import DeviceTags
from iotdb_cluster.client.tables.arrow import in_pieces
from iotdb_cluster.client.tables.parquet_footer import while_footer_fits
from iotdb_cluster.columns.arrow_arrays import (
    ARROW,
    NotUtf8,
    column_from_arrow,
    column_to_arrow,
    time_type,
    times_to_arrow,
)
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.listed_tables import ListedColumns
from iotdb_cluster.columns.mixed_numbers import in_common_type
from iotdb_cluster.columns.widening import with_moved_values
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.parquet_pages import DATA_PAGE_VERSION
from iotdb_cluster.types.paths import node_of, split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.schema import DataType, LogicalType, TimeseriesSchema
from iotdb_cluster.types.series_footer import MEASUREMENT, TAG, SeriesFooter
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.widening import former_types, wider_types

_EPOCH = date(1970, 1, 1)
BEFORE_CALENDAR, AFTER_CALENDAR = (date.min - _EPOCH).days - 1, (date.max - _EPOCH).days + 1
"""The day numbers, counted from 1970, that stand for all times before the year 1 and after the year 9999."""
OUTSIDE_CALENDAR = (BEFORE_CALENDAR, AFTER_CALENDAR)
CELLS_IN_MEMORY = 1 << 21
ROW_GROUP_ROWS = 1 << 17
TEXT_BYTES_IN_MEMORY = 16 * MIB
"""The total size of strings at which an Arrow table in memory is full. The Parquet row group ends there, too."""

_TOO_WIDE_REMEDY = "run publish on a machine with more memory, or name only the other databases with --database"
_FIXED = ("device", "time")
_DATA_TYPES = {kind: data_type for data_type, kind in ARROW.items()} | {pa.binary(): DataType.TEXT}


def directory_of(day: int) -> str:
    return f"date={_EPOCH + timedelta(days=day)}"


def day_of(directory: str) -> int | None:
    """Return the day number of a directory name such as `date=2024-01-31`, or None if the name has another form."""
    try:
        day = (date.fromisoformat(directory.removeprefix("date=")) - _EPOCH).days
    except ValueError:
        return None
    return day if directory_of(day) == directory else None


class DayFormat:
    """Converts between the rows of one database and the Arrow tables that `publish` writes, in one file per day.

    The columns are `device`, `time`, those of the measurements, and one for each tag. Numeric series of the same name
    usually share a column. The optional arguments adjust the columns:

    `earlier` is the schema of published files whose expired rows are kept (`--keep-expired`). Its columns stay, even if
    the cluster no longer has their series. The exceptions are the columns in `widened`, whose series have got a wider
    type: their values go into the columns of the wider types.

    `published` is the schema of the last run. Columns keep the names that they had there.

    `exact` names measurements whose INT64 series get a column of their own, because a shared DOUBLE column would round
    one of their values.
    """

    def __init__(
        self,
        series: Sequence[TimeseriesSchema],
        tags: DeviceTags,
        precision: Precision,
        earlier: Any = None,
        widened: Container[ColumnKey] = (),
        published: Any = None,
        exact: Iterable[str] = (),
    ) -> None:
        self.precision = precision
        self.tags = tags
        self.footers = DayFooters(series, tags.tag_keys)
        self._wide_keys: set[ColumnKey] = set()
        self._types: dict[ColumnKey, Any] = {}
        apart = {(name, DataType.INT64) for name in exact}
        for one in series:
            key = split_series(one.path)[1], one.data_type
            is_binary = one.logical_type is LogicalType.BLOB
            self._add_column(key, is_binary=is_binary)
            if one.logical_type is not None:
                apart.add(key)
            if former_types(one.data_type, one.props):
                self._wide_keys.add(key)
        tag_keys = set(tags.keys)
        if earlier is not None:
            tag_keys.update(_tags_in(earlier))
            for key, name in self._measurements_in(earlier).items():
                if key not in widened:
                    self._add_column(key, is_binary=earlier.field(name).type == pa.binary())
        self._tag_keys = sorted(tag_keys)
        published_names = {} if published is None else self._measurements_in(published)
        self._columns = shared_columns(self._types, published_names, apart)
        """The columns of the measurements, each with the types of its series."""
        for key in self._columns:
            self._add_column(key, is_binary=False)
        self.schema = self._schema(column_names(self._columns, published_names))
        self.rows_in_memory = max(1, CELLS_IN_MEMORY // len(self.schema))
        """The number of rows that fit into memory with a cell for each column."""
        self._lists: ListedColumns | None = None
        self.table_schema = self.schema
        """The columns of the tables that `tables_of` gives and `write` takes: for a wide database, those of lists."""
        if ListedColumns.are_needed_for(len(self._columns)):
            self._lists = ListedColumns(self._columns, [self._types[key] for key in self._columns])
            self.table_schema = pa.schema([*map(self.schema.field, _FIXED), *self._lists.fields])

    def _add_column(self, key: ColumnKey, *, is_binary: bool) -> None:
        self._types[key] = pa.binary() if is_binary else self._types.get(key, ARROW[key[1]])

    def _schema(self, names: list[str]) -> Any:
        fields = [pa.field("device", pa.string()), pa.field("time", time_type(self.precision))]
        for name, (node, data_type) in zip(names, self._columns, strict=True):
            fields.append(pa.field(name, self._types[node, data_type], metadata={MEASUREMENT: node}))
        # A tag never changes the name of a measurement's column.
        taken = {*RESERVED_NAMES, *map(str.lower, names)}
        for key in self._tag_keys:
            name = free_name(f"{key}_TAG" if key.lower() in taken else key, taken)
            fields.append(pa.field(name, pa.string(), metadata={TAG: key}))
        return pa.schema(fields)

    def days_of(self, file: DataFile) -> Span:
        return self.day_at(file.min_time), self.day_at(file.max_time)

    def day_at(self, time: int) -> int:
        return min(max(time // self.precision.per_day, BEFORE_CALENDAR), AFTER_CALENDAR)

    def times_of(self, days: Span) -> Span:
        first = LEAST_TIME if days[0] == BEFORE_CALENDAR else days[0] * self.precision.per_day
        last = GREATEST_TIME if days[1] == AFTER_CALENDAR else (days[1] + 1) * self.precision.per_day - 1
        return max(first, LEAST_TIME), min(last, GREATEST_TIME)

    # -- writing -------------------------------------------------------------------------------------------------------

    def tables_of(self, rows: DeviceRows) -> Iterator[Any]:
        """Convert rows to Arrow tables of `table_schema`.

        Unless their values are listed, the rows are divided first, because the added empty columns need memory.
        """
        if self._lists is not None:
            yield pa.Table.from_arrays(
                [*self._fixed_arrays(rows), *self._lists.lists_of(rows)], schema=self.table_schema
            )
            return
        for low in range(0, len(rows), self.rows_in_memory):
            yield self._table_of(rows.slice(low, min(low + self.rows_in_memory, len(rows))))

    def _table_of(self, rows: DeviceRows) -> Any:
        fixed = self._fixed_arrays(rows)
        return self._with_tags(fixed, [self._array_of(rows, key) for key in self._columns])

    def _fixed_arrays(self, rows: DeviceRows) -> list[Any]:
        device_of_row = np.repeat(np.arange(len(rows.devices)), rows.counts)
        return [pa.array(rows.devices, pa.string()).take(device_of_row), times_to_arrow(rows.times, self.precision)]

    def _with_tags(self, fixed: Sequence[Any], values: Sequence[Any]) -> Any:
        """Build a table of `schema` from the devices and times of its rows, and the columns of the measurements."""
        devices = fixed[0].dictionary_encode()
        tags = [self.tags.of(device) for device in devices.dictionary.to_pylist()]
        of_keys = [
            pa.array([own.get(key) for own in tags], pa.string()).take(devices.indices) for key in self._tag_keys
        ]
        return pa.Table.from_arrays([*fixed, *values, *of_keys], schema=self.schema)

    def in_batches(self, tables: Iterable[Any]) -> Iterator[Any]:
        """Regroup tables into ones that just fit into memory. The borders depend only on the rows."""
        if self._lists is None:
            return in_pieces(tables, min(ROW_GROUP_ROWS, self.rows_in_memory), TEXT_BYTES_IN_MEMORY)
        most_rows = min(ROW_GROUP_ROWS, self._lists.most_rows)
        return in_pieces(tables, most_rows, TEXT_BYTES_IN_MEMORY, self._lists.sizes_in)

    def _row_groups(self, tables: Iterable[Any]) -> Iterator[Any]:
        """Convert tables of `table_schema` to the row groups of a file."""
        for table in self.in_batches(tables):
            if self._lists is None:
                yield table.combine_chunks()
                continue
            for low, high, values in self._lists.wide_arrays_of(table):
                yield self._with_tags([table[name][low:high].combine_chunks() for name in _FIXED], values)

    def _array_of(self, rows: DeviceRows, key: ColumnKey) -> Any:
        """Return the values of one published column as an Arrow array.

        Raises `IntegerRounded` if the column's type cannot hold an integer exactly.

        A row that was published before may have two values for the measurement, in different types. The value in the
        column's own type is the newer one, and wins.
        """
        name, common = key
        kind = self._types[key]
        parts = [
            _array(in_common_type(rows.columns[name, own], own, common, name), common, kind)
            for own in dict.fromkeys([common, *self._columns[key]])
            if (name, own) in rows.columns
        ]
        if not parts:
            return pa.nulls(len(rows), kind)
        return parts[0] if len(parts) == 1 else pc.coalesce(*parts)

    def write(self, day: int, tables: Iterable[Any], file: BinaryIO) -> int:
        """Write the Arrow tables of a day as one Parquet file, and return the number of rows.

        Equal rows give equal bytes, however they are divided into tables.
        """
        schema, rows = self.schema, 0
        if day in OUTSIDE_CALENDAR:
            # Readers fail on timestamps that they cannot convert.
            schema = schema.set(_FIXED.index("time"), pa.field("time", pa.int64()))
        footer = SeriesFooter()
        columns = {
            name: (node, LogicalType.BLOB if self._types[node, data_type] == pa.binary() else data_type)
            for (node, data_type), name in self._measurements_in(self.schema).items()
        }
        with pq.ParquetWriter(file, schema, compression="zstd", data_page_version=DATA_PAGE_VERSION) as writer:
            for table in while_footer_fits(self._row_groups(tables), _TOO_WIDE_REMEDY):
                writer.write_table(table if schema is self.schema else table.cast(schema), len(table))
                rows += len(table)
                footer.add(self.footers.footer_of(table, columns))
            if metadata := footer.metadata():
                writer.add_key_value_metadata(metadata)
        return rows

    # -- reading -------------------------------------------------------------------------------------------------------

    def rows_of(self, table: Any) -> DeviceRows:
        """Convert a non-empty Arrow table in the published format back to rows, and remember the tags of its devices.

        The table may have `table_schema`, or the schema of an earlier run of `publish`.
        """
        encoded = table["device"].combine_chunks().dictionary_encode()
        devices, ends = encoded.dictionary.to_pylist(), np.bincount(encoded.indices.to_numpy()).cumsum()
        times = column_from_arrow(table["time"], None).values
        if self._lists is not None and table.schema == self.table_schema:
            return DeviceRows(tuple(devices), ends.astype(ENDS), times, self._lists.columns_of(table))
        for key, name in _tags_in(table.schema).items():
            self.tags.remember(key, devices, table[name].take(ends - 1).to_pylist())
        names = self._measurements_in(table.schema)
        columns = {key: column_from_arrow(table[name], key[1]) for key, name in names.items()}
        rows = DeviceRows(tuple(devices), ends.astype(ENDS), times, columns)
        return self._without_outdated_columns(rows)

    def _without_outdated_columns(self, rows: DeviceRows) -> DeviceRows:
        for key in sorted(rows.columns.keys() - self._types.keys()):
            wider = [data_type for data_type in wider_types(key[1]) if (key[0], data_type) in self._types]
            if wider:
                rows = with_moved_values(rows, key, wider[0], np.ones(len(rows), np.bool_))
        return rows

    def outdated_columns(self, earlier: Any) -> dict[ColumnKey, str]:
        """Return the names of the columns in the published schema `earlier` that a change of type has made obsolete.

        A column is obsolete if no series has its measurement and type any more, and such a series now has a wider
        type.
        """
        return {
            key: name
            for key, name in self._measurements_in(earlier).items()
            if key not in self._types and any((key[0], wider) in self._wide_keys for wider in wider_types(key[1]))
        }

    def integers_among_doubles(self, earlier: Any) -> dict[ColumnKey, str]:
        """Return the INT64 columns in the published schema `earlier` whose values would now go into a DOUBLE column."""
        return {
            key: name
            for key, name in self._measurements_in(earlier).items()
            if key[1] is DataType.INT64 and key not in self._columns and (key[0], DataType.DOUBLE) in self._columns
        }

    def _measurements_in(self, schema: Any) -> dict[ColumnKey, str]:
        """Return the column name of each measurement in the schema of a published file."""
        found: dict[ColumnKey, str] = {}
        for field in list(schema)[len(_FIXED) :]:
            metadata, data_type = field.metadata or {}, _DATA_TYPES[field.type]
            if MEASUREMENT in metadata:
                found[metadata[MEASUREMENT].decode(), data_type] = field.name
            elif TAG not in metadata:
                # Files from before 0.4.0 have no metadata. Their suffix is one only if such a series exists.
                whole, short = node_of(field.name), node_of(field.name.rpartition(f"_{data_type.name}")[0])
                is_short = (whole, data_type) not in self._types and (short, data_type) in self._types
                found[short if is_short else whole, data_type] = field.name
        return found


def _tags_in(schema: Any) -> dict[str, str]:
    """Return the column name of each tag key in the schema of a published file."""
    return {field.metadata[TAG].decode(): field.name for field in schema if TAG in (field.metadata or {})}


def _array(column: Column, data_type: DataType, kind: Any) -> Any:
    try:
        return column_to_arrow(column, data_type, binary=kind == pa.binary())
    except NotUtf8:
        texts = [text.decode("utf-8", "backslashreplace") for text in column.values]
        return pa.array(texts, kind, mask=None if column.valid is None else ~column.valid)


def by_day(rows: Iterable[DeviceRows], form: DayFormat, spill: Path) -> Iterator[tuple[int, Iterator[Any]]]:
    """Group rows by UTC day, and yield each day's number with its rows as Arrow tables.

    The days ascend, and the rows of a day keep their order. The rows are buffered in the temporary file `spill`, so
    that the input is read only once.
    """
    batches: dict[int, list[int]] = {}
    numbers = count()
    with pa.ipc.new_file(spill, form.table_schema, options=pa.ipc.IpcWriteOptions(compression="lz4")) as writer:
        tables = chain.from_iterable(map(form.tables_of, rows))
        for table in form.in_batches(tables):
            days = np.clip(table["time"].cast(pa.int64()).to_numpy() // form.precision.per_day, *OUTSIDE_CALENDAR)
            order = np.argsort(days, kind="stable")
            found, starts = np.unique(days[order], return_index=True)
            ordered = table.take(order).combine_chunks()
            for day, (low, high) in zip(found.tolist(), pairwise([*starts.tolist(), len(days)]), strict=True):
                for batch in ordered.slice(low, high - low).to_batches():
                    writer.write_batch(batch)
                    batches.setdefault(day, []).append(next(numbers))
    with pa.OSFile(str(spill)) as file:
        reader = pa.ipc.open_file(file)
        for day in sorted(batches):
            yield day, (pa.Table.from_batches([reader.get_batch(number)]) for number in batches[day])
