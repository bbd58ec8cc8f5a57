"""Checks that the series of rows and blocks exist and have the right types."""

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.errors import RequestError, ValueRefused, WrongType
from iotdb_cluster.storage.columns.blocks import ENDS, ColumnKey, counts_of, present_of, rows_by_device
from iotdb_cluster.storage.columns.values import CONVERTERS, refused
from iotdb_cluster.storage.timeseries.memory.memtable import RowShape, shape_of
from iotdb_cluster.storage.timeseries.schema.tree import CheckedLayout, Device, SchemaTree
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import widening_advice

Refusal = tuple[RequestError, NDArray[np.intp]]
"""An error, and the positions of the rows that it refuses."""


def row_shape(schema: SchemaTree, device: Device, measurements: tuple[str | None, ...]) -> RowShape:
    """The shape of rows with these measurements. Raise an error if a series does not exist."""
    keys: list[ColumnKey] = []
    for measurement in measurements:
        assert measurement is not None, "the caller has checked the names"
        known = device.template.measurements.get(measurement)
        if known is None:
            raise schema.refusal_of(device.path, measurement)
        keys.append((measurement, known.data_type))
    return shape_of(tuple(keys))


def first_refused(shape: RowShape, values: tuple[str | None, ...]) -> ValueRefused:
    """The error for the first text that cannot be converted to the type of its series."""
    for (measurement, data_type), text in zip(shape.keys, values, strict=True):
        if text is None:
            return ValueRefused(f"{measurement}: no value for a {data_type.name} series")
        try:
            CONVERTERS[data_type](text)
        except ValueError:
            return refused(text, data_type, measurement)
    raise AssertionError("every value converts")


def rows_without_series(schema: SchemaTree, block: Block, layout: CheckedLayout) -> Iterator[Refusal]:
    """The rows of a block with a value that has no series of its type, by column and device."""
    for at, is_missing in layout.missing.items():
        column, ends = block.columns[at], np.frombuffer(block.row_ends, ENDS)
        assert column.data_type is not None
        lacks, present = is_missing.repeat(counts_of(ends)), present_of(column, block.rows)
        (rows,) = (lacks if present is None else lacks & present).nonzero()
        if not len(rows):
            continue
        for place, own in rows_by_device(ends, rows):
            yield _no_series(schema, block.devices[place], (column.name, column.data_type)), own


def _no_series(schema: SchemaTree, device: str, key: ColumnKey) -> RequestError:
    """The error for a value that has no series of its type."""
    name, data_type = key
    known = schema.measurement(device, name)
    if known is None:
        return schema.refusal_of(device, name)
    return wrong_type(device, name, known.data_type, data_type)


def wrong_type(device: str, measurement: str, is_type: DataType, given: DataType) -> WrongType:
    """The error for a value of the type `given`, which cannot be converted to the type of its series."""
    cause = f"{series_path(device, measurement)} is {is_type.name}: a value of type {given.name} does not fit"
    return WrongType(cause + widening_advice(is_type, given))
