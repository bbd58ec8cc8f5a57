"""Converts nodes and their introductions to structs of the interface and back."""

from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.identity import Node, NodeId, Start
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.wire import structs


def node_struct(node: Node) -> structs.Node:
    return structs.Node(ip=node.ip, metaPort=node.meta_port, nodeIdentifier=node.identifier, dataPort=node.data_port)


def node_of(struct: structs.Node) -> Node:
    return Node(struct.ip, struct.metaPort, NodeId(struct.nodeIdentifier), struct.dataPort)


def introduction(struct: structs.Introduction) -> Introduction:
    return Introduction(
        node=node_of(struct.node),
        cluster_id=struct.cluster_id,
        start=Start(struct.start.count, struct.start.random),
        recent_starts=tuple([Start(start.count, start.random) for start in struct.recent_starts]),
        seed_list=struct.seed_list,
        blind=struct.blind,
        replica_num=struct.replica_num,
        timestamp_precision=struct.timestamp_precision or Precision.MS.value,
        slot_count=struct.slot_count,
        hash_seed=struct.hash_seed,
        cluster_name=struct.cluster_name,
        required_format=max(FORMAT_2, struct.format_version),
        newest_format=struct.newest_format or FORMAT_2,
        release=struct.release,
        client_port=struct.client_port,
        time_ms=struct.time_ms,
        refusal=struct.refusal,
        members=tuple([node_of(node) for node in struct.members or ()]),
        removed_at=struct.removed_at,
        is_old_copy=bool(struct.old_copy),
    )


def introduction_struct(own: Introduction) -> structs.Introduction:
    return structs.Introduction(
        node=node_struct(own.node),
        cluster_id=own.cluster_id,
        start=structs.StartId(count=own.start.count, random=own.start.random),
        recent_starts=[structs.StartId(count=start.count, random=start.random) for start in own.recent_starts],
        seed_list=own.seed_list,
        blind=own.blind,
        replica_num=own.replica_num,
        timestamp_precision=own.timestamp_precision,
        slot_count=own.slot_count,
        hash_seed=own.hash_seed,
        cluster_name=own.cluster_name,
        # Nodes of format 2 refuse every number but 1.
        format_version=1 if own.required_format == FORMAT_2 else own.required_format,
        newest_format=own.newest_format,
        release=own.release,
        client_port=own.client_port,
        time_ms=own.time_ms,
        refusal=own.refusal,
        members=[node_struct(node) for node in own.members],
        removed_at=own.removed_at,
        old_copy=own.is_old_copy or None,
    )
