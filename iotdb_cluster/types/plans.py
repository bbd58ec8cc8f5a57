"""Plans: changes of data or schema in the form in which they are logged (docs/internals/wire/payloads.md, "Plan").

Times and columns stay the received bytes, and numpy reads them in place. Those of a tablet (rows of one device) are
big-endian, as in the client's `insertBatch`. Those of a block (rows of many devices) are little-endian, as in memory
and in files.
"""

from enum import IntEnum

from iotdb_cluster.types.block import Block, Packed
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Measurement, Properties
from iotdb_cluster.types.span_lists import DeletedTimes

FOR_EVER = (1 << 63) - 1
"""The time to live INF. Unlike a missing time to live, it overrides that of a wider pattern."""


class PlanKind(IntEnum):
    """The type byte of a plan. Values from 64 on are this project's own."""

    INSERT = 0
    DELETE = 1
    BATCHINSERT = 2
    SET_STORAGE_GROUP = 3
    CREATE_TIMESERIES = 4
    DELETE_TIMESERIES = 64
    """`str path`: one path or pattern. Deletes the series and their data."""
    DELETE_STORAGE_GROUP = 65
    """`str path`: one database. Deletes it with its series and data."""
    NODE_STARTED = 66
    """Between nodes only, sent to the meta group's leader: the body of a NODE_STARTED entry."""
    META_ENTRY = 67
    """Between nodes only, sent to the meta group's leader: `u8 entry kind | body`, for nodes, groups and moves."""
    CLOSE_FILE = 68
    """Between nodes only, sent to a data group's leader: the body of a CLOSE_FILE entry."""
    SET_TTL = 69
    """Meta group. `str path | i64 milliseconds`: the time to live of a database, device or pattern; -1 removes it."""
    EXPIRE = 70
    """Data group. `str path | i64 time`: the points of a database up to this time have expired."""
    BLOCK = 71
    """Data group. Rows of many devices of one database, by column."""
    CREATE_SERIES = 72
    """Data group. The same series for many devices of one database."""
    DELETE_BETWEEN = 73
    """Data group. `str path | i64 first time | i64 last time`: like DELETE, for a time range, both ends included."""
    CHANGE_PROPERTIES = 74
    """Data group. `str path`, then the properties of a series before and after the change."""
    EXPIRE_DEVICES = 80
    """Data group, format 4. Like EXPIRE, then `i32 n | (str device or pattern, i64 time)[n]`."""
    TAKE_CHANGES = 81
    """Data group, format 4. `str path | i64 round`: starts the next round of a database's changed time ranges."""
    IN_SLOTS = 82
    """Data group, format 4. `slots | plan`: a plan that applies only if the group serves these slots."""
    COPY_SERIES = 83
    """Data group, format 4. Like CREATE_SERIES, for the restore of a spread database.

    A series may have the path of a device, because the two may have been saved from different groups.
    """
    OF_INCARNATIONS = 84
    """Format 5. `3 bytes | i32 n | i64[n] incarnations | plan`: a plan for these incarnations of its databases."""
    BLOCK_LIST = 85
    """Data group, format 5. Several blocks, which are written whole or not at all."""
    EXPIRE_IN_PART = 90
    """Data group, format 5. Like EXPIRE_DEVICES, then `i64 number` and the refused times in the same form."""
    CHECK_REPORTED = 91
    """Data group, format 5. `str path | i64 time`: fails unless the meta group knows all changes up to this time."""
    EXPIRE_WITH_EXCEPTIONS = 92
    """Data group, format 7. Like EXPIRE_IN_PART, but the number may be 0, and its deletions may have exceptions."""
    WIDEN = 93
    """Data group, format 7. `str path | u8 type | u8 step | str token`: a step in widening the type of a series."""
    DELETE_NAMED = 94
    """Data group, format 9. Like DELETE_BETWEEN, then a `NamedSeries`."""
    DELETE_NAMED_TIMESERIES = 95
    """Data group, format 9. Like DELETE_TIMESERIES, then a `NamedSeries`."""
    INSERT_PREFERRING_DOUBLE = 96
    """Data group, format 13. Like INSERT, but a whole number creates a DOUBLE series."""
    WATCH = 97
    """Data group, format 13. `str database | u8 step | str token | i64 first | i64 last | i32 n | str[n] paths`."""
    WATCHED_BLOCK = 98
    """Data group, format 13. Like BLOCK, then `str token`: the watch that must have seen no write to its devices."""
    DELETE_TIMES = 99
    """Data group, format 13. `str database | str token | i32 n | n devices`, each with measurements and time ranges."""
    DELETE_WATCHED_TIMESERIES = 100
    """Data group, format 13. `str path | str token`: like DELETE_TIMESERIES, if the watch has seen no write."""
    REFUSE_EARLIER_RUNS = 101
    """Data group, format 13. `str database | i64 index`: refuses the results of runs that began before this index."""
    DELETE_RENAMED_TIMESERIES = 102
    """Data group, format 14. Like DELETE_WATCHED_TIMESERIES, for series whose points live on under other paths."""


@value
class InsertPlan:
    """An insert of one row.

    Its values are texts, which are converted to the types of their series when the plan is applied.
    """

    time: int
    device: str | None
    measurements: tuple[str | None, ...]
    values: tuple[str | None, ...]
    prefers_double: bool = False
    """True if a whole number creates a DOUBLE series, as in the current dialect."""


@value
class NamedSeries:
    """The series that a deleting statement names.

    Each replica finds the matching series when it applies the entry. So the entry means the same for a series that was
    created after the statement had been checked. The `path` of such a plan only finds the databases, and may match more
    series.
    """

    pattern: str
    """The pattern of the statement, which may have any wildcards."""
    matches_below: bool
    by_alias: bool
    """True if the last node of the pattern may be the alias of a series."""


@value
class DeletePlan:
    """Delete the points from `first` to `time`, both included, of all series that match `path`.

    It is sent as DELETE, which every peer knows. If `first` is not the least time, it is sent as DELETE_BETWEEN.
    With `named`, it deletes only from the series that `named` matches, and is sent as DELETE_NAMED.
    """

    time: int
    path: str
    first: int = LEAST_TIME
    named: NamedSeries | None = None


@value
class DeleteTimesPlan:
    """Delete listed time ranges from series of the database `path`. Series that a group does not have are skipped."""

    path: str
    deleted: tuple[DeletedTimes, ...]
    watch: str = ""
    """The token of a watch, if the plan may apply only while that watch has seen no write to its devices."""


@value
class TabletPlan:
    """An insert of many rows of one device, by column (BATCHINSERT). The leader converts it to a block.

    `times` is `rows` big-endian i64; each column is `rows` values of its type, packed as on the wire.
    """

    device: str | None
    measurements: tuple[str | None, ...]
    data_types: tuple[DataType, ...]
    rows: int
    times: Packed
    columns: tuple[Packed, ...]

    def __repr__(self) -> str:
        """Format the plan as a dataclass would, but show the bytes of memory views."""
        columns = tuple(map(bytes, self.columns))
        return (
            f"TabletPlan(device={self.device!r}, measurements={self.measurements!r}, data_types={self.data_types!r}, "
            f"rows={self.rows!r}, times={bytes(self.times)!r}, columns={columns!r})"
        )


@value
class BlockPlan:
    """An insert of rows of many devices of one database. A row that cannot be written is refused alone.

    `root` stands for several databases. Then all rows are written, or none.
    """

    database: str
    block: Block

    @property
    def blocks(self) -> tuple[Block, ...]:
        return (self.block,)


@value
class BlockListPlan:
    """An insert of several blocks in their order, usually one for each set of devices with the same measurements.

    All rows are written, or none.

    `root` stands for several databases.
    """

    database: str
    blocks: tuple[Block, ...]


@value
class CreateSeriesPlan:
    """Create the same series for many devices of one database. Existing series stay as they are."""

    database: str
    devices: tuple[str, ...]
    measurements: tuple[Measurement, ...]
    is_copy: bool = False
    """True in a restore.

    A series may then have the path of a device: in the original cluster, two data groups had created the two
    independently.
    """


@value
class SetStorageGroupPlan:
    """In the meta log: create a database. In a data group's log: the group holds it from now on."""

    path: str


@value
class CreateTimeseriesPlan:
    """Create a series."""

    path: str
    data_type: DataType
    encoding: Encoding
    compression: Compression


@value
class ChangePropertiesPlan:
    """Replace the properties of a series, if they still are `before`. So no concurrent change is lost."""

    path: str
    before: Properties
    after: Properties


class WidenStep(IntEnum):
    """The steps in widening the type of a series. The numbers are stored in the log."""

    WATCH = 0
    """From now on, notice the integers that the new type would round."""
    FINISH = 1
    """Change the type.

    If the change may round, this needs an earlier `WATCH` step with the same token, and no integer that would be
    rounded may have been written since.
    """
    CANCEL = 2


@value
class WidenPlan:
    """A step in giving a series a wider type. `token` differs for each attempt."""

    path: str
    data_type: DataType
    step: WidenStep
    token: str


class WatchStep(IntEnum):
    """What a `WatchPlan` does. The numbers are stored in the log."""

    BEGIN = 0
    BEGIN_EXCLUSIVE = 1
    """Begin the watch, and end all others on any of its series."""
    END = 2
    """End the watch or the seal with this token."""
    SEAL = 3
    """Refuse new series from now on. This fails if the group has any series of the database."""


@value
class WatchPlan:
    """Begin or end a watch in the database `path` (`storage/timeseries/watches.py`).

    The watch notes the writes to the series at and below `watched`, at times from `first` to `last`. `token` differs
    for each watch.
    """

    path: str
    step: WatchStep
    token: str
    watched: tuple[str, ...] = ()
    first: int = LEAST_TIME
    last: int = GREATEST_TIME


@value
class WatchedBlockPlan:
    """An insert into existing series of the database `path`, unless the watch `token` saw a write to its devices."""

    path: str
    block: Block
    token: str

    @property
    def unwatched(self) -> BlockPlan:
        return BlockPlan(self.path, self.block)


@value
class DeleteTimeseriesPlan:
    """Delete all series that match `path`, and their data. With `named`, only those that `named` matches."""

    path: str
    named: NamedSeries | None = None
    watch: str = ""
    """The token of a watch, if the plan may apply only while that watch has seen no write. `named` is then None."""
    is_renamed: bool = False
    """True if a rename has copied the points, so a pipe's centre does not have their only copy. Needs a `watch`."""


@value
class DeleteStorageGroupPlan:
    """Delete a database with its series and data."""

    path: str


@value
class SetTtlPlan:
    """Meta log: the points of a database, a device or a pattern expire `ttl_ms` after their time.

    None removes the time to live of `path`. That of a wider pattern may then apply.
    """

    path: str
    ttl_ms: int | None


@value
class ExpirePlan:
    """Data group's log: points of the database with a time up to `until` have expired.

    New points of that age are refused, until another entry changes `until`. The replicas use no clock of their own, so
    they all expire the same points. `devices` lists the devices and patterns that have an expiry time of their own,
    which is never before `until`.

    A plan with a `number` is for a database whose expiry waits for continuous queries. Clients may not write points up
    to the `refused` times, but the existing ones stay. The plan has no effect after one with a higher number.
    """

    path: str
    until: int
    devices: tuple[tuple[str, int], ...] = ()
    number: int = 0
    refused: tuple[tuple[str, int], ...] = ()
    allows_exceptions: bool = False
    """True if stores may record the expiry as deletions that spare the devices with a longer time to live.

    The same points expire either way.
    """


@value
class CheckReportedPlan:
    """Data group's log: changes nothing, and fails unless the meta group knows all changes up to `until`."""

    path: str
    until: int


@value
class TakeChangesPlan:
    """Data group's log: discards the changed time ranges of a database that were reported to the meta group in `round`,
    and starts the next round. It has no effect unless `round` is the current one.
    """

    path: str
    round: int


@value
class RefuseEarlierRunsPlan:
    """Data group's log: from now on, the database `path` refuses the results of continuous queries whose run began
    before the index `run_index` of the meta log. It has no effect after a plan with a higher index.
    """

    path: str
    run_index: int


def open_database_plan(database: str) -> CreateSeriesPlan:
    """Return a plan that tells a data group of a database, and creates no series.

    Without it, a group learns of a database with its first series.
    """
    return CreateSeriesPlan(database, (database,), ())


def start_recording_plan(database: str) -> TakeChangesPlan:
    """Return a plan that makes a data group record the changed times of a database.

    It has no effect on a group that does so already.
    """
    return TakeChangesPlan(database, 0)


Plan = (
    InsertPlan
    | DeletePlan
    | DeleteTimesPlan
    | TabletPlan
    | BlockPlan
    | BlockListPlan
    | CreateSeriesPlan
    | SetStorageGroupPlan
    | CreateTimeseriesPlan
    | ChangePropertiesPlan
    | WidenPlan
    | WatchPlan
    | WatchedBlockPlan
    | DeleteTimeseriesPlan
    | DeleteStorageGroupPlan
    | SetTtlPlan
    | ExpirePlan
    | TakeChangesPlan
    | CheckReportedPlan
    | RefuseEarlierRunsPlan
)
