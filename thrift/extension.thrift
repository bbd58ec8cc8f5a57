// What the nodes of this project say to each other beyond the mirrored interface. Each service extends a mirrored one
// and is served on the same port, so that a client of the mirrored interface never notices. Thrift knows no second base,
// so the same methods stand in both services.

include "cluster.thrift"
include "rpc.thrift"

namespace java org.apache.iotdb.cluster.extension.thrift
namespace py iotdb_cluster_extension
namespace go iotdb_cluster_extension
namespace js IotdbClusterExtension
namespace cpp iotdb.cluster.extension
namespace perl IotdbClusterExtension
namespace haxe iotdb.cluster.extension

/** One start of a node's process: the count goes up by one each time, the random number tells copies of a directory apart. */
struct StartId {
  1: required i64 count
  2: required i64 random
}

/** What a node says of itself; the last four fields are what an answerer thinks of who asked. */
struct Introduction {
  /** 16 bytes; absent while the node is blind */
  1: optional binary cluster_id
  2: required cluster.Node node
  3: required StartId start
  /** since the last one that the meta log acknowledged, ascending */
  4: required list<StartId> recent_starts
  5: required string seed_list
  /** the format that peers must read; 1 stands for 2, whose nodes accept no other value */
  6: required i32 format_version
  7: required i32 replica_num
  8: required i32 slot_count
  9: required i32 hash_seed
  10: required string cluster_name
  /** knows no membership yet */
  11: required bool blind
  /** set: the caller is refused, and why */
  12: optional string refusal
  /** the meta group as the answerer knows it */
  13: optional list<cluster.Node> members
  /** set: the caller was removed, as the meta log says that the answerer applied so far */
  14: optional i64 removed_at
  /** true: the caller is refused since it has forgotten a start that the answerer knows */
  15: optional bool old_copy
  /** where clients reach the node */
  16: optional i32 client_port
  /** ms, us or ns; absent for ms */
  17: optional string timestamp_precision
  /** the time of day at the node, since 1970 UTC */
  18: optional i64 time_ms
  /** the newest format that the node reads; absent for 2 */
  19: optional i32 newest_format
  20: optional string release
  /** the setting zone; absent if it is empty */
  21: optional string zone
  /** from a joining node: the member whose place it takes */
  22: optional i32 replaces
  /** from a joining node: it will have the members removed that it replaces; this counts from format 11 on */
  23: optional bool removes_replaced
  /** from format 5 on: less than twice disk_reserve_mb is free */
  30: optional bool is_disk_low
}

/**
 * The first call on each connection between nodes. A mirrored call does not name its addressee, so an answer counts as a
 * member's only on a connection whose `hello` named that member. Tools, which are no node, introduce nobody.
 */
struct HelloRequest {
  /** 32 random bytes */
  1: required binary nonce
  2: optional Introduction introduction
}

/** Who answers, with the proof that it knows the cluster's secret (docs/internals/wire/cluster.md, "Who may call"). */
struct HelloAnswer {
  1: required binary nonce
  2: required binary proof
  3: required Introduction introduction
  /** From a node without a `cluster_secret`: the same proof, with the secret of the node's Linux user as the key. */
  4: optional binary ownerProof
}

/** Both ends are included. */
struct IdentifierRange {
  1: required i32 first
  2: required i32 last
}

/** Plans to be proposed in one batch by the leader of a group. */
struct ProposeRequest {
  /** absent: the meta group */
  1: optional cluster.Node header
  2: required list<binary> plans
  /** the time that is left */
  3: required i64 deadline_ms
}

/** Rows of a block that were not written, and why. */
struct RefusedRows {
  /** the position of the block among the plans */
  1: required i32 plan
  2: required rpc.TSStatus status
  /** their positions in the block, little-endian i32 */
  3: required binary rows
  /** if the error has a kind; between nodes since format 7 */
  4: optional i32 error_kind
  /** with the kind 105, the series below which the device would lie; between nodes since format 13 */
  5: optional string series_above
}

struct ProposeAnswer {
  /** one for each plan, or none when `not_leader` */
  1: required list<rpc.TSStatus> statuses
  /** the batch certainly took no effect */
  2: required bool not_leader
  /** who leads, as far as the answerer knows */
  3: optional cluster.Node leader
  /** of blocks that were written but for some rows */
  4: optional list<RefusedRows> refused
  /** since format 5: by the position of a plan, the kind of its error if it has one */
  5: optional map<i32, i32> error_kinds
}

/** How long the syncs of a node's log have taken lately. */
struct DiskSpeed {
  /** unset if it has not synced lately */
  1: optional i64 usual_ms
  /** reached more than once in the last minutes */
  2: required i64 stall_ms
  /** it needs figures to compare with, so idle nodes test their disks */
  3: required bool is_in_doubt
}

/** The memory that series take. */
struct SeriesLoad {
  /** its series_memory_limit_mb */
  1: required i64 limit_bytes
  /** of each data group that it leads, by header */
  2: required map<i32, i64> group_bytes
  /** of each undecided move out of these groups, by number */
  3: required map<i64, i64> move_bytes
}

/** Which nodes answered a node's last probe, by identifier. */
struct Links {
  1: required list<i32> answering
  2: required list<i32> silent
  /** false while it is partly cut off, and for a while after any failure as a leader */
  3: required bool should_lead
  /** format 5: its free disk beyond twice disk_reserve_mb */
  4: optional i64 spare_mb
  /** format 6: 1 with the setting avoid_leading, 2 with a slow disk; format 9: 3 while it reaches no majority */
  5: optional i32 reluctance
  /** format 6 */
  6: optional DiskSpeed disk_speed
  /** format 8: what its series leave of series_memory_limit_mb; negative above that limit */
  7: optional i64 spare_series_bytes
  /** format 9: true if files of a move have arrived since its last round of probes */
  8: optional bool is_copying
  /** format 9: bytes without a meaning, which make a probe larger than one packet */
  9: optional binary padding
  /** format 10 */
  10: optional SeriesLoad series_load
  /** format 10: true while it cannot catch up, or cannot take what a change brings to it */
  11: optional bool is_stalled
  /** true while it divides files for a move; releases before 0.9.1 ignore this and the next field */
  12: optional bool is_splitting
  /** true while it gets the last files of a fenced move from the node that gave it the bulk */
  13: optional bool is_fetching_rest
}

struct ReadIndexAnswer {
  1: required i64 index
  2: required bool not_leader
  3: optional cluster.Node leader
}

/** Which series of a data group match, for a statement of the client port, whose session says how fresh its reads are. */
struct FindSeriesRequest {
  1: required cluster.Node header
  2: required list<string> patterns
  /** strong, mid or weak */
  3: required string consistency
  /** the time that is left */
  4: required i64 deadline_ms
  /** every slot that the group is asked for */
  5: optional list<i32> slots
  /** since format 4: the patterns are databases, and the answer has the rows of this listing */
  6: optional binary listing
  /** since format 4: how many slots the caller knows, if a database is spread */
  7: optional i32 slot_count
}

struct FindSeriesAnswer {
  /** for each pattern as in `schemaBytes`, in the order of creation */
  1: required list<binary> schemas
  /** one of the slots is not read here; the schemas count for nothing */
  2: optional bool is_moving
  /** since format 5: grows with each series that the group creates or deletes */
  3: optional i64 schema_version
}

/** Since format 5: asks for rows of distinct devices, at most 8,192. */
struct DeviceScan {
  1: required list<string> devices
  /** absent: all */
  2: optional list<string> measurements
  /** both times are included */
  3: required i64 first
  4: required i64 last
  /** 0: those with a value of the measurements; 1: all rows; 2: the newest of all rows of each device */
  5: required i32 rows
  /** the rows of the first device begin at this time */
  6: optional i64 resume
}

/** The first page of a scan whose devices all lie in one database and one data group. */
struct ScanGroupRequest {
  1: required cluster.Node header
  2: required string database
  /** Only nodes of 0.13.0 fill it, in place of `whole_scan`, and only they require it. */
  3: optional DeviceScan scan
  /** other measurements count as missing; absent: all are readable */
  4: optional list<string> readable
  5: required i32 max_cells
  /** of the devices */
  6: required list<i32> slots
  /** how many slots the caller knows */
  7: required i32 slot_count
  8: required string consistency
  9: required i64 deadline_ms
  10: optional binary whole_scan  // as in queryDevices
  11: optional bool wants_version  // since format 14: the schema version of the data group follows the page
}

/** Since format 6: the changed times of a database that a data group has yet to report to the meta group. */
struct ChangedTimesRequest {
  1: required cluster.Node header
  2: required string database
  3: required list<i32> slots
  4: required i32 slot_count
  5: required string consistency
  6: required i64 deadline_ms
}

/** Since format 5: the last point of each of many series of one data group. */
struct LastPointsRequest {
  1: required cluster.Node header
  /** as `query/remote/last_point_bytes.py` packs them */
  2: required binary series
  /** both times are included */
  3: required i64 first
  4: required i64 last
  5: required string consistency
  6: required i64 deadline_ms
}

struct RowsSeries {
  1: required string path
  2: required i32 dataTypeOrdinal
}

/** Rows of series of one data group at which a condition holds, with a value in at least one of the wanted columns. */
struct OpenRowsRequest {
  1: required cluster.Node header
  2: required list<RowsSeries> series
  /** the rows have the values of so many series, the first ones */
  3: required i32 wanted
  /** as `query/fragment_bytes.py` packs it; looks at positions in `series` */
  4: optional binary condition
  /** no more rows are asked for in all */
  5: optional i64 limit
  /** of the first page */
  6: required i32 max_rows
  7: required string consistency
  8: required i64 deadline_ms
  /** the identifier of the node that asks */
  9: required i32 requester
  /** `endQuery` closes what is open */
  10: required i64 queryId
  /** the memory that the query allots to each page, and to the readers; nodes up to 0.9.0 ignore it */
  11: optional i64 max_bytes
}

struct FetchRowsRequest {
  1: required cluster.Node header
  2: required i64 reader
  3: required i32 max_rows
  4: required i64 deadline_ms
}

struct RowsAnswer {
  /** 0 when these are the last rows */
  1: required i64 reader
  /** times, values and bitmaps as in a `TSQueryDataSet` */
  2: required binary time
  3: required list<binary> values
  4: required list<binary> bitmaps
}

/** How much there is to read of series of one data group, for EXPLAIN. */
struct ExtentRequest {
  1: required cluster.Node header
  2: required list<string> paths
  /** of each series the times that are read, both included */
  3: required list<i64> firsts
  4: required list<i64> lasts
  5: required string consistency
  6: required i64 deadline_ms
}

struct ExtentAnswer {
  1: required i32 files
  2: required i64 rows_in_files
  3: required i64 rows_in_memory
}

/** A query that a client of the node has open. */
struct RunningQuery {
  1: required string id
  /** the time of day, in the unit of the times of points */
  2: required i64 started
  3: required i64 elapsed_ms
  4: required string statement
  /** from format 7 on: who runs it, and from where */
  5: optional string user
  6: optional string address
}

/** The refused requests of one user and address that had the same cause. The times are milliseconds since 1970. */
struct RefusedWrite {
  1: required string user
  2: required string address
  3: required string cause
  4: required i64 count
  5: required i64 first_at_ms
  6: required i64 last_at_ms
}

/** What moves between two data groups, as one of their members has it. */
struct PullMoveAnswer {
  /** databases, series, files and deletions, as in an install entry; or the head of a paged offer (payloads.md) */
  1: required binary content
  /** of each file, for `readFile` at the node that answers */
  2: required list<string> paths
}

/** A node's status for people and tools: a JSON object. */
struct NodeReport {
  1: required string json
}

/** From format 5 on, the target of a hand-over in a data group may decline. */
struct HandOverCondition {
  /** the target answers -7 unless it has applied the meta log up to here, after a short wait */
  1: required i64 meta_applied
  /** the target answers what it would do, and does not campaign */
  2: required bool only_asks
}

/** From format 5 on: a heartbeat whose receiver first compares its log with that of the leader. */
struct CheckLogRequest {
  1: required cluster.HeartBeatRequest heartbeat
  /** the identifier of the node that is meant */
  2: required i32 follower
  /** i64 term, i64 first index and i64 random number of each of the last 256 terms */
  3: required binary history
  /** not 0: the follower acknowledged this entry, and stops if its log ends before it */
  4: required i64 forgotten
  /** a majority has this history, so the follower stops if its log contradicts it */
  5: required bool has_diverged
}

struct CommittedHistory {
  /** as in CheckLogRequest */
  1: required binary history
  2: required i64 commit_index
}

/** Served on the meta port. */
service MetaExtension extends cluster.TSMetaService {
  HelloAnswer hello(1: HelloRequest request)

  /** The caller's proof, behind `hello`; only then the other calls of this extension are served. */
  void prove(1: binary proof)

  /**
   * A vote request that the mirrored `startElection` cannot say: what the answer would be (preVote), or a campaign
   * that the leader itself asked for (handover).
   */
  i64 vote(1: cluster.ElectionRequest request, 2: bool preVote, 3: bool handover)

  /** The leader of `term` asks a caught-up voter to campaign at once. `condition` may be absent. */
  i64 timeoutNow(1: i64 term, 2: cluster.Node leader, 3: cluster.Node header, 4: HandOverCondition condition)

  /** Answered like `sendHeartBeat`, or with the term -20 if the follower's log contradicts the history. */
  cluster.HeartBeatResponse checkLog(1: CheckLogRequest request)

  ProposeAnswer propose(1: ProposeRequest request)

  /** What must be applied before a read that starts now; `deadline_ms` is the time that is left. */
  ReadIndexAnswer readIndex(1: cluster.Node header, 2: i64 deadline_ms)

  /** The node `identifier` was removed: a hint, which it verifies by asking others. */
  void exile(1: i32 identifier)

  /** From format 3 on, each node calls both ports of all others once a second. */
  Links probe(1: Links own)

  NodeReport report()

  /**
   * From format 6 on: the identifiers with which a new node gets the best place for its zone. `addNode` answers
   * IDENTIFIER_CONFLICT for a worse one. Of the introduction, only node, zone, replaces and removes_replaced count.
   */
  IdentifierRange findPlace(1: Introduction introduction)

  /**
   * How many members each data group should have, from 1 to the number of nodes. Answered when it is in the meta log; the
   * groups follow. Who may call removeNode may call it.
   */
  void setReplicas(1: i32 count)

  /** Gives the main account a new password, and returns its name. Only for callers that know the cluster's secret. */
  string resetPassword(1: string password)

  /**
   * Lets the called node join its cluster as a new node. Only a node that was removed, and runs with --auto, accepts
   * that. It keeps its files in a subdirectory. Only for callers that know the cluster's secret.
   */
  void rejoin()
}

/** Served on the data port; the methods of MetaExtension, and what queries ask of a data group. */
service DataExtension extends cluster.TSDataService {
  HelloAnswer hello(1: HelloRequest request)

  /** The caller's proof, behind `hello`; only then the other calls of this extension are served. */
  void prove(1: binary proof)
  i64 vote(1: cluster.ElectionRequest request, 2: bool preVote, 3: bool handover)
  i64 timeoutNow(1: i64 term, 2: cluster.Node leader, 3: cluster.Node header, 4: HandOverCondition condition)
  cluster.HeartBeatResponse checkLog(1: CheckLogRequest request)
  ProposeAnswer propose(1: ProposeRequest request)
  ReadIndexAnswer readIndex(1: cluster.Node header, 2: i64 deadline_ms)
  void exile(1: i32 identifier)
  Links probe(1: Links own)
  NodeReport report()

  FindSeriesAnswer findSeries(1: FindSeriesRequest request)
  ExtentAnswer extent(1: ExtentRequest request)
  RowsAnswer openRows(1: OpenRowsRequest request)
  RowsAnswer fetchRows(1: FetchRowsRequest request)

  /** From format 5 on: a page of devices (payloads.md). The node keeps nothing open. */
  binary scanGroup(1: ScanGroupRequest request)

  /** From format 5 on: the points of the first series, as many as fit into a response. */
  binary lastPoints(1: LastPointsRequest request)

  /** Since format 6. The result is empty if the group has nothing of the database. */
  binary changedTimes(1: ChangedTimesRequest request)

  /**
   * The open queries of the node's clients: those of `user`, or of all if it is empty, and the one with this id, or any if
   * it is empty. With `kill` they are stopped.
   */
  list<RunningQuery> runningQueries(1: string user, 2: string id, 3: bool kill)

  /** From format 5 on: the writes that the node has refused lately. Those of one user, or of all if `user` is empty. */
  list<RefusedWrite> refusedWrites(1: string user, 2: binary identity)

  /**
   * Everything a member has applied of its group, up to entry `atLeast` or further, for a member whose files are damaged:
   * the bytes of `sendSnapshot`, whose files may be read by `readFile`. From format 5 on, `committed` is what the caller
   * has committed. The member commits that, too, because it may have no leader without the caller. The response
   * leaves the files out, and the caller asks for them by `listPeriods`.
   */
  binary offerStore(1: cluster.Node header, 2: i64 atLeast, 3: CommittedHistory committed)

  /** From format 9 on: a page of the periods of an offer, with their checksums or files (payloads.md). */
  binary listPeriods(1: binary request)

  /** From format 9 on: a page of the periods that a replica has now, for a comparison with another (payloads.md). */
  binary presentPeriods(1: cluster.Node header, 2: binary request)

  /** From format 10 on: lists, describes or replaces the points in which a replica differs from others (payloads.md). */
  binary dispute(1: binary request)

  /** From format 5 on: what the node's replica has committed, or had when it was dropped. */
  CommittedHistory committedHistory(1: cluster.Node header)

  /** The caller, a member of the group `header`, has less room on its disk than it wants to keep. */
  void nearlyFull(1: cluster.Node header)

  /**
   * The content of a slot move, from the group `header` that is its source or target; with `fenced` only from a member
   * that has applied the fence. A member with an install of the move in its log answers with that entry's content. From
   * format 5 on, `digest` chooses the entry: it is the SHA-256 of the content. From format 9 on, the caller passes
   * `isPaged`. The response may then leave the files out, and the caller asks for them by `listPeriods`.
   */
  PullMoveAnswer pullMove(1: cluster.Node header, 2: i64 move, 3: bool fenced, 4: binary digest, 5: bool isPaged)
}

/** The answer to a query. With `isAll` its page has all rows and the query is over: there is nothing to fetch or to close. */
struct QueryAnswer {
  1: required rpc.TSExecuteStatementResp answer
  2: required bool isAll
  /** of the columns as today's clients know them, such as BLOB; absent if `answer` has the same */
  3: optional list<string> types
  /** if `answer` is an error that has a kind, such as 103 for the time limit of queries */
  4: optional i32 errorKind
  // Field 5 is retired.
}

/** A page of a result in standard SQL. With `isAll` it is the last one, and there is nothing to fetch or to close. */
struct StandardSqlAnswer {
  1: required rpc.TSStatus status
  2: optional i64 resultId
  /** Messages of Arrow's IPC format. The first one of a result is its schema. A statement without a result has none. */
  3: optional list<binary> parts
  4: optional bool isAll
  5: optional list<string> warnings
  /** The zone of the session, which SET TIME ZONE changes. */
  6: optional string timeZone
}

/** Rows of many devices by column, with typed values. Rows of one device keep their order within a block only. */
struct InsertBlocksRequest {
  1: required i64 sessionId
  /** BLOCK plans (payloads.md) of the database `root`: their devices may be of any */
  2: required list<binary> blocks
  /** From format 8 on: write only if `claimTagKeys` would return this version. That saves a writer of lines the call. */
  3: optional i64 tagKeysVersion
}

struct InsertBlocksAnswer {
  /** 200 when all rows were written, else the first refusal */
  1: required rpc.TSStatus status
  /** `plan` is 0; positions go on from one block to the next */
  2: required list<RefusedRows> refused
  /** true if nothing was written, because `tagKeysVersion` is not the present one */
  3: optional bool hasOtherTagKeys
}

/** Below `path` the levels of device paths stand for these tags. */
struct PathKeys {
  1: required string path
  2: required list<string> keys
}

struct TagKeysAnswer {
  1: required rpc.TSStatus status
  /** of the path and all paths below it */
  2: required list<PathKeys> found
}

struct ClaimedTagKeys {
  1: required rpc.TSStatus status
  /** changes whenever any tag keys change; never 0 */
  2: required i64 version
  /** of the database; left out if the caller has this version */
  3: optional list<PathKeys> found
  /** false for a database of a release in which retention policies shared their series */
  4: required bool separatesPolicies
  /** whether the user may write anywhere in the database; nodes before 0.8.0 leave it out */
  5: optional bool mayWrite
  /** in place of `found`, if the caller takes additions, and its own claims are all that has changed since its version */
  6: optional list<PathKeys> added
}

struct SchemaVersionAnswer {
  1: required rpc.TSStatus status
  2: optional i64 version
  /** like the version, but series of other databases need not change it, and it may differ between nodes */
  3: optional i64 ownVersion
}

struct DevicesAnswer {
  1: required rpc.TSStatus status
  /** a list of devices (payloads.md) */
  2: optional binary devices
}

struct ScanAnswer {
  1: required rpc.TSStatus status
  /** of the page's devices in the request, ascending; the first is 0 */
  2: optional list<i32> positions
  /** a page of devices (payloads.md) */
  3: optional binary page
  /** the page ended because of its size */
  4: optional bool isFull
  /** the `ownVersion` of the page's database after the read, unless that needs another data group or node */
  5: optional i64 ownVersion
}

struct CatalogAnswer {
  /** a snapshot of the meta group */
  1: required binary state
  /** client ports, as HOST:PORT */
  2: required list<string> nodes
  // Field 3 is retired.
}

struct OfferAnswer {
  1: required i32 node
  /** as from offerStore */
  2: required binary snapshot
}

/** Something that went wrong in a job. */
struct JobIncident {
  1: required string text
  2: required i64 ageMs
}

/**
 * What a long-running client says of itself. A word has up to 32 lower-case letters, digits or underscores, and begins
 * with a letter. Texts are cut to 400 characters. An optional field that is absent keeps its value from the last report.
 */
struct JobStatus {
  /** a word, such as mqtt */
  1: required string kind
  /** up to 128 characters */
  2: required string name
  /** up to a day; the job is silent after three intervals without a report */
  3: required i64 intervalMs
  /** 0: working; 1: waiting; 2: stopped; 3: finished, so it is never silent */
  4: required i32 state
  /** why it waits or has stopped; may be empty */
  5: required string reason
  /** by up to 16 words */
  6: required map<string, i64> counts
  /** the time up to which its work is done, in the unit of the times of points */
  7: optional i64 progress
  /** it has cost no data */
  8: optional JobIncident lastFault
  /** the job gave up data */
  9: optional JobIncident lastDrop
}

struct PipeAnswer {
  1: required rpc.TSStatus status
  2: optional binary body
  /** with an error: the pipe cannot go on until a person has decided something */
  3: optional bool isFinal
  /** with a view: the notes and the losses of the pipe */
  4: optional binary notes
  /** from format 9 on, with a view: what the pending DELETEs have named, and the series that were dropped */
  5: optional binary deletes
}

/** Served on the client port. */
service ClientExtension extends rpc.TSIService {
  /** Lets a client that knows one client port find the cluster's other ports; needs a session. */
  NodeReport report(1: i64 sessionId)

  /**
   * The report without names of databases, for monitoring; needs no session. With `confirm` the node first asks the
   * leader of the meta group to confirm that it leads, which takes a majority.
   */
  NodeReport health(1: bool confirm)

  /** Whether `root` can log in with the password `root`. Needs no session, and does not count as a failed login. */
  bool hasDefaultPassword()

  /**
   * As executeQueryStatement; saves the call that finds out that a short answer was all. `leftMs` may tell how long
   * the client will wait. A busy node first runs the queries that can still finish.
   */
  QueryAnswer query(1: rpc.TSExecuteStatementReq request, 2: i64 leftMs)

  /**
   * From release 0.14 on. Runs one statement in standard SQL on the node's PostgreSQL port, as the session's user, with
   * all databases on the search path. `settings` are the SET statements that hold for it. Closing the session stops it.
   */
  StandardSqlAnswer standardSql(1: i64 sessionId, 2: string statement, 3: list<string> settings)
  StandardSqlAnswer fetchStandardSql(1: i64 sessionId, 2: i64 resultId)
  void closeStandardSql(1: i64 sessionId, 2: i64 resultId)

  /** Write blocks; each row is written or refused by itself. */
  InsertBlocksAnswer insertBlocks(1: InsertBlocksRequest request)

  /**
   * Adds a request of the session's user to SHOW REFUSED WRITES. A gateway names its client in `forwarded`, as at a login.
   * The metrics count the request with the status `code`, or with 400 if that is absent.
   */
  void reportRefusal(1: i64 sessionId, 2: list<string> causes, 3: map<string, string> forwarded, 4: i32 code)

  /** Counts the values that a gateway or a subscriber has moved to free timestamps, or could not move, for `status`. */
  void reportMoves(1: i64 sessionId, 2: i64 count, 3: i64 farthestNs, 4: i64 refused)

  /** Whether the session's user has the privilege MAINTAIN, and so may see and stop the queries of all users. */
  bool mayMaintain(1: i64 sessionId)

  /** From format 6 on: enters a job of the session's user in SHOW JOBS, or renews it. Needs no privilege. */
  rpc.TSStatus reportJob(1: i64 sessionId, 2: JobStatus status)

  /** The tag keys that are known. With `keys`, the devices below the path get them first, unless there are as many. */
  TagKeysAnswer tagKeys(1: i64 sessionId, 2: string path, 3: list<string> keys)

  /**
   * As tagKeys, for many paths in a database. Claims that tagKeys would refuse are ignored. Asks no other node unless a
   * claim is new, so a gateway can check its cache before each write.
   */
  ClaimedTagKeys claimTagKeys(
    1: i64 sessionId, 2: string database, 3: list<PathKeys> claims, 4: i64 knownVersion, 5: bool takesAdditions)

  /**
   * From release 0.13 on. Proposes units by the paths of series, and returns the units that these series have afterwards.
   * A series keeps the attribute `unit` that it has. It is left out if it does not exist, or the user may not write to it.
   */
  map<string, string> claimUnits(1: i64 sessionId, 2: map<string, string> units)

  /**
   * From release 0.14 on. Returns those of the devices that count from zero: the newest point of one of their series lies
   * before 1980. A device is left out if the user may not write to it. For the gateway, which must judge the times of
   * lines before it cuts off their last digits.
   */
  list<string> findRecordings(1: i64 sessionId, 2: list<string> devices)

  /**
   * From format 5 on. `pattern` matches series as in the current dialect. Only series that the user may read count.
   * The version changes with series, databases, tag keys and the user's grants, and is the same on all nodes.
   */
  SchemaVersionAnswer schemaVersion(1: i64 sessionId, 2: string pattern)
  DevicesAnswer listDevices(1: i64 sessionId, 2: string pattern)

  /**
   * Rows of the first device and of some others. The node keeps nothing open. The client asks again for
   * the devices that were not read, and first for the last one of the page if that has a time to resume at.
   * The scan may have a condition, a limit or an aggregation (payloads.md).
   * With `forCollisions`, the node's own gateway also gets the series that the user may only write. It never shows them
   * to the user, but needs them to move a colliding value to a free timestamp.
   */
  ScanAnswer queryDevices(1: i64 sessionId, 2: binary scan, 3: bool forCollisions)

  /**
   * From format 14 on: tables without time, and views. The requests and the response are the records of
   * protocol/payloads/relations.py. Each call may be repeated.
   */
  binary findRelations(1: i64 sessionId, 2: binary request)
  void storeRelation(1: i64 sessionId, 2: binary request)
  void dropRelation(1: i64 sessionId, 2: binary request)

  /**
   * From format 6 on, for the sender of a pipe. Each one may be repeated. docs/internals/pipes.md says what they do, and
   * docs/internals/wire/payloads.md has the bytes.
   */
  PipeAnswer pipeView(1: i64 sessionId, 2: string database, 3: string name, 4: bool creates)
  PipeAnswer pipeStep(1: i64 sessionId, 2: binary step)
  PipeAnswer pipeSchema(1: i64 sessionId, 2: binary database, 3: binary knownDigest)
  PipeAnswer pipeTallies(1: i64 sessionId, 2: binary request)
  PipeAnswer pipeSeries(1: i64 sessionId, 2: binary sender, 3: binary schema)
  PipeAnswer pipeRows(1: i64 sessionId, 2: binary sender, 3: binary rows)
  PipeAnswer pipeRemovals(1: i64 sessionId, 2: binary sender, 3: binary removals)

  /**
   * For backup, restore and publish. Each one may be repeated. services/backups.py says who may call them.
   * `bucket` and `groupLimit` are for spread databases, and may be absent.
   * Without `withRows`, which may be absent too, the state lacks the rows of the tables without time.
   */
  CatalogAnswer backupCatalog(1: i64 sessionId, 2: bool withRows)
  OfferAnswer backupOffer(1: i64 sessionId, 2: string database, 3: i32 preferredNode, 4: i32 bucket)
  /** Since format 9. Passes a request of `listPeriods` on to the node of an offer. */
  binary backupPeriods(1: i64 sessionId, 2: i32 node, 3: binary request)
  binary backupRead(1: i64 sessionId, 2: i32 node, 3: string path, 4: i64 offset)
  /** Since format 10. Passes a request of `dispute` on to a node. Only the main account may replace points. */
  binary relayDispute(1: i64 sessionId, 2: i32 node, 3: binary request)
  /** Since format 13. A step of `iotdb-cluster rename`, for the main account. See protocol/payloads/renames.py. */
  binary renameStep(1: i64 sessionId, 2: binary request)
  void backupStep(1: i64 sessionId, 2: binary step, 3: i32 groupLimit)
  void restorePlans(1: i64 sessionId, 2: string source, 3: list<binary> plans)
  /** Since format 5. Creates a live database and series in it, if they are missing. Returns those that get no alias. */
  list<string> mergeSchema(
    1: i64 sessionId, 2: string database, 3: list<binary> plans, 4: i32 groupLimit, 5: bool isDryRun)
}

/** What tells clients apart in their openSession: with a client_protocol of 0 they speak rpc.thrift, else client.thrift. */
struct Opening {
  1: optional i32 client_protocol
  5: optional map<string, string> configuration
}

/** Reads the first call of a connection. Nobody serves it. */
service ClientOpening {
  void openSession(1: Opening request)
}
