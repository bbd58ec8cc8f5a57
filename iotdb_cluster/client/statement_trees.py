"""Answers the client's questions about a statement by parsing it.

The parser takes a while to import and most programs never need it, so other modules import this one on demand.
"""

import re
from datetime import UTC, tzinfo
from functools import lru_cache
from operator import attrgetter
from typing import NamedTuple

from iotdb_cluster.client.encoding.literals import with_parameters
from iotdb_cluster.collisions.sent_values import RowWrite
from iotdb_cluster.errors import RequestError
from iotdb_cluster.sql.expressions import END_OF_GROUP, Call, Expression, Time
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.sql.statements import AFTER_NOW, AT_NOW, InsertRows, Statement
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.precision import Precision

_LABEL_OF_TIMES = re.compile(r"(?:min|max)_by\(time,.*\)|__endTime", re.IGNORECASE | re.DOTALL)


class InsertedRow(NamedTuple):
    """Where one row of an INSERT takes its time and its values from. The numbers are positions of parameters."""

    device: str
    time: int
    values: dict[str, int]
    """The position of each value's parameter, by measurement. Values that are not parameters are left out."""


def labels_of_times(statement: str, dialect: str, labels: tuple[str, ...]) -> set[str]:
    """Return the labels of the columns that hold times, apart from plain `min_time(...)` and `max_time(...)`."""
    query = _parsed(statement, dialect)
    items = query.items if isinstance(query, Query) else ()
    aliases = {item.alias for item in items if item.alias is not None and _gives_times(item.expression)}
    return {label for label in labels if {label, label.strip("`")} & aliases or _LABEL_OF_TIMES.fullmatch(label)}


@lru_cache(64)
def inserted_rows(statement: str, dialect: str, parameter_count: int) -> list[InsertedRow]:
    """Return those rows of an INSERT whose time is a `?` parameter, with the positions of their parameters.

    Other statements have none.
    """
    # The parser knows no question marks. They are where a statement with zeros differs from one with their numbers.
    blank, numbered = (
        _parsed(with_parameters(statement, numbers, RULES[dialect]), dialect)
        for numbers in ([0] * parameter_count, range(1, parameter_count + 1))
    )
    if not (isinstance(blank, InsertRows) and isinstance(numbered, InsertRows)):
        return []
    rows = []
    for row, (zero, number) in enumerate(zip(blank.times, numbered.times, strict=True)):
        if zero == 0 < number <= parameter_count:
            cells = zip(numbered.measurements, blank.rows[row], numbered.rows[row], strict=True)
            values = {name: int(cell.text.lstrip("+-")) - 1 for name, other, cell in cells if cell != other}
            rows.append(InsertedRow(numbered.device, number - 1, values))
    return rows


def rows_with_times(statement: str, dialect: str, zone: tzinfo, precision: Precision) -> list[RowWrite]:
    """Return those rows of a valid INSERT whose times do not depend on the node's clock, in the order of time."""
    insert = _parsed(statement, dialect, zone, precision)
    if not isinstance(insert, InsertRows):
        return []
    rows = []
    for time, rest_ns, constants in zip(insert.times, insert.rests_ns, insert.rows, strict=False):
        cells = zip(insert.measurements, constants, strict=True)
        values = {name: constant.value for name, constant in cells if constant.value is not None}
        if rest_ns not in (AT_NOW, AFTER_NOW):
            rows.append(RowWrite(insert.device, time, rest_ns, list(values), list(values.values())))
    return sorted(rows, key=attrgetter("newest"))


def _gives_times(expression: Expression) -> bool:
    match expression:
        case Call("min_time" | "max_time") | Call("min_by" | "max_by", (Time(), _)) | Time():
            return True
    return expression == END_OF_GROUP


def _parsed(statement: str, dialect: str, zone: tzinfo = UTC, precision: Precision = Precision.MS) -> Statement | None:
    """Parse a statement, with 0 for `now()`. None if the parser refuses it."""
    try:
        return parse(statement, RULES[dialect], zone=zone, now=0, precision=precision)
    except RequestError:
        return None
