"""Tests the condition of a scan: by the statistics of files where they decide, and otherwise row by row.

A condition may test several columns, so it needs whole rows. Test rows only on parts that share no row with another one
(`DatabaseReader.may_share_rows`), or on merged rows. Parts that `UntestedBands` sets aside do not count.

A condition is an AND of *terms*, and each term is an OR of tests of single measurements. A *part* is a range of one
device's rows in a row group or memory block. Parts *share a row* if they have cells for the same device and timestamp.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial, reduce
from operator import and_
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.filters import compare_column, may_compare
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import NUMBERS, Values
from iotdb_cluster.storage.timeseries.read.chunks import (
    BEGIN,
    CHUNK,
    END,
    FIRST,
    LAST,
    NO_PARTS,
    SOURCE,
    Chunk,
    FileSource,
)
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.overlaps import overlaps_any
from iotdb_cluster.storage.timeseries.read.visible_cells import visible_columns
from iotdb_cluster.storage.timeseries.summaries.silence import MayMatch
from iotdb_cluster.types.devices import Condition, MeasurementTest
from iotdb_cluster.types.schema import DataType

_COMPARABLE_TYPES = {bool: (DataType.BOOLEAN,), int: NUMBERS, float: NUMBERS, bytes: (DataType.TEXT,)}

_TESTED_SHARE = 4
"""The factor that decides whether overlapping row ranges without statistics are tested in advance.

They are tested only if the rows that statistics could rule out are at least this many times as many as theirs.
"""


class _Verdicts(NamedTuple):
    """What the statistics of files say about a condition in some row ranges (parts).

    Both arrays have a row for each AND-term of the condition, and a column for each range.
    """

    may_hold: Mask
    is_unknown: Mask


class _ColumnTest(NamedTuple):
    key: ColumnKey
    test: MeasurementTest


class RowFilter:
    """Tests rows against a scan's condition, which is an AND of one or more terms, each an OR of tests.

    Only the `readable` columns are used. A test of any other column never holds.
    """

    def __init__(self, condition: Condition, readable: Sequence[ColumnKey]) -> None:
        known = set(readable)
        self._terms = [
            [_ColumnTest(key, test) for test in tests for key in _keys_of(test) if key in known] for tests in condition
        ]
        self.keys = sorted({key for tests in self._terms for key, _ in tests})
        """The columns that are tested."""
        self._compared = {key for tests in self._terms for key, test in tests if test.op is not None}

    def required(self) -> tuple[list[ColumnKey], MayMatch | None]:
        """Return columns in one of which each passing row has a value, and a test of that value, if there is one."""
        of_one_column = [tests for tests in self._terms if len({key for key, _ in tests}) == 1]
        comparing = [tests for tests in of_one_column if all(test.op is not None for _, test in tests)]
        if not comparing:
            return sorted({key for key, _ in min(self._terms, key=len)}), None
        key = comparing[0][0].key
        return [key], partial(_may_all_hold, [tests for tests in comparing if tests[0].key == key])

    def holds(self, columns: Mapping[ColumnKey, Column], row_count: int) -> Mask:
        """Return a mask of the rows that pass the condition. A missing column counts as having no values."""
        return reduce(and_, (_any_holds(tests, columns, row_count) for tests in self._terms))

    def passing_rows(self, reader: DatabaseReader, chunk: Chunk) -> Positions:
        """Return the ascending positions of the rows in a row group or memory block that pass the condition.

        Only the rows from the first to the last wanted range (`chunk.parts`) are tested. Rows that lie between two of
        these ranges may be in the result.
        """
        low = int(chunk.parts[0, BEGIN])
        high = int(chunk.parts[-1, END])
        found = zip(self.keys, visible_columns(reader, chunk, self.keys), strict=True)
        columns = {key: column.slice(low, high) for key, column in found if column is not None}
        rows = self.holds(columns, high - low).nonzero()[0]
        rows += low
        return rows

    def passing_runs(self, reader: DatabaseReader, chunk: Chunk) -> Positions:
        """Split the row ranges (parts) of a chunk into smaller ranges that have exactly the rows that pass."""
        return runs_of(chunk, self.passing_rows(reader, chunk))

    def candidates(
        self, reader: DatabaseReader, parts: Positions, is_shared: Callable[[Positions], Mask] | None = None
    ) -> Positions:
        """Return the row ranges (`parts`) without those in files whose statistics show that no row can pass.

        Ranges that may hold cells of the same row must be given in the same call. `is_shared` returns a mask of the
        ranges whose own cells do not decide whether a row passes. By default, it is `reader.may_share_rows`.
        """
        files = list(reader.files(parts))
        in_memory = reader.in_memory(parts)
        parts = np.concatenate([*(own for _, own in files), in_memory])
        unknown = np.ones((len(self._terms), len(in_memory)), np.bool_)
        verdicts = [*(self._judge(file, own) for file, own in files), _Verdicts(unknown, unknown)]
        may_hold, is_unknown = (np.concatenate(each, axis=1) for each in zip(*verdicts, strict=True))
        is_kept = np.asarray(may_hold.all(axis=0))
        (shared,) = (is_shared or reader.may_share_rows)(parts).nonzero()
        if not is_kept[shared].all():
            is_kept[shared] = self._may_pass_together(reader, parts[shared], may_hold[:, shared], is_unknown[:, shared])
        is_kept[len(parts) - len(in_memory) :] = True
        kept: Positions = parts[is_kept]
        return kept

    def _judge(self, file: FileSource, parts: Positions) -> _Verdicts:
        bounds = {key: file.bounds(parts, key) for key in self._compared}
        may_hold, is_unknown = np.zeros((2, len(self._terms), len(parts)), np.bool_)
        for term, tests in enumerate(self._terms):
            for key, test in tests:
                if test.op is None:
                    if not may_hold[term].all():
                        may_hold[term] |= file.has_values(parts, key)
                    continue
                own = bounds[key]
                is_unknown[term] |= own.is_unknown
                if len(own.places):
                    may_hold[term, own.places] |= may_compare(test.op, own.least, own.greatest, key[1], test.constant)
        return _Verdicts(may_hold | is_unknown, is_unknown)

    def _may_pass_together(self, reader: DatabaseReader, parts: Positions, may_hold: Mask, is_unknown: Mask) -> Mask:
        """Tell which of some overlapping row ranges (`parts`) may have a cell of a row that passes the condition.

        Each term of such a row holds for a cell in some part, and that part overlaps all others with a cell of the row.
        So a part is needed only if, for each term, it overlaps a part in which the term may hold. A part that stays
        may lose a neighbour that overwrites some of its rows. But no cell of these rows fulfils one of the terms, so
        they fail with and without the neighbour.

        Late rows often lie in memory, or in parts that are too small for statistics. Such a part can overlap months of
        its device. So its values are tested, if that costs little compared with what it can save.
        """
        rows = parts[:, END] - parts[:, BEGIN]
        untested = np.flatnonzero(is_unknown.any(axis=0))
        if _TESTED_SHARE * rows[untested].sum() <= rows[~may_hold.all(axis=0)].sum():
            untested = untested[np.lexsort((parts[untested, BEGIN], parts[untested, CHUNK], parts[untested, SOURCE]))]
            tested = [self._holds_anywhere(chunk) for chunk in reader.chunks(parts[untested])]
            may_hold[:, untested] = np.concatenate([may_hold[:, :0], *tested], axis=1)
        return reduce(and_, (overlaps_any(parts, parts[of_term]) for of_term in may_hold))

    def _holds_anywhere(self, chunk: Chunk) -> Mask:
        """Return, for each AND-term of the condition and each row range of a chunk, whether a stored cell fulfils it.

        Deleted and replaced cells count, too.
        """
        stored = zip(self.keys, chunk.source.columns(chunk.number, self.keys, keep=True), strict=True)
        low, high = int(chunk.parts[:, BEGIN].min()), int(chunk.parts[:, END].max())
        columns = {key: column.slice(low, high) for key, column in stored if column is not None}
        begins, ends = chunk.parts[:, BEGIN] - low, chunk.parts[:, END] - low
        passing = [_any_holds(tests, columns, high - low).nonzero()[0] for tests in self._terms]
        return np.array([rows.searchsorted(begins) < rows.searchsorted(ends) for rows in passing])


def runs_of(chunk: Chunk, rows: Positions) -> Positions:
    """Split the row ranges (parts) of a chunk into smaller ranges that contain only the ascending `rows`.

    Rows that lie between or after the chunk's ranges are ignored. No row may lie before the first range.
    """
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
    runs: Positions = parts[part_of[firsts]]
    runs[:, BEGIN] = rows[firsts]
    runs[:, END] = rows[lasts] + 1
    runs[:, FIRST] = chunk.source.times(chunk.number, rows[firsts])
    runs[:, LAST] = chunk.source.times(chunk.number, rows[lasts])
    return runs


def _keys_of(test: MeasurementTest) -> list[ColumnKey]:
    """Return the test's measurement with each data type for which the test can hold.

    There are several, because devices may give one measurement different types.
    """
    data_types = DataType if test.op is None else _COMPARABLE_TYPES[type(test.constant)]
    return [(test.measurement, data_type) for data_type in data_types]


def _may_all_hold(terms: Sequence[Sequence[_ColumnTest]], least: Values, greatest: Values) -> Mask:
    """Tell for each range of one column's values whether each AND-term may hold for a value in it."""
    may_hold = np.zeros((len(terms), len(least)), np.bool_)
    for term, tests in enumerate(terms):
        for key, test in tests:
            assert test.op is not None, "the terms only compare"
            may_hold[term] |= may_compare(test.op, least, greatest, key[1], test.constant)
    return np.asarray(may_hold.all(axis=0))


def _any_holds(tests: Sequence[_ColumnTest], columns: Mapping[ColumnKey, Column], row_count: int) -> Mask:
    any_holds = np.zeros(row_count, np.bool_)
    for key, test in tests:
        column = columns.get(key)
        if column is not None:
            holds = True if test.op is None else compare_column(test.op, column, key[1], test.constant)
            any_holds |= holds if column.valid is None else holds & column.valid
    return any_holds
