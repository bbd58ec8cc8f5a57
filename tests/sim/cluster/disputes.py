"""Plants a wrong value in one replica of a simulated cluster, and runs the logic of `iotdb-cluster resolve`."""

from unittest.mock import Mock

from iotdb_cluster.apps.disputes.differences import DifferenceSearch
from iotdb_cluster.apps.disputes.replicas import Replicas
from iotdb_cluster.apps.disputes.resolution import Resolution
from iotdb_cluster.types.plans import InsertPlan


def plant_wrong_value(scene, node, device, measurement, time, literal):
    """Change or add a point of an existing series in the memory of one node. It lasts once the node has flushed it."""
    scene.may_replicas_differ = True
    (member,) = [member for member in node.node.groups if member.store.schema.find(f"{device}.{measurement}")]
    member.store.apply(member.applied, InsertPlan(time, device, (measurement,), (literal,)))


def silent_nodes(calls):
    """The nodes that `resolve` would name as not taking part, each with the reason."""
    replicas = Replicas(calls)
    replicas.disputes()
    return replicas.silent


def shown_differences(calls):
    """For each series and time that differs, the text of the value on each node, or None."""
    replicas = Replicas(calls)
    return {
        (series.path, point.time): {node: value and value.text for node, value in point.values.items()}
        for dispute in replicas.disputes()
        for series in DifferenceSearch(replicas, dispute, Mock()).series(point_limit=10)
        for point in series.points
    }


def take_side(calls, identifier, timeout_s=120):
    """End all known disputes with the points of one node. Return the nodes that have replaced theirs."""
    replicas = Replicas(calls)
    resolutions = [Resolution(replicas, dispute, identifier, Mock(), timeout_s) for dispute in replicas.disputes()]
    return {node for resolution in resolutions for node in resolution.run()}
