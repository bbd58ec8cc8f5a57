"""Looks up what the paths of a typed statement mean, for the advice of the prompt and the console."""

from collections.abc import Sequence
from difflib import get_close_matches
from time import time_ns

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, StatusError
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES, Rules
from iotdb_cluster.types.dates.time_zones import normalised, zone_of
from iotdb_cluster.types.paths import ROOT, WILDCARD, name_of, nodes_of, split_series, stored_path
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern, is_wildcard
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import rule_for


def parsed(text: str, rules: Rules, session: Session) -> sql.Statement | None:
    """The statement as the node would read it now. None if it would be refused."""
    precision, zone = session.precision, zone_of(normalised(session.time_zone))
    try:
        return parse(text, rules, zone=zone, now=precision.from_ns(time_ns()), precision=precision)
    except RequestError:
        return None


class SchemaLookup:
    """Asks about databases and series in the dialect of a session. Patterns have the stored form."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.rules = RULES[session.dialect]

    def text(self, pattern: str) -> str:
        """A pattern as SQL."""
        return self.rules.pattern_text(pattern)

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

    def points(self, patterns: Sequence[str], first: int = LEAST_TIME, last: int = GREATEST_TIME) -> dict[str, int]:
        """The number of points from `first` to `last` of each matching series that the user may read."""
        bounds = [f"time >= {first}"] if first > LEAST_TIME else []
        bounds += [f"time <= {last}"] if last < GREATEST_TIME else []
        where = f" WHERE {' AND '.join(bounds)}" if bounds else ""
        found: dict[str, int] = {}
        for pattern in patterns:
            if self.rules.needs_match and not self.count([pattern]):
                continue
            if pattern == ROOT and not self.rules.matches_below:
                continue
            prefix, name = split_series(f"{ROOT}.{WILDCARD}" if pattern == ROOT else pattern)
            selected = name if is_wildcard(name) else quoted(name_of(name))
            with self._session.query(f"SELECT count({selected}) FROM {self.text(prefix)}{where}") as result:
                for row in result:
                    for label, count in zip(result.columns, row[result.has_time :], strict=True):
                        found[stored_path(label.removeprefix("count(").removesuffix(")"))] = int(count or 0)
        return found

    def ttl_rules(self) -> dict[str, int]:
        """The times to live in milliseconds, by device or pattern. That of a database stands for both."""
        with self._session.query("SHOW ALL TTL") as result:
            listed = {stored_path(path): FOR_EVER if ttl in (None, "INF") else int(ttl) for path, ttl in result}
        rules = dict(listed)
        for database in map(stored_path, self._column("SHOW DATABASES")):
            ttl_ms = rules.pop(database, listed.get(database + BELOW))
            # The 2020 dialect also lists the databases without a rule, with the time that they inherit.
            is_inherited = self.rules.needs_match and ttl_ms == rules.get(rule_for(database, rules), FOR_EVER)
            if ttl_ms is not None and not is_inherited:
                rules[database] = rules[database + BELOW] = ttl_ms
        return rules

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
            return []  # The 2020 dialect refuses this for a series.

    def _column(self, statement: str) -> list[str]:
        with self._session.query(statement) as result:
            return [str(row[0]) for row in result]
