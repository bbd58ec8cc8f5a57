"""The differences of meaning between the two dialects. The engine reads these fields, and never asks for a dialect."""

from collections.abc import Callable
from dataclasses import dataclass

from iotdb_cluster.sql.names import current_path_text, v2020_path_text


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Rules:
    """The meaning of statements in one dialect. There are two values: `V2020` and `CURRENT`."""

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
    path_text: Callable[[str], str]
    """Writes a stored path for the name of a column, with the quotes that the dialect needs."""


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
    path_text=v2020_path_text,
)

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
    path_text=current_path_text,
)
