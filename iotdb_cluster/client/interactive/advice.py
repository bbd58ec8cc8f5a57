"""Advice for people who type statements: the node's warnings, and why a statement found nothing.

The same path matches other series in the two dialects, so the SQL prompt and the web console share this advice.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from iotdb_cluster.client.interactive.schema_lookup import SchemaLookup, parsed
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.suggestions import MOST_CHECKED
from iotdb_cluster.errors import StatusError
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import WILDCARD


def notes_for(session: InternalSession, text: str, *, found_nothing: bool, columns: int | None = None) -> list[str]:
    """Return the node's warnings about the statement that has just succeeded, and the hints that add to them."""
    warning = session.warning or ""  # The queries of the hints replace it.
    hints = hints_for(session, text, found_nothing=found_nothing, columns=columns)
    return [*warning.splitlines(), *[hint for hint in hints if hint.removesuffix(".") not in warning]]


def hints_for(session: InternalSession, text: str, *, found_nothing: bool, columns: int | None = None) -> list[str]:
    """Return hints about a statement that has run or failed, such as a similar name for a path without a match.

    `found_nothing` is True if it gave no rows or failed. `columns` is the number of columns of its result.
    """
    schema = SchemaLookup(session)
    statement = parsed(text, schema.rules, session)
    if statement is None:
        others = [name for name, rules in RULES.items() if found_nothing and parsed(text, rules, session)]
        return [f"This statement is valid in the dialect '{name}'." for name in others]
    hints: list[str] = []
    has_times = isinstance(statement, Query | sql.DeleteData | sql.InsertRows)
    # If no dialect was chosen, the node warns of this.
    if has_times and session.has_chosen_dialect and not schema.rules.calendar_months:
        durations = [text[start:end].lower() for kind, start, end in pieces(text, schema.rules) if kind == "duration"]
        if any("mo" in each or "y" in each for each in durations):
            hints.append("In the dialect '2020', 1mo is 30 days and 1y is 365. 'current' follows the calendar.")
    lacks_columns = isinstance(statement, Query) and not statement.last and 0 < (columns or 0) < len(statement.items)
    if found_nothing or lacks_columns or isinstance(statement, sql.DeleteData):
        # A node that has refused the statement may refuse these queries, too. The user has its error already.
        with suppress(StatusError):
            hints += [hint for each in islice(_paths(statement), MOST_CHECKED) if (hint := schema.hint(*each))]
    return list(dict.fromkeys(hints))


class _NamedPath(NamedTuple):
    """A pattern of a statement. In a query, `prefix` is the path after FROM."""

    prefix: str
    suffix: str = ""


def _paths(statement: sql.Statement) -> Iterator[_NamedPath]:
    match statement:
        case Query(items, prefixes):
            suffixes = paths_in(*[item.expression for item in items])
            yield from (_NamedPath(prefix, suffix) for suffix in suffixes for prefix in prefixes)
        case sql.Show(sql.ShowTarget.DEVICES, patterns):
            yield from (_NamedPath(pattern, WILDCARD) for pattern in patterns)
        case sql.DeleteData(patterns) | sql.DeleteTimeseries(patterns) | sql.Show(sql.ShowTarget.TIMESERIES, patterns):
            yield from map(_NamedPath, patterns)
