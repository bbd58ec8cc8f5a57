"""Converts tables with a column of devices to blocks, the columnar form in which rows are sent.

Values keep their types.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from datetime import tzinfo
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.tables.arrow import (
    Table,
    arrow_table,
    columns_of,
    given_time_column,
    has_index_of_times,
    read_times,
    type_name_of,
)
from iotdb_cluster.client.tables.collisions import fingerprints
from iotdb_cluster.client.tables.given_times import GivenTimes
from iotdb_cluster.client.tables.local_times import NO_ROWS, DeviceNumbers
from iotdb_cluster.client.tables.write_checks import CheckedRows, MeasuredValues, Rows
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.storage.columns.blocks import ENDS, ColumnKey, DeviceRows, Positions, block_of
from iotdb_cluster.storage.columns.frames import Column, Mask
from iotdb_cluster.storage.columns.mistaken_units import UNITS_NS, is_early
from iotdb_cluster.storage.columns.values import NATIVE, object_array
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import check_device, node_of, stored_node, stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType, Properties, properties_of

BLOCK_BYTES = 8 * 1024 * 1024
"""The size at which a write is split into blocks.

It is far below the maximum size of a message, because larger blocks would not be faster.
"""


@dataclass(frozen=True, slots=True)
class TableBlock:
    """A block that was made of rows of the caller's table, with the number of its points."""

    block: Block
    rows: Positions
    """The position in the table of each row of the block."""
    points: int


@dataclass(frozen=True, slots=True)
class TableRows:
    """A table that is ready to be written: its times are converted, and its devices are checked."""

    arrow: pa.Table
    kinds: Mapping[str, DataType]
    """The type of each column of `arrow` that is a measurement."""
    times: GivenTimes
    devices: list[str]
    """The distinct devices, sorted."""
    device_of: NDArray[Any]
    """For each row, the position of its device."""
    warning: str | None = None
    """A warning that the wrong column has probably been taken for the timestamps, or None."""

    def checked(self) -> CheckedRows:
        """Describe the rows for the checks of a write."""
        device_of = self.device_of if len(self.devices) > 1 else None
        return CheckedRows(self.times, self.devices, device_of, self._values_in)

    def _values_in(self, rows: Rows) -> Iterator[MeasuredValues]:
        for name, data_type in self.kinds.items():
            column = self.arrow.column(name)
            with_value = rows[column.is_valid().to_numpy()[rows]]
            yield MeasuredValues(stored_node(name), with_value, fingerprints(_values(column, data_type)[with_value]))

    def blocks(self, rows_max: int | None, left_out: Collection[int] = ()) -> Iterator[TableBlock]:
        """Yield blocks of up to about `BLOCK_BYTES` and `rows_max` rows, without the rows at `left_out`."""
        count = len(self.arrow)
        is_wanted = np.ones(count, np.bool_)
        is_wanted[list(left_out)] = False
        fitting = max(1, BLOCK_BYTES * max(1, count) // max(1, self.arrow.nbytes))
        rows_max = min(fitting, rows_max or fitting)
        for first in range(0, count, rows_max):
            if block := self._block(slice(first, first + rows_max), is_wanted):
                yield block

    def _block(self, span: slice, is_wanted: Mask) -> TableBlock | None:
        """Convert the wanted rows in `span` to a block, sorted by device. Returns None if none of them has a value."""
        part, paths, places = self.arrow[span], self.devices, self.device_of[span]
        if len(part) < len(self.arrow):
            used, places = np.unique(places, return_inverse=True)
            paths = [paths[place] for place in used.tolist()]
        order = np.argsort(places, kind="stable")
        columns: dict[ColumnKey, Column] = {}
        props: dict[ColumnKey, Properties] = {}
        for name, data_type in self.kinds.items():
            column = part.column(name)
            if column.null_count < len(part):
                valid = ~column.is_null().to_numpy() if column.null_count else None
                key = stored_node(name), data_type
                columns[key] = Column(_values(column, data_type), valid).where(order)
                logical_type = LogicalType.__members__.get(type_name_of(part.schema.field(name)))
                if logical_type is not None and logical_type.stored_as is data_type:
                    props[key] = properties_of(logical_type, aligned=False)
        ends = np.searchsorted(places[order], np.arange(len(paths)), "right").astype(ENDS)
        rows = DeviceRows(tuple(paths), ends, self.times.values[span][order], columns)
        kept = rows.has_value() & is_wanted[span][order]
        if not kept.any():
            return None
        rows = rows.where(kept)
        return TableBlock(block_of(rows, props), span.start + order[kept], rows.points)


def read_table(
    table: Table, device: str, prefix: str | None, time: str | None, zone: tzinfo, precision: Precision
) -> TableRows:
    """Prepare a table of many devices. Raises `ValueRefused` for columns that can't be written.

    `device` is the column with the names of the devices below `prefix`, or with their paths if there is no prefix.
    """
    arrow = arrow_table(table, time, device)
    if device not in arrow.column_names:
        raise ValueRefused(f"the table has no column {device!r}: it has {', '.join(arrow.column_names)}")
    clock, kinds = columns_of(arrow, time, device)
    paths, places = _devices(arrow.column(device), prefix) if len(arrow) else ([], NO_ROWS)
    times = _read_time_column(table, arrow, clock, zone, precision, lambda: places)
    return TableRows(arrow, kinds, times, paths, places, _lost_index(table, time, clock, times, precision))


def read_tablet(device: str, table: Table, time: str | None, zone: tzinfo, precision: Precision) -> TableRows:
    """Prepare a table of one device, as `read_table` does."""
    arrow = arrow_table(table, time)
    clock, kinds = columns_of(arrow, time)
    times = _read_time_column(table, arrow, clock, zone, precision, lambda: None)
    return of_one_device(device, arrow, kinds, times, _lost_index(table, time, clock, times, precision))


def of_one_device(
    device: str, arrow: pa.Table, kinds: Mapping[str, DataType], times: GivenTimes, warning: str | None = None
) -> TableRows:
    """Combine the columns of one device with their times. Raises `PathIllegal` if no device can have that path."""
    check_device(path := stored_path(device))
    return TableRows(arrow, kinds, times, [path], np.zeros(len(arrow), np.uint8), warning)


def _read_time_column(
    table: Table, arrow: pa.Table, clock: str, zone: tzinfo, precision: Precision, devices: DeviceNumbers
) -> GivenTimes:
    objects = given_time_column(table, clock) if pa.types.is_timestamp(arrow.field(clock).type) else None
    return read_times(clock, arrow.column(clock) if objects is None else objects, zone, precision, devices)


def _lost_index(table: Any, time: str | None, clock: str, times: GivenTimes, precision: Precision) -> str | None:
    """Return a warning if a column that looks like elapsed time was taken for the timestamps.

    That happens if the column has the usual name of times, although the DataFrame has an index of timestamps.
    """
    if time is not None or not len(times.numbers) or not has_index_of_times(table):
        return None
    if not is_early(times.numbers, UNITS_NS[precision]).all():
        return None
    count = len(times.numbers)
    return (
        f"the column {clock!r} is taken for the timestamps instead of the DatetimeIndex, so {count:,} "
        f"{plural(count, 'row')} would be stored around 1970. To use the index, rename the column, as in "
        f"frame.rename(columns={{{clock!r}: 'elapsed'}}). To use the column, pass time={clock!r}"
    )


def _devices(column: pa.ChunkedArray, prefix: str | None) -> tuple[list[str], NDArray[Any]]:
    """Return the distinct devices, sorted, and for each row the position of its device."""
    encoded = column if pa.types.is_dictionary(column.type) else column.dictionary_encode()
    encoded = encoded.unify_dictionaries().combine_chunks()
    encoded = encoded.chunk(0) if isinstance(encoded, pa.ChunkedArray) else encoded
    names = [str(name) for name in encoded.dictionary.to_pylist()]
    if prefix is None:
        paths = [stored_path(name) for name in names]
    else:
        above = stored_path(prefix)
        paths = [f"{above}.{node_of(name)}" for name in names]
    codes = encoded.indices.to_numpy(zero_copy_only=False)
    devices = sorted({paths[code] for code in np.flatnonzero(np.bincount(codes.astype(np.intp))).tolist()})
    for each in devices:
        check_device(each)
    places = {path: place for place, path in enumerate(devices)}
    # numpy sorts small integers much faster than large ones.
    return devices, np.array([places.get(path, 0) for path in paths], np.min_scalar_type(len(devices)))[codes]


def _values(column: pa.ChunkedArray, data_type: DataType) -> NDArray[Any]:
    """Convert an Arrow column to a numpy array of a series' type. Gaps get an arbitrary value."""
    if data_type is DataType.TEXT:
        texts = [b"" if value is None else value for value in column.to_pylist()]
        return object_array([text if isinstance(text, bytes) else text.encode() for text in texts])
    if pa.types.is_dictionary(column.type):
        column = column.cast(column.type.value_type)
    if column.null_count:
        column = column.fill_null(False if data_type is DataType.BOOLEAN else 0)
    values: NDArray[Any] = column.to_numpy().astype(NATIVE[data_type], copy=False)
    return values
