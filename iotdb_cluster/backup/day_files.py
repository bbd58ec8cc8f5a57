"""The files of a published copy: one schema for a database, and one Parquet file for each day in UTC."""

from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import date, timedelta
from itertools import chain, count, pairwise
from pathlib import Path
from typing import Any, BinaryIO

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.client.tables.arrow import in_pieces
from iotdb_cluster.columns.arrow_arrays import ARROW, NotUtf8, column_to_arrow, time_type, times_to_arrow
from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.timeseries.memory.deletions import GREATEST_TIME, LEAST_TIME, Span
from iotdb_cluster.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.paths import name_of, split_series
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType, TimeseriesSchema

_EPOCH = date(1970, 1, 1)
FIRST_DAY, LAST_DAY = (date.min - _EPOCH).days, (date.max - _EPOCH).days
"""Days are counted from 1970. These two also have the points before and after them."""
CELLS_IN_MEMORY = 1 << 21
ROW_GROUP_ROWS = 1 << 17


def directory_of(day: int) -> str:
    return f"date={_EPOCH + timedelta(days=day)}"


class DayFormat:
    """The columns of a database: `device`, `time`, and one for each name and type of a measurement."""

    def __init__(self, series: Iterable[TimeseriesSchema], precision: Precision) -> None:
        self.precision = precision
        types: dict[ColumnKey, Any] = {}
        for one in series:
            key = (split_series(one.path)[1], one.data_type)
            is_binary = one.logical_type is LogicalType.BLOB or types.get(key) == pa.binary()
            types[key] = pa.binary() if is_binary else ARROW[one.data_type]
        self._types = dict(sorted(types.items()))
        measurements = zip(_distinct_names(list(self._types)), self._types.values(), strict=True)
        self.schema = pa.schema([("device", pa.string()), ("time", time_type(precision)), *measurements])
        self.rows_in_memory = max(1, CELLS_IN_MEMORY // len(self.schema))

    def days_of(self, file: DataFile) -> Span:
        first, last = file.min_time // self.precision.per_day, file.max_time // self.precision.per_day
        return min(max(first, FIRST_DAY), LAST_DAY), min(max(last, FIRST_DAY), LAST_DAY)

    def times_of(self, days: Span) -> Span:
        first = LEAST_TIME if days[0] == FIRST_DAY else days[0] * self.precision.per_day
        last = GREATEST_TIME if days[1] == LAST_DAY else (days[1] + 1) * self.precision.per_day - 1
        return max(first, LEAST_TIME), min(last, GREATEST_TIME)

    def tables_of(self, rows: DeviceRows) -> Iterator[Any]:
        """Rows with few columns are cut before they get all columns of the database."""
        for low in range(0, len(rows), self.rows_in_memory):
            yield self._table_of(rows.slice(low, min(low + self.rows_in_memory, len(rows))))

    def _table_of(self, rows: DeviceRows) -> Any:
        devices = pa.array(rows.devices, pa.string()).take(np.repeat(np.arange(len(rows.devices)), rows.counts))
        columns = [
            _array(rows.columns[key], key[1], kind) if key in rows.columns else pa.nulls(len(rows), kind)
            for key, kind in self._types.items()
        ]
        return pa.Table.from_arrays([devices, times_to_arrow(rows.times, self.precision), *columns], schema=self.schema)

    def write(self, tables: Iterable[Any], file: BinaryIO) -> None:
        """Equal rows give equal bytes, however they are divided into tables."""
        size = min(ROW_GROUP_ROWS, self.rows_in_memory)
        with pq.ParquetWriter(file, self.schema, compression="zstd") as writer:
            for table in in_pieces(tables, size):
                writer.write_table(table.combine_chunks(), size)


def _distinct_names(keys: list[ColumnKey]) -> Iterator[str]:
    """Add the type to a name that several columns share. Spark and DuckDB ignore the case of letters."""
    taken = {"device", "time", "date"}
    users = Counter([*taken, *(name_of(node).lower() for node, _ in keys)])
    taken |= users.keys()
    for node, data_type in keys:
        name = name_of(node)
        if users[name.lower()] > 1:
            choices = (f"{name}_{data_type.name}" + f"_{number}" * (number > 1) for number in count(1))
            name = next(each for each in choices if each.lower() not in taken)
            taken.add(name.lower())
        yield name


def _array(column: Column, data_type: DataType, kind: Any) -> Any:
    try:
        return column_to_arrow(column, data_type, binary=kind == pa.binary())
    except NotUtf8:
        texts = [text.decode("utf-8", "backslashreplace") for text in column.values]
        return pa.array(texts, kind, mask=None if column.valid is None else ~column.valid)


def by_day(rows: Iterable[DeviceRows], form: DayFormat, spill: Path) -> Iterator[tuple[int, Iterator[Any]]]:
    """Divide rows by their day, and keep their order. They wait in the file `spill`, so that each is read once."""
    batches: dict[int, list[int]] = {}
    numbers = count()
    with pa.ipc.new_file(spill, form.schema, options=pa.ipc.IpcWriteOptions(compression="lz4")) as writer:
        for table in in_pieces(chain.from_iterable(map(form.tables_of, rows)), form.rows_in_memory):
            days = np.clip(table["time"].cast(pa.int64()).to_numpy() // form.precision.per_day, FIRST_DAY, LAST_DAY)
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
