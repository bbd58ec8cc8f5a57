"""Finds the statements of the 2020 dialect that would mean something else in the current dialect.

The comparison is made only for sessions whose user has chosen no dialect. Each difference becomes one sentence of a
warning.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.scope_binder import patterns_below
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.expressions import Constant, Expression, Path, parts_of, paths_in
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import V2020, Rules
from iotdb_cluster.sql.tree import ExplainQuery, Query
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.paths import WILDCARD, name_of, nodes_of, series_path
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern, is_wildcard
from iotdb_cluster.types.schema import ALIAS, EXACT_IN_DOUBLE

_HOW_TO_CHOOSE = (
    "To choose, pass --dialect current or --dialect 2020 (in Python: dialect=...), or set the variable IOTDB_DIALECT"
)
_MONTHS = re.compile(r"[0-9](?:mo|y)", re.IGNORECASE)
_ADDED_DAYS = re.compile(r"[+-]\s*+[0-9]++[dw]", re.IGNORECASE)
_WITH_CALENDAR = replace(V2020, calendar_months=True, calendar_times=True)
_LISTED = {sql.ShowTarget.TIMESERIES: Kind.SERIES, sql.ShowTarget.DEVICES: Kind.DEVICE}
_MOST_PROBED = 10
"""The most patterns of one statement that are looked up in the schema to compare the dialects."""


def dialect_warnings(differences: Sequence[str]) -> list[str]:
    """Join the differences between the dialects into a list with one warning, or return an empty list."""
    if not differences:
        return []
    return [f"no dialect was chosen, so the 2020 dialect applies. {' '.join(differences)} {_HOW_TO_CHOOSE}"]


class DialectComparison:
    """Finds where a statement's meaning differs between the 2020 and the current dialect, for a warning.

    It finds nothing if the user has chosen a dialect.
    """

    def __init__(self, node: NodeParts, session: Session) -> None:
        self._node = node
        self._session = session
        self._is_wanted = session.rules.warns_of_differences

    async def of_statement(self, statement: sql.Statement, text: str) -> list[str]:
        """Return sentences that say how a statement would mean something else in the current dialect.

        Only the first difference of each kind is reported, such as the first pattern that matches other series.

        The series that a SELECT reads are not compared here. `of_series` does that after the binding.
        """
        if not self._is_wanted:
            return []
        match statement:
            case ExplainQuery(query) | (Query() as query):
                return [*self._of_times(text), *_of_condition(query.where, text)]
            case sql.InsertRows():
                return [*self._of_times(text), *await self.of_inserts([statement])]
            case sql.DeleteData(patterns):
                return [*self._of_times(text), *await self._of_patterns(patterns, Kind.SERIES)]
            case sql.DeleteTimeseries(patterns):
                return await self._of_patterns(patterns, Kind.SERIES)
            case sql.Show(target, patterns) if target in _LISTED:
                return [*self._of_times(text), *await self._of_patterns(patterns, _LISTED[target])]
        return []

    def of_series(self, query: Query, series: Iterable[KnownSeries]) -> list[str]:
        """Return a sentence that names a series which a query reads only in the 2020 dialect, if one is found.

        The test compares only the number of levels and the last node of each path, so it may miss such a series.
        """
        if not self._is_wanted:
            return []
        expressions = [item.expression for item in query.items]
        paths = paths_in(*expressions, query.where, query.having, query.control, *query.sort_expressions)
        ends = {_end_of(pattern) for path in paths for pattern in patterns_below(path, query.prefixes)}
        for known in series:
            nodes = nodes_of(known.path)
            if _may_match(ends, len(nodes), nodes[-1]) or _may_match(ends, len(nodes), _alias_of(known)):
                continue
            return [_matches_below("A path", known.path)]
        return []

    async def of_inserts(self, statements: Sequence[sql.InsertRows]) -> list[str]:
        """Return a sentence if these INSERTs create an INT64 series that would be DOUBLE in the current dialect.

        An integer beyond 2^53 creates an INT64 series in both dialects. A session looks up each series once, not for
        each row.
        """
        if not self._is_wanted:
            return []
        checked = self._session.checked_series
        # The first INSERT into a series decides its type.
        largest: dict[str, int] = {}
        for statement in statements:
            for path, magnitude in _given_integers(statement):
                largest.setdefault(path, magnitude)
        unchecked = [path for path in largest if largest[path] <= EXACT_IN_DOUBLE and not checked.get(path)]
        if not unchecked:
            return []
        for path in unchecked:
            checked.put(path, True)
        new = await SchemaProbe(self._node, self._session).missing(unchecked)
        if not new:
            return []
        series = V2020.path_text(new[0])
        return [f"The new series {series} is INT64, and refuses decimals; in the current dialect, it would be DOUBLE."]

    def _of_times(self, text: str) -> list[str]:
        """Return a sentence if a duration in the statement, such as `1mo`, would mean another time in the current
        dialect.

        To find out, it parses the statement twice: with fixed lengths of days and months, and with those of the
        calendar.
        """
        node, zone = self._node, zone_of(self._session.time_zone)
        has_months = _MONTHS.search(text) is not None
        has_fixed_offset = zone.utcoffset(None) is not None
        if not has_months and (has_fixed_offset or _ADDED_DAYS.search(text) is None):
            return []
        now = node.now()

        def parsed(rules: Rules) -> sql.Statement | None:
            try:
                return parse(text, rules, zone=zone, now=now, precision=node.precision)
            except RequestError:
                return None  # The calendar has fewer years than 64 bits have.

        if parsed(V2020) == parsed(_WITH_CALENDAR):
            return []
        if has_months:
            return ["1mo is 30 days and 1y is 365; the current dialect follows the calendar."]
        return ["1d is 24 hours, although the clocks change in between; the current dialect keeps the time of day."]

    async def _of_patterns(self, patterns: Sequence[str], kind: Kind) -> list[str]:
        probe, sees = SchemaProbe(self._node, self._session), Permissions(self._node, self._session).visible()
        for pattern in patterns[:_MOST_PROBED]:
            if pattern.endswith(BELOW):
                continue
            # With `**` or other patterns, a path below a match may be a match of the current dialect as well.
            needs_test = sees is not None or len(patterns) > 1 or ANY_NODES in pattern
            below = Listing(pattern + BELOW, False, kind, limit=None if needs_test else 1)
            if found := await probe.first(below, _unmatched(patterns, sees)):
                return [_matches_below(V2020.path_text(pattern), found)]
        return []


def _unmatched(patterns: Sequence[str], sees: Callable[[str], bool] | None) -> Callable[[str], bool]:
    """Return a test that is true for the paths which the user may see, and no pattern matches in the
    current dialect.
    """
    exact: list[Pattern] = []

    def test(path: str) -> bool:
        if not exact:  # An invalid pattern raises its error inside the probe. The statement has its own refusal.
            exact.extend(map(Pattern.of_statement, patterns))
        return (sees is None or sees(path)) and not any(each.matches(path) for each in exact)

    return test


def _matches_below(subject: str, example: str) -> str:
    return (
        f"{subject} also matches all levels below it, such as {V2020.path_text(example)}; "
        "in the current dialect, only ** does."
    )


_End = tuple[int | None, str]
"""The number of levels and the last node of the paths that a pattern matches. None and `*` stand for any."""


def _end_of(pattern: str) -> _End:
    nodes = nodes_of(pattern)
    return None if ANY_NODES in nodes else len(nodes), WILDCARD if is_wildcard(nodes[-1]) else nodes[-1]


def _may_match(ends: set[_End], levels: int, name: str) -> bool:
    """Return False if no pattern can match a path with so many levels and this last node.

    This is a cheap test. Matching each series with each pattern would slow down wide queries.
    """
    return not ends.isdisjoint([(levels, name), (levels, WILDCARD), (None, name), (None, WILDCARD)])


def _alias_of(known: KnownSeries) -> str:
    return dict(known.schema.props).get(ALIAS, "")


def _of_condition(condition: Expression | None, text: str) -> list[str]:
    """Return a sentence if a WHERE condition would mean something else in the current dialect.

    In the 2020 dialect, the left side of a comparison is always a name, and the right side is always a value.
    """
    if condition is None:
        return []
    for part in parts_of(condition):
        match part:
            case Constant(str(word), written) if word == written and word.lower() == "nan":
                return ["NaN equals itself and is greater than all numbers; in the current dialect, only != is true."]
            case Constant(str(word), written) if word == written and word.lower() != "null":
                return [f"After a comparison, {word[:60]} is a string; in the current dialect, it is a series."]
            case Path(path) if path.isdecimal() or f'"{name_of(path)}"' in text or f"'{name_of(path)}'" in text:
                name = re.escape(name_of(path))
                if found := re.search(rf"""("{name}"|'{name}'|(?<![\w.`])(?=[0-9]){name})\s*+[=<>!]""", text):
                    return [f"Before a comparison, {found[1][:60]} is a series; in the current dialect, a constant."]
    return []


def _given_integers(statement: sql.InsertRows) -> Iterator[tuple[str, int]]:
    """Yield the path of each series to which an INSERT gives only whole numbers, with their largest magnitude."""
    for name, column in zip(statement.measurements, zip(*statement.rows, strict=True), strict=True):
        if {type(constant.value) for constant in column if constant.value is not None} == {int}:
            magnitudes = [abs(constant.value) for constant in column if isinstance(constant.value, int)]
            yield series_path(statement.device, name), max(magnitudes)
