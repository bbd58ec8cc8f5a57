"""The calls of a query to members of data groups on other nodes. Both sides use these values."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.refusal_log import Writer
from iotdb_cluster.server.query.result_bytes import PackedRows
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.types.devices import DeviceScan
from iotdb_cluster.types.identity import GroupId, Node, NodeId, Slot
from iotdb_cluster.types.lost_files import DatabaseChanges
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status.refused_writes import RefusedWrite

Read = tuple[str, int, int]
"""A series, and the first and last time to read, both included."""


@dataclass(frozen=True, slots=True)
class ReadRequest:
    """The fields of every read request: the data group, the consistency level, and the remaining time."""

    group: GroupId
    consistency: str
    timeout_ms: int


@dataclass(frozen=True, slots=True)
class SeriesRequest(ReadRequest):
    """A request to find the series that match some patterns, in the given hash slots of the data group."""

    patterns: Sequence[str]
    slots: Sequence[Slot]
    listing: bytes | None = None
    """An encoded request to list the schema (`query/remote/listing_bytes.py`).

    If it is set, `patterns` are the databases to list.
    """
    slot_count: int = SLOT_COUNT
    """The number of hash slots that the caller knows.

    Each spread (sharded) database adds slots, so the number shows which of these databases the caller knows.
    """


@dataclass(frozen=True, slots=True)
class SeriesAnswer:
    """The response to a `SeriesRequest`: each pattern's series in the order of creation, or the rows of the listing."""

    found: Sequence[bytes]
    schema_version: int | None = None
    """The version of the group's schema from before the search."""


@dataclass(frozen=True, slots=True)
class ScanRequest(ReadRequest):
    """A request for the first page of a device scan. All its devices lie in one database and one data group."""

    database: str
    scan: DeviceScan
    max_cells: int
    slots: Sequence[Slot]
    slot_count: int
    """The number of slots that the caller knows, as in `SeriesRequest`."""


@dataclass(frozen=True, slots=True)
class ChangesRequest(ReadRequest):
    """A request for the changed time ranges of a database that the group has yet to report.

    `slots` are the hash slots of the database that this data group holds.
    """

    database: str
    slots: Sequence[Slot]
    slot_count: int
    """The number of slots that the caller knows, as in `SeriesRequest`."""


@dataclass(frozen=True, slots=True)
class LastPointsRequest(ReadRequest):
    """A request for the last point of each series from `first` to `last`, both inclusive."""

    series: SeriesTable
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class RowsRequest(ReadRequest):
    """A request for the rows that meet a condition and have a value in at least one of the first `wanted` series.

    Only nodes of format 13 send it. Delete it and `RowsPage` when the minimum format is 14.
    """

    series: Sequence[tuple[str, DataType]]
    wanted: int
    condition: Predicate | None
    """The condition on the rows. It refers to columns by their positions in `series`."""
    limit: int | None
    max_rows: int
    """The maximum number of rows in the first page."""
    requester: NodeId
    query_id: int
    """The id of the query on the requesting node. `end_query` closes all readers with this id."""
    max_bytes: int | None = None
    """The memory that the query allots to each page, and to the readers."""


@dataclass(frozen=True, slots=True)
class RowsPage:
    """A page of rows, and the id of the reader that has the next ones. `reader` is None on the last page."""

    reader: int | None
    rows: PackedRows


@dataclass(frozen=True, slots=True)
class ExtentRequest(ReadRequest):
    """A request to measure how much data some reads would find."""

    reads: Sequence[Read]


@dataclass(frozen=True, slots=True)
class ExtentAnswer:
    """The response to an `ExtentRequest`: the numbers of files and rows that the reads would find."""

    files: int
    rows_in_files: int
    rows_in_memory: int


@dataclass(frozen=True, slots=True)
class RunningQuery:
    """An open query of a client, as SHOW QUERIES lists it. `started` is a timestamp in the cluster's precision."""

    id: str
    started: int
    elapsed_ms: int
    statement: str
    user: str
    address: str
    """The address of the client."""


class FragmentCalls(Protocol):
    """The calls to a member on another node.

    They change no data, so a `ReadRequest` may be sent to another member after a failure. The other calls concern the
    state of one node, such as its running queries.
    """

    async def find_series(self, at: Node, request: SeriesRequest) -> SeriesAnswer:
        """Find the series that match the request's patterns, or list the schema as it asks. Raises `SlotMoving`."""

    async def scan_devices(self, at: Node, request: ScanRequest) -> DevicePage:
        """Return the first page of a device scan. Raises `SlotMoving`."""

    async def changed_times(self, at: Node, request: ChangesRequest) -> DatabaseChanges | None:
        """Return the changed time ranges of a database, or None if the data group has nothing of it.

        Raises `SlotMoving`.
        """

    async def last_points(self, at: Node, request: LastPointsRequest) -> LastPoints:
        """Return the last points of the requested series, or of as many leading ones as fit into a response.

        Raises `SlotMoving`.
        """

    async def extent(self, at: Node, request: ExtentRequest) -> ExtentAnswer:
        """Return how much data some reads would find, for EXPLAIN."""

    async def running_queries(
        self, at: Node, user: str, query_id: str, timeout_ms: int, *, kill: bool
    ) -> Sequence[RunningQuery]:
        """Return the open queries of a node's clients. `OpenQueries.running` explains the arguments."""

    async def refused_writes(self, at: Node, writer: Writer | None, timeout_ms: int) -> Sequence[RefusedWrite]:
        """Return the writes of one user, or of all, that a node has recently refused."""
