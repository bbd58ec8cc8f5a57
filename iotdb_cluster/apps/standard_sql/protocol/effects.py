"""Tells a user interface what a statement would change, without parsing or running it."""

from itertools import islice

from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.apps.standard_sql.protocol.tokens import tokens_of


def may_change_cluster(statement: str) -> bool:
    return _first_words(statement)[:1] in (["create"], ["drop"])


def question_before(statement: str) -> str | None:
    """Return what a user must confirm before a statement runs, or None if it deletes no rows."""
    return "This deletes the table with all its rows." if _first_words(statement) == ["drop", "table"] else None


def _first_words(statement: str) -> list[str]:
    try:
        return [token.value for token in islice(tokens_of(statement), 2)]
    except PgError:
        return []  # The port refuses it.
