"""A clock, reports and faked calls for tests of node changes."""

from iotdb_cluster.client.admin.changes import readmission, removal, replica_count, reports
from iotdb_cluster.system import polling
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.report import Report

ME, OTHER, LEAVER = NodeId(1), NodeId(2), NodeId(3)


class Clock:
    """Time that passes only in pauses."""

    def __init__(self, monkeypatch):
        self.now = 0.0
        monkeypatch.setattr(polling, "time", self)

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


def patch_reports(monkeypatch, ask_report):
    for module in (reports, readmission):
        monkeypatch.setattr(module, "ask_report", ask_report)


def patch_meta_client(monkeypatch, meta_client):
    for module in (removal, replica_count, readmission):
        monkeypatch.setattr(module, "MetaClient", meta_client)


def report(members, me=1, **known):
    return Report(
        node=Node("a", 1, NodeId(me), 2),
        client_port=3,
        pid=4,
        **{"blind": False, "zones": dict.fromkeys(members, "hall"), **known},
        version="1",
        cluster_name="cluster",
        cluster_id="00",
        table_version=5,
        members=tuple(Node("c" if each == LEAVER else "a", 1, NodeId(each), 2) for each in members),
    )
