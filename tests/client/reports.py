"""Reports of a healthy cluster of three nodes, for tests to change."""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.client.admin.status import ClusterStatus, status_of
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.report import GroupReport, Report

NODES = tuple(Node("127.0.0.1", 9000 + n, NodeId(n), 40_000 + n) for n in (1, 2, 3))
HEADERS = (None, 1, 2, 3)


def merge_reports(reports: Sequence[Report]) -> ClusterStatus:
    """Combine reports into the status of a cluster.

    The first report with a cluster ID decides which cluster is described. Members without a report count as silent.
    """
    return status_of(HealthSurvey(reports))


def group(header, leader, me, **changes):
    role = "leader" if leader == me else "follower"
    whole = GroupReport(header, role, leader, 2, commit_index=50, last_applied=50, last_index=50, members=(1, 2, 3))
    return replace(whole, **changes)


def at(index):
    """The changes for a member that has applied its whole log, up to this entry."""
    return {"commit_index": index, "last_applied": index, "last_index": index}


def report(me, *groups, **changes):
    whole = Report(
        node=NODES[me - 1],
        client_port=6667,
        pid=100 + me,
        blind=False,
        version="1",
        cluster_name="weather",
        cluster_id="ab",
        table_version=5,
        members=NODES,
        replica_num=3,
        timestamp_precision="ns",
        groups=groups,
        slots={NodeId(1): 3334, NodeId(2): 3333, NodeId(3): 3333},
        storage_groups={"root.a": NodeId(2), "root.b": NodeId(1), "root.c": NodeId(2)},
    )
    return replace(whole, **changes)


def healthy(me, *other_groups, **changes):
    """Node 1 leads all groups, but for those that `other_groups` replace."""
    groups = {header: group(header, 1, me) for header in HEADERS} | {each.header: each for each in other_groups}
    return report(me, *groups.values(), **changes)


def blind(me, *groups, **changes):
    """A node that does not know its cluster."""
    unknown = {"cluster_id": None, "table_version": None, "members": (), "slots": {}, "storage_groups": {}}
    return report(me, *groups, **{"blind": True, **unknown, **changes})
