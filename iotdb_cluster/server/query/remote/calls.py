"""The calls of a query to members of data groups on other nodes. Both sides use these values."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Windows
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.refusal_log import Writer
from iotdb_cluster.server.query.result_bytes import PackedRows
from iotdb_cluster.storage.columns.device_pages import DevicePage
from iotdb_cluster.storage.columns.series_table import SeriesTable
from iotdb_cluster.storage.slots.hashing import SLOT_COUNT
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.types.devices import DeviceScan
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import GroupId, Node, NodeId, Slot
from iotdb_cluster.types.lost_files import DatabaseChanges
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status.refused_writes import RefusedWrite

Read = tuple[str, int, int]
"""A series, and the first and last time to read, both included."""


@dataclass(frozen=True, slots=True)
class ReadRequest:
    """The data group, the consistency level of the read, and the remaining time."""

    group: GroupId
    consistency: str
    timeout_ms: int


@dataclass(frozen=True, slots=True)
class SeriesRequest(ReadRequest):
    """Find the series that match patterns, in the given slots of the group."""

    patterns: Sequence[str]
    slots: Sequence[Slot]
    listing: bytes | None = None
    """With it, the patterns are databases in which this is listed (`query/remote/listing_bytes.py`)."""
    slot_count: int = SLOT_COUNT
    """How many slots the caller knows, and so which spread databases."""


@dataclass(frozen=True, slots=True)
class SeriesAnswer:
    """For each pattern, its series in the order of creation, or the rows of the listing."""

    found: Sequence[bytes]
    schema_version: int | None = None
    """Since format 5: the version of the group's schema, from before the search."""


@dataclass(frozen=True, slots=True)
class ScanRequest(ReadRequest):
    """Read the first page of a scan. All its devices lie in one region of a database."""

    database: str
    scan: DeviceScan
    max_cells: int
    slots: Sequence[Slot]
    slot_count: int
    """As in `SeriesRequest`."""


@dataclass(frozen=True, slots=True)
class ChangesRequest(ReadRequest):
    """Read the changed times of a database that the group has yet to report. `slots` are those of its region."""

    database: str
    slots: Sequence[Slot]
    slot_count: int
    """As in `SeriesRequest`."""


@dataclass(frozen=True, slots=True)
class LastPointsRequest(ReadRequest):
    """Find the last point of each series between two times, both included."""

    series: SeriesTable
    first: int
    last: int


@value
class WindowsOfSeries:
    """Functions over the points of one series that fulfil a filter."""

    path: str
    data_type: DataType
    condition: Filter | None
    functions: frozenset[Function]


@dataclass(frozen=True, slots=True)
class WindowsRequest(ReadRequest):
    """Partial results of functions for each window of some series. Without `windows`, one result over all points."""

    series: Sequence[WindowsOfSeries]
    windows: Windows | None


@dataclass(frozen=True, slots=True)
class RowsRequest(ReadRequest):
    """Read the rows at which a condition is true and at least one of the first `wanted` series has a value."""

    series: Sequence[tuple[str, DataType]]
    wanted: int
    condition: Predicate | None
    """Its columns are positions in `series`."""
    limit: int | None
    max_rows: int
    """The size of the first page."""
    requester: NodeId
    query_id: int
    """`end_query` closes all readers with this id."""
    max_bytes: int | None = None
    """The memory that the query allots to each page, and to the readers."""


@dataclass(frozen=True, slots=True)
class RowsPage:
    """Some rows, and the reader for the next ones. It is None on the last page."""

    reader: int | None
    rows: PackedRows


@dataclass(frozen=True, slots=True)
class ExtentRequest(ReadRequest):
    """Measure how much data some reads would find."""

    reads: Sequence[Read]


@dataclass(frozen=True, slots=True)
class ExtentAnswer:
    """The amount of data."""

    files: int
    rows_in_files: int
    rows_in_memory: int


@dataclass(frozen=True, slots=True)
class RunningQuery:
    """An open query of a client, as SHOW QUERIES lists it. `started` is the time of day, as the time of a point."""

    id: str
    started: int
    elapsed_ms: int
    statement: str
    user: str | None = None
    address: str | None = None
    """Before format 7, other nodes tell neither."""


class FragmentCalls(Protocol):
    """The calls to a member on another node. They change no data, so another member may be tried after a failure."""

    async def find_series(self, at: Node, request: SeriesRequest) -> SeriesAnswer:
        """Raises `SlotMoving`."""

    async def scan_devices(self, at: Node, request: ScanRequest) -> DevicePage:
        """Since format 5. Raises `SlotMoving`."""

    async def changed_times(self, at: Node, request: ChangesRequest) -> DatabaseChanges | None:
        """Since format 6. None if the group has nothing of the database. Raises `SlotMoving`."""

    async def last_points(self, at: Node, request: LastPointsRequest) -> LastPoints:
        """Since format 5. The points of the first series, as many as fit into a response. Raises `SlotMoving`."""

    async def extent(self, at: Node, request: ExtentRequest) -> ExtentAnswer:
        """The amount of data, for EXPLAIN."""

    async def open_rows(self, at: Node, request: RowsRequest) -> RowsPage:
        """The first page of rows."""

    async def next_rows(self, at: Node, group: GroupId, reader: int, max_rows: int, timeout_ms: int) -> RowsPage:
        """The next page of rows."""

    async def running_queries(
        self, at: Node, user: str, query_id: str, timeout_ms: int, *, kill: bool
    ) -> Sequence[RunningQuery]:
        """The open queries of a node's clients. `OpenQueries.running` explains the arguments."""

    async def refused_writes(self, at: Node, writer: Writer | None, timeout_ms: int) -> Sequence[RefusedWrite]:
        """Since format 5. The writes that a node has refused lately: those of one user, or all."""

    def end_query(self, at: Node, group: GroupId, query_id: int) -> None:
        """Close the readers of a query. No answer is awaited, because idle readers are closed anyway."""
