"""Expressions as data: their text, their value in a row, and how they are drawn."""

import math
import operator
import random
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from tests.random_sql.cluster import text_of
from tests.random_sql.database import Value
from tests.random_sql.oracle import NUMBERS, as_float32, rank

Row = Mapping[str, Value]
"""The values of one device at one time, by measurement, and the `time`."""

OPERATORS = {
    "=": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
}  # fmt: skip
ARITHMETIC = {"+": operator.add, "-": operator.sub, "*": operator.mul}
OF_STRINGS = {"upper": str.upper, "lower": str.lower, "length": len}
PATTERNS = ("a%", "%b", "_", "%", "z_", "B")
CONSTANTS: Mapping[str, tuple[Value, ...]] = {
    "BOOLEAN": (True, False),
    "INT32": (-(2**31), *range(-4, 5)),
    "INT64": (2**53, 2**53 + 1, 2**53 + 2, 2**63 - 1, *range(-2, 3)),
    "FLOAT": (0.1, 0.1, 1e30, math.nan, -2.25, 0.0, 3.5),
    "DOUBLE": (0.1, math.nan, -2.25, 0.0, 3.5),
    "TEXT": ("", "a", "b", "B", "é", "zz"),
}


@dataclass(frozen=True)
class Term:
    """An operator with its arguments. Other than that, `name` is a measurement or the time, and `value` a constant.

    A constant has its text and its value, which differ beside a FLOAT.
    """

    op: str
    arguments: tuple[Any, ...]

    def __str__(self) -> str:
        first, *others = self.arguments
        match self.op:
            case "name" | "value":
                return str(first)
            case "NOT":
                return f"NOT ({first})"
            case "IS NULL":
                return f"({first} IS NULL)"
            case "IN":
                return f"({first} IN ({', '.join(map(str, others))}))"
            case "BETWEEN":
                return f"({first} BETWEEN {others[0]} AND {others[1]})"
            case "CASE":
                return f"(CASE WHEN {first} THEN {others[0]} ELSE {others[1]} END)"
            case function if function in OF_STRINGS:
                return f"{function}({first})"
        return f"({first} {self.op} {others[0]})"

    @property
    def names(self) -> set[str]:
        """The measurements in it."""
        return set(self.names_in_order)

    @property
    def names_in_order(self) -> list[str]:
        if self.op in ("name", "value"):
            return [self.arguments[0]] if self.op == "name" and self.arguments[0] != "time" else []
        return [name for each in self.arguments for name in each.names_in_order]

    def value(self, row: Row, dialect: str) -> Any:
        """None is null."""
        if self.op in ("name", "value"):
            return row.get(self.arguments[0]) if self.op == "name" else self.arguments[1]
        first, *others = values = [each.value(row, dialect) for each in self.arguments]
        if self.op == "IS NULL":
            return first is None
        if self.op == "CASE":
            return others[0] if first else others[1]
        if self.op in ("AND", "OR"):
            decisive = self.op == "OR"
            return decisive if decisive in values else None if None in values else not decisive
        if None in values:
            return None
        match self.op:
            case "NOT":
                return not first
            case "LIKE":
                return re.fullmatch(others[0].replace("%", ".*").replace("_", "."), first) is not None
            case function if function in OF_STRINGS:
                return OF_STRINGS[function](first)
            case "IN":
                return any(_compares("=", first, each, dialect) for each in others)
            case "BETWEEN":
                return _compares(">=", first, others[0], dialect) and _compares("<=", first, others[1], dialect)
        return ARITHMETIC[self.op](*values) if self.op in ARITHMETIC else _compares(self.op, first, others[0], dialect)


def _compares(op: str, left: Value, right: Value, dialect: str) -> bool:
    return bool(OPERATORS[op](rank(left), rank(right)) if dialect == "2020" else OPERATORS[op](left, right))


def name(measurement: str) -> Term:
    return Term("name", (measurement,))


def constant(value: Value, data_type: str = "") -> Term:
    return Term("value", (text_of(value), as_float32(float(value)) if data_type == "FLOAT" else value))


class Terms:
    """Draws expressions over measurements of known types. `times` are worth comparing with."""

    def __init__(self, draw: random.Random, types: Mapping[str, str], times: list[int]) -> None:
        self._draw = draw
        self._types = types
        self._times = times
        self.numbers = [each for each, data_type in types.items() if data_type in NUMBERS]
        self.strings = [each for each, data_type in types.items() if data_type == "TEXT"]

    def string(self) -> Term:
        """A measurement of strings, or an expression that gives strings."""
        draw = self._draw
        first, kind = name(draw.choice(self.strings)), draw.random()
        if kind < 0.3:
            return Term(draw.choice(("upper", "lower")), (first,))
        return Term("CASE", (self.condition(0), first, constant("other"))) if kind < 0.5 else first

    def number(self) -> Term:
        """A measurement of numbers, or arithmetic."""
        draw = self._draw
        first = name(draw.choice(self.numbers))
        if draw.random() < 0.5:
            return first
        if draw.random() < 0.2:
            return Term("CASE", (Term(">", (name(draw.choice(self.numbers)), constant(0))), first, constant(0.5)))
        other = name(draw.choice(self.numbers)) if draw.random() < 0.3 else constant(draw.choice((0, 2, -3, 0.5)))
        return Term(draw.choice("+-" if other.names else "+-*"), (first, other))

    def condition(self, depth: int = 3) -> Term:
        draw = self._draw
        kind, op = draw.random() if depth else draw.uniform(0.5, 1), draw.choice(list(OPERATORS))
        if kind < 0.15:
            return Term("NOT", (self.condition(depth - 1),))
        if kind < 0.5:
            return Term(draw.choice(("AND", "OR")), (self.condition(depth - 1), self.condition(depth - 1)))
        if kind < 0.58:
            return Term(op, (name("time"), constant(draw.choice(self._times))))
        if kind < 0.66 and self.numbers and (number := self.number()).op != "name":
            return Term(op, (number, constant(draw.choice(CONSTANTS["DOUBLE"]))))
        if self.strings and draw.random() < 0.2:
            return self._of_string(op)
        measurement, data_type = draw.choice(list(self._types.items()))
        if kind < 0.72:
            return Term("IS NULL", (name(measurement),))
        one, other = (constant(draw.choice(CONSTANTS[data_type]), data_type) for _ in range(2))
        if kind < 0.82:
            return Term(draw.choice(("IN", "BETWEEN")), (name(measurement), one, other))
        return Term(op, (name(measurement), one))

    def _of_string(self, op: str) -> Term:
        draw = self._draw
        subject = name(draw.choice(self.strings))
        like = Term("LIKE", (subject, constant(draw.choice(PATTERNS))))
        by_length = Term(op, (Term("length", (subject,)), constant(draw.randint(0, 3))))
        by_case = Term(op, (Term("lower", (subject,)), constant(draw.choice(CONSTANTS["TEXT"]))))
        return draw.choice((like, by_length, by_case))
