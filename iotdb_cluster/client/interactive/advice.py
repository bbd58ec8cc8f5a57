"""Advice for people who type statements at the prompt or in the console: warnings, and why nothing was found.

The node itself explains the paths of a SELECT. A SHOW without a match is no mistake in a program, so only people get a
hint about it.
"""

from collections.abc import Sequence
from contextlib import suppress

from iotdb_cluster.client.interactive.schema_lookup import SchemaLookup, parsed
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError, StatusError
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, is_wildcard

MOST_CHECKED = 10
"""The most paths of a statement to look up. Each one costs a query."""


def notes_for(session: InternalSession, text: str, *, found_nothing: bool) -> list[str]:
    """Return the node's warnings about the statement that has just succeeded, and hints if it has given no rows."""
    warnings = (session.warning or "").splitlines()  # The queries of the hints replace it.
    return warnings + (_hints_for(session, text) if found_nothing else [])


def message_with_hints(session: InternalSession, text: str, error: RequestError) -> str:
    """Return the message of a statement's error, with a line for each hint that adds to it."""
    return "\n".join([error.message, *(hint for hint in _hints_for(session, text) if hint not in error.message)])


def _hints_for(session: InternalSession, text: str) -> list[str]:
    schema = SchemaLookup(session)
    statement = parsed(text, schema.rules, session)
    patterns = _patterns_of(statement)[:MOST_CHECKED]
    # A node that has refused the statement may refuse these queries, too. The user has its error already.
    with suppress(StatusError):
        if not isinstance(statement, sql.Show):
            patterns = [pattern for pattern in patterns if not _may_lead_to_other_device(schema, pattern)]
        return list(dict.fromkeys(filter(None, map(schema.hint, patterns))))
    return []


def _may_lead_to_other_device(schema: SchemaLookup, pattern: str) -> bool:
    """Tell whether the hint for a pattern could name the series of another device, which a DELETE must not get."""
    parent, name = split_series(pattern)
    if not parent or not schema.count([parent + BELOW]):
        return True
    return not is_wildcard(name) and bool(schema.count([series_path(parent + BELOW, name)]))


def _patterns_of(statement: sql.Statement | None) -> Sequence[str]:
    match statement:
        case sql.Show(sql.ShowTarget.DEVICES, patterns):
            return [series_path(pattern, WILDCARD) for pattern in patterns]
        case sql.DeleteData(patterns) | sql.DeleteTimeseries(patterns) | sql.Show(sql.ShowTarget.TIMESERIES, patterns):
            return patterns
        case sql.DeleteByValue(points):
            return points.patterns
    return ()
