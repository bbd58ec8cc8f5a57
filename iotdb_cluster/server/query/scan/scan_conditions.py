"""Translates a condition to the form in which a scan of devices tests it."""

from collections.abc import Iterator, Sequence
from itertools import chain, product
from math import prod
from typing import NamedTuple

from iotdb_cluster.columns.filters import time_bounds
from iotdb_cluster.server.query.predicates import AllOf, Never, Predicate, TimeTest, ValueTest, tested_positions
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.types.devices import SCAN_MAX_TESTS, Condition, MeasurementTest
from iotdb_cluster.types.filters import Compare, CompareOp
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, intersection, spans_without, union

_MOST_TERMS = 16
"""The maximum number of terms that multiplying out an OR of ANDs may give."""


class ScanCondition(NamedTuple):
    """A condition in the form that a scan tests. It is true at least wherever the original condition is."""

    spans: tuple[Span, ...]
    """The ascending time ranges in which rows can pass."""
    values: Condition
    is_whole: bool
    """False if a part had no translation, so that the rows must be tested again."""

    @property
    def bounds(self) -> Span:
        """Return the first and the last timestamp of all time ranges in `spans`.

        If there is none, the first is greater.
        """
        return (self.spans[0][0], self.spans[-1][1]) if self.spans else (GREATEST_TIME, LEAST_TIME)

    @property
    def test_count(self) -> int:
        return _count_of(self.values)

    def together_with(self, other: ScanCondition) -> ScanCondition:
        """Return the condition that is true where both are."""
        spans = tuple(intersection(self.spans, other.spans))
        return ScanCondition(spans, self.values + other.values, self.is_whole and other.is_whole)


def scan_condition(predicate: Predicate | None, series: Sequence[KnownSeries]) -> ScanCondition:
    """Translate a predicate on `series` to a `ScanCondition`.

    A scan tests each device by itself, so the tested series must belong to the device that is read.
    """
    times: list[list[Span]] = []
    values: Condition = ()
    is_whole = True
    for term in conjuncts(predicate):
        if not tested_positions(term):
            times.append(_spans_of(term))
        elif (tests := _on_values(term, series)) is not None and _count_of(values + tests) <= SCAN_MAX_TESTS:
            values += tests
        else:
            is_whole = False
    return ScanCondition(tuple(intersection(*times)), values, is_whole)


def _count_of(condition: Condition) -> int:
    return sum(max(1, len(tests)) for tests in condition)


def conjuncts(predicate: Predicate | None) -> Iterator[Predicate]:
    """Yield the terms that must all be true."""
    if isinstance(predicate, AllOf):
        yield from chain.from_iterable(map(conjuncts, predicate.terms))
    elif predicate is not None:
        yield predicate


def _spans_of(predicate: Predicate) -> list[Span]:
    """Return the time ranges in which a condition without tests of values is true."""
    match predicate:
        case TimeTest(Compare(CompareOp.NEQ, kind, constant)):
            return spans_without(_spans_of(TimeTest(Compare(CompareOp.EQ, kind, constant))))
        case TimeTest(test):
            first, last = time_bounds(test)
            return [(first, last)] if first <= last else []
        case Never() | ValueTest():
            return []
    of_terms = list(map(_spans_of, predicate.terms))
    if isinstance(predicate, AllOf):
        return intersection(*of_terms)
    return union(chain.from_iterable(of_terms))


def _on_values(predicate: Predicate, series: Sequence[KnownSeries]) -> Condition | None:
    match predicate:
        case TimeTest():
            return None
        case Never():
            return ((),)
        case ValueTest(position, _, test):
            return ((MeasurementTest(split_series(series[position].path)[1], test.op, test.constant.value),),)
    of_terms = [tests for term in predicate.terms if (tests := _on_values(term, series)) is not None]
    if len(of_terms) < len(predicate.terms):
        return None
    if isinstance(predicate, AllOf):
        return tuple(chain.from_iterable(of_terms))
    if prod(map(len, of_terms)) > _MOST_TERMS:
        return None
    return tuple(tuple(chain.from_iterable(choice)) for choice in product(*of_terms))
