"""Filters of a single series: conditions on time or value."""

from dataclasses import dataclass
from enum import IntEnum


class FilterKind(IntEnum):
    """What a filter compares: the left side of the comparison."""

    VALUE = 0
    TIME = 1
    GROUP_BY = 2


class CompareOp(IntEnum):
    """Comparisons with their filter ids on the wire."""

    EQ = 1
    GT = 3
    GTEQ = 4
    LT = 5
    LTEQ = 6
    NEQ = 7


class ValueClass(IntEnum):
    """The byte that gives the type of a constant on the wire."""

    LONG = 0
    DOUBLE = 1
    INTEGER = 2
    FLOAT = 3
    BINARY = 4
    BOOLEAN = 5
    STRING = 6


@dataclass(frozen=True, slots=True)
class Scalar:
    """A typed constant. `value` is an int, a float or a bool, or bytes for BINARY and STRING."""

    value_class: ValueClass
    value: int | float | bool | bytes


@dataclass(frozen=True, slots=True)
class Compare:
    op: CompareOp
    kind: FilterKind
    constant: Scalar


@dataclass(frozen=True, slots=True)
class And:
    left: Filter
    right: Filter


@dataclass(frozen=True, slots=True)
class Or:
    left: Filter
    right: Filter


@dataclass(frozen=True, slots=True)
class Not:
    inner: Filter


@dataclass(frozen=True, slots=True)
class GroupByWindows:
    """A filter that accepts the times in `[start + k*step, start + k*step + unit)` for any k >= 0, up to `end`."""

    unit: int
    sliding_step: int
    start_time: int
    end_time: int


Filter = Compare | And | Or | Not | GroupByWindows
