"""One frozen class for each statement of the SQL of 2020, except those about users and roles.

Paths and measurements have the stored form of `types/paths.py`. Most paths begin with `root`. Those of SELECT and WHERE
may be relative to the FROM paths. The parser does not check the length of paths, nor control characters in them. All
times are numbers since 1970 in the unit of the cluster, and so are durations. Only a time to live is in milliseconds.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import ClassVar

from iotdb_cluster.sql.conditions import Condition, Literal
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.times import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType, TimeseriesSchema


@dataclass(frozen=True, slots=True)
class Statement:
    """Any statement. Queries return rows. Only the call `executeStatement` accepts admin commands."""

    is_query: ClassVar[bool] = False
    is_admin: ClassVar[bool] = False


# ---- SELECT


class Function(StrEnum):
    """Functions over the points of a series."""

    COUNT = "count"
    SUM = "sum"
    AVG = "avg"
    MIN_TIME = "min_time"
    MAX_TIME = "max_time"
    MIN_VALUE = "min_value"
    MAX_VALUE = "max_value"
    FIRST_VALUE = "first_value"
    LAST_VALUE = "last_value"
    EXTREME = "extreme"
    """The value that is farthest from 0."""


@dataclass(frozen=True, slots=True)
class SelectItem:
    """A path relative to each FROM path, plain or in a function. `function_text` is the function's name as typed."""

    path: str
    function: Function | None = None
    function_text: str = ""

    def label(self, path: str) -> str:
        """The name of the column for one full path of this item."""
        return f"{self.function_text}({path})" if self.function else path


@dataclass(frozen=True, slots=True)
class Windows:
    """Window k is [start + k*step, start + k*step + unit), cut at `end` inclusive, while its start <= end.

    `step >= unit > 0`; `start > end` gives no window. Lengths that are written in days count the days of
    the session's time zone: where the clocks change, a day has 23 or 25 hours.
    """

    start: int
    end: int
    unit: int
    step: int
    unit_in_days: bool = False
    step_in_days: bool = False


class FillMethod(StrEnum):
    """How FILL computes a missing value."""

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


@dataclass(frozen=True, slots=True)
class Select(Statement):
    """SELECT. Either all items are plain or all are functions; with windows they are functions.

    - `fill` contains the time, so there is no `where` and no limit of rows. Functions are ignored.
    - `gap_fill` fills the rows of windows.
    - `aligned` is False for DISABLE ALIGN: plain items, without windows and fill.
    - `by_device`: the path of each item is one node long.
    - `limit` and `series_limit` are > 0 or None. `series_limit` and `series_offset` select among the expanded columns.
    - `last`: the answer has the newest point of each series as a row. The items are plain, `where` only limits the
      time, and there are no windows, fill, devices or DISABLE ALIGN.
    """

    is_query: ClassVar[bool] = True

    items: tuple[SelectItem, ...]
    prefixes: tuple[str, ...]
    where: Condition | None = None
    windows: Windows | None = None
    fill: Fill | None = None
    limit: int | None = None
    offset: int = 0
    series_limit: int | None = None
    series_offset: int = 0
    by_device: bool = False
    aligned: bool = True
    last: bool = False
    gap_fill: GapFill | None = None

    @property
    def has_functions(self) -> bool:
        return self.items[0].function is not None


@dataclass(frozen=True, slots=True)
class Explain(Statement):
    """EXPLAIN SELECT (not in 2020): how the query would run, instead of its rows."""

    is_query: ClassVar[bool] = True

    select: Select


# ---- data and schema


@dataclass(frozen=True, slots=True)
class Insert(Statement):
    """INSERT of one row, with as many values as measurements and at least one."""

    device: str
    time: int
    measurements: tuple[str, ...]
    values: tuple[Literal, ...]


@dataclass(frozen=True, slots=True)
class DeleteData(Statement):
    """DELETE FROM: the points with `first` <= time <= `last`. If `first` is greater, there are none."""

    patterns: tuple[str, ...]
    first: int = LEAST_TIME
    last: int = GREATEST_TIME


@dataclass(frozen=True, slots=True)
class SetStorageGroup(Statement):
    """SET STORAGE GROUP TO."""

    storage_group: str


@dataclass(frozen=True, slots=True)
class DeleteStorageGroups(Statement):
    """DELETE STORAGE GROUP, with series and data."""

    storage_groups: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class CreateTimeseries(Statement):
    """CREATE TIMESERIES. The encoding is one that the type can have."""

    schema: TimeseriesSchema


@dataclass(frozen=True, slots=True)
class DeleteTimeseries(Statement):
    """DELETE TIMESERIES, with data."""

    patterns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SetTtl(Statement):
    """SET TTL TO: points older than now - `ttl_ms` (>= 0) are not returned."""

    storage_group: str
    ttl_ms: int


@dataclass(frozen=True, slots=True)
class UnsetTtl(Statement):
    """UNSET TTL TO."""

    storage_group: str


# ---- SHOW and COUNT


@dataclass(frozen=True, slots=True)
class ShowStorageGroups(Statement):
    """SHOW STORAGE GROUP."""

    is_query: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class ShowDataNodes(Statement):
    """SHOW DATANODES: where clients reach the nodes of the cluster."""

    is_query: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class ShowTimeseries(Statement):
    """SHOW TIMESERIES; all of them if `pattern` is None."""

    is_query: ClassVar[bool] = True

    pattern: str | None = None


@dataclass(frozen=True, slots=True)
class ShowDevices(Statement):
    """SHOW DEVICES; all of them if `pattern` is None."""

    is_query: ClassVar[bool] = True

    pattern: str | None = None


@dataclass(frozen=True, slots=True)
class ShowChildPaths(Statement):
    """SHOW CHILD PATHS: the next level below `path`, or below `root` if it is None."""

    is_query: ClassVar[bool] = True

    path: str | None = None


@dataclass(frozen=True, slots=True)
class CountTimeseries(Statement):
    """COUNT TIMESERIES; with a level, one row for each node of this level (root is 0)."""

    is_query: ClassVar[bool] = True

    pattern: str
    level: int | None = None


@dataclass(frozen=True, slots=True)
class CountNodes(Statement):
    """COUNT NODES at a level (root is 0)."""

    is_query: ClassVar[bool] = True

    pattern: str
    level: int


@dataclass(frozen=True, slots=True)
class ShowTtl(Statement):
    """SHOW TTL ON, or SHOW ALL TTL if `storage_groups` is None."""

    is_query: ClassVar[bool] = True

    storage_groups: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class ShowVersion(Statement):
    """SHOW VERSION."""

    is_query: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class ShowFlushTaskInfo(Statement):
    """SHOW FLUSH TASK INFO."""

    is_query: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class ShowDynamicParameter(Statement):
    """SHOW DYNAMIC PARAMETER."""

    is_query: ClassVar[bool] = True


# ---- administration


class ConsistencyLevel(StrEnum):
    """The values of the setting `read_consistency`."""

    STRONG = "strong"
    MID = "mid"
    WEAK = "weak"


@dataclass(frozen=True, slots=True)
class SetConsistencyLevel(Statement):
    """SET CONSISTENCY LEVEL (not in 2020), for the session."""

    level: ConsistencyLevel


@dataclass(frozen=True, slots=True)
class SetTimeZone(Statement):
    """SET TIME_ZONE, for the session; the id as written."""

    time_zone: str


@dataclass(frozen=True, slots=True)
class Flush(Statement):
    """flush of the given storage groups, or of all if none is given. `sequence` is the `true` or `false` at the end."""

    is_admin: ClassVar[bool] = True

    storage_groups: tuple[str, ...] = ()
    sequence: bool | None = None


@dataclass(frozen=True, slots=True)
class Merge(Statement):
    """merge, full merge."""

    is_admin: ClassVar[bool] = True

    full: bool = False


@dataclass(frozen=True, slots=True)
class LoadConfiguration(Statement):
    """LOAD CONFIGURATION."""


class FileVerb(StrEnum):
    """Operations on a data file."""

    LOAD = "load"
    REMOVE = "remove"
    MOVE = "move"


@dataclass(frozen=True, slots=True)
class FileCommand(Statement):
    """LOAD file [true|false [level]], REMOVE file, MOVE file folder. `arguments` are the words after the verb."""

    verb: FileVerb
    arguments: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LabelCommand(Statement):
    """CREATE PROPERTY, ADD or DELETE LABEL, LINK, UNLINK: accepted without any visible effect."""

    words: tuple[str, ...]
