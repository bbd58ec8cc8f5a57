"""The statements of today's clients that the SQL of 2020 does not have."""

from dataclasses import dataclass
from enum import StrEnum
from typing import ClassVar

from iotdb_cluster.sql.expressions import Constant, Expression
from iotdb_cluster.sql.statements import Fill, GapFill, Statement
from iotdb_cluster.sql.times import CalendarDuration


@dataclass(frozen=True, slots=True)
class CurrentStatement(Statement):
    """Any statement of this file."""


# ---- SELECT


@dataclass(frozen=True, slots=True)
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
    """One key of ORDER BY."""

    by: SortBy | Expression
    descending: bool = False
    nulls_first: bool = False


REST = "::"
"""A placeholder in INTO. In a device it means the remaining nodes of the source, in parentheses its measurement."""


@dataclass(frozen=True, slots=True)
class IntoDevice:
    """A device after INTO. Names can have placeholders: `::`, and `${2}` for the node of the source at level 2."""

    nodes: tuple[str, ...]
    measurements: tuple[str, ...]
    aligned: bool = False


@dataclass(frozen=True, slots=True)
class Query(CurrentStatement):
    """SELECT. `levels` and `tags` merge series, and `grouping` forms groups of rows. `into` has the target devices.

    Two fields come from clauses of 2020. `fill_at` is `WHERE time = t FILL(type[...])`: the items are paths, and there
    is no `where`. `aligned` is False for DISABLE ALIGN. GROUP BY DEVICE is `by_device`, as ALIGN BY DEVICE is.
    """

    is_query: ClassVar[bool] = True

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
    fill_at: Fill | None = None
    aligned: bool = True


@dataclass(frozen=True, slots=True)
class ExplainQuery(CurrentStatement):
    """EXPLAIN SELECT."""

    is_query: ClassVar[bool] = True

    query: Query


# ---- data and schema


@dataclass(frozen=True, slots=True)
class InsertRows(CurrentStatement):
    """INSERT of rows. If `times` is empty, there is one row, and it gets the current time."""

    device: str
    measurements: tuple[str, ...]
    times: tuple[int, ...]
    rows: tuple[tuple[Constant, ...], ...]
    aligned: bool = False


@dataclass(frozen=True, slots=True)
class StatementSequence(CurrentStatement):
    """Several statements from one text, such as CREATE ALIGNED TIMESERIES. They run in order until one fails."""

    statements: tuple[Statement, ...]


class Alteration(StrEnum):
    """The actions of ALTER TIMESERIES."""

    RENAME = "rename"
    SET = "set"
    DROP = "drop"
    ADD = "add"
    UPSERT = "upsert"


@dataclass(frozen=True, slots=True)
class AlterTimeseries(CurrentStatement):
    """ALTER TIMESERIES.

    `labels` are pairs. RENAME has the old and the new name, SET a name and its value, DROP a name and an empty text.
    For ADD and UPSERT, the pairs are properties of the series.
    """

    path: str
    action: Alteration
    labels: tuple[tuple[str, str], ...]


class ShowTarget(StrEnum):
    """The objects that SHOW lists and COUNT counts."""

    DATABASES = "databases"
    TIMESERIES = "timeseries"
    DEVICES = "devices"
    CHILD_PATHS = "child paths"
    CHILD_NODES = "child nodes"
    NODES = "nodes"
    TTL = "ttl"


@dataclass(frozen=True, slots=True)
class SchemaFilter:
    """WHERE of SHOW and COUNT: `subject` is `timeseries`, `device`, `tag:NAME`, or a column such as `datatype`."""

    subject: str
    text: str
    contains: bool = False


@dataclass(frozen=True, slots=True)
class TimeFilter:
    """WHERE of SHOW and COUNT with a condition on the time: only series and devices with points at these times."""

    condition: Expression


@dataclass(frozen=True, slots=True)
class Show(CurrentStatement):
    """SHOW, or COUNT if `counts` is True, for everything that the patterns match."""

    is_query: ClassVar[bool] = True

    target: ShowTarget
    patterns: tuple[str, ...] = ("root.**",)
    counts: bool = False
    level: int | None = None
    filter: SchemaFilter | TimeFilter | None = None
    limit: int | None = None
    offset: int = 0
    with_database: bool = False
    latest_first: bool = False


@dataclass(frozen=True, slots=True)
class ShowInfo(CurrentStatement):
    """SHOW of information about the server. `what` is the word of the statement, such as `functions` or `cluster`."""

    is_query: ClassVar[bool] = True

    what: str


@dataclass(frozen=True, slots=True)
class KillQueries(CurrentStatement):
    """KILL QUERY, or KILL ALL QUERIES if the id is empty."""

    query_id: str = ""
