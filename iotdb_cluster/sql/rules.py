"""The differences of meaning between the two dialects. The engine reads these fields, and never asks for a dialect."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from iotdb_cluster.sql.names import current_path_text, v2020_path_text
from iotdb_cluster.types.dialect import SqlDialect
from iotdb_cluster.types.patterns import ANY_NODES, NodePattern


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Rules:
    """The meaning of statements in one dialect. There are `V2020`, its variant `PLAIN_2020`, and `CURRENT`."""

    matches_below: bool
    """A path also matches all series below it. Otherwise it must match the whole path of a series."""
    needs_match: bool
    """A path without series is an error. Otherwise it gives no column, and is null in a condition."""
    keeps_empty_rows: bool
    """The answer may have rows in which no selected column has a value. Each window is a row in both dialects."""
    empty_sum_is_zero: bool
    """The sum of no points is 0. Otherwise it is null."""
    converts_constants: bool
    """A constant that is compared with a series must be a value of its type. Otherwise all numbers compare."""
    orders_all_types: bool
    """`min_value` and `max_value` also accept TEXT and BOOLEAN."""
    in_creation_order: bool
    """Columns come in the order of creation, and devices in that of FROM. Otherwise the order is that of IoTDB 2."""
    calendar_months: bool
    """`1mo` and `1y` follow the calendar. Otherwise they are 30 and 365 days."""
    hides_unreadable: bool
    """A query leaves out the series that the user may not read. Otherwise it is refused."""
    nan_is_greatest: bool
    """NaN equals itself and is greater than all numbers. Otherwise it is neither less, equal nor greater."""
    shows_aliases: bool
    """A column has the alias of its series if the query uses it. Otherwise it has the name."""
    has_2020_syntax: bool
    """The tokens are those of `v2020.py`. GROUP BY DEVICE, DISABLE ALIGN, `[a, b]` and FILL with types are known."""
    calendar_times: bool
    """In a time such as `now() - 1d`, days and months follow the calendar. Otherwise a day has 24 hours."""
    inserts_texts: bool
    """INSERT sends its values as written. 21 creates an INT64 series, and a value of a wrong type refuses its row."""
    refuses_existing: bool
    """CREATE looks for the database or series first, and refuses an existing one in the words of IoTDB 2."""
    path_text: Callable[[str], str]
    """Writes a stored path for the name of a column, with the quotes that the dialect needs."""
    rounds_integers: bool = False
    """`sum`, `avg` and writes may round an integer beyond 2^53. Otherwise they are refused."""

    def matcher(self, pattern: str) -> Callable[[str], bool]:
        """A function that tells whether a pattern matches a path. Raises `PathIllegal`."""
        itself = NodePattern.parse(pattern)
        below = NodePattern((*itself.nodes, ANY_NODES))
        return (lambda path: itself.matches(path) or below.matches(path)) if self.matches_below else itself.matches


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
    path_text=v2020_path_text,
)

PLAIN_2020 = replace(V2020, rounds_integers=True)
"""For clients that have not asked for a dialect."""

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
    path_text=current_path_text,
)

RULES: dict[str, Rules] = {SqlDialect.V2020: V2020, SqlDialect.CURRENT: CURRENT}
"""The rules by the name of their dialect."""
