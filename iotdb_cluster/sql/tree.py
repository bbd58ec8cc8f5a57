"""SELECT as a tree, in both dialects. `expressions.py` has its expressions, `statements.py` all other statements."""

from dataclasses import dataclass, field
from enum import StrEnum

from iotdb_cluster.sql.expressions import Constant, Expression
from iotdb_cluster.sql.statements import QueryStatement
from iotdb_cluster.sql.times import CalendarDuration
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType


@value
class Item:
    """A selected expression, with the name after AS."""

    expression: Expression
    alias: str | None = None


@dataclass(frozen=True, slots=True)
class TimeGroups:
    """GROUP BY time. Window k begins at `start + k * step` and has the length `unit`. No window goes beyond `end`.

    A window contains its start but not its end. With `left_open`, it contains its end but not its start. The closed
    range `[a, b]` of 2020 has `end = b + 1`. There is no window unless `start < end`.
    """

    start: int
    end: int
    unit: CalendarDuration
    step: CalendarDuration
    left_open: bool = False


@dataclass(frozen=True, slots=True)
class SessionGroups:
    """GROUP BY SESSION. A new group begins if the next row is more than `gap` later."""

    gap: int


@dataclass(frozen=True, slots=True)
class VariationGroups:
    """GROUP BY VARIATION. A new group begins if a value differs by more than `delta` from the group's first one."""

    control: Expression
    delta: float = 0
    ignore_null: bool = True


@dataclass(frozen=True, slots=True)
class ConditionGroups:
    """GROUP BY CONDITION. A group has consecutive rows that fulfil a condition. `keep` limits their number: `>= 3`."""

    control: Expression
    keep: str
    ignore_null: bool = True


@dataclass(frozen=True, slots=True)
class CountGroups:
    """GROUP BY COUNT. Each group has `size` rows."""

    control: Expression
    size: int
    ignore_null: bool = True


Grouping = TimeGroups | SessionGroups | VariationGroups | ConditionGroups | CountGroups


class SortBy(StrEnum):
    """The sort keys that are not expressions."""

    TIME = "time"
    DEVICE = "device"
    TIMESERIES = "timeseries"


@dataclass(frozen=True, slots=True)
class SortKey:
    by: SortBy | Expression
    descending: bool = False
    nulls_first: bool = False


class FillMethod(StrEnum):
    PREVIOUS = "previous"
    LINEAR = "linear"
    CONSTANT = "constant"
    """Only where rows are filled."""


@dataclass(frozen=True, slots=True)
class FillRule:
    """FILL for series of one type: from a value in [t - before, t], and for LINEAR also from one in (t, t + after].

    None means no limit. LINEAR has both limits or none, PREVIOUS has no `after`.
    """

    data_type: DataType
    method: FillMethod
    before: int | None = None
    after: int | None = None


@dataclass(frozen=True, slots=True)
class Fill:
    """FILL at the time of `WHERE time = t`. Each type has one rule at most. Types without a rule are not filled."""

    at: int
    rules: tuple[FillRule, ...]


@dataclass(frozen=True, slots=True)
class GapFill:
    """FILL of the empty cells in rows: from the row before, from the rows around, or with a constant.

    `within` says how old the value of a row before may be; None means no limit.
    """

    method: FillMethod
    constant: Constant | None = None
    within: int | None = None


REST = "::"
"""A placeholder in INTO. In a device it means the remaining nodes of the source, in parentheses its measurement."""


@dataclass(frozen=True, slots=True)
class IntoDevice:
    """A device after INTO. Names can have placeholders: `::`, and `${2}` for the node of the source at level 2."""

    nodes: tuple[str, ...]
    measurements: tuple[str, ...]
    aligned: bool = False


@dataclass(frozen=True, slots=True)
class Query(QueryStatement):
    """SELECT. `levels` and `tags` merge series, and `grouping` forms groups of rows. `into` has the target devices.

    Two fields come from clauses of 2020. `fill_at` is `WHERE time = t FILL(type[...])`: the items are paths, and there
    is no `where`. `aligned` is False for DISABLE ALIGN. GROUP BY DEVICE is `by_device`, as ALIGN BY DEVICE is.
    """

    items: tuple[Item, ...]
    prefixes: tuple[str, ...]
    where: Expression | None = None
    grouping: Grouping | None = None
    levels: tuple[int, ...] = ()
    tags: tuple[str, ...] = ()
    having: Expression | None = None
    order: tuple[SortKey, ...] = ()
    fill: GapFill | None = None
    limit: int | None = None
    offset: int = 0
    series_limit: int | None = None
    series_offset: int = 0
    by_device: bool = False
    last: bool = False
    into: tuple[IntoDevice, ...] = ()
    characters: int = field(default=0, compare=False)
    """The length of its text, as a measure of its memory."""
    fill_at: Fill | None = None
    aligned: bool = True

    @property
    def control(self) -> Expression | None:
        """The expression whose values define the groups. None if times define them."""
        return None if isinstance(self.grouping, TimeGroups | SessionGroups | None) else self.grouping.control

    @property
    def sort_expressions(self) -> list[Expression]:
        """The keys of ORDER BY that are expressions."""
        return [key.by for key in self.order if not isinstance(key.by, SortBy)]


@dataclass(frozen=True, slots=True)
class ExplainQuery(QueryStatement):
    """EXPLAIN [VERBOSE] SELECT, or EXPLAIN CHANGES SELECT, whose query has INTO."""

    query: Query
    counts_changes: bool = False
    is_verbose: bool = False
