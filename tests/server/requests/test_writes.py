"""Writes, from any node to the groups that own them.

Plans over patterns reach every database that was acknowledged before, whatever this node has heard of it."""

from collections.abc import Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.metagroup.expired_times import expired_until
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.replication.waiting import NotLeader, Outcome
from iotdb_cluster.errors import (
    NoLeader,
    OutcomeUnknown,
    ReadOnly,
    RemoteError,
    SlotMoving,
    StatusCode,
    StorageGroupUnknown,
)
from iotdb_cluster.pending import Pending, drive
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.ingest.layout import blocks_of_plans
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.server.requests.writes import Writes, row_plan
from iotdb_cluster.server.services.peers.calls import PeerCalls
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.plans import (
    CreateSeriesPlan,
    DeletePlan,
    ExpirePlan,
    InsertPlan,
    PlanKind,
    SetStorageGroupPlan,
    SetTtlPlan,
)
from iotdb_cluster.types.precision import LEAST_TIME, Precision

ME = Node("10.0.0.1", 9003, NodeId(1), 40010)
LATER = "root.later"


class OneNode:
    """A node that leads everything, and whose meta member lags behind by one database."""

    def __init__(self) -> None:
        table = PartitionTable.initial([ME], replica_num=1)
        bootstrap = Bootstrap(bytes(16), 2333, table).payload()
        self.state, _ = MetaState().apply(Entry(1, 1, bootstrap.kind, bootstrap.body))
        self.plans: list[bytes] = []
        self.catch_ups = 0
        self.fault: Exception | None = None
        self.moving = 0
        self.fails_after: int | None = None
        self.leader = ME.identifier
        address_book = SimpleNamespace(find=lambda identifier: Node("10.0.0.2", 9003, identifier, 40010))
        transport: Any = None
        self.peers = PeerCalls(transport, Settings(), lambda: ME, address_book.find)
        self.context: Any = SimpleNamespace(
            me=ME,
            clock=MonotonicClock(),
            settings=Settings(),
            admission=Admission(),
            address_book=address_book,
            peers=self.peers,
            is_closing=False,
            lack_of_quorum=lambda voters: "",
        )
        self.cluster = ClusterView()
        self.cluster.member = self  # type: ignore[assignment]
        self.group_client = GroupClient(
            self.context, self.cluster.members_of, lambda group: self, self.cluster.is_leaving
        )
        self.writes = Writes(self.context, self.cluster, self.group_client)

    def apply(self, path: str) -> None:
        plan = encode_plan(SetStorageGroupPlan(path))
        self.state, outcome = self.state.apply(Entry(1, self.state.applied + 1, EntryKind.PHYSICAL_PLAN, plan))
        assert outcome is None

    async def catch_up(self, deadline: Deadline) -> None:
        self.catch_ups += 1
        if self.fault is not None:
            raise self.fault
        if self.state.database_of(LATER) is None:
            self.apply(LATER)

    async def execute(self, plans: Sequence[bytes], deadline: Deadline) -> list[Outcome]:
        if self.moving:
            self.moving -= 1
            return [SlotMoving("on its way")] * len(plans)
        if self.fails_after is not None and len(self.plans) >= self.fails_after:
            raise NotLeader("it leads no more", None)
        self.plans += plans
        if plans[0][0] == PlanKind.DELETE_STORAGE_GROUP and self.plans.count(plans[0]) == 2:  # that for the meta group
            self.state, _ = self.state.apply(Entry(1, self.state.applied + 1, EntryKind.PHYSICAL_PLAN, plans[0]))
        return [None] * len(plans)

    def delete(self, path: str, deadline_ms: int = 1_000) -> None:
        plan = encode_plan(DeletePlan(9, path))
        clock = MonotonicClock()
        drive(self.writes.execute(PlanKind.DELETE, path, plan, Deadline.after(clock, deadline_ms)), clock)


def test_no_database_is_created_above_one_that_this_node_does_not_know_yet() -> None:
    node = OneNode()
    clock = MonotonicClock()
    plan = encode_plan(InsertPlan(1, f"{LATER}.b.d", ("s",), ("1",)))
    drive(node.writes.execute(PlanKind.INSERT, f"{LATER}.b.d", plan, Deadline.after(clock, 1_000)), clock)
    assert [plan] == node.plans, "nothing but the row itself: the database was there"


@pytest.mark.parametrize("path", ["root.*.d.s", "root", "root.later.d.s"])
def test_a_delete_reaches_a_database_that_this_node_does_not_know_yet(path: str) -> None:
    node = OneNode()
    node.delete(path)
    assert 1 == len(node.plans)


def test_below_a_database_that_is_known_nobody_is_asked() -> None:
    node = OneNode()
    node.apply("root.known")
    node.delete("root.known.*.s")
    assert (1, 0) == (len(node.plans), node.catch_ups)


def test_a_delete_that_could_not_be_judged_had_no_effect() -> None:
    node = OneNode()
    node.fault = OutcomeUnknown("not applied here in time")
    with pytest.raises(NoLeader):
        node.delete("root.*.d.s")
    assert [] == node.plans


def test_what_a_leaving_node_can_not_forward_is_refused_as_read_only() -> None:
    node = OneNode()
    node.apply("root.known")
    node.fails_after = 0
    with pytest.raises(NoLeader) as caught:
        node.delete("root.known.*.s", deadline_ms=100)
    assert StatusCode.NO_LEADER == caught.value.code
    assert node.state.roster is not None
    node.state = replace(node.state, roster=replace(node.state.roster, leaving=frozenset({ME.identifier})))
    with pytest.raises(ReadOnly, match="this node is leaving the cluster") as caught:
        node.delete("root.known.*.s", deadline_ms=100)
    assert StatusCode.NODE_READ_ONLY == caught.value.code


def test_who_meets_a_moving_slot_asks_again_until_it_is_taken_once() -> None:
    node = OneNode()
    node.apply("root.known")
    node.moving = 3
    node.delete("root.known.*.s")
    assert (0, 1) == (node.moving, len(node.plans))


def test_a_row_that_meets_a_moving_slot_is_taken_when_the_slot_is_open() -> None:
    node = OneNode()
    node.apply("root.known")
    node.moving = 3
    clock = MonotonicClock()
    plan = encode_plan(InsertPlan(1, "root.known.d", ("s",), ("1",)))
    drive(node.writes.execute(PlanKind.INSERT, "root.known.d", plan, Deadline.after(clock, 1_000)), clock)
    assert (0, [plan]) == (node.moving, node.plans)


def test_a_slot_that_moves_for_too_long_is_told_as_without_effect() -> None:
    node = OneNode()
    node.apply("root.known")
    node.moving = 1_000
    with pytest.raises(NoLeader, match="on its way.*no effect"):
        node.delete("root.known.*.s", 100)
    assert [] == node.plans


class Stopping:
    """The way to a node that leads no more when it has answered so."""

    def __init__(self, node: OneNode, answer: str) -> None:
        self._node = node
        self._answer = answer

    def call(self, *_: object) -> Pending[Any]:
        self._node.leader = ME.identifier
        pending: Pending[Any] = Pending()
        pending.fail(RemoteError(self._answer, type=6))
        return pending


@pytest.mark.parametrize(
    ("answer", "is_repeated"),
    [
        ("702 NO_LEADER: this node stops; the call had no effect", True),
        ("700 PARTITION_NOT_READY: this node has not met the cluster", True),
        ("500 INTERNAL_SERVER_ERROR: unexpected KeyError", False),
        ("something else", False),
    ],
)
def test_what_another_node_has_not_begun_is_brought_to_the_next_leader(answer: str, is_repeated: bool) -> None:
    node = OneNode()
    node.apply("root.known")
    node.leader = NodeId(2)
    node.peers.transport = Stopping(node, answer)
    if is_repeated:
        node.delete("root.known.*.s")
    else:
        with pytest.raises(OutcomeUnknown, match=answer.rpartition(": ")[2]):
            node.delete("root.known.*.s")
    assert is_repeated == (1 == len(node.plans))


def test_a_delete_over_several_databases_is_one_plan_for_each() -> None:
    node = OneNode()
    node.apply("root.known")
    node.apply("root.more")
    node.delete("root.*.d.s")
    found = [decode_plan(data).path for data in node.plans]
    assert ["root.known.d.s", "root.later.d.s", "root.more.d.s"] == found


class MovingSlot(OneNode):
    """Hears between two looks at the table that a slot has moved: its old group refuses all rows."""

    def __init__(self) -> None:
        super().__init__()
        self.apply("root.known")
        self.has_moved = False
        self.taken: list[int] = []

    async def execute(self, plans: Sequence[bytes], deadline: Deadline) -> list[Outcome]:
        if not self.has_moved:
            self.has_moved = True
            return [SlotMoving("moved")] * len(plans)
        (plan,) = map(decode_plan, plans)
        self.taken += np.frombuffer(plan.block.times, "<i8").tolist()
        return [None] * len(plans)


def test_rows_of_a_device_follow_its_slot_in_their_order() -> None:
    node, clock = MovingSlot(), MonotonicClock()
    rows = [row_plan("root.known.d", time, ["s"], ["1"]) for time in (3, 1, 2)]
    assert {} == drive(node.writes.insert_rows(blocks_of_plans(rows), Deadline.after(clock, 1_000)), clock)
    assert [3, 1, 2] == node.taken


def test_the_rows_of_all_databases_of_a_data_group_travel_together(monkeypatch: pytest.MonkeyPatch) -> None:
    node, clock = OneNode(), MonotonicClock()
    calls: list[int] = []
    execute = node.execute

    async def counted(plans: Sequence[bytes], deadline: Deadline) -> list[Outcome]:
        calls.append(len(plans))
        return await execute(plans, deadline)

    monkeypatch.setattr(node, "execute", counted)
    rows = [row_plan(f"{group}.d", 1, ["s"], ["1"]) for group in ("root.known", "root.new1", "root.new2")]
    assert {} == drive(node.writes.insert_rows(blocks_of_plans(rows), Deadline.after(clock, 1_000)), clock)
    assert 3 == calls[-1]


class Unwritten(OneNode):
    """Its data group does not know a database until the first series are created in it."""

    is_known = False
    time_base = None

    async def execute(self, plans: Sequence[bytes], deadline: Deadline) -> list[Outcome]:
        self.plans += plans
        self.is_known |= any(plan[0] == PlanKind.CREATE_SERIES for plan in plans)
        return [
            StorageGroupUnknown("nothing was written to it")
            if plan[0] == PlanKind.EXPIRE and not self.is_known
            else None
            for plan in plans
        ]


def test_a_time_to_live_counts_from_the_moment_it_is_set() -> None:
    node, clock = Unwritten(), MonotonicClock()
    node.apply("root.a")
    node.context.clock = SimpleNamespace(now_ms=clock.now_ms, wall_ns=lambda: 10**12)
    changes = TtlChanges(node.context, node.cluster, node.group_client)
    for ttl_ms in (1_000, None):
        drive(changes.set("root.a", ttl_ms, Deadline.after(clock, 1_000)), clock)
    found = [decode_plan(plan) for plan in node.plans]
    assert [
        SetTtlPlan("root.a", 1_000),
        ExpirePlan("root.a", 998_999),
        CreateSeriesPlan("root.a", ("root.a",), ()),
        ExpirePlan("root.a", 998_999),
        SetTtlPlan("root.a", None),
        ExpirePlan("root.a", LEAST_TIME),
    ] == found
    assert LEAST_TIME == expired_until(5, (1 << 63) - 1 + 10**9, Precision.MS)
