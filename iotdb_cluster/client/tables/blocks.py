"""Converts tables with a column of devices to blocks. Values keep their types."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import tzinfo
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.tables.arrow import Table, arrow_table, columns_of, times_of, type_name_of
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.storage.columns.blocks import ENDS, ColumnKey, DeviceRows, Positions, block_of
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.values import NATIVE, Times, object_array
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.paths import check_device, node_of, stored_node, stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType, Properties, properties_of

BLOCK_BYTES = 8 * 1024 * 1024
"""Far below the maximum size of a message. Larger blocks would not be faster."""


@dataclass(frozen=True, slots=True)
class TableBlock:
    block: Block
    rows: Positions
    """The position in the table of each row of the block."""
    points: int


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
    times = times_of(clock, arrow.column(clock), zone, precision, arrow.column(device))
    fitting = max(1, BLOCK_BYTES * max(1, len(arrow)) // max(1, arrow.nbytes))
    rows_max = min(fitting, rows_max or fitting)
    for first in range(0, len(arrow), rows_max):
        part = arrow.slice(first, rows_max)
        paths, places = _devices(part.column(device), prefix)
        if block := _block(part, first, paths, places, times[first : first + rows_max], kinds):
            yield block


def _devices(column: pa.ChunkedArray, prefix: str | None) -> tuple[list[str], Positions]:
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
    devices = sorted({paths[code] for code in np.unique(codes).tolist()})
    for each in devices:
        check_device(each)
    places = {path: place for place, path in enumerate(devices)}
    return devices, np.array([places.get(path, 0) for path in paths])[codes]


def _block(
    part: pa.Table, first: int, paths: list[str], places: Positions, times: Times, kinds: Mapping[str, DataType]
) -> TableBlock | None:
    """The rows from number `first` on, sorted by device. None if they have no value."""
    order = np.argsort(places, kind="stable")
    columns: dict[ColumnKey, Column] = {}
    props: dict[ColumnKey, Properties] = {}
    for name, data_type in kinds.items():
        column = part.column(name)
        if column.null_count < len(part):
            valid = ~column.is_null().to_numpy() if column.null_count else None
            key = stored_node(name), data_type
            columns[key] = Column(_values(column, data_type), valid).where(order)
            logical_type = LogicalType.__members__.get(type_name_of(part.schema.field(name)))
            if logical_type is not None and logical_type.stored_as is data_type:
                props[key] = properties_of(logical_type, aligned=False)
    ends = np.searchsorted(places[order], np.arange(len(paths)), "right").astype(ENDS)
    rows = DeviceRows(tuple(paths), ends, times[order], columns)
    kept = rows.has_value()
    return TableBlock(block_of(rows.where(kept), props), first + order[kept], rows.points) if columns else None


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
