// What nodes of a cluster say to each other, and what any Thrift client may say to a node: the interface of Apache IoTDB's
// first Raft cluster module. Names, ids, types and requiredness never change; what is ours stands in extension.thrift.
// docs/thrift.md says how to call a node. docs/internals/wire/payloads.md describes the bytes inside the `binary` fields,
// which iotdb_cluster/protocol/payloads reads and writes. All numbers in them are big-endian.

include "rpc.thrift"

namespace java org.apache.iotdb.cluster.rpc.thrift
namespace py iotdb_cluster_rpc
namespace go iotdb_cluster_rpc
namespace js IotdbClusterRpc
namespace cpp iotdb.cluster.rpc
namespace perl IotdbClusterRpc
namespace haxe iotdb.cluster.rpc

/**
 * A node as others reach it; as `header` it names the data group of which it is the first member.
 * Of a header, only nodeIdentifier counts. The other fields must be present, and may have any value.
 */
struct Node {
  1: required string ip
  2: required i32 metaPort
  3: required i32 nodeIdentifier
  4: required i32 dataPort
}

/** With a header, all indexes are the data group's. */
struct HeartBeatRequest {
  1: required i64 term
  2: required i64 commitLogIndex
  3: required Node leader
  4: required bool requireIdentifier
  5: required bool regenerateIdentifier
  /** for a blind node */
  6: optional binary partitionTableBytes
  7: optional Node header
}

/** `term` is -1 when the leader is accepted, else the answerer's own term. */
struct HeartBeatResponse {
  1: required i64 term
  2: optional i64 lastLogIndex
  3: optional i64 lastLogTerm
  4: optional Node follower
  5: optional i32 followerIdentifier
  6: required bool requirePartitionTable
  7: optional Node header
}

/** With a header, `lastLog*` are those of the candidate's meta log and `dataLogLast*` those of the data log. */
struct ElectionRequest {
  1: required i64 term
  2: required i64 lastLogTerm
  3: required i64 lastLogIndex
  4: required Node elector
  5: optional Node header
  6: optional i64 dataLogLastIndex
  7: optional i64 dataLogLastTerm
}

struct AppendEntryRequest {
  1: required i64 term
  /** one encoded log entry */
  2: required binary entry
  3: optional Node header
}

/** Entries that are a chain, each encoded as in AppendEntryRequest. */
struct AppendEntriesRequest {
  1: required i64 term
  2: required list<binary> entries
  3: optional Node header
}

struct AddNodeResponse {
  /** see addNode */
  1: required i32 respNum
  2: optional binary partitionTableBytes
}

struct SendSnapshotRequest {
  1: required binary snapshotBytes
  2: optional Node header
}

struct PullSnapshotRequest {
  1: required list<i32> requiredSlots
  2: optional Node header
}

struct PullSnapshotResp {
  /** slot to file snapshot */
  1: optional map<i32, binary> snapshotBytes
}

struct ExecutNonQueryReq {
  /** one encoded physical plan */
  1: required binary planBytes
  2: optional Node header
}

struct PullSchemaRequest {
  1: required string prefixPath
  2: optional Node header
}

struct PullSchemaResp {
  /** i32 count, then the schemas */
  1: required binary schemaBytes
}

struct SingleSeriesQueryRequest {
  1: required string path
  2: optional binary filterBytes
  3: required i64 queryId
  4: required Node requester
  5: optional bool pushdownUnseq
  6: required Node header
  7: optional bool withValueFilter
  8: required i32 dataTypeOrdinal
}

struct TNodeStatus {}

/**
 * Served on the meta port for the meta group; a header is ignored there. On the data port, the header names the group.
 * A number that the methods of Raft return is a verdict if it is negative. Otherwise it is the term of the node that
 * responds, and means a refusal. The verdict -11 says that one of the two nodes is no member of the group.
 *
 * A call that fails ends in a TApplicationException. If the call was well-formed, the message begins with a status code.
 * Only checkAlive and queryNodeStatus are always open to everybody. The five methods of Raft, from sendHeartBeat to
 * sendSnapshot, always need the cluster's secret, and with TLS the certificate of a node. All others need the secret unless
 * `open_cluster_ports` is true, as it is on loopback until root has a password.
 * A cluster without a `cluster_secret` has the empty string as its secret: `hello` and `prove` are needed there, too.
 * Once root has a password, such a cluster demands the secret of the Linux user who runs it (docs/security.md).
 */
service RaftService {
  /**
   * The leader of `term` says that it is alive, and how far its log is committed. Of `leader`, only the identifier counts.
   * The response's `term` is -1 if the node follows that leader; `lastLog*` then name its last entry. With
   * requireIdentifier, it also has the node's identifier. A table in partitionTableBytes is not used.
   */
  HeartBeatResponse sendHeartBeat(1: HeartBeatRequest request)

  /**
   * `elector` asks for a vote in `term`. A data group needs both `dataLogLast*` fields.
   *   -1  the vote is granted
   *   -2  the elector's log is behind
   *   -7  the elector's meta log is behind; only in a data group
   *   -8  the node still hears its leader
   * A term means that the request's term is over, or that the node has voted for another one.
   */
  i64 startElection(1: ElectionRequest request)

  /**
   * The leader of `term` appends entries that follow each other. The node takes all of them, or none.
   *   -1  they are on the node's disk
   *   -2  its log lacks the entry before the first one
   *   -4  the node is in no cluster yet; only on the meta port
   *   -20, -21  they contradict entries that the node must keep
   */
  i64 appendEntries(1: AppendEntriesRequest request)

  /** As appendEntries, for one entry. */
  i64 appendEntry(1: AppendEntryRequest request)

  /**
   * Replaces the state of a member that is too far behind for the log. Returns when the snapshot is on disk, or is not
   * needed. A data group's snapshot only names its files, and the member fetches them by readFile.
   * The layouts of IoTDB 0.10 are not enough. This project's state must follow them, with the position in the log and the
   * membership. So only a snapshot that a node has made can be installed.
   */
  void sendSnapshot(1: SendSnapshotRequest request)

  /**
   * Executes a plan: it inserts, deletes, or creates a database or a series. Any node takes any plan on either port,
   * because the plan's path determines the group. The header is ignored.
   * Errors are in the status. 200: a majority has stored the plan. 701: the time is over, and the plan may still take effect.
   */
  rpc.TSStatus executeNonQueryPlan(1: ExecutNonQueryReq request)

  /** The index of the group's last committed entry, which a majority has just confirmed. Any node may be asked. */
  i64 requestCommitIndex(1: Node header)

  /** The schemas of the series that getAllPaths finds for prefixPath. Works only on the data port. */
  PullSchemaResp pullTimeSeriesSchema(1: PullSchemaRequest request)

  /**
   * Up to `length` bytes of a file, at most 4 MB; empty after its end. The header is ignored.
   * filePath must come from a recent snapshot of this node. No other file can be read.
   */
  binary readFile(1: string filePath, 2: i64 offset, 3: i32 length, 4: Node header)
}

/**
 * Served on the data port. Each node is the header of one data group, and is always a member of it.
 * addNode returns all headers, and getAllPaths tells which group has a series.
 */
service TSDataService extends RaftService {
  /**
   * Opens a reader for the series `path`, and returns its id, which is above 0. It sees all acknowledged writes.
   * `header` must name the group that has the series, and the node must be a member of it. Otherwise the exception names
   * the right header's identifier, or the members' addresses. A spread database can be read with any header on any node.
   * dataTypeOrdinal must be the series' type: 0 BOOLEAN, 1 INT32, 2 INT64, 3 FLOAT, 4 DOUBLE, 5 TEXT.
   * The caller chooses queryId and the identifier in `requester`; endQuery needs both.
   * Without filterBytes, the reader has all points. A series that does not exist has none.
   * pushdownUnseq and withValueFilter are ignored.
   */
  i64 querySingleSeries(1: SingleSeriesQueryRequest request)

  /**
   * The next points of a reader, at most `fetch_size`, in ascending time: `i32 count | u8 type | count x (i64 time | value)`.
   * Empty after the last point. Call the node that has opened the reader, with the same header.
   * An error ends the reader, and so does a pause of `reader_idle_ms`.
   */
  binary fetchSingleSeries(1: Node header, 2: i64 readerId)

  /** As querySingleSeries, but the reader is for fetchSingleSeriesByTimestamp. filterBytes is ignored. */
  i64 querySingleSeriesByTimestamp(1: SingleSeriesQueryRequest request)

  /**
   * The value at exactly this time, as `u8 class | value`; empty if there is none. Times may come in any order.
   * The classes are 0 INT64, 1 DOUBLE, 2 INT32, 3 FLOAT, 4 TEXT and 5 BOOLEAN.
   */
  binary fetchSingleSeriesByTimestamp(1: Node header, 2: i64 readerId, 3: i64 timestamp)

  /**
   * Closes the readers on this node that have this queryId, and the identifier of thisNode as their requester.
   * The header is ignored. An unknown query is no error.
   */
  void endQuery(1: Node header, 2: Node thisNode, 3: i64 queryId)

  /**
   * The sorted paths of the header's series at or below `path`, in which `*` stands for one level. Any node may be asked.
   * To find the group of root.plant.press.temperature, ask each header for root.*.press.temperature. A path that names
   * the database of another group gives an empty list or an exception.
   */
  list<string> getAllPaths(1: Node header, 2: string path)

  /**
   * For each of requiredSlots that the header's group holds: its schemas, and its files for readFile. Other slots are left
   * out, and the map is absent if none remains. The slot of a spread database gives an exception. Any node may be asked.
   * Each file names a node as its `source`. Call readFile at that node, which may be another one than was asked.
   */
  PullSnapshotResp pullSnapshot(1: PullSnapshotRequest request)
}

/** Served on the meta port. Any node of the cluster may be asked. */
service TSMetaService extends RaftService {
  /**
   * Adds a node that runs and waits to join; sbin/add-node.sh starts one, which then makes this call itself.
   * All four fields count, and must be those that the node's checkAlive returns. If it does not respond, or does not fit
   * the cluster, the exception says so. For a member, the call changes nothing and returns the table. respNum is:
   *   -1   the node is in the partition table, which the response has; its data may still be moving
   *   -4   the node that was asked is in no cluster yet
   *   -5   the identifier is or was that of another node
   *   -10  no result yet: call again
   */
  AddNodeResponse addNode(1: Node node)

  /**
   * Removes a node, dead or alive. Only ip and metaPort count; pass 0 for the other fields. `ip` must be spelled as in the
   * node's local_ip. If two members have that address, it is the one with this nodeIdentifier, or else the one that is dead.
   * The nodeIdentifier of a node that is gone never removes another one.
   *   -1   the removal is committed; the node hands its data over, and then exits
   *   -3   the cluster has no node with this address
   *   -9   the cluster has no more nodes than replicas; this is checked before -3
   *   -10  no result yet, for example because another change is running: call again
   * An exception says that a group would lose its majority, or that the data of a living node does not fit on the others.
   * A repeated call returns -1 while the node is leaving, and -3 or -9 once it is gone.
   * A call may take nearly `connection_time_out_ms`, 20 seconds by default.
   */
  i64 removeNode(1: Node node)

  /** Returns an empty struct, so it only shows that the node responds. */
  TNodeStatus queryNodeStatus()

  /** The node that responds, with its identifier. It does so even without a cluster or a leader. */
  Node checkAlive()
}
