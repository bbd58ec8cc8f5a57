"""Converts tables with a column of devices to blocks. Values keep their types."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import tzinfo
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.repeated_hours import utc_times_in_order
from iotdb_cluster.client.tables import Table, arrow_table, columns_of, times_of, type_name_of
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, block_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import NATIVE, object_array
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.paths import check_device, node_of, stored_node, stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import LOGICAL_TYPE, DataType, LogicalType, Properties

BLOCK_BYTES = 8 * 1024 * 1024
"""Far below the maximum size of a message. Larger blocks would not be faster."""


@dataclass(frozen=True, slots=True)
class TableBlock:
    """Some rows of a table as a block."""

    block: Block
    rows: NDArray[np.intp]
    """The position in the table of each row of the block."""
    points: int


@dataclass(frozen=True, slots=True)
class DeviceColumns:
    """Rows with the same measurements and without gaps. All columns have the same length."""

    devices: Sequence[str]
    """The device of each row, as a path in stored form."""
    times: NDArray[np.int64]
    columns: Mapping[str, NDArray[Any] | Sequence[str]]
    """By measurement, in stored form: booleans, integers, floats or texts. New series get these types."""


def blocks_of(
    table: Table,
    device: str,
    prefix: str | None,
    time: str | None,
    zone: tzinfo,
    precision: Precision,
    rows_max: int | None = None,
) -> Iterator[TableBlock]:
    """Convert a table part by part; raises `ValueRefused` for columns that can't be written.

    `device` is the column with the names of the devices below `prefix`, or with their paths if there is no prefix.
    """
    if rows_max is not None and rows_max < 1:
        raise ValueRefused(f"rows_max is at least 1, not {rows_max}")
    arrow = arrow_table(table, time, device)
    if device not in arrow.column_names:
        raise ValueRefused(f"the table has no column {device!r}: it has {', '.join(arrow.column_names)}")
    clock, kinds = columns_of(arrow, time, device)
    in_order = partial(utc_times_in_order, devices=arrow.column(device))
    times = times_of(clock, arrow.column(clock), zone, precision, in_order)
    fitting = max(1, BLOCK_BYTES * max(1, len(arrow)) // max(1, arrow.nbytes))
    rows_max = min(fitting, rows_max or fitting)
    for first in range(0, len(arrow), rows_max):
        part = arrow.slice(first, rows_max)
        devices = _devices(part.column(device), prefix)
        yield from _block(part, first, devices, times[first : first + rows_max], kinds)


def _devices(column: pa.ChunkedArray, prefix: str | None) -> tuple[list[str], NDArray[np.intp]]:
    """The devices, sorted, and for each row the position of its device."""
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
    used = np.unique(codes)
    devices = sorted({paths[code] for code in used.tolist()})
    for each in devices:
        check_device(each)
    places = {path: place for place, path in enumerate(devices)}
    by_code = np.array([places.get(path, 0) for path in paths])
    return devices, by_code[codes]


def _block(
    part: pa.Table,
    first: int,
    devices: tuple[list[str], NDArray[np.intp]],
    times: NDArray[np.int64],
    kinds: Mapping[str, DataType],
) -> Iterator[TableBlock]:
    columns: dict[ColumnKey, Column] = {}
    props: dict[ColumnKey, Properties] = {}
    for name, data_type in kinds.items():
        column = part.column(name)
        if column.null_count < len(part):
            valid = ~column.is_null().to_numpy() if column.null_count else None
            key = stored_node(name), data_type
            columns[key] = Column(_values(column, data_type), valid)
            logical_type = LogicalType.__members__.get(type_name_of(part.schema.field(name)))
            if logical_type is not None and logical_type.stored_as is data_type:
                props[key] = ((LOGICAL_TYPE, logical_type.name),)
    if columns:
        yield _sorted_block(first, *devices, times, columns, props)


def _sorted_block(
    first: int,
    paths: Sequence[str],
    places: NDArray[np.intp],
    times: NDArray[np.int64],
    columns: Mapping[ColumnKey, Column],
    props: Mapping[ColumnKey, Properties] | None = None,
) -> TableBlock:
    """Rows from number `first` on as a block. `places` says for each which of the sorted `paths` is its device.

    `props` are the properties of new series.
    """
    order = np.argsort(places, kind="stable")
    ends = np.searchsorted(places[order], np.arange(len(paths)), "right").astype(ENDS)
    has_value = np.zeros(len(times), np.bool_)
    points = 0
    for column in columns.values():
        has_value |= True if column.valid is None else column.valid
        points += len(times) if column.valid is None else int(column.valid.sum())
    sorted_columns = {
        key: Column(column.values[order], None if column.valid is None else column.valid[order])
        for key, column in columns.items()
    }
    rows = DeviceRows(tuple(paths), ends, times[order], sorted_columns).where(has_value[order])
    return TableBlock(block_of(rows, props), first + order[has_value[order]], points)


def _values(column: pa.ChunkedArray, data_type: DataType) -> NDArray[Any]:
    """The values of a column. Gaps get an arbitrary value."""
    if data_type is DataType.TEXT:
        texts = [b"" if value is None else value for value in column.to_pylist()]
        return object_array([text if isinstance(text, bytes) else text.encode() for text in texts])
    if pa.types.is_dictionary(column.type):
        column = column.cast(column.type.value_type)
    if column.null_count:
        column = column.fill_null(False if data_type is DataType.BOOLEAN else 0)
    values: NDArray[Any] = column.to_numpy().astype(NATIVE[data_type], copy=False)
    return values
