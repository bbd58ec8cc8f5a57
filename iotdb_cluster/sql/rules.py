"""The differences in meaning between the two dialects.

The query engine reads these fields to learn what a statement means.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import current_path_text, v2020_path_text
from iotdb_cluster.types.dialect import SQL, ClientProtocol, SqlDialect
from iotdb_cluster.types.paths import ROOT, nodes_of
from iotdb_cluster.types.patterns import Pattern, is_wildcard


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Rules:
    """The meaning of statements in one dialect. A session gets its rules at the login, and keeps them."""

    matches_below: bool
    """Whether a path also matches all series below it. Otherwise it must match the whole path of a series."""
    needs_match: bool
    """Whether a path that matches no series is an error. Otherwise it gives no column, and is null in a condition."""
    keeps_empty_rows: bool
    """Whether a result may have rows in which no selected column has a value.

    In both dialects, each window of GROUP BY is a row.
    """
    empty_sum_is_zero: bool
    """Whether the sum of no points is 0. Otherwise it is null."""
    converts_constants: bool
    """Whether a constant that is compared with a series must be a value of the series' type.

    Otherwise numbers of all types can be compared.
    """
    orders_all_types: bool
    """Whether `min_value` and `max_value` also accept TEXT and BOOLEAN."""
    in_creation_order: bool
    """Whether columns come in order of creation, and devices in the order of FROM.

    Otherwise both come in the order that IoTDB 2 uses.
    """
    calendar_months: bool
    """Whether `1mo` and `1y` follow the calendar. Otherwise they are 30 and 365 days."""
    hides_unreadable: bool
    """Whether a query leaves out the series that the user may not read. Otherwise the query is refused."""
    nan_is_greatest: bool
    """Whether NaN equals itself and is greater than all numbers. Otherwise it is neither less, equal nor greater."""
    shows_aliases: bool
    """Whether a column is named after the alias of its series if the query uses that alias.

    Otherwise the column has the name of the series.
    """
    has_2020_syntax: bool
    """Whether statements use the syntax of the 2020 dialect.

    The tokens are then those of `v2020.py`, and the parser accepts GROUP BY DEVICE, DISABLE ALIGN, a closed time range
    `[a, b]` in GROUP BY, and FILL per data type, as in `FILL(double[linear])`."""
    calendar_times: bool
    """Whether days and months follow the calendar in a time such as `now() - 1d`. Otherwise a day has 24 hours."""
    inserts_texts: bool
    """Whether INSERT passes on its values as strings, as they were written.

    If so, inserting 21 into a new series makes that an INT64 series, and a value of the wrong type causes its row to be
    refused."""
    refuses_existing: bool
    """Whether CREATE first looks for the database or series, and refuses an existing one as IoTDB 2 does.

    The error then has the same wording as in IoTDB 2.
    """
    drops_by_pattern: bool
    """Whether DROP DATABASE takes patterns, one of which must match. Otherwise each path must name a database."""
    has_current_privileges: bool
    """Whether error messages and LIST name privileges as IoTDB 2 does. Otherwise they use the names of IoTDB 0.10."""
    columns_of: ClientProtocol
    """The client interface whose columns SHOW and COUNT return."""
    path_text: Callable[[str], str]
    """A function that writes a stored path as the name of a column, with the quotes that the dialect needs."""
    rounds_integers: bool = False
    """Whether `sum`, `avg` and writes may round an integer beyond 2^53. Otherwise they are refused."""
    rounds_means: bool = False
    """Whether `avg` may round an integer beyond 2^53, even if `rounds_integers` is not set."""
    is_strict: bool = False
    """Whether clauses and wildcards that were added after IoTDB 0.10 are refused, as that release refused them."""

    def pattern_text(self, pattern: str) -> str:
        """Write a stored pattern as SQL. Unlike `path_text`, it keeps wildcards such as `a*`."""
        first, *nodes = nodes_of(pattern)
        # A node alone may need more quotes than one in a path.
        texts = [node if is_wildcard(node) else self.path_text(f"{ROOT}.{node}").partition(".")[2] for node in nodes]
        return ".".join([first, *texts])

    def matcher(self, pattern: str) -> Callable[[str], bool]:
        """Return a function that tells whether the pattern matches a path. Raises `PathIllegal` for a bad pattern."""
        return Pattern.of_statement(pattern, matches_below=self.matches_below).matches


V2020 = Rules(
    matches_below=True,
    needs_match=True,
    keeps_empty_rows=False,
    empty_sum_is_zero=True,
    converts_constants=True,
    orders_all_types=True,
    in_creation_order=True,
    calendar_months=False,
    hides_unreadable=False,
    nan_is_greatest=True,
    shows_aliases=False,
    has_2020_syntax=True,
    calendar_times=False,
    inserts_texts=True,
    refuses_existing=False,
    drops_by_pattern=False,
    has_current_privileges=False,
    columns_of=ClientProtocol.V2020,
    path_text=v2020_path_text,
)

PLAIN_2020 = replace(V2020, rounds_integers=True, is_strict=True)
"""The rules for clients of IoTDB 0.10, which know nothing about dialects."""

CURRENT = Rules(
    matches_below=False,
    needs_match=False,
    keeps_empty_rows=True,
    empty_sum_is_zero=False,
    converts_constants=False,
    orders_all_types=False,
    in_creation_order=False,
    calendar_months=True,
    hides_unreadable=True,
    nan_is_greatest=False,
    shows_aliases=True,
    has_2020_syntax=False,
    calendar_times=True,
    inserts_texts=False,
    refuses_existing=True,
    drops_by_pattern=True,
    has_current_privileges=True,
    columns_of=ClientProtocol.V1,
    path_text=current_path_text,
)

CURRENT_0_13 = replace(CURRENT, columns_of=ClientProtocol.V0_13)
"""The rules for clients of IoTDB 0.13."""

RULES: dict[str, Rules] = {SqlDialect.V2020: V2020, SqlDialect.CURRENT: CURRENT}
"""The rules by the name of their dialect."""

_RULES_ON_WIRE = {**RULES, SqlDialect.CURRENT.on_wire: CURRENT}
"""The rules by the names that logins have."""


def rules_at_login(protocol: ClientProtocol, asked_for: str | None) -> Rules:
    """Return the rules for a new session.

    `asked_for` is the dialect that a client of the 2020 interface has chosen at its login. Raises `ValueRefused` if
    there is no such dialect.
    """
    if protocol is ClientProtocol.V1:
        return CURRENT
    if protocol is ClientProtocol.V0_13:
        return CURRENT_0_13
    if asked_for is None:
        return PLAIN_2020
    if asked_for not in _RULES_ON_WIRE:
        raise ValueRefused(f"the option {SQL} of the login is {asked_for[:40]!r}: choose 'current' or '2020'")
    return _RULES_ON_WIRE[asked_for]
