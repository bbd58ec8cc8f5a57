"""One frozen class for each statement, except SELECT (`tree.py`) and those about users (`account_statements.py`).

Paths and measurements have the stored form of `types/paths.py`. Most paths begin with `root`. Those of SELECT and WHERE
may be relative to the FROM paths. The parser does not check the length of paths, nor control characters in them. All
times are numbers since 1970 in the unit of the cluster, and so are durations. Only a time to live is in milliseconds.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import ClassVar

from iotdb_cluster.sql.expressions import Constant, Expression
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import TimeseriesSchema


@dataclass(frozen=True, slots=True)
class Statement:
    """Any statement. Only the call `executeStatement` accepts admin commands."""

    is_query: ClassVar[bool] = False
    is_admin: ClassVar[bool] = False


@dataclass(frozen=True, slots=True)
class QueryStatement(Statement):
    """A statement that returns rows."""

    is_query: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class StatementSequence(Statement):
    """Several statements from one text, such as CREATE ALIGNED TIMESERIES. All are checked, and then run in order."""

    statements: tuple[Statement, ...]


# ---- data and schema


@dataclass(frozen=True, slots=True)
class InsertRows(Statement):
    """INSERT of rows. If `times` is empty, there is one row, and it gets the current time."""

    device: str
    measurements: tuple[str, ...]
    times: tuple[int, ...]
    rows: tuple[tuple[Constant, ...], ...]
    aligned: bool = False


@dataclass(frozen=True, slots=True)
class DeleteData(Statement):
    """DELETE FROM: the points with `first` <= time <= `last`. If `first` is greater, there are none."""

    patterns: tuple[str, ...]
    first: int = LEAST_TIME
    last: int = GREATEST_TIME
    uses_now: bool = field(default=False, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class CreateDatabase(Statement):
    """CREATE DATABASE, spread over at most `groups` data groups. None leaves that to the cluster."""

    database: str
    groups: int | None = None
    unknown_attributes: tuple[str, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class AlterDatabase(Statement):
    database: str
    groups: int
    unknown_attributes: tuple[str, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class DropDatabases(Statement):
    """DELETE STORAGE GROUP, with series and data."""

    databases: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class CreateTimeseries(Statement):
    """CREATE TIMESERIES. The encoding is one that the type can have."""

    schema: TimeseriesSchema
    has_dead_band: bool = field(default=False, repr=False)
    """True if the client has asked for IoTDB's lossy compression, which has no effect here."""


def names_dead_band(options: Iterable[str]) -> bool:
    """True if one of these options of a new series belongs to IoTDB's dead band."""
    return any(option.upper() in ("LOSS", "DEADBAND", "COMPDEV", "COMPMINTIME", "COMPMAXTIME") for option in options)


@dataclass(frozen=True, slots=True)
class DeleteTimeseries(Statement):
    """DELETE TIMESERIES, with data."""

    patterns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DropUnusedTagKeys(Statement):
    """DROP UNUSED TAG KEYS. The patterns match measurements of line protocol, or paths above them."""

    patterns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SetTtl(Statement):
    """SET TTL TO: points older than now - `ttl_ms` (>= 0) are not returned."""

    database: str
    ttl_ms: int
    has_unit: bool = field(default=True, repr=False, compare=False)
    """False if the time was written as a bare number."""


@dataclass(frozen=True, slots=True)
class UnsetTtl(Statement):
    database: str


class Alteration(StrEnum):
    """The actions of ALTER TIMESERIES."""

    RENAME = "rename"
    SET = "set"
    DROP = "drop"
    ADD = "add"
    UPSERT = "upsert"


@dataclass(frozen=True, slots=True)
class AlterTimeseries(Statement):
    """ALTER TIMESERIES.

    `labels` are pairs. RENAME has the old and the new name, SET a name and its value, DROP a name and an empty text.
    For ADD and UPSERT, the pairs are properties of the series.
    """

    path: str
    action: Alteration
    labels: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class UpsertLike(Statement):
    """ALTER TIMESERIES target UPSERT LIKE source. Both are paths, or both have the same wildcard as their last node."""

    target: str
    source: str


@dataclass(frozen=True, slots=True)
class SetDataType(Statement):
    """ALTER TIMESERIES ... SET DATA TYPE. `data_type` is the name of a `DataType` or `LogicalType`."""

    pattern: str
    data_type: str


SeriesChange = DeleteData | DeleteTimeseries | SetDataType
"""The statements that continuous queries and pipes may follow."""


@dataclass(frozen=True, slots=True)
class ExplainEffects(QueryStatement):
    """EXPLAIN CHANGES of such a statement."""

    change: SeriesChange


# ---- SHOW and COUNT


class ShowTarget(StrEnum):
    """The objects that SHOW lists and COUNT counts."""

    DATABASES = "databases"
    REGIONS = "regions"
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
class Show(QueryStatement):
    """SHOW, or COUNT if `counts` is True, for everything that the patterns match."""

    target: ShowTarget
    patterns: tuple[str, ...] = ("root.**",)
    counts: bool = False
    level: int | None = None
    filter: SchemaFilter | TimeFilter | None = None
    limit: int | None = None
    offset: int = 0
    with_database: bool = False
    latest_first: bool = False
    with_details: bool = False


@dataclass(frozen=True, slots=True)
class ShowInfo(QueryStatement):
    """SHOW of information about the server. `what` is the word of the statement, such as `functions` or `cluster`."""

    what: str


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
    """FLUSH of the given databases, or of all if none is given."""

    is_admin: ClassVar[bool] = True

    databases: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Maintenance(Statement):
    """MERGE and CLEAR CACHE. They do nothing, because nodes merge files and renew caches by themselves."""

    is_admin: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class OrderHistory(Statement):
    """ORDER HISTORY lets the nodes write the history of earlier releases once more, ordered by series."""


@dataclass(frozen=True, slots=True)
class AcceptReplacement(Statement):
    """ACCEPT REPLACEMENT confirms that a member which was replaced automatically had really lost its directory."""


@dataclass(frozen=True, slots=True)
class KillQueries(Statement):
    """KILL QUERY, or KILL ALL QUERIES if the id is empty."""

    query_id: str = ""


@dataclass(frozen=True, slots=True)
class DropJob(Statement):
    """DROP JOB. `user` is None without OF USER."""

    kind: str
    name: str
    user: str | None = None


@dataclass(frozen=True, slots=True)
class DropPipe(Statement):
    """DROP PIPE."""

    name: str
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class ClearPipeLosses(Statement):
    """ALTER PIPE name CLEAR LOSSES."""

    name: str


@dataclass(frozen=True, slots=True)
class AcceptClock(Statement):
    """ACCEPT CLOCK [AT time]. Without the present time, it only says what it would delete."""

    time: int | None = None


@dataclass(frozen=True, slots=True)
class NoEffect(Statement):
    """SET SQL_DIALECT=TREE, or a statement about properties, labels or watermarks, which did nothing in 2020 either."""


@dataclass(frozen=True, slots=True)
class NotSupported(Statement):
    """A valid statement that always fails."""

    message: str
