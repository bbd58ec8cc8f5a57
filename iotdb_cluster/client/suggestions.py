"""Suggests the series that a path without a match may have meant, for `Session`, the prompt and the console."""

from collections.abc import Callable, Sequence
from difflib import get_close_matches

from iotdb_cluster.client.result import Result
from iotdb_cluster.errors import RequestError, StatusError
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.types.paths import WILDCARD, nodes_of, stored_path
from iotdb_cluster.types.patterns import ANY_NODES

MOST_CHECKED = 10
"""The most paths of a statement to look up. Each one costs a query."""
NO_SERIES = "matches no series"


class NameLookup:
    """Looks up the names of series with queries in one dialect.

    Patterns are in stored form, which is how the nodes keep paths, and not as SQL quotes them.
    """

    def __init__(self, query: Callable[[str], Result], dialect: str) -> None:
        self._query = query
        self.rules = RULES[dialect]

    def text(self, pattern: str) -> str:
        """Return a pattern as SQL."""
        return self.rules.pattern_text(pattern)

    def hint(self, prefix: str, suffix: str = "") -> str | None:
        """Say that a path matches no series, with a similar path if there is one. Returns None if the path matches.

        In a query, `prefix` is the path after FROM, and `suffix` is the selected one.
        """
        below = f".{suffix}" if suffix else ""
        if self._count(prefix + below):
            return None
        problem = f"{self.text(prefix + below)} {NO_SERIES}"
        wider = f"{prefix.removesuffix('.*')}.{ANY_NODES}"
        has_all_levels = ANY_NODES in prefix or suffix.startswith(ANY_NODES)
        if not has_all_levels and self._count(wider + below):
            return f"{problem}; try {self.text(wider)}, which includes all levels below."
        similar = self.similar(prefix + below)
        # The series itself is found if it has been created in the meantime.
        if similar is None or similar == prefix + below or not self._count(similar):
            return f"{problem}."
        return f"{problem}; try {self.text(similar)}."

    def hints(self, paths: Sequence[Sequence[str]]) -> list[str]:
        """Return the `hint` for each of the first `MOST_CHECKED` pairs of prefix and suffix that matches no series.

        If a lookup fails, the last hint says so.
        """
        hints: list[str | None] = []
        for prefix, suffix in paths[:MOST_CHECKED]:
            try:
                hints.append(self.hint(prefix, suffix))
            except RequestError as error:
                # The user's own query must not fail for the lack of a suggestion.
                hints.append(f"{self.text(f'{prefix}.{suffix}')} may match no series; looking it up failed: {error}")
                break
        return list(dict.fromkeys(filter(None, hints)))

    def similar(self, pattern: str) -> str | None:
        """Return the pattern with the most similar existing name at each level, up to its first asterisk.

        Returns None if one of these levels has no similar name.
        """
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

    def _count(self, pattern: str) -> int:
        return int(self._column(f"COUNT TIMESERIES {self.text(pattern)}")[0])

    def _children(self, path: str) -> list[str]:
        try:
            return self._column(f"SHOW CHILD PATHS {self.text(path)}")
        except StatusError:
            return []  # The 2020 dialect refuses this for a series.

    def _column(self, statement: str) -> list[str]:
        with self._query(statement) as result:
            return [str(row[0]) for row in result]
