# Made from thrift/*.thrift by `python -m iotdb_cluster.protocol.wire.stubs`.
from collections.abc import Sequence
from typing import dataclass_transform

@dataclass_transform(kw_only_default=True)
class _Struct: ...

class AddNodeResponse(_Struct):
    respNum: int
    partitionTableBytes: bytes | None = ...

class AppendEntriesRequest(_Struct):
    term: int
    entries: Sequence[bytes]
    header: Node | None = ...

class AppendEntryRequest(_Struct):
    term: int
    entry: bytes
    header: Node | None = ...

class CatalogAnswer(_Struct):
    state: bytes
    nodes: Sequence[str]

class ChangedTimesRequest(_Struct):
    header: Node
    database: str
    slots: Sequence[int]
    slot_count: int
    consistency: str
    deadline_ms: int

class CheckLogRequest(_Struct):
    heartbeat: HeartBeatRequest
    follower: int
    history: bytes
    forgotten: int
    has_diverged: bool

class ClaimedTagKeys(_Struct):
    status: TSStatus
    version: int
    found: Sequence[PathKeys] | None = ...
    separatesPolicies: bool
    mayWrite: bool | None = ...
    added: Sequence[PathKeys] | None = ...

class ClusterStatus(_Struct):
    nodes: Sequence[NodeStatus]
    hasQuorum: bool
    changesComplete: bool
    problems: Sequence[Problem]

class CommittedHistory(_Struct):
    history: bytes
    commit_index: int

class DeviceScan(_Struct):
    devices: Sequence[str]
    measurements: Sequence[str] | None = ...
    first: int
    last: int
    rows: int
    resume: int | None = ...

class DevicesAnswer(_Struct):
    status: TSStatus
    devices: bytes | None = ...

class DiskSpeed(_Struct):
    usual_ms: int | None = ...
    stall_ms: int
    is_in_doubt: bool

class ElectionRequest(_Struct):
    term: int
    lastLogTerm: int
    lastLogIndex: int
    elector: Node
    header: Node | None = ...
    dataLogLastIndex: int | None = ...
    dataLogLastTerm: int | None = ...

class ExecutNonQueryReq(_Struct):
    planBytes: bytes
    header: Node | None = ...

class ExtentAnswer(_Struct):
    files: int
    rows_in_files: int
    rows_in_memory: int

class ExtentRequest(_Struct):
    header: Node
    paths: Sequence[str]
    firsts: Sequence[int]
    lasts: Sequence[int]
    consistency: str
    deadline_ms: int

class FetchRowsRequest(_Struct):
    header: Node
    reader: int
    max_rows: int
    deadline_ms: int

class FindSeriesAnswer(_Struct):
    schemas: Sequence[bytes]
    is_moving: bool | None = ...
    schema_version: int | None = ...

class FindSeriesRequest(_Struct):
    header: Node
    patterns: Sequence[str]
    consistency: str
    deadline_ms: int
    slots: Sequence[int] | None = ...
    listing: bytes | None = ...
    slot_count: int | None = ...

class HandOverCondition(_Struct):
    meta_applied: int
    only_asks: bool

class HeartBeatRequest(_Struct):
    term: int
    commitLogIndex: int
    leader: Node
    requireIdentifier: bool
    regenerateIdentifier: bool
    partitionTableBytes: bytes | None = ...
    header: Node | None = ...

class HeartBeatResponse(_Struct):
    term: int
    lastLogIndex: int | None = ...
    lastLogTerm: int | None = ...
    follower: Node | None = ...
    followerIdentifier: int | None = ...
    requirePartitionTable: bool
    header: Node | None = ...

class HelloAnswer(_Struct):
    nonce: bytes
    proof: bytes
    introduction: Introduction
    ownerProof: bytes | None = ...

class HelloRequest(_Struct):
    nonce: bytes
    introduction: Introduction | None = ...

class IdentifierRange(_Struct):
    first: int
    last: int

class InsertBlocksAnswer(_Struct):
    status: TSStatus
    refused: Sequence[RefusedRows]
    hasOtherTagKeys: bool | None = ...

class InsertBlocksRequest(_Struct):
    sessionId: int
    blocks: Sequence[bytes]
    tagKeysVersion: int | None = ...

class Introduction(_Struct):
    cluster_id: bytes | None = ...
    node: Node
    start: StartId
    recent_starts: Sequence[StartId]
    seed_list: str
    format_version: int
    replica_num: int
    slot_count: int
    hash_seed: int
    cluster_name: str
    blind: bool
    refusal: str | None = ...
    members: Sequence[Node] | None = ...
    removed_at: int | None = ...
    old_copy: bool | None = ...
    client_port: int | None = ...
    timestamp_precision: str | None = ...
    time_ms: int | None = ...
    newest_format: int | None = ...
    release: str | None = ...
    zone: str | None = ...
    replaces: int | None = ...
    removes_replaced: bool | None = ...
    is_disk_low: bool | None = ...

class JobIncident(_Struct):
    text: str
    ageMs: int

class JobStatus(_Struct):
    kind: str
    name: str
    intervalMs: int
    state: int
    reason: str
    counts: dict[str, int]
    progress: int | None = ...
    lastFault: JobIncident | None = ...
    lastDrop: JobIncident | None = ...

class LastPointsRequest(_Struct):
    header: Node
    series: bytes
    first: int
    last: int
    consistency: str
    deadline_ms: int

class Links(_Struct):
    answering: Sequence[int]
    silent: Sequence[int]
    should_lead: bool
    spare_mb: int | None = ...
    reluctance: int | None = ...
    disk_speed: DiskSpeed | None = ...
    spare_series_bytes: int | None = ...
    is_copying: bool | None = ...
    padding: bytes | None = ...
    series_load: SeriesLoad | None = ...
    is_stalled: bool | None = ...
    is_splitting: bool | None = ...
    is_fetching_rest: bool | None = ...

class Node(_Struct):
    ip: str
    metaPort: int
    nodeIdentifier: int
    dataPort: int

class NodeReport(_Struct):
    json: str

class NodeStatus(_Struct):
    node: Node
    clientPort: int | None = ...
    release: str | None = ...
    state: int = ...
    bytesToMove: int

class OfferAnswer(_Struct):
    node: int
    snapshot: bytes

class OpenRowsRequest(_Struct):
    header: Node
    series: Sequence[RowsSeries]
    wanted: int
    condition: bytes | None = ...
    limit: int | None = ...
    max_rows: int
    consistency: str
    deadline_ms: int
    requester: int
    queryId: int
    max_bytes: int | None = ...

class Opening(_Struct):
    client_protocol: int | None = ...
    configuration: dict[str, str] | None = ...

class PathKeys(_Struct):
    path: str
    keys: Sequence[str]

class PipeAnswer(_Struct):
    status: TSStatus
    body: bytes | None = ...
    isFinal: bool | None = ...
    notes: bytes | None = ...
    deletes: bytes | None = ...

class Problem(_Struct):
    name: str
    severity: int = ...
    subject: str
    advice: str

class ProposeAnswer(_Struct):
    statuses: Sequence[TSStatus]
    not_leader: bool
    leader: Node | None = ...
    refused: Sequence[RefusedRows] | None = ...
    error_kinds: dict[int, int] | None = ...

class ProposeRequest(_Struct):
    header: Node | None = ...
    plans: Sequence[bytes]
    deadline_ms: int

class PullMoveAnswer(_Struct):
    content: bytes
    paths: Sequence[str]

class PullSchemaRequest(_Struct):
    prefixPath: str
    header: Node | None = ...

class PullSchemaResp(_Struct):
    schemaBytes: bytes

class PullSnapshotRequest(_Struct):
    requiredSlots: Sequence[int]
    header: Node | None = ...

class PullSnapshotResp(_Struct):
    snapshotBytes: dict[int, bytes] | None = ...

class QueryAnswer(_Struct):
    answer: TSExecuteStatementResp
    isAll: bool
    types: Sequence[str] | None = ...
    errorKind: int | None = ...

class ReadIndexAnswer(_Struct):
    index: int
    not_leader: bool
    leader: Node | None = ...

class RefusedRows(_Struct):
    plan: int
    status: TSStatus
    rows: bytes
    error_kind: int | None = ...
    series_above: str | None = ...

class RefusedWrite(_Struct):
    user: str
    address: str
    cause: str
    count: int
    first_at_ms: int
    last_at_ms: int

class RowsAnswer(_Struct):
    reader: int
    time: bytes
    values: Sequence[bytes]
    bitmaps: Sequence[bytes]

class RowsSeries(_Struct):
    path: str
    dataTypeOrdinal: int

class RunningQuery(_Struct):
    id: str
    started: int
    elapsed_ms: int
    statement: str
    user: str | None = ...
    address: str | None = ...

class ScanAnswer(_Struct):
    status: TSStatus
    positions: Sequence[int] | None = ...
    page: bytes | None = ...
    isFull: bool | None = ...
    ownVersion: int | None = ...

class ScanGroupRequest(_Struct):
    header: Node
    database: str
    scan: DeviceScan | None = ...
    readable: Sequence[str] | None = ...
    max_cells: int
    slots: Sequence[int]
    slot_count: int
    consistency: str
    deadline_ms: int
    whole_scan: bytes | None = ...
    wants_version: bool | None = ...

class SchemaVersionAnswer(_Struct):
    status: TSStatus
    version: int | None = ...
    ownVersion: int | None = ...

class SendSnapshotRequest(_Struct):
    snapshotBytes: bytes
    header: Node | None = ...

class SeriesLoad(_Struct):
    limit_bytes: int
    group_bytes: dict[int, int]
    move_bytes: dict[int, int]

class ServerProperties(_Struct):
    version: str
    supportedTimeAggregationOperations: Sequence[str]
    timestampPrecision: str

class SingleSeriesQueryRequest(_Struct):
    path: str
    filterBytes: bytes | None = ...
    queryId: int
    requester: Node
    pushdownUnseq: bool | None = ...
    header: Node
    withValueFilter: bool | None = ...
    dataTypeOrdinal: int

class StandardSqlAnswer(_Struct):
    status: TSStatus
    resultId: int | None = ...
    parts: Sequence[bytes] | None = ...
    isAll: bool | None = ...
    warnings: Sequence[str] | None = ...
    timeZone: str | None = ...

class StartId(_Struct):
    count: int
    random: int

class TNodeStatus(_Struct): ...

class TSBatchInsertionReq(_Struct):
    sessionId: int
    deviceId: str
    measurements: Sequence[str]
    values: bytes
    timestamps: bytes
    types: Sequence[int]
    size: int

class TSCancelOperationReq(_Struct):
    sessionId: int
    queryId: int

class TSCloseOperationReq(_Struct):
    sessionId: int
    queryId: int | None = ...
    statementId: int | None = ...

class TSCloseSessionReq(_Struct):
    sessionId: int

class TSCreateTimeseriesReq(_Struct):
    sessionId: int
    path: str
    dataType: int
    encoding: int
    compressor: int

class TSDeleteDataReq(_Struct):
    sessionId: int
    paths: Sequence[str]
    timestamp: int

class TSExecuteBatchStatementReq(_Struct):
    sessionId: int
    statements: Sequence[str]

class TSExecuteBatchStatementResp(_Struct):
    status: TSStatus
    result: Sequence[int] | None = ...

class TSExecuteInsertRowInBatchResp(_Struct):
    sessionId: int
    statusList: Sequence[TSStatus]

class TSExecuteStatementReq(_Struct):
    sessionId: int
    statement: str
    statementId: int
    fetchSize: int | None = ...

class TSExecuteStatementResp(_Struct):
    status: TSStatus
    queryId: int | None = ...
    columns: Sequence[str] | None = ...
    operationType: str | None = ...
    ignoreTimeStamp: bool | None = ...
    dataTypeList: Sequence[str] | None = ...
    queryDataSet: TSQueryDataSet | None = ...
    nonAlignQueryDataSet: TSQueryNonAlignDataSet | None = ...

class TSFetchMetadataReq(_Struct):
    sessionId: int
    type: str
    columnPath: str | None = ...

class TSFetchMetadataResp(_Struct):
    status: TSStatus
    metadataInJson: str | None = ...
    columnsList: Sequence[str] | None = ...
    dataType: str | None = ...

class TSFetchResultsReq(_Struct):
    sessionId: int
    statement: str
    fetchSize: int
    queryId: int
    isAlign: bool

class TSFetchResultsResp(_Struct):
    status: TSStatus
    hasResultSet: bool
    isAlign: bool
    queryDataSet: TSQueryDataSet | None = ...
    nonAlignQueryDataSet: TSQueryNonAlignDataSet | None = ...

class TSGetOperationStatusReq(_Struct):
    sessionId: int
    queryId: int

class TSGetTimeZoneResp(_Struct):
    status: TSStatus
    timeZone: str

class TSInsertInBatchReq(_Struct):
    sessionId: int
    deviceIds: Sequence[str]
    measurementsList: Sequence[Sequence[str]]
    valuesList: Sequence[Sequence[str]]
    timestamps: Sequence[int]

class TSInsertReq(_Struct):
    sessionId: int
    deviceId: str
    measurements: Sequence[str]
    values: Sequence[str]
    timestamp: int

class TSOpenSessionReq(_Struct):
    client_protocol: int = ...
    username: str | None = ...
    password: str | None = ...
    configuration: dict[str, str] | None = ...

class TSOpenSessionResp(_Struct):
    status: TSStatus
    serverProtocolVersion: int = ...
    sessionId: int | None = ...
    configuration: dict[str, str] | None = ...

class TSQueryDataSet(_Struct):
    time: bytes
    valueList: Sequence[bytes]
    bitmapList: Sequence[bytes]

class TSQueryNonAlignDataSet(_Struct):
    timeList: Sequence[bytes]
    valueList: Sequence[bytes]

class TSSetTimeZoneReq(_Struct):
    sessionId: int
    timeZone: str

class TSStatus(_Struct):
    statusType: TSStatusType
    infoMessages: Sequence[str] | None = ...
    sqlState: str | None = ...

class TSStatusType(_Struct):
    code: int
    message: str

class TagKeysAnswer(_Struct):
    status: TSStatus
    found: Sequence[PathKeys]
