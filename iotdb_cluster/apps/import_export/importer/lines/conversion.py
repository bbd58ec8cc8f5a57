"""Converts the values of line protocol to the types of their series.

A value that does not fit is refused, but the rest of its line is kept.
"""

from dataclasses import replace
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.values import cast_each
from iotdb_cluster.apps.import_export.importer.layout import STORED_AS
from iotdb_cluster.apps.import_export.importer.lines.fields import TYPE_NAMES, Targets
from iotdb_cluster.apps.import_export.importer.lines.parsed import Cells
from iotdb_cluster.apps.import_export.importer.reader import are_no_dates
from iotdb_cluster.apps.import_export.importer.series.rounding import are_rounded_by_float
from iotdb_cluster.apps.import_export.importer.series.series_types import type_change
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.collisions.finding import fingerprints
from iotdb_cluster.columns.arrow_arrays import ARROW
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.values import DECIMALS, NATIVE, NUMBERS, fitting, object_array
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

_TIMESTAMP = TYPE_NAMES.index("TIMESTAMP")


def with_types_of_series(cells: Cells, targets: Targets, precision: Precision) -> Cells:
    own_types, types = targets.own_types[cells.fields], targets.types[cells.fields]
    is_timestamp = own_types == _TIMESTAMP
    changed = np.flatnonzero(own_types != types)
    if not len(changed) and not is_timestamp.any():
        return cells
    numbers = cells.numbers.copy()
    unit_ns = 10**9 // precision.per_second
    is_rounded = is_timestamp & (numbers % unit_ns != 0)
    numbers[is_timestamp] //= unit_ns
    texts = list(cells.texts)
    fits = np.ones(len(numbers), np.bool_)
    is_given = targets.is_given[cells.fields]
    cases = ((own_types * len(TYPE_NAMES) + types) * 2 + is_given)[changed]
    for case in np.unique(cases):
        places = changed[cases == case]
        own, wanted = TYPE_NAMES[own_types[places[0]]], TYPE_NAMES[types[places[0]]]
        before = _values_of(numbers[places], STORED_AS[own], texts)
        values, fits[places] = _converted(before, STORED_AS[own], STORED_AS[wanted], is_given=is_given[places[0]])
        is_rounded[places] |= _lose_digits(before, STORED_AS[own], STORED_AS[wanted])
        if wanted == "DATE":
            fits[places] &= ~are_no_dates(pa.array(values))
        if values.dtype.hasobject:
            numbers[places] = np.arange(len(texts), len(texts) + len(values))
            texts.extend(values)
        else:
            numbers[places] = fingerprints(values)
    refused = _refusals(cells, ~fits, targets)
    return replace(cells, numbers=numbers, texts=texts, refused=refused, is_rounded=is_rounded).where(fits)


def _lose_digits(values: NDArray[Any], own: DataType, wanted: DataType) -> Mask:
    """True for each value that the wanted type rounds."""
    is_rounded = np.zeros(len(values), np.bool_)
    if own is DataType.INT64 and wanted in DECIMALS:
        is_rounded = are_rounded(Column(values))
    if wanted is DataType.FLOAT:
        doubles = _converted(values, own, DataType.DOUBLE, is_given=True)[0]
        is_rounded |= are_rounded_by_float(doubles)
    return is_rounded


def _values_of(numbers: NDArray[np.int64], data_type: DataType, texts: list[bytes]) -> NDArray[Any]:
    if data_type is DataType.TEXT:
        return object_array([texts[place] for place in numbers.tolist()])
    return numbers.view(np.float64) if data_type is DataType.DOUBLE else numbers.astype(NATIVE[data_type])


def _converted(values: NDArray[Any], own: DataType, wanted: DataType, *, is_given: bool) -> tuple[NDArray[Any], Mask]:
    """Convert values to the `wanted` type, and also return a mask of the values that fit.

    Conversions from booleans, from or to strings, and rounding a large integer, are allowed only if an option names the
    type (`is_given`).
    """
    if own is wanted:
        return values, np.ones(len(values), np.bool_)
    if own in NUMBERS and wanted is not DataType.TEXT:
        fits = fitting(values, wanted)
        if own is DataType.INT64 and wanted in DECIMALS and not is_given:
            fits &= ~are_rounded(Column(values))
        return np.where(fits, values, 0).astype(NATIVE[wanted]), fits
    if not is_given:
        return np.zeros(len(values), np.int64), np.zeros(len(values), np.bool_)
    array = pa.array(values, pa.string() if own is DataType.TEXT else None)
    if wanted is DataType.TEXT:
        return array.cast(pa.string()).cast(pa.binary()).to_numpy(zero_copy_only=False), np.ones(len(values), np.bool_)
    array, bad = cast_each(array, ARROW[wanted])
    return array.fill_null(pa.scalar(0).cast(array.type)).to_numpy(zero_copy_only=False), ~bad


def _refusals(cells: Cells, is_unfit: Mask, targets: Targets) -> dict[int, str]:
    refused = dict(cells.refused)
    reasons = {number: _reason_of(number, targets) for number in np.unique(cells.fields[is_unfit]).tolist()}
    for line, number in zip(cells.lines[is_unfit].tolist(), cells.fields[is_unfit].tolist(), strict=True):
        add_reason(refused, line, name_of(targets.fields[number].name), reasons[number])
    return refused


def _reason_of(number: int, targets: Targets) -> str:
    field = targets.fields[number]
    type_name = TYPE_NAMES[targets.types[number]]
    advice = type_change(field.series, STORED_AS[type_name], field.type_name)
    return f"{path_text(field.series)} is {type_name}, and cannot hold this {field.type_name}. {advice}"
