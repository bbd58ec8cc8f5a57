"""Checks that the series of rows, tablets and blocks exist and have the right types."""

from collections.abc import Iterator, Mapping

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.errors import RequestError, ValueRefused, WrongType
from iotdb_cluster.timeseries.blocks import ColumnKey, DeviceRows
from iotdb_cluster.timeseries.memtable import RowShape, shape_of
from iotdb_cluster.timeseries.schema_tree import Device, SchemaTree, Template
from iotdb_cluster.timeseries.values import CONVERTERS, refused
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.plans import TabletPlan
from iotdb_cluster.types.schema import DataType

Refusal = tuple[RequestError, NDArray[np.intp]]
"""An error, and the positions of the rows that it refuses."""

MissingSeries = Mapping[ColumnKey, NDArray[np.intp]]
"""For columns of a block, the positions of the devices that have no such series."""


def row_shape(schema: SchemaTree, device: Device, measurements: tuple[str | None, ...]) -> RowShape:
    """The shape of rows with these measurements. Raise an error if a series does not exist."""
    keys: list[ColumnKey] = []
    for measurement in measurements:
        if measurement is None:
            raise ValueRefused(f"{device.path}: a measurement has no name")
        known = device.template.measurements.get(measurement)
        if known is None:
            raise schema.refusal_of(device.path, measurement)
        keys.append((measurement, known.data_type))
    return shape_of(tuple(keys))


def tablet_shape(schema: SchemaTree, device: Device, plan: TabletPlan) -> RowShape:
    """Like `row_shape`, but also raise `ValueRefused` if the types are not those of the series."""
    shape = row_shape(schema, device, plan.measurements)
    if len(plan.data_types) != len(shape.keys):
        raise ValueRefused(f"{device.path}: {len(shape.keys)} measurements, {len(plan.data_types)} types")
    for (measurement, is_type), given in zip(shape.keys, plan.data_types, strict=True):
        if is_type != given:
            raise ValueRefused(f"{device.path}.{measurement} is {is_type.name}, the tablet has {given.name} values")
    return shape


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


def missing_series(schema: SchemaTree, rows: DeviceRows) -> MissingSeries:
    """The devices that have no series for a column, whether they have values there or not."""
    missing: dict[ColumnKey, list[int]] = {}
    lacking: dict[Template | None, list[ColumnKey]] = {}
    for place, path in enumerate(rows.devices):
        device = schema.devices.get(path)
        template = None if device is None else device.template
        keys = lacking.get(template)
        if keys is None:
            keys = lacking[template] = [key for key in rows.columns if not _has_series(template, key)]
        for key in keys:
            missing.setdefault(key, []).append(place)
    return {key: np.array(places) for key, places in missing.items()}


def values_without_series(rows: DeviceRows, missing: MissingSeries) -> Iterator[tuple[ColumnKey, int]]:
    """The columns and devices that have values, but no series."""
    for key, places in missing.items():
        valid = rows.columns[key].valid
        if valid is not None:
            places = places[np.logical_or.reduceat(valid, rows.ends - rows.counts)[places]]
        for place in places.tolist():
            yield key, place


def rows_without_series(schema: SchemaTree, rows: DeviceRows, missing: MissingSeries) -> list[Refusal]:
    """The rows of a block with a value that has no series of its type."""
    refusals: list[Refusal] = []
    for key, place in values_without_series(rows, missing):
        low, high = rows.bounds(place)
        valid = rows.columns[key].valid
        positions = np.arange(low, high) if valid is None else low + np.flatnonzero(valid[low:high])
        refusals.append((_no_series(schema, rows.devices[place], key), positions))
    return refusals


def _has_series(template: Template | None, key: ColumnKey) -> bool:
    """True if devices of a template have a measurement of this type."""
    known = None if template is None else template.measurements.get(key[0])
    return known is not None and known.data_type is key[1]


def _no_series(schema: SchemaTree, device: str, key: ColumnKey) -> RequestError:
    """The error for a value that has no series of its type."""
    name, data_type = key
    here = schema.devices.get(device)
    known = None if here is None else here.template.measurements.get(name)
    if known is None:
        return schema.refusal_of(device, name)
    return wrong_type(device, name, known.data_type, data_type)


def wrong_type(device: str, measurement: str, is_type: DataType, given: DataType) -> WrongType:
    """The error for a value of the type `given`, which cannot be converted to the type of its series."""
    return WrongType(f"{series_path(device, measurement)} is {is_type.name}: a value of type {given.name} does not fit")
