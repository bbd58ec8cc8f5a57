"""A Parquet file of time series, read in pieces of a few megabytes."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import tzinfo
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet

from iotdb_cluster.client.result import ARROW_TYPES
from iotdb_cluster.client.tables import TYPE_NAME, data_type_of, is_bytes, is_local, times_of
from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.files.columns import TIME, Columns, ImportOptions
from iotdb_cluster.files.input_file import BadRow, Part, Place, Survey, UnreadableRow
from iotdb_cluster.files.time_text import UNITS, TimeReader, Times, not_a_time, unit_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

READ_BYTES = 1024 * 1024
"""Columns are read in pieces of this size, because row groups may be large."""
PART_BYTES = 8 * 1024 * 1024
PART_ROWS = 50_000

NO_TIME = "it has no time"
NO_DEVICE = "it has no device"


@dataclass(slots=True)
class ParquetFile:
    """An `InputFile` that declares the types of its columns."""

    path: Path
    options: ImportOptions
    zone: tzinfo
    precision: Precision = Precision.MS
    columns: Columns = field(init=False)
    types: dict[str, DataType] = field(default_factory=dict)
    _file: Any = field(init=False)
    _names: list[str] = field(init=False)
    _numbers: TimeReader = field(init=False)
    """Reads times that are integers."""

    def __post_init__(self) -> None:
        try:
            self._file = pa.parquet.ParquetFile(self.path, buffer_size=READ_BYTES, pre_buffer=False)
        except pa.ArrowInvalid as error:
            raise MalformedInput(f"{self.path}: is not a Parquet file: {error}") from error
        self._names = self._file.schema_arrow.names
        self.columns = Columns.of(self.path, self._names, self.options)
        if len(self.columns.times) > 1:
            raise ValueRefused(f"{self.path}: a Parquet file has its times in one column")
        self._numbers = TimeReader(self.zone, self.options.time_format, precision=self.precision)

    @property
    def size(self) -> int:
        return int(self._file.metadata.num_rows)

    @property
    def form(self) -> str:
        kind = self._file.schema_arrow.field(self.columns.times[0]).type
        return f"times in {self.zone}" if is_local(kind) else ""

    def survey(self, told: Callable[[int], None], *, skip_bad: bool) -> Survey:
        schema = self._file.schema_arrow
        found = Survey(types={each.heading: data_type_of(each.heading, schema.field(each.place).type)
                              for each in self.columns.measured})  # fmt: skip
        wanted = [self._names[place] for place in (*self.columns.times, self.columns.device) if place is not None]
        row = 0
        for batch in self._file.iter_batches(PART_ROWS, columns=wanted):
            table = self._complete(pa.Table.from_batches([batch]), row, _ignore_row if skip_bad else None)
            row += len(batch)
            devices = None if self.columns.device is None else self._devices(table).combine_chunks()
            found.take(self._times(table), devices)
            told(row)
        return found

    def memory(self) -> dict[str, Any]:
        return {"form": self._numbers.form}

    def remember(self, memory: Mapping[str, Any]) -> None:
        self._numbers.form = memory["form"]

    def parts(self, begin: Place | None, on_bad: BadRow | None) -> Iterator[Part]:
        about = self._file.metadata
        sizes = [about.row_group(number).total_byte_size for number in range(about.num_row_groups)]
        row_bytes = sum(sizes) // max(1, about.num_rows) + 1
        skip = begin[0] if begin else 0
        row = 0
        for batch in self._file.iter_batches(max(1, min(PART_ROWS, PART_BYTES // row_bytes))):
            first, row = row, row + len(batch)
            if row > skip:
                first = max(first, skip)
                table = self._complete(pa.Table.from_batches([batch]).slice(len(batch) - (row - first)), first, on_bad)
                yield Part(self._typed(table, first), (row, 0), row)

    def _typed(self, table: pa.Table, first: int) -> pa.Table:
        columns: dict[str, Any] = {TIME: pa.array(self._times(table))}
        if self.columns.device is not None:
            columns[self._names[self.columns.device]] = self._devices(table)
        fields = {name: pa.field(name, column.type) for name, column in columns.items()}
        for each in self.columns.measured:
            kind, field = self.types[each.heading], table.schema.field(each.heading)
            # Bytes need not be UTF-8, so they are not converted to texts.
            target = pa.binary() if kind is DataType.TEXT and is_bytes(field.type) else ARROW_TYPES[kind]
            metadata = field.metadata if each.given is None else {TYPE_NAME: each.given.name}
            fields[each.name] = pa.field(each.name, target, metadata=metadata)
            try:
                columns[each.name] = table.column(each.heading).cast(target)
            except (pa.ArrowInvalid, pa.ArrowNotImplementedError) as error:
                rows = f"rows {first + 1} to {first + len(table)}"
                raise ValueRefused(f"{self.path}, {rows}, column '{each.heading}': no {kind.name}: {error}") from error
        return pa.table(columns, schema=pa.schema(fields.values()))

    def _times(self, table: pa.Table) -> Times:
        name = self._names[self.columns.times[0]]
        column = table.column(name)
        if not pa.types.is_integer(column.type) or not len(column):
            return times_of(name, column, self.zone, self.precision)
        self._numbers.form = self._numbers.form or unit_of(str(column[0]))
        if self._numbers.form not in UNITS:
            raise ValueRefused(f"{self.path}: its times are numbers, so --time-format is one of {', '.join(UNITS)}")
        times, too_large = self._numbers.scaled(column.to_numpy())
        if too_large.any():
            number = column[int(too_large.argmax())]
            raise ValueRefused(f"{self.path}, column '{name}': {number} {not_a_time(self.precision)}")
        return times

    def _devices(self, table: pa.Table) -> pa.ChunkedArray:
        assert self.columns.device is not None
        return table.column(self._names[self.columns.device]).cast(pa.string())

    def _complete(self, table: pa.Table, first: int, on_bad: BadRow | None) -> pa.Table:
        """The rows with a time and a device. Others are passed to `on_bad`, or the first one raises `UnreadableRow`."""
        needed = [(self.columns.times[0], NO_TIME), (self.columns.device, NO_DEVICE)]
        missing = {
            place: table.column(self._names[place]).is_null().to_numpy() for place, _ in needed if place is not None
        }
        without = np.logical_or.reduce(list(missing.values()))
        if not without.any():
            return table
        for number in np.flatnonzero(without).tolist():
            reason = next(reason for place, reason in needed if place in missing and missing[place][number])
            if on_bad is None:
                raise UnreadableRow(f"{self.path}, row {first + number + 1}: {reason}")
            cells = table.slice(number, 1).to_pylist()[0].values()
            on_bad(first + number + 1, ["" if value is None else str(value) for value in cells], reason)
        return table.filter(pa.array(~without))


def _ignore_row(line: int, cells: Any, reason: str) -> None:
    """Used in the first pass, because the second pass reports the bad rows."""
