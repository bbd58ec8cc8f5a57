"""Advice for people who type statements: what a statement would delete, and why it found nothing.

The same path matches other series in the two dialects, so the prompt and the console both ask here.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC
from difflib import get_close_matches
from itertools import islice
from time import time_ns
from typing import NamedTuple

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, StatusError
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES, Rules
from iotdb_cluster.sql.times import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import ROOT, WILDCARD, nodes_of, stored_path
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.wording import counted

_MOST_CHECKED = 10
"""The most paths of a statement to look up. Each one costs a query."""


@dataclass(frozen=True, slots=True)
class Confirmation:
    """What a statement would delete."""

    series: int
    message: str


def confirmation_for(session: Session, text: str) -> Confirmation | None:
    """What to tell the user before a statement runs. None if it deletes nothing, or does not parse.

    Raises `RequestError` if the series cannot be counted.
    """
    schema = _Schema(session)
    match _parsed(text, schema.rules, session):
        case sql.DeleteData(patterns, first, last):
            points = "all points" if (first, last) == (LEAST_TIME, GREATEST_TIME) else "the points at these times"
            series, message = schema.count(patterns), f"This deletes {points} of {{:,}} series."
        case sql.DeleteTimeseries(patterns):
            series, message = schema.count(patterns), "This deletes {:,} series, including all points."
        case sql.DropDatabases(patterns):
            databases = schema.databases(patterns)
            series = sum(schema.count([schema.below(each)]) for each in databases)
            message = f"This deletes {counted(len(databases), 'database')} with {{:,}} series, including all points."
        case sql.SetTtl(path, ttl_ms) if ttl_ms != FOR_EVER:
            is_device = not path.endswith(BELOW) and not schema.databases([path])
            series = schema.count([f"{path}.{WILDCARD}" if is_device else schema.below(path.removesuffix(BELOW))])
            message = "This deletes the older points of {:,} series."
        case _:
            return None
    return Confirmation(series, message.format(series))


def hints_for(session: Session, text: str, *, found_nothing: bool, columns: int | None = None) -> list[str]:
    """Notes on a statement that has run or failed.

    `found_nothing` is True if it gave no rows or failed. `columns` is the number of columns of its result.
    """
    schema = _Schema(session)
    statement = _parsed(text, schema.rules, session)
    if statement is None:
        others = [name for name, rules in RULES.items() if found_nothing and _parsed(text, rules, session)]
        return [f"This statement is valid in the dialect '{name}'." for name in others]
    hints: list[str] = []
    if isinstance(statement, Query | sql.DeleteData | sql.InsertRows) and not schema.rules.calendar_months:
        durations = [text[start:end].lower() for kind, start, end in pieces(text, schema.rules) if kind == "duration"]
        if any("mo" in each or "y" in each for each in durations):
            hints.append("In the dialect '2020', 1mo is 30 days and 1y is 365. 'current' follows the calendar.")
    lacks_columns = isinstance(statement, Query) and not statement.last and 0 < (columns or 0) < len(statement.items)
    if found_nothing or lacks_columns or isinstance(statement, sql.DeleteData):
        # A node that has refused the statement may refuse these queries, too. The user has its error already.
        with suppress(StatusError):
            hints += [hint for each in islice(_paths(statement), _MOST_CHECKED) if (hint := _hint(schema, each))]
    return list(dict.fromkeys(hints))


def _parsed(text: str, rules: Rules, session: Session) -> sql.Statement | None:
    precision = session.precision
    try:
        return parse(text, rules, zone=UTC, now=precision.from_ns(time_ns()), precision=precision)
    except RequestError:
        return None


class _NamedPath(NamedTuple):
    """A pattern of a statement. In a query, `prefix` is the path after FROM."""

    prefix: str
    suffix: str = ""

    @property
    def pattern(self) -> str:
        return f"{self.prefix}.{self.suffix}" if self.suffix else self.prefix


def _paths(statement: sql.Statement) -> Iterator[_NamedPath]:
    match statement:
        case Query(items, prefixes):
            suffixes = paths_in(*[item.expression for item in items])
            yield from (_NamedPath(prefix, suffix) for suffix in suffixes for prefix in prefixes)
        case sql.Show(sql.ShowTarget.DEVICES, patterns):
            yield from (_NamedPath(pattern, WILDCARD) for pattern in patterns)
        case sql.DeleteData(patterns) | sql.DeleteTimeseries(patterns) | sql.Show(sql.ShowTarget.TIMESERIES, patterns):
            yield from map(_NamedPath, patterns)


def _hint(schema: "_Schema", path: _NamedPath) -> str | None:
    if schema.count([path.pattern]):
        return None
    problem = f"{schema.text(path.pattern)} matches no series"
    wider = _NamedPath(f"{path.prefix.removesuffix('.*')}.{ANY_NODES}", path.suffix)
    if ANY_NODES not in path.prefix and schema.count([wider.pattern]):
        return f"{problem}; try {schema.text(wider.prefix)}, which includes all levels below."
    similar = schema.similar(path.pattern)
    return f"{problem}; try {schema.text(similar)}." if similar and schema.count([similar]) else f"{problem}."


class _Schema:
    """Asks about databases and series in the dialect of a session. Patterns have the stored form."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.rules = RULES[session.dialect]

    def text(self, pattern: str) -> str:
        """A pattern as SQL."""
        is_wild = [WILDCARD in node and node[0] != "`" for node in nodes_of(pattern)]
        nodes = [node if wild else self._node_text(node) for node, wild in zip(nodes_of(pattern), is_wild, strict=True)]
        return ".".join(nodes)

    def _node_text(self, node: str) -> str:
        return self.rules.path_text(f"{ROOT}.{node}").removeprefix(f"{ROOT}.")

    def below(self, path: str) -> str:
        """The pattern for all series below a path."""
        return path if self.rules.matches_below else f"{path}.{ANY_NODES}"

    def count(self, patterns: Sequence[str]) -> int:
        """The number of series that at least one of the patterns matches."""
        if len(patterns) == 1:
            return int(self._column(f"COUNT TIMESERIES {self.text(patterns[0])}")[0])
        return len({path for each in patterns for path in self._column(f"SHOW TIMESERIES {self.text(each)}")})

    def databases(self, patterns: Sequence[str]) -> list[str]:
        """The databases that the patterns name."""
        wanted = [Pattern.of_statement(pattern) for pattern in patterns]
        known = map(stored_path, self._column("SHOW DATABASES"))
        return [path for path in known if any(each.matches(path) for each in wanted)]

    def similar(self, pattern: str) -> str | None:
        """The pattern with the most similar existing name at each level, up to its first wildcard."""
        found, *nodes = nodes_of(pattern)
        for level, node in enumerate(nodes):
            if WILDCARD in node:
                return ".".join([found, *nodes[level:]])
            children = [nodes_of(stored_path(path))[-1] for path in self._children(found)]
            names = {child.lower(): child for child in children}
            close = [node] if node in children else [names[each] for each in get_close_matches(node.lower(), names, 1)]
            if not close:
                return None
            found = f"{found}.{close[0]}"
        return found

    def _children(self, path: str) -> list[str]:
        try:
            return self._column(f"SHOW CHILD PATHS {self.text(path)}")
        except StatusError:
            return []  # The dialect of 2020 refuses this for a series.

    def _column(self, statement: str) -> list[str]:
        with self._session.query(statement) as result:
            return [str(row[0]) for row in result]
