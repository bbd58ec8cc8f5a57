"""Tests the condition of a scan: by the statistics of files where they decide, and otherwise row by row.

A condition may test several columns, so it needs whole rows. Use it only on parts that share no row with another one
(`DatabaseReader.may_share_rows`), or on merged rows.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from operator import and_
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.filters import compare_column, may_compare
from iotdb_cluster.storage.columns.frames import Column, Mask
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import NUMBERS
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, END, FIRST, LAST, NO_PARTS, Chunk, FileSource
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.visible_cells import visible_columns
from iotdb_cluster.types.devices import Condition, MeasurementTest
from iotdb_cluster.types.schema import DataType

_COMPARABLE_TYPES = {bool: (DataType.BOOLEAN,), int: NUMBERS, float: NUMBERS, bytes: (DataType.TEXT,)}


class _ColumnTest(NamedTuple):
    key: ColumnKey
    test: MeasurementTest


class RowFilter:
    """A condition with at least one term, bound to the readable columns of some devices."""

    def __init__(self, condition: Condition, readable: Sequence[ColumnKey]) -> None:
        known = set(readable)
        self._terms = [
            [_ColumnTest(key, test) for test in tests for key in _keys_of(test) if key in known] for tests in condition
        ]
        self.keys = sorted({key for tests in self._terms for key, _ in tests})
        """The columns that are tested."""

    def holds(self, columns: Mapping[ColumnKey, Column], row_count: int) -> Mask:
        """True for each row that passes. A missing column has no values."""
        return reduce(and_, (_any_holds(tests, columns, row_count) for tests in self._terms))

    def passing_rows(self, reader: DatabaseReader, chunk: Chunk) -> Positions:
        """The ascending rows of a chunk that pass. Rows between two of its parts may be among them."""
        low = int(chunk.parts[0, BEGIN])
        high = int(chunk.parts[-1, END])
        found = zip(self.keys, visible_columns(reader, chunk, self.keys), strict=True)
        columns = {key: column.slice(low, high) for key, column in found if column is not None}
        rows = self.holds(columns, high - low).nonzero()[0]
        rows += low
        return rows

    def passing_runs(self, reader: DatabaseReader, chunk: Chunk) -> Positions:
        """Divide the parts of a chunk into smaller ones, which have exactly the rows that pass."""
        return runs_of(chunk, self.passing_rows(reader, chunk))

    def candidates(
        self, reader: DatabaseReader, parts: Positions, must_stay: Callable[[Positions], Mask] | None = None
    ) -> Positions:
        """Leave out the parts of files in which no row can pass. By default, those that may share rows stay."""
        must_stay = must_stay or reader.may_share_rows
        kept = [own[self._may_pass(file, own) | must_stay(own)] for file, own in reader.files(parts)]
        return np.concatenate([*kept, reader.in_memory(parts)])

    def _may_pass(self, file: FileSource, parts: Positions) -> Mask:
        bounds = {key: file.bounds(parts, key) for key in self.keys}
        may_pass = np.ones(len(parts), np.bool_)
        for tests in self._terms:
            may_hold = np.zeros(len(parts), np.bool_)
            for key, test in tests:
                own = bounds[key]
                may_hold |= own.is_unknown
                if test.op is None:
                    may_hold[own.places] = True
                elif len(own.places):
                    may_hold[own.places] |= may_compare(test.op, own.least, own.greatest, key[1], test.constant)
            may_pass &= may_hold
        return may_pass


def runs_of(chunk: Chunk, rows: Positions) -> Positions:
    """Divide the parts of a chunk into smaller ones, which have exactly those of some ascending rows."""
    parts = chunk.parts
    part_of = parts[:, BEGIN].searchsorted(rows, "right") - 1
    is_inside = rows < parts[part_of, END]
    rows = rows[is_inside]
    part_of = part_of[is_inside]
    if not len(rows):
        return NO_PARTS
    (gaps,) = ((rows[1:] != rows[:-1] + 1) | (part_of[1:] != part_of[:-1])).nonzero()
    firsts = np.append(0, gaps + 1)
    lasts = np.append(gaps, len(rows) - 1)
    times = chunk.source.times(chunk.number)
    runs: Positions = parts[part_of[firsts]]
    runs[:, BEGIN] = rows[firsts]
    runs[:, END] = rows[lasts] + 1
    runs[:, FIRST] = times[rows[firsts]]
    runs[:, LAST] = times[rows[lasts]]
    return runs


def _keys_of(test: MeasurementTest) -> list[ColumnKey]:
    """The columns for which a test can hold. Devices may give one measurement different types."""
    data_types = DataType if test.op is None else _COMPARABLE_TYPES[type(test.constant)]
    return [(test.measurement, data_type) for data_type in data_types]


def _any_holds(tests: Sequence[_ColumnTest], columns: Mapping[ColumnKey, Column], row_count: int) -> Mask:
    any_holds = np.zeros(row_count, np.bool_)
    for key, test in tests:
        column = columns.get(key)
        if column is not None:
            holds = True if test.op is None else compare_column(test.op, column, key[1], test.constant)
            any_holds |= holds if column.valid is None else holds & column.valid
    return any_holds
