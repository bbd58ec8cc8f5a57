"""Converts nodes and their introductions to structs of the interface and back."""

from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.identity import Node, NodeId, Start
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.precision import Precision

_ALIKE = (
    "cluster_id", "seed_list", "blind", "replica_num", "slot_count", "hash_seed", "cluster_name", "release",
    "client_port", "time_ms", "is_disk_low", "refusal", "removed_at", "replaces", "removes_replaced",
)  # fmt: skip
"""The fields that an introduction and its struct have in the same form."""


def node_struct(node: Node) -> structs.Node:
    return structs.Node(ip=node.ip, metaPort=node.meta_port, nodeIdentifier=node.identifier, dataPort=node.data_port)


def node_of(struct: structs.Node) -> Node:
    return Node(struct.ip, struct.metaPort, NodeId(struct.nodeIdentifier), struct.dataPort)


def introduction(struct: structs.Introduction) -> Introduction:
    return Introduction(
        **{name: getattr(struct, name) for name in _ALIKE},
        node=node_of(struct.node),
        start=Start(struct.start.count, struct.start.random),
        recent_starts=tuple([Start(start.count, start.random) for start in struct.recent_starts]),
        timestamp_precision=struct.timestamp_precision or Precision.MS.value,
        required_format=max(FORMAT_2, struct.format_version),
        newest_format=struct.newest_format or FORMAT_2,
        members=tuple([node_of(node) for node in struct.members or ()]),
        zone=struct.zone or "",
        is_old_copy=bool(struct.old_copy),
    )


def introduction_struct(own: Introduction) -> structs.Introduction:
    return structs.Introduction(
        **{name: getattr(own, name) for name in _ALIKE},
        node=node_struct(own.node),
        start=structs.StartId(count=own.start.count, random=own.start.random),
        recent_starts=[structs.StartId(count=start.count, random=start.random) for start in own.recent_starts],
        timestamp_precision=own.timestamp_precision,
        format_version=own.required_format,
        newest_format=own.newest_format,
        members=[node_struct(node) for node in own.members],
        zone=own.zone or None,
        old_copy=own.is_old_copy or None,
    )
