"""The condition of WHERE as a tree, and literals.

A path in a condition begins with `root`, or is relative to each FROM path.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum

from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.times import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.filters import CompareOp

TIME = "time"
"""In a condition, this path means the time of a row. The case matters: `Time` is a measurement."""


class LiteralKind(Enum):
    """How a literal is written. The type of the series decides which value it becomes."""

    INTEGER = "integer"
    DECIMAL = "decimal"
    STRING = "string"
    NAME = "name"


@dataclass(frozen=True, slots=True)
class Literal:
    """A constant as written, with its sign or quotes. The `insert` call takes `text` as a value.

    If a statement has a time as a value, the literal is an INTEGER.
    """

    kind: LiteralKind
    text: str

    @property
    def content(self) -> str:
        """The text without the outer quotes of a STRING; backslashes stay."""
        return self.text[1:-1] if self.kind is LiteralKind.STRING else self.text

    @property
    def constant(self) -> Constant:
        """The same constant as an expression."""
        if self.kind is LiteralKind.NAME and self.text.lower() in ("true", "false"):
            return Constant(self.text.lower() == "true", self.text)
        if self.kind is LiteralKind.INTEGER and len(self.text) < 100:
            return Constant(int(self.text), self.text)
        is_number = self.kind in (LiteralKind.INTEGER, LiteralKind.DECIMAL)
        return Constant(float(self.text) if is_number else self.content, self.text)


@dataclass(frozen=True, slots=True)
class Comparison:
    """`path op literal` compares the value of a series."""

    path: str
    op: CompareOp
    literal: Literal


@dataclass(frozen=True, slots=True)
class TimeComparison:
    """`time op constant`."""

    op: CompareOp
    time: int


@dataclass(frozen=True, slots=True)
class And:
    """True if all terms are true. There are two terms or more, none of them an `And`."""

    terms: tuple["Condition", ...]


@dataclass(frozen=True, slots=True)
class Or:
    """True if any term is true. There are two terms or more, none of them an `Or`."""

    terms: tuple["Condition", ...]


@dataclass(frozen=True, slots=True)
class Not:
    """The opposite of the term. `without_not` defines it for missing values."""

    term: "Condition"


Condition = Comparison | TimeComparison | And | Or | Not


_OPPOSITE = {
    CompareOp.EQ: CompareOp.NEQ,
    CompareOp.NEQ: CompareOp.EQ,
    CompareOp.LT: CompareOp.GTEQ,
    CompareOp.GTEQ: CompareOp.LT,
    CompareOp.GT: CompareOp.LTEQ,
    CompareOp.LTEQ: CompareOp.GT,
}


def all_of(terms: Iterable[Condition]) -> Condition:
    """Join terms by AND; nested `And`s become one."""
    flat = tuple(inner for term in terms for inner in (term.terms if isinstance(term, And) else (term,)))
    return flat[0] if len(flat) == 1 else And(flat)


def any_of(terms: Iterable[Condition]) -> Condition:
    """Join terms by OR; nested `Or`s become one."""
    flat = tuple(inner for term in terms for inner in (term.terms if isinstance(term, Or) else (term,)))
    return flat[0] if len(flat) == 1 else Or(flat)


def without_not(condition: Condition) -> Condition:
    """The same condition with each NOT pushed down to the operators.

    This defines NOT for missing values: a row without a value of `s` fulfils neither `s > 3` nor `not(s > 3)`
    (interface page "SQL", "WHERE").
    """
    return _push_down_not(condition, negated=False)


def time_span(condition: Condition) -> tuple[int, int] | None:
    """The first and the last time that fulfil a condition. None if it is not one range of times.

    If no time fulfils it, the first one is greater than the last.
    """
    condition = without_not(condition)
    terms = condition.terms if isinstance(condition, And) else (condition,)
    first, last = LEAST_TIME, GREATEST_TIME
    for term in terms:
        match term:
            case TimeComparison(CompareOp.EQ, time):
                first, last = max(first, time), min(last, time)
            case TimeComparison(CompareOp.GT, time):
                first = max(first, time + 1)
            case TimeComparison(CompareOp.GTEQ, time):
                first = max(first, time)
            case TimeComparison(CompareOp.LT, time):
                last = min(last, time - 1)
            case TimeComparison(CompareOp.LTEQ, time):
                last = min(last, time)
            case _:
                return None
    return first, last


def _push_down_not(condition: Condition, *, negated: bool) -> Condition:
    match condition:
        case Not(term):
            return _push_down_not(term, negated=not negated)
        case And(terms):
            pushed = [_push_down_not(term, negated=negated) for term in terms]
            return any_of(pushed) if negated else all_of(pushed)
        case Or(terms):
            pushed = [_push_down_not(term, negated=negated) for term in terms]
            return all_of(pushed) if negated else any_of(pushed)
        case Comparison(path, op, literal):
            return Comparison(path, _OPPOSITE[op], literal) if negated else condition
        case TimeComparison(op, time):
            return TimeComparison(_OPPOSITE[op], time) if negated else condition
