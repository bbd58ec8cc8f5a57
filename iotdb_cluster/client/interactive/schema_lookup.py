"""Looks up what the paths of a typed statement mean, for the advice of the prompt and the console."""

from collections.abc import Sequence
from time import time_ns

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import WARNING, RequestError, StatusError
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES, Rules
from iotdb_cluster.sql.times import time_literal
from iotdb_cluster.types.dates.time_zones import normalised, zone_of
from iotdb_cluster.types.path_parts import (
    PATTERNS_MAX,
    Part,
    databases_to_list,
    left_out_text,
    may_have_parts,
    other_parts,
)
from iotdb_cluster.types.paths import ROOT, WILDCARD, name_of, split_series, stored_path
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern, is_wildcard
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import rule_for

_EXAMPLES_MAX = 100


def parsed(text: str, rules: Rules, session: InternalSession) -> sql.Statement | None:
    """Parse a statement as the node would now. Returns None if the parser refuses it."""
    precision, zone = session.precision, zone_of(normalised(session.time_zone))
    try:
        return parse(text, rules, zone=zone, now=precision.from_ns(time_ns()), precision=precision)
    except RequestError:
        return None


class SchemaLookup:
    """Looks up databases, series, point counts and TTLs with queries in the dialect of a session.

    Patterns are in stored form, which is how the nodes keep paths, and not as SQL quotes them.
    """

    def __init__(self, session: InternalSession) -> None:
        self._session = session
        self.rules = RULES[session.dialect]

    def text(self, pattern: str) -> str:
        """Return a pattern as SQL."""
        return self.rules.pattern_text(pattern)

    def hint(self, pattern: str) -> str | None:
        """Return what the node says about a pattern without a match, such as a similar name. None if it has a match."""
        if pattern == ROOT or self.count([pattern]):
            return None
        try:
            self._session.query(f"EXPLAIN {self._select('{}', pattern)}").close()
        except StatusError as refusal:
            return refusal.message
        return self._session.warning and self._session.warning.removeprefix(WARNING)

    def below(self, path: str) -> str:
        """Return the pattern that matches all series below a path in the session's dialect."""
        return path if self.rules.matches_below else f"{path}.{ANY_NODES}"

    def count(self, patterns: Sequence[str]) -> int:
        """Count the series that at least one of the patterns matches."""
        if len(patterns) == 1:
            return int(self._column(f"COUNT TIMESERIES {self.text(patterns[0])}")[0])
        return len({path for each in patterns for path in self._column(f"SHOW TIMESERIES {self.text(each)}")})

    def databases(self, patterns: Sequence[str]) -> list[str]:
        """Return the databases whose paths match at least one of the patterns."""
        wanted = [Pattern.of_statement(pattern) for pattern in patterns]
        known = map(stored_path, self._column("SHOW DATABASES"))
        return [path for path in known if any(each.matches(path) for each in wanted)]

    def _literal(self, time: int) -> str:
        return str(time) if time < 0 else time_literal(time, self._session.precision)

    def left_out(self, patterns: Sequence[str], *, matches_below: bool) -> list[str]:
        """Return a sentence for each pattern that leaves out parts of its database or measurement."""
        sentences = []
        for pattern in patterns[:PATTERNS_MAX]:
            if not may_have_parts(pattern, matches_below=matches_below):
                continue
            databases = list(map(stored_path, self._column("SHOW DATABASES")))
            listed = databases_to_list(pattern, databases, self._session.tag_keys, matches_below=matches_below)
            children = [
                stored_path(path) for each in listed for path in self._column(f"SHOW CHILD PATHS {self.text(each)}")
            ]
            parts = [
                part
                for part in other_parts(pattern, [*databases, *children], matches_below=matches_below)
                if part.of(pattern) not in patterns
                and (
                    part.is_database(pattern, databases) or self._has_series(part, pattern, matches_below=matches_below)
                )
            ]
            if parts:
                sentences.append(left_out_text(pattern, parts, self.text))
        return sentences

    def _has_series(self, part: Part, pattern: str, *, matches_below: bool) -> bool:
        path = part.of(pattern)
        listings = (
            self._column(f"SHOW TIMESERIES {self.text(each)} LIMIT {_EXAMPLES_MAX}")
            for each in dict.fromkeys([path, self.below(path) if matches_below else path])
            if self.count([each])
        )
        return any(part.includes(stored_path(series), pattern) for listing in listings for series in listing)

    def points(self, patterns: Sequence[str], first: int = LEAST_TIME, last: int = GREATEST_TIME) -> dict[str, int]:
        """Count the points from `first` to `last` of each matching series that the user may read."""
        bounds = [f"time >= {self._literal(first)}"] if first > LEAST_TIME else []
        bounds += [f"time <= {self._literal(last)}"] if last < GREATEST_TIME else []
        where = f" WHERE {' AND '.join(bounds)}" if bounds else ""
        found: dict[str, int] = {}
        for pattern in patterns:
            if not self.count([pattern]):
                continue
            with self._session.query(self._select("count({})", pattern) + where) as result:
                for row in result:
                    for label, count in zip(result.columns, row[result.has_time :], strict=True):
                        found[stored_path(label.removeprefix("count(").removesuffix(")"))] = int(count or 0)
        return found

    def ttl_rules(self) -> dict[str, int]:
        """Return the TTLs in milliseconds, by device or pattern.

        A database's TTL is listed for its path and for `path.**`.
        """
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

    def _select(self, item: str, pattern: str) -> str:
        """Return a SELECT of the series that a pattern matches. `item` has `{}` in the place of their name."""
        prefix, name = split_series(f"{ROOT}.{WILDCARD}" if pattern == ROOT else pattern)
        return f"SELECT {item.format(name if is_wildcard(name) else quoted(name_of(name)))} FROM {self.text(prefix)}"

    def _column(self, statement: str) -> list[str]:
        with self._session.query(statement) as result:
            return [str(row[0]) for row in result]
