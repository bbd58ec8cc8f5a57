"""Splits a text into statements, and tells what can be known about a statement without running it."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC
from time import time_ns

from iotdb_cluster.client.base_session import first_words
from iotdb_cluster.errors import RequestError, SqlError
from iotdb_cluster.sql.account_statements import AlterUser, CreateUser
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES, Rules
from iotdb_cluster.sql.statements import SetConsistencyLevel, SetTimeZone, Statement
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.dialect import SqlDialect
from iotdb_cluster.types.precision import Precision

COMMAND = "\\"
"""The first character of a command to the prompt itself."""

_ACCOUNT_WORD = re.compile(r"\b(?:USER|PASSWORD)\b", re.IGNORECASE)
_ACCOUNT_PHRASE = re.compile(r"""\b(?:(?:CREATE|ALTER)\s+USER\b|SET\s+PASSWORD\b|PASSWORD\s*['"])""", re.IGNORECASE)
_DATA_STATEMENT = re.compile(r"(?:SELECT|WITH|INSERT)\b", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Traits:
    """What a statement does, as far as a user interface must know that."""

    only_reads: bool = False
    """True if the statement may run without the user's consent, or a second time."""
    changes_session: bool = False
    new_password: str | None = field(default=None, repr=False)
    """The password with which the user must log in once the statement has succeeded."""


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
        _parse(text, rules)
    except RequestError as error:
        # An error at the very end means that the statement is not finished.
        return not isinstance(error, SqlError) or error.token != ""
    return True


def traits_of(text: str, dialect: SqlDialect, user: str) -> Traits:
    """Return the traits of a statement that this user runs. One that does not parse has none."""
    try:
        # An INSERT may take long to parse, and has none of the traits.
        statement = None if first_words(text)[0] == "INSERT" else _parse(text, RULES[dialect])
    except RequestError:
        return Traits()
    writes_result = isinstance(statement, Query) and bool(statement.into)
    return Traits(
        only_reads=statement is not None and statement.is_query and not writes_result,
        changes_session=isinstance(statement, SetConsistencyLevel | SetTimeZone),
        new_password=statement.password if isinstance(statement, AlterUser) and statement.user == user else None,
    )


def may_have_password(text: str, dialect: SqlDialect = SqlDialect.CURRENT) -> bool:
    """Tell whether a script may contain a password, so that it must stay out of histories.

    The parser decides for each valid statement, so a series may be called `user`. Comments, and statements with a
    typing error, are judged by their words.
    """
    if not _ACCOUNT_WORD.search(text):
        return False
    rules = RULES[dialect]
    if any(_looks_like_password(text[begin:end]) for kind, begin, end in pieces(text, rules) if kind == "comment"):
        return True
    for statement in statements_in(text, dialect):
        try:
            if isinstance(_parse(statement, rules), CreateUser | AlterUser):
                return True
        except RequestError:
            if _looks_like_password(statement):
                return True
    return False


def _looks_like_password(text: str) -> bool:
    word = None if _DATA_STATEMENT.match(text) else _ACCOUNT_WORD.search(text)
    is_followed_by_string = word is not None and any(quote in text[word.end() :] for quote in "'\"")
    return is_followed_by_string or _ACCOUNT_PHRASE.search(text) is not None


def _parse(text: str, rules: Rules) -> Statement:
    """Parse a statement whose times do not matter."""
    return parse(text, rules, zone=UTC, now=time_ns() // 1_000, precision=Precision.US)
