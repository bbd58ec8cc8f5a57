"""Conditions over the columns of rows. Columns are given by position, constants have the type of their column.

A condition contains no NOT. So removing values from a row never makes it true. That is
why parts of it can be tested where the points are stored, and the points that fail can be left out.
"""

from collections.abc import Mapping, Sequence
from functools import reduce
from operator import and_, or_

import numpy as np

from iotdb_cluster.columns.filters import fulfilled
from iotdb_cluster.columns.frames import Mask, Points
from iotdb_cluster.columns.values import Value
from iotdb_cluster.protocol.payloads.scalars import VALUE_CLASSES
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType


@value
class TimeTest:
    """A comparison of the row's timestamp with a constant: `time op constant`."""

    test: Compare


@value
class ValueTest:
    """A test that the column at `position` has a value, and that this value passes `test`."""

    position: int
    data_type: DataType
    test: Compare


@value
class Never:
    """A condition that is never true, for example because the device does not have the compared series."""


@value
class AllOf:
    """A conjunction (AND): true if all terms are true."""

    terms: tuple[Predicate, ...]


@value
class AnyOf:
    """A disjunction (OR): true if at least one term is true."""

    terms: tuple[Predicate, ...]


Predicate = TimeTest | ValueTest | Never | AllOf | AnyOf


def time_test(op: CompareOp, time: int) -> TimeTest:
    """Build the test that compares a row's timestamp with `time`."""
    return TimeTest(Compare(op, FilterKind.TIME, Scalar(ValueClass.LONG, time)))


def value_test(position: int, data_type: DataType, op: CompareOp, constant: Value) -> ValueTest:
    """Build the test that compares the column at `position` with a constant."""
    return ValueTest(position, data_type, Compare(op, FilterKind.VALUE, Scalar(VALUE_CLASSES[data_type], constant)))


def all_of(*terms: Predicate | None) -> Predicate | None:
    """Join conditions with AND. None means no condition."""
    known = [term for term in terms if term is not None]
    return AllOf(tuple(known)) if len(known) > 1 else known[0] if known else None


def holds(condition: Predicate, rows: Rows) -> Mask:
    """Return a mask of the rows for which the condition is true."""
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
        case AllOf(terms) | AnyOf(terms):
            return reduce(and_ if isinstance(condition, AllOf) else or_, (holds(term, rows) for term in terms))


def tested_positions(condition: Predicate | None) -> set[int]:
    """Return the positions of the columns whose values the condition tests."""
    match condition:
        case ValueTest(position):
            return {position}
        case AllOf(terms) | AnyOf(terms):
            return {position for term in terms for position in tested_positions(term)}
    return set()


def with_positions(condition: Predicate | None, positions: Sequence[int]) -> Predicate | None:
    """Return the part of a condition that needs only the columns at `positions`.

    The result is renumbered for rows that have just these columns, in this order.
    """
    return condition and _renumbered(condition, {position: place for place, position in enumerate(positions)})


def _renumbered(condition: Predicate, places: Mapping[int, int]) -> Predicate | None:
    match condition:
        case ValueTest(position, data_type, test):
            return ValueTest(places[position], data_type, test) if position in places else None
        case AllOf(terms) | AnyOf(terms):
            known = tuple([found for term in terms if (found := _renumbered(term, places)) is not None])
            is_necessary = len(known) == len(terms) or (known and isinstance(condition, AllOf))
            return type(condition)(known) if is_necessary else None
    return condition


def time_range(first: int, last: int, condition: Predicate | None = None) -> Predicate:
    """Build a condition that is true from `first` to `last` inclusive, wherever `condition` is also true."""
    bounds = (time_test(CompareOp.GTEQ, first), time_test(CompareOp.LTEQ, last))
    return AllOf(bounds if condition is None else (*bounds, condition))
