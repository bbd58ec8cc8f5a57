"""Splits a text into statements, and tells whether a statement is complete."""

from collections.abc import Iterator
from datetime import UTC
from time import time_ns

from iotdb_cluster.errors import RequestError, SqlError
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES, Rules
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.types.dialect import SqlDialect
from iotdb_cluster.types.precision import Precision

COMMAND = "\\"
"""The first character of a command to the prompt itself."""


def first_of(text: str, rules: Rules, start: int = 0) -> tuple[str, int]:
    """Return the first statement or command from `start` on, and the position of its end. It is empty if there is none.

    A statement ends at `;` outside of quotes and comments, a command with its line. Comments before it are left out.
    """
    first = last = None
    for kind, begin, end in pieces(text, rules, start):
        if first is None and text.startswith(COMMAND, begin):
            line = text[begin:].partition("\n")[0]
            return line.strip().rstrip(";").rstrip(), begin + len(line)
        if kind == "end" or (kind == "semicolon" and first is not None):
            return "" if first is None else text[first:last], end
        # An unclosed comment stays, so that the node refuses it.
        if kind not in ("comment", "semicolon") or (text.startswith("/*", begin) and not text.endswith("*/", 0, end)):
            first, last = begin if first is None else first, end
    raise AssertionError("the last piece is the end")


def statements_in(text: str, dialect: SqlDialect) -> Iterator[str]:
    """Yield the statements and backslash commands of a text, as `first_of` finds them."""
    position = 0
    while True:
        statement, position = first_of(text, RULES[dialect], position)
        if not statement:
            return
        yield statement


def is_complete(text: str, rules: Rules) -> bool:
    """True if Enter should run the text: a command, a complete statement, or one with an error before its end.

    The result is also True for a text that has no statement, or ends with `;`.
    """
    text = text.strip()
    if not first_of(text, rules)[0] or text.endswith(";") or text.startswith(COMMAND):
        return True
    try:
        parse(text, rules, zone=UTC, now=time_ns() // 1_000, precision=Precision.US)
    except RequestError as error:
        # An error at the very end means that the statement is not finished.
        return not isinstance(error, SqlError) or error.token != ""
    return True
