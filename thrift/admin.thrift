// The file from which to generate a client. Together with the two files that it includes, it has all that a program needs
// to write, to query, to remove nodes and to watch a cluster. docs/thrift.md explains how.

include "cluster.thrift"
include "rpc.thrift"

namespace java org.apache.iotdb.cluster.admin.thrift
namespace py iotdb_cluster_admin
namespace go iotdb_cluster_admin
namespace js IotdbClusterAdmin
namespace cpp iotdb.cluster.admin
namespace perl IotdbClusterAdmin
namespace haxe iotdb.cluster.admin

struct HelloRequest {
  /** 32 random bytes */
  1: required binary nonce
}

struct HelloAnswer {
  /** 32 random bytes that the node has chosen */
  1: required binary nonce
}

enum NodeState {
  /** The node was added, and does not have all its data yet. */
  JOINING = 0
  RUNNING = 1
  /** The node is being removed. Do not switch it off while it is listed. */
  LEAVING = 2
  /** The node has not responded to the node that you have called. It may also be in the middle of joining or leaving. */
  DOWN = 3
}

struct NodeStatus {
  /** The identifier, the host, the meta port and the data port. You can pass it to `removeNode`. */
  1: required cluster.Node node
  /** Absent if no node that responds knows the port. */
  2: optional i32 clientPort
  /** The release of iotdb-cluster, such as "0.14.0". Absent while the node is down. */
  3: optional string release
  4: required NodeState state
  /** An estimate of the bytes that the node has still to receive or, if it is being removed, to hand over. */
  5: required i64 bytesToMove
}

enum Severity {
  /** A node, a group or a move is not working. It is not safe to stop another node now. */
  FAULT = 0
  /** The cluster does its work, but something needs attention. */
  WARNING = 1
}

/** A problem, as `iotdb-cluster status` shows it. docs/problems.md lists them all. */
struct Problem {
  /** The kind of problem, such as "node_silent". These names never change. */
  1: required string name
  2: required Severity severity
  /** What is affected, such as "cluster" or "node 10.0.0.2:9003". */
  3: required string subject
  /** The cause and the remedy, in sentences for people. */
  4: required string advice
}

struct ClusterStatus {
  /** All nodes of the cluster, by identifier. Without a quorum, the list may be out of date. */
  1: required list<NodeStatus> nodes
  /** True if a majority of the nodes has responded to the called node during this call. */
  2: required bool hasQuorum
  /**
   * True if no node is joining, leaving or being replaced, and no data moves between nodes. It is true only if a quorum has
   * confirmed that after the call began. A removed node is then no longer in `nodes`, and you can switch its machine off.
   */
  3: required bool changesComplete
  /** The faults, and then the warnings. The list is empty if the cluster is healthy. */
  4: required list<Problem> problems
}

/** The service of the meta port. It inherits `removeNode`. */
service AdminService extends cluster.TSMetaService {
  /** Begins the proof that you know the cluster's secret. The data port has `hello` and `prove`, too. */
  HelloAnswer hello(1: HelloRequest request)

  /**
   * Ends that proof, which holds until the connection closes. `proof` is the HMAC-SHA256 of `caller\0YOURS\0THEIRS\0`, with the
   * secret as the key. `\0` is a zero byte, and YOURS and THEIRS are the two nonces of `hello` in lowercase hex.
   */
  void prove(1: binary proof)

  /**
   * Returns the nodes and the health of the whole cluster. Like `removeNode`, it needs the secret. Any node responds, also
   * without a quorum. The call takes a few seconds if a node does not respond, or if a group or a replica makes no progress.
   */
  ClusterStatus clusterStatus()
}
