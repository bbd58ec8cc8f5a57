"""A meta log that a test writes entry by entry."""

from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.reader import text
from iotdb_cluster.protocol.payloads.roster import (
    started_payload,
)
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.identity import Node, NodeId, Start
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.plans import PlanKind

CLUSTER = bytes(range(16))


def node(identifier: int) -> Node:
    return Node("10.0.0.1", 9000 + identifier, NodeId(identifier), 40_000 + identifier)


def bootstrap(*identifiers: int) -> Bootstrap:
    table = PartitionTable.initial(map(node, identifiers), replica_num=3, slot_count=100)
    return Bootstrap(CLUSTER, 2333, table)


def plan(kind: PlanKind, path: str) -> Payload:
    return Payload(EntryKind.PHYSICAL_PLAN, bytes([kind]) + text(path))


class Story:
    """A meta log as it grows; each call applies an entry and returns the status code of its outcome."""

    def __init__(self, *initial_members: int) -> None:
        self.state = MetaState()
        if initial_members:
            assert 200 == self.enter(bootstrap(*initial_members).payload())

    def enter(self, payload: Payload) -> int:
        entry = Entry(1, self.state.applied + 1, payload.kind, payload.body)
        self.state, outcome = self.state.apply(entry)
        assert entry.index == self.state.applied
        return int(outcome.code) if outcome else 200

    def set(self, path: str) -> int:
        return self.enter(plan(PlanKind.SET_STORAGE_GROUP, path))

    def delete(self, path: str) -> int:
        return self.enter(plan(PlanKind.DELETE_STORAGE_GROUP, path))

    def start(self, identifier: int, count: int, random: int = 7) -> int:
        return self.enter(started_payload(NodeId(identifier), Start(count, random)))

    def members(self, membership: Membership) -> int:
        return self.enter(Payload(EntryKind.MEMBERSHIP, membership.encode()))
