"""One frozen class for each statement, except SELECT (`tree.py`) and those about users (`account_statements.py`) or
continuous queries (`continuous.py`).

Paths and measurements have the stored form of `types/paths.py`. Most paths begin with `root`, but those of SELECT and
WHERE may be relative to the FROM paths. The parser limits the length of a token and the number of levels, but checks
neither the total length of a path nor whether it contains control characters. Timestamps count from 1970 in the time
unit of the cluster, and durations use the same unit. Only a TTL is always in milliseconds.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import ClassVar

from iotdb_cluster.sql.expressions import Constant, Expression
from iotdb_cluster.sql.slips import NO_SLIPS, BareTime, Slips
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import TimeseriesSchema


@dataclass(frozen=True, slots=True)
class Statement:
    """The base class of all statements.

    In the 2020 interface, the call `executeUpdateStatement` refuses those with `is_admin`.
    """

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
    """An INSERT of rows into one device. If `times` is empty, there is one row, and it gets the current time."""

    device: str
    measurements: tuple[str, ...]
    times: tuple[int, ...]
    rows: tuple[tuple[Constant, ...], ...]
    aligned: bool = False
    rests_ns: tuple[int, ...] = field(default=(), repr=False, compare=False)
    """For each of `times`, the nanoseconds that the cluster's unit has cut off, or `AT_NOW` or `AFTER_NOW`."""
    time_doubt: str = field(default="", repr=False, compare=False)
    """A message if one of the statement's local times is repeated or skipped by a change of the clocks."""
    dates: frozenset[int] = field(default=frozenset(), repr=False, compare=False)
    """The times that were written as dates, so that their unit is not in doubt."""


AT_NOW, AFTER_NOW = -1, -2
"""The marks for the time `now()`, and for one such as `now() - 1d`."""


@dataclass(frozen=True, slots=True)
class DeleteData(Statement):
    """The statement DELETE FROM, which deletes the points with `first` <= time <= `last`.

    If `first` is greater than `last`, it deletes nothing.
    """

    patterns: tuple[str, ...]
    first: int = LEAST_TIME
    last: int = GREATEST_TIME
    uses_now: bool = field(default=False, repr=False, compare=False)
    bare_times: tuple[BareTime, ...] | None = field(default=None, repr=False, compare=False)
    """The bounds that were written as numbers, and not as dates. It is None for a call without SQL."""
    has_inner_bounds: bool = field(default=False, repr=False, compare=False)
    """True if a condition on values has bounds that `first` and `last` do not show, as in `bar < 0 OR time > 5`."""
    time_doubt: str = field(default="", repr=False, compare=False)
    """A message if one of the statement's local times is repeated or skipped by a change of the clocks."""


@dataclass(frozen=True, slots=True)
class DeleteByValue(Statement):
    """The statement DELETE FROM with a condition on values, which each device tests for its own rows.

    `points` has the series, and the time range outside of which the condition cannot hold. Each path in `condition` is
    the name or the alias of a measurement.
    """

    points: DeleteData
    condition: Expression = field(repr=False)


@dataclass(frozen=True, slots=True)
class CreateDatabase(Statement):
    """The statement CREATE DATABASE.

    The database is spread over at most `groups` data groups. `AUTO_GROUPS` means the fewest that fill all nodes evenly,
    and None leaves the number to the cluster.
    """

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
    """The statement DROP DATABASE or DELETE STORAGE GROUP, which deletes databases with their series and data."""

    databases: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class CreateTimeseries(Statement):
    """The statement CREATE TIMESERIES, or a Thrift call that creates a series.

    For a statement, the parser has checked that the encoding suits the data type.
    """

    schema: TimeseriesSchema
    has_dead_band: bool = field(default=False, repr=False)
    """True if the client has asked for IoTDB's lossy compression, which has no effect here."""


def names_dead_band(options: Iterable[str]) -> bool:
    """Tell whether any of these options of a new series configures IoTDB's lossy dead-band compression."""
    return any(option.upper() in ("LOSS", "DEADBAND", "COMPDEV", "COMPMINTIME", "COMPMAXTIME") for option in options)


@dataclass(frozen=True, slots=True)
class DeleteTimeseries(Statement):
    """The statement DELETE TIMESERIES, which deletes series with their data."""

    patterns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DropUnusedTagKeys(Statement):
    """The statement DROP UNUSED TAG KEYS. The patterns match measurements of line protocol, or paths above them."""

    patterns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SetTtl(Statement):
    """The statement SET TTL TO, which lets points expire when they are older than `ttl_ms` (>= 0)."""

    database: str
    ttl_ms: int
    written: str = field(default="", repr=False, compare=False)
    """The TTL as it stands in the statement, such as `30d`."""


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
    """The statement ALTER TIMESERIES, when it changes the tags, attributes or alias of a series.

    `labels` are pairs, whose meaning depends on the action. RENAME has the old and the new name, SET has a name and its
    value, and DROP has a name and an empty string. For ADD and UPSERT, the pairs are properties of the series.
    """

    path: str
    action: Alteration
    labels: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class UpsertLike(Statement):
    """The statement ALTER TIMESERIES target UPSERT LIKE source.

    Either both are plain paths, or both have the same wildcard as their last node.
    """

    target: str
    source: str


@dataclass(frozen=True, slots=True)
class SetDataType(Statement):
    """The statement ALTER TIMESERIES ... SET DATA TYPE. `data_type` is the name of a `DataType` or `LogicalType`."""

    pattern: str
    data_type: str


SeriesChange = DeleteData | DeleteByValue | DeleteTimeseries | SetDataType
"""The statements that delete data or change its type, and whose effect continuous queries and pipes may pass on."""


@dataclass(frozen=True, slots=True)
class ExplainEffects(QueryStatement):
    """The statement EXPLAIN CHANGES of a DELETE, DELETE TIMESERIES or SET DATA TYPE."""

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
    """The WHERE clause of SHOW or COUNT when it tests the schema.

    `subject` is `timeseries`, `device`, `tag:NAME`, or a column such as `datatype`.
    """

    subject: str
    text: str
    contains: bool = False


@dataclass(frozen=True, slots=True)
class TimeFilter:
    """The WHERE clause of SHOW or COUNT when it tests the time.

    It keeps only the series and devices that have points whose timestamps meet the condition.
    """

    condition: Expression
    slips: Slips = field(default=NO_SLIPS, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Show(QueryStatement):
    """A SHOW of everything that the patterns match, or a COUNT if `counts` is True."""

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
    """A SHOW of information about the server. `what` is its subject, such as `functions` or `cluster`."""

    what: str


# ---- administration


class ConsistencyLevel(StrEnum):
    """The values of the setting `read_consistency`."""

    STRONG = "strong"
    MID = "mid"
    WEAK = "weak"


@dataclass(frozen=True, slots=True)
class SetConsistencyLevel(Statement):
    """The statement SET CONSISTENCY LEVEL, which applies to the session. IoTDB 0.10 did not have it."""

    level: ConsistencyLevel


@dataclass(frozen=True, slots=True)
class SetTimeZone(Statement):
    """The statement SET TIME_ZONE, which applies to the session. `time_zone` is the identifier as it was written."""

    time_zone: str


@dataclass(frozen=True, slots=True)
class Flush(Statement):
    """The statement FLUSH, for the given databases, or for all if none is given."""

    is_admin: ClassVar[bool] = True

    databases: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Maintenance(Statement):
    """The statements MERGE and CLEAR CACHE.

    They do nothing, because nodes merge files and refresh caches themselves.
    """

    is_admin: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class OrderHistory(Statement):
    """The statement ORDER HISTORY, which lets the nodes rewrite the data of earlier releases, ordered by series."""


@dataclass(frozen=True, slots=True)
class AcceptReplacement(Statement):
    """The statement ACCEPT REPLACEMENT.

    A node that starts with an empty data directory may automatically replace its former self in the cluster. The
    statement confirms that the old directory was really lost."""


@dataclass(frozen=True, slots=True)
class KillQueries(Statement):
    """The statement KILL QUERY, or KILL ALL QUERIES if `query_id` is empty."""

    query_id: str = ""


@dataclass(frozen=True, slots=True)
class DropJob(Statement):
    """The statement DROP JOB. `user` is None if there is no OF USER clause."""

    kind: str
    name: str
    user: str | None = None


@dataclass(frozen=True, slots=True)
class DropPipe(Statement):
    """The statement DROP PIPE."""

    name: str
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class ClearPipeLosses(Statement):
    """The statement ALTER PIPE name CLEAR LOSSES, which empties the pipe's list of lost points."""

    name: str


@dataclass(frozen=True, slots=True)
class AcceptClock(Statement):
    """The statement ACCEPT CLOCK [AT time], which lets TTL expiry catch up with a jump of the clock.

    Unless `time` is the present time, the statement only reports which points would be deleted."""

    time: int | None = None


@dataclass(frozen=True, slots=True)
class NoEffect(Statement):
    """A statement that is accepted but does nothing.

    It is either SET SQL_DIALECT=TREE, or a statement about properties, labels or watermarks, which did nothing in IoTDB
    0.10 either.
    """


@dataclass(frozen=True, slots=True)
class NotSupported(Statement):
    """A statement that is valid but not supported, and so always fails with `message`."""

    message: str
