"""The syntax tree of SELECT in both dialects.

Its expressions are in `expressions.py`, and other statements are in `statements.py`.
"""

from dataclasses import dataclass, field
from enum import StrEnum

from iotdb_cluster.sql.expressions import Constant, Expression
from iotdb_cluster.sql.slips import NO_SLIPS, Slips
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
    """The time windows of GROUP BY. Window k begins at `start + k * step`, and has the length `unit`.

    No window extends beyond `end`. A window contains its start but not its end. With `left_open`, it contains its end
    but not its start. The closed range `[a, b]` of the 2020 dialect has `end = b + 1`. There is no window unless `start
    < end`.
    """

    start: int
    end: int
    unit: CalendarDuration
    step: CalendarDuration
    left_open: bool = False
    lacks_midnight: bool = False
    """True if `start` begins a day whose midnight the clocks skip. Later windows of days then begin at midnight."""
    local_start: int | None = None
    """With GROUP BY LOCAL TIME, the reading of the local clock from which the windows count (see `local_clock.py`)."""


@dataclass(frozen=True, slots=True)
class SessionGroups:
    """The clause GROUP BY SESSION. A new group begins if the next row is more than `gap` later."""

    gap: int


@dataclass(frozen=True, slots=True)
class VariationGroups:
    """The clause GROUP BY VARIATION.

    A new group begins if a value differs by more than `delta` from the first value of the group.
    """

    control: Expression
    delta: float = 0
    ignore_null: bool = True


@dataclass(frozen=True, slots=True)
class ConditionGroups:
    """The clause GROUP BY CONDITION.

    A group consists of consecutive rows that meet a condition, and `keep` restricts their number, as in `keep >= 3`.
    """

    control: Expression
    keep: str
    ignore_null: bool = True


@dataclass(frozen=True, slots=True)
class CountGroups:
    """The clause GROUP BY COUNT. Each group has `size` rows."""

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
    """Filling with a constant, which only `GapFill` supports."""


@dataclass(frozen=True, slots=True)
class FillRule:
    """The rule of FILL for the series of one data type, in the 2020 dialect.

    The value at time t comes from a point in [t - before, t], and for LINEAR also from one in (t, t + after]. None
    means no limit. LINEAR has both limits or neither, and PREVIOUS has no `after`.
    """

    data_type: DataType
    method: FillMethod
    before: int | None = None
    after: int | None = None


@dataclass(frozen=True, slots=True)
class Fill:
    """The FILL clause of a query with `WHERE time = t`, in the 2020 dialect.

    Each data type has at most one rule, and types without a rule are not filled.
    """

    at: int
    rules: tuple[FillRule, ...]


@dataclass(frozen=True, slots=True)
class GapFill:
    """The FILL clause that fills the empty cells of rows from the previous row, the surrounding rows, or a constant.

    `within` is the maximum age of a value from a previous row. None means no limit.
    """

    method: FillMethod
    constant: Constant | None = None
    within: int | None = None


REST = "::"
"""The placeholder `::` of INTO.

In the target device's path, it stands for the remaining levels of the source series' device path. In the parentheses,
it stands for the source series' measurement."""


@dataclass(frozen=True, slots=True)
class IntoDevice:
    """A target device of SELECT INTO, with its measurements. Names can have placeholders: `::` (see `REST`), and `${2}`
    for level 2 of the source series' path."""

    nodes: tuple[str, ...]
    measurements: tuple[str, ...]
    aligned: bool = False


@dataclass(frozen=True, slots=True)
class Query(QueryStatement):
    """A SELECT statement.

    `levels` and `tags` merge series, `grouping` forms groups of rows, and `into` has the target devices. `by_device`
    stands for both ALIGN BY DEVICE and GROUP BY DEVICE.

    Two fields come from clauses of the 2020 dialect. `fill_at` is `WHERE time = t FILL(type[...])`, in which case the
    items are paths and there is no `where`. `aligned` is False for DISABLE ALIGN.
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
    """The length of the statement's text, as a measure of the memory that this tree takes."""
    slips: Slips = field(default=NO_SLIPS, repr=False, compare=False)
    fill_at: Fill | None = None
    aligned: bool = True
    keeps_missing: bool = False
    """Whether a name without any match is null in SELECT and ORDER BY, so that the other columns keep their places.

    Otherwise it gives no column, as in IoTDB. The session decides this, and not the text.
    """

    @property
    def control(self) -> Expression | None:
        """The expression whose values define the groups. None if times define them, or if there are no groups."""
        return None if isinstance(self.grouping, TimeGroups | SessionGroups | None) else self.grouping.control

    @property
    def sort_expressions(self) -> list[Expression]:
        """The keys of ORDER BY that are expressions."""
        return [key.by for key in self.order if not isinstance(key.by, SortBy)]


@dataclass(frozen=True, slots=True)
class ExplainQuery(QueryStatement):
    """The statement EXPLAIN [VERBOSE] SELECT, or EXPLAIN CHANGES of a SELECT with INTO."""

    query: Query
    counts_changes: bool = False
    is_verbose: bool = False
