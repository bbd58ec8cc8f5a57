"""Conditions over the columns of rows. Columns are given by position, constants have the type of their column.

A condition contains no NOT. So removing values from a row never makes it true. That is
why parts of it can be tested where the points are stored, and the points that fail can be left out.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.columns.filters import FIRST_TIME, LAST_TIME, fulfilled, time_bounds
from iotdb_cluster.columns.frames import Mask, Points
from iotdb_cluster.columns.values import Value
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.types import filters
from iotdb_cluster.types.filters import Compare, CompareOp, Filter, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.schema import DataType

MAX_PUSHED_DEPTH = 60
"""Deeper filters are not pushed down, because other nodes accept a depth of 64."""

VALUE_CLASSES = {
    DataType.BOOLEAN: ValueClass.BOOLEAN,
    DataType.INT32: ValueClass.INTEGER,
    DataType.INT64: ValueClass.LONG,
    DataType.FLOAT: ValueClass.FLOAT,
    DataType.DOUBLE: ValueClass.DOUBLE,
    DataType.TEXT: ValueClass.BINARY,
}
"""The class of constants for each type of values."""


@dataclass(frozen=True, slots=True)
class TimeTest:
    """`time op constant`."""

    test: Compare


@dataclass(frozen=True, slots=True)
class ValueTest:
    """The column at `position` has a value, and it fulfils `test`."""

    position: int
    data_type: DataType
    test: Compare


@dataclass(frozen=True, slots=True)
class Never:
    """Never holds: the device does not have the compared series."""


@dataclass(frozen=True, slots=True)
class AllOf:
    """All terms hold."""

    terms: tuple["Predicate", ...]


@dataclass(frozen=True, slots=True)
class AnyOf:
    """At least one term holds."""

    terms: tuple["Predicate", ...]


Predicate = TimeTest | ValueTest | Never | AllOf | AnyOf


def time_test(op: CompareOp, time: int) -> TimeTest:
    """The test of a comparison with `time`."""
    return TimeTest(Compare(op, FilterKind.TIME, Scalar(ValueClass.LONG, time)))


def value_test(position: int, data_type: DataType, op: CompareOp, value: Value) -> ValueTest:
    """The test of a comparison with the series at a position."""
    return ValueTest(position, data_type, Compare(op, FilterKind.VALUE, Scalar(VALUE_CLASSES[data_type], value)))


def all_of(*terms: Predicate | None) -> Predicate | None:
    """Join conditions with AND. None means no condition."""
    known = [term for term in terms if term is not None]
    return AllOf(tuple(known)) if len(known) > 1 else known[0] if known else None


def holds(condition: Predicate, rows: Rows) -> Mask:
    """True at the rows at which the condition holds."""
    match condition:
        case TimeTest(test):
            # `fulfilled` needs a value type, but a test of the time ignores it.
            return fulfilled(test, Points(rows.times, rows.times), DataType.INT64)
        case ValueTest(position, data_type, test):
            column = rows.columns[position]
            found = fulfilled(test, Points(rows.times, column.values), data_type)
            return found if column.valid is None else found & column.valid
        case Never():
            return np.zeros(len(rows), np.bool_)
        case AllOf(terms):
            found = holds(terms[0], rows)
            for term in terms[1:]:
                found = found & holds(term, rows)
            return found
        case AnyOf(terms):
            found = holds(terms[0], rows)
            for term in terms[1:]:
                found = found | holds(term, rows)
            return found


def tested_positions(condition: Predicate) -> set[int]:
    """The columns whose values are tested."""
    match condition:
        case ValueTest(position):
            return {position}
        case AllOf(terms) | AnyOf(terms):
            return {position for term in terms for position in tested_positions(term)}
    return set()


class PointFilters:
    """Derives from a condition a filter for the points of each column.

    If the condition is true at a row, each of its points passes the filter of its column. So points that fail can be
    skipped while a series is read. No other row becomes true by that.
    """

    def __init__(self, condition: Predicate | None) -> None:
        self._condition = None if condition is None else _by_position(condition)

    def of(self, position: int) -> Filter | None:
        """The filter of the column at `position`. None if every point may be needed."""
        found = None if self._condition is None else _necessary(self._condition, position)
        if found is None or _depth(found) <= MAX_PUSHED_DEPTH:
            return found
        return within(*time_bounds(found))


def filter_of(condition: Predicate | None, position: int) -> Filter | None:
    """The filter of one column. For several columns, `PointFilters` is faster."""
    return PointFilters(condition).of(position)


def is_fully_pushed(condition: Predicate, position: int) -> bool:
    """True if the filter of this column is equal to the whole condition, so that no row needs another test."""
    found = _necessary(_by_position(condition), position)
    return tested_positions(condition) <= {position} and found is not None and _depth(found) <= MAX_PUSHED_DEPTH


def with_positions(condition: Predicate, places: Mapping[int, int]) -> Predicate:
    """The same condition with other positions of the columns."""
    match condition:
        case ValueTest(position, data_type, test):
            return ValueTest(places[position], data_type, test)
        case AllOf(terms):
            return AllOf(tuple([with_positions(term, places) for term in terms]))
        case AnyOf(terms):
            return AnyOf(tuple([with_positions(term, places) for term in terms]))
    return condition


def necessary(condition: Predicate, positions: Collection[int]) -> Predicate | None:
    """The part of a condition that can be tested with the columns at `positions` alone, or None."""
    match condition:
        case ValueTest(at, _, _):
            return condition if at in positions else None
        case AllOf(terms):
            known = [found for term in terms if (found := necessary(term, positions)) is not None]
            return AllOf(tuple(known)) if known else None
        case AnyOf(terms):
            every = [necessary(term, positions) for term in terms]
            return None if None in every else AnyOf(tuple([found for found in every if found is not None]))
    return condition


def time_range(first: int, last: int, condition: Predicate | None = None) -> Predicate:
    """The condition of the times from `first` to `last` at which `condition` holds, too."""
    bounds = (time_test(CompareOp.GTEQ, first), time_test(CompareOp.LTEQ, last))
    return AllOf(bounds if condition is None else (*bounds, condition))


def within(first: int, last: int) -> Filter:
    """The filter of the times from `first` to `last`."""
    return filters.And(
        Compare(CompareOp.GTEQ, FilterKind.TIME, Scalar(ValueClass.LONG, first)),
        Compare(CompareOp.LTEQ, FilterKind.TIME, Scalar(ValueClass.LONG, last)),
    )


def both(left: Filter | None, right: Filter | None) -> Filter | None:
    """Join two filters with AND. None means no filter."""
    if left is None or right is None:
        return left or right
    return filters.And(left, right)


@dataclass(frozen=True, slots=True)
class _Every:
    """An `AllOf` with an index of its tests by position, because the filter of each column is needed."""

    tests: Mapping[int, Sequence[Filter]]
    terms: Sequence["_Node"]


@dataclass(frozen=True, slots=True)
class _Some:
    """An `AnyOf`."""

    terms: Sequence["_Node"]


_Node = Filter | ValueTest | _Every | _Some


def _by_position(condition: Predicate) -> _Node:
    match condition:
        case TimeTest(test):
            return test
        case ValueTest():
            return condition
        case Never():
            return within(LAST_TIME, FIRST_TIME)
        case AnyOf(terms):
            return _Some([_by_position(term) for term in terms])
        case AllOf(terms):
            tests: dict[int, list[Filter]] = {}
            others: list[_Node] = []
            for term in terms:
                if isinstance(term, ValueTest):
                    tests.setdefault(term.position, []).append(term.test)
                else:
                    others.append(_by_position(term))
            return _Every(tests, others)


def _necessary(node: _Node, position: int) -> Filter | None:
    match node:
        case ValueTest(at, _, test):
            return test if at == position else None
        case _Every(tests, terms):
            known = [*tests.get(position, ())]
            known += [found for term in terms if (found := _necessary(term, position)) is not None]
            return _balanced(filters.And, known) if known else None
        case _Some(terms):
            every: list[Filter] = []
            for term in terms:
                found = _necessary(term, position)
                if found is None:
                    return None
                every.append(found)
            return _balanced(filters.Or, every)
    return node


def _balanced(join: type[filters.And] | type[filters.Or], parts: Sequence[Filter]) -> Filter:
    """Join parts in a balanced binary tree. Functions that process filters are recursive, so depth matters."""
    if len(parts) == 1:
        return parts[0]
    middle = len(parts) // 2
    return join(_balanced(join, parts[:middle]), _balanced(join, parts[middle:]))


def _depth(filter: Filter) -> int:
    match filter:
        case filters.And(left, right) | filters.Or(left, right):
            return 1 + max(_depth(left), _depth(right))
        case filters.Not(inner):
            return 1 + _depth(inner)
    return 1
