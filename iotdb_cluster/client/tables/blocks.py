"""Converts tables with a column of devices to blocks, the columnar form in which rows are sent.

Values keep their types.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import tzinfo
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.encoding.plain_values import plain_name
from iotdb_cluster.client.tables.arrow import data_type_of, is_text, type_name_of
from iotdb_cluster.client.tables.containers import (
    Cells,
    ColumnErrors,
    cells_of,
    check_length,
    check_no_gaps,
    decoded,
)
from iotdb_cluster.client.tables.frames import GivenColumn, Table, columns_of, has_index_of_times, split_columns
from iotdb_cluster.client.tables.given_times import GivenTimes
from iotdb_cluster.client.tables.local_times import NO_ROWS
from iotdb_cluster.client.tables.missing_values import nan_as_gaps
from iotdb_cluster.client.tables.time_columns import read_times
from iotdb_cluster.client.tables.value_columns import read_values
from iotdb_cluster.client.tables.write_checks import CheckedRows, Rows
from iotdb_cluster.collisions.finding import value_keys
from iotdb_cluster.collisions.sent_values import SentValues
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, Positions, block_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.mistaken_units import UNITS_NS, is_early
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import check_device, nodes_named, stored_node, stored_path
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
    """The measurements."""
    kinds: Mapping[str, DataType]
    """The type of each measurement that has a value."""
    times: GivenTimes
    devices: list[str]
    """The distinct devices, sorted."""
    device_of: NDArray[Any]
    """For each row, the position of its device."""

    def checked(self) -> CheckedRows:
        """Describe the rows for the checks of a write."""
        device_of = self.device_of if len(self.devices) > 1 else None
        return CheckedRows(self.times, self.devices, device_of, self._values_in)

    def _values_in(self, rows: Rows) -> SentValues:
        return values_in(self.arrow, self.kinds, rows)

    def blocks(self, rows_max: int | None) -> Iterator[TableBlock]:
        """Yield blocks of up to about `BLOCK_BYTES` and `rows_max` rows."""
        count = len(self.arrow)
        fitting = max(1, BLOCK_BYTES * max(1, count) // max(1, self.arrow.nbytes + self.times.values.nbytes))
        rows_max = min(fitting, rows_max or fitting)
        for first in range(0, count, rows_max):
            if block := self._block(slice(first, first + rows_max)):
                yield block

    def _block(self, span: slice) -> TableBlock | None:
        """Convert the rows in `span` to a block, sorted by device. Returns None if none of them has a value."""
        part, paths, places = self.arrow, self.devices, self.device_of[span]
        if len(places) < len(part):
            part = part[span]
            used, places = np.unique(places, return_inverse=True)
            paths = [paths[place] for place in used.tolist()]
        # Rows that are already sorted by device, such as those of a single device, need no copy.
        is_sorted = (places[1:] >= places[:-1]).all()
        order = np.arange(len(places)) if is_sorted else np.argsort(places, kind="stable")

        def in_order(cells: NDArray[Any]) -> NDArray[Any]:
            return cells if is_sorted else cells.take(order)

        columns: dict[ColumnKey, Column] = {}
        props: dict[ColumnKey, Properties] = {}
        for name, data_type in self.kinds.items():
            column = part.column(name)
            if column.null_count < len(part):
                valid = in_order(~column.is_null().to_numpy()) if column.null_count else None
                key = stored_node(name), data_type
                columns[key] = Column(in_order(_values(column, data_type)), valid)
                logical_type = LogicalType.__members__.get(type_name_of(part.schema.field(name)))
                if logical_type is not None and logical_type.stored_as is data_type:
                    props[key] = properties_of(logical_type, aligned=False)
        ends = np.searchsorted(in_order(places), np.arange(len(paths)), "right").astype(ENDS)
        rows = DeviceRows(tuple(paths), ends, in_order(self.times.values[span]), columns)
        kept = rows.has_value()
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
    columns = columns_of(table, time, device)
    names = [column.name for column in columns]
    if device not in names:
        raise ValueRefused(f"the table has no column {device!r}: it has {', '.join(names)}")
    clock, measured = split_columns(columns, time, device)
    with ColumnErrors(device):
        device_names, codes = _device_names(cells_of(columns[names.index(device)].container))
    paths, places = _devices(device_names, codes, prefix) if len(codes) else ([], NO_ROWS)
    with ColumnErrors(clock.name):
        time_cells = cells_of(clock.container)
    check_length(device, len(places), len(time_cells))
    times = read_times(clock.name, time_cells, zone, precision, lambda: places)
    arrow, kinds = _measurements(measured, times, zone, precision)
    return TableRows(arrow, kinds, _with_lost_index(times, table, time, clock.name, precision), paths, places)


def read_tablet(device: str, table: Table, time: str | None, zone: tzinfo, precision: Precision) -> TableRows:
    """Prepare a table of one device, as `read_table` does."""
    clock, measured = split_columns(columns_of(table, time), time)
    times = read_times(clock.name, clock.container, zone, precision)
    arrow, kinds = _measurements(measured, times, zone, precision)
    return of_one_device(device, arrow, kinds, _with_lost_index(times, table, time, clock.name, precision))


def of_one_device(device: str, arrow: pa.Table, kinds: Mapping[str, DataType], times: GivenTimes) -> TableRows:
    """Combine the columns of one device with their times. Raises `PathIllegal` if no device can have that path."""
    check_device(path := stored_path(device))
    return TableRows(arrow, kinds, times, [path], np.zeros(len(arrow), np.uint8))


def _measurements(
    columns: Sequence[GivenColumn], times: GivenTimes, zone: tzinfo, precision: Precision
) -> tuple[pa.Table, dict[str, DataType]]:
    """Convert the measurements of a table, and find the types of those that have a value."""
    fields, arrays, kinds = [], [], {}
    for name, container, metadata in columns:
        field, array = read_values(name, container, metadata, zone, precision)
        check_length(name, len(array), len(times.values))
        if array.null_count < len(array):
            kinds[name] = data_type_of(name, array.type)
        fields.append(field)
        arrays.append(array)
    return pa.Table.from_arrays(arrays, schema=pa.schema(fields)), kinds


def _with_lost_index(times: GivenTimes, table: Any, time: str | None, clock: str, precision: Precision) -> GivenTimes:
    """Add a doubt to the times if a column that looks like elapsed time was taken for them.

    That happens if the column has the usual name of times, although the DataFrame has an index of timestamps.
    """
    if time is not None or not len(times.numbers) or not has_index_of_times(table):
        return times
    if not is_early(times.numbers, UNITS_NS[precision]).all():
        return times
    count = len(times.numbers)
    doubt = (
        f"the column {clock!r} is taken for the timestamps instead of the DatetimeIndex, so {count:,} "
        f"{plural(count, 'row')} would be stored around 1970. To use the index, rename the column, as in "
        f"frame.rename(columns={{{clock!r}: 'elapsed'}}). To use the column, pass time={clock!r}"
    )
    return replace(times, doubt=doubt)


def _device_names(cells: Cells) -> tuple[list[str], NDArray[Any]]:
    """Return the names in a column of devices, and for each row the position of its name."""
    check_no_gaps(cells if isinstance(cells, list) else nan_as_gaps(cells))
    if not len(cells):
        return [], NO_ROWS
    if isinstance(cells, list):
        cells = pa.chunked_array([list(map(plain_name, cells))], pa.large_string())
    encoded = cells if pa.types.is_dictionary(cells.type) else cells.dictionary_encode()
    encoded = encoded.unify_dictionaries().combine_chunks()
    encoded = encoded.chunk(0) if isinstance(encoded, pa.ChunkedArray) else encoded
    names = encoded.dictionary.to_pylist()
    if encoded.dictionary.null_count or not is_text(encoded.dictionary.type):
        names = list(map(plain_name, names))
    return names, encoded.indices.to_numpy(zero_copy_only=False)


def _devices(names: Sequence[str], codes: NDArray[Any], prefix: str | None) -> tuple[list[str], NDArray[Any]]:
    """Return the distinct devices, sorted, and for each row the position of its device.

    `codes` has the position in `names` for each row.
    """
    if prefix is None:
        paths = [stored_path(name) for name in names]
    else:
        above = stored_path(prefix)
        paths = [f"{above}.{node}" for node in nodes_named(names)]
    devices = sorted({paths[code] for code in np.flatnonzero(np.bincount(codes.astype(np.intp))).tolist()})
    for each in devices:
        check_device(each)
    places = {path: place for place, path in enumerate(devices)}
    # numpy sorts small integers much faster than large ones.
    return devices, np.array([places.get(path, 0) for path in paths], np.min_scalar_type(len(devices)))[codes]


def values_in(table: pa.Table, kinds: Mapping[str, DataType], rows: Rows) -> SentValues:
    """Return the values of the rows of a table at some ascending positions, of which there is at least one."""
    part, columns = table[rows[0] : rows[-1] + 1], []
    for name, data_type in kinds.items():
        with_value = rows[part.column(name).is_valid().to_numpy()[rows - rows[0]]]
        values = _values(part.column(name), data_type)[with_value - rows[0]]
        columns.append((stored_node(name), with_value, value_keys(values)))
    return SentValues.of_columns(columns)


def _values(column: pa.ChunkedArray, data_type: DataType) -> NDArray[Any]:
    """Convert an Arrow column to a numpy array of a series' type. Gaps get an arbitrary value."""
    column = decoded(column)
    if data_type is DataType.TEXT:
        texts: NDArray[Any] = column.cast(pa.large_binary()).fill_null(b"").to_numpy()
        return texts
    if column.null_count:
        column = column.fill_null(False if data_type is DataType.BOOLEAN else 0)
    values: NDArray[Any] = column.to_numpy().astype(NATIVE[data_type], copy=False)
    return values
