"""The answers to `addNode` and `removeNode`. A removed node never comes back by them."""

from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import NoLeader, RequestError, StatusCode
from iotdb_cluster.pending import Pending, drive
from iotdb_cluster.server.requests.node_changes import (
    AGREE,
    ASK_AGAIN,
    CLUSTER_TOO_SMALL,
    IDENTIFIER_CONFLICT,
    PARTITION_TABLE_UNAVAILABLE,
    NodeChanges,
)
from iotdb_cluster.settings import Settings
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.membership import Membership

INITIAL_MEMBERS = [Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in (1, 2, 3)]
NEW = Node("10.0.0.9", 9003, NodeId(9), 40010)
OTHER_WITH_ITS_IDENTIFIER = Node("10.0.0.8", 9003, NEW.identifier, 40010)

NO_PROBES: Any = SimpleNamespace(spare_bytes=lambda nodes, now_ms: {})

Change = Callable[[Roster], Roster]


def joins(roster: Roster) -> Roster:
    """The meta log has the node as one that joins."""
    return roster.after_adding(NEW)


def is_removed(roster: Roster) -> Roster:
    return roster.after_removing(NEW, is_urgent=True)


def arrives(roster: Roster) -> Roster:
    """It became a voter of the meta group, and has its place on the ring."""
    voters = frozenset(node.identifier for node in [*INITIAL_MEMBERS, NEW])
    return roster.after_membership(Membership(voters), 5)


class Asked:
    """The node that is asked; its meta log brings one of `news` with each look at it, and time is over behind them."""

    def __init__(self, *news: Change, refusal: Exception | None = None) -> None:
        table = PartitionTable.initial(INITIAL_MEMBERS, replica_num=3, slot_count=30)
        self.roster: Roster | None = Roster.bootstrapped(table)
        self.entered = 0
        self.format = NEWEST_FORMAT
        """The format as far as this node has applied the meta log."""
        self.last_plan = b""
        self.introduction = {"replaces": None, "removes_replaced": None}
        self.missed: Change = lambda roster: roster
        """What the meta log has and this node has not applied yet."""
        self._news = list(news)
        self._refusal = refusal
        self._left_ms = 1
        clock: Any = SimpleNamespace(now_ms=lambda: 10**9 if not self._left_ms else 0)
        self.context: Any = SimpleNamespace(clock=clock, settings=Settings())
        self.group_client: Any = SimpleNamespace(one=self._execute)
        self.news: Any = SimpleNamespace(upcoming=self._upcoming)

    set_up_obstacle = None

    async def wait_until_set_up(self, clock, deadline):
        """This cluster is set up."""

    @property
    def state(self) -> Any:
        state = MetaState(roster=self.roster)
        return SimpleNamespace(
            roster=self.roster,
            node=state.node,
            zones=state.zones,
            replacements=state.replacements,
            is_awaiting_takeover=state.is_awaiting_takeover,
            format=self.format,
            is_being_set_up=False,
            placement=state.placement,
            moves=state.moves,
        )

    def add(self, node: Node = NEW) -> int:
        """The answer to `addNode`."""
        changes = NodeChanges(self.context, self, self.group_client, None, NO_PROBES)  # type: ignore[arg-type]
        changes._check = self._believe  # type: ignore[method-assign]
        answer, table = drive(changes.add(node, "here"), MonotonicClock())
        assert (answer == AGREE) == (table is not None)
        return answer

    def remove(self, node: Node) -> int:
        """The answer to `removeNode`."""
        changes = NodeChanges(self.context, self, self.group_client, None, NO_PROBES)  # type: ignore[arg-type]
        return drive(changes.remove(node.ip, node.meta_port, node.identifier, "here"), MonotonicClock())

    async def catch_up(self, deadline: Deadline) -> None:
        assert self.roster is not None
        self.roster = self.missed(self.roster)
        self.format = NEWEST_FORMAT

    async def _believe(self, new: Node, deadline: Deadline) -> Any:
        """Whoever it is, it answers at its address."""
        return SimpleNamespace(node=new, zone="", **self.introduction)

    async def _execute(self, group: GroupId, plan: bytes, deadline: Deadline) -> None:
        self.entered += 1
        self.last_plan = plan
        if self._refusal is not None:
            raise self._refusal

    def _upcoming(self) -> Pending[None]:
        told: Pending[None] = Pending()
        told.resolve(None)
        if self.entered and self.roster is not None:
            if self._news:
                self.roster = self._news.pop(0)(self.roster)
            else:
                self._left_ms = 0
        return told


def test_a_node_that_joined_is_told_so() -> None:
    asked = Asked(joins, arrives)
    assert AGREE == asked.add()
    assert 1 == asked.entered


@pytest.mark.parametrize(("replaces", "is_ordered"), [(3, True), (None, False)])
def test_the_addition_says_that_a_person_has_named_the_predecessor(monkeypatch, replaces, is_ordered) -> None:
    monkeypatch.setattr(Asked, "catch_up", AsyncMock())
    asked = Asked(joins)
    asked.introduction = {"replaces": replaces, "removes_replaced": True}
    # Without a name, the node replaces the member at its address.
    asked.add(replace(asked.roster.node(3), identifier=NEW.identifier))
    arrival = decode_change(asked.last_plan[1], asked.last_plan[2:]).arrival
    assert (True, is_ordered) == (arrival.takes_over, arrival.is_ordered)


def test_a_node_that_still_joins_when_time_is_over_asks_again() -> None:
    assert ASK_AGAIN == Asked(joins).add()


def test_a_node_that_is_removed_while_it_joins_keeps_asking() -> None:
    # By `hello` it hears that it was removed. With a conflict it would take another identifier, and come back.
    assert ASK_AGAIN == Asked(joins, is_removed).add()


def test_a_node_that_is_removed_before_its_entry_is_seen_here_keeps_asking() -> None:
    assert ASK_AGAIN == Asked(lambda roster: is_removed(joins(roster))).add()


def test_a_node_that_leaves_before_it_has_arrived_keeps_asking() -> None:
    asked = Asked()
    assert asked.roster is not None
    initial_members = frozenset(node.identifier for node in INITIAL_MEMBERS)
    learns = joins(asked.roster).after_membership(Membership(initial_members, frozenset({NEW.identifier})), 5)
    asked.roster = is_removed(learns)
    assert {NEW.identifier} == asked.roster.leaving
    assert ASK_AGAIN == asked.add()
    assert 0 == asked.entered


def test_a_node_with_the_identifier_of_one_that_was_removed_takes_another() -> None:
    asked = Asked()
    assert asked.roster is not None
    asked.roster = is_removed(joins(asked.roster))
    assert IDENTIFIER_CONFLICT == asked.add()


def test_a_node_with_the_identifier_of_another_that_joins_takes_another() -> None:
    asked = Asked()
    assert asked.roster is not None
    asked.roster = joins(asked.roster)
    assert IDENTIFIER_CONFLICT == asked.add(OTHER_WITH_ITS_IDENTIFIER)


@pytest.mark.parametrize(
    ("refusal", "answer"),
    [
        (NoLeader("nobody leads"), ASK_AGAIN),
        (RequestError("the disk is full", code=StatusCode.INTERNAL_SERVER_ERROR), ASK_AGAIN),
        (RequestError("somebody has it", code=StatusCode.METADATA_ERROR), IDENTIFIER_CONFLICT),
    ],
)
def test_an_entry_that_is_refused_is_tried_again_unless_the_identifier_is_taken(
    refusal: Exception, answer: int
) -> None:
    assert answer == Asked(refusal=refusal).add()


def test_a_node_without_a_table_says_so() -> None:
    asked = Asked()
    asked.roster = None
    assert PARTITION_TABLE_UNAVAILABLE == asked.add()


def test_a_node_that_is_behind_does_not_refuse_to_remove_one_that_it_does_not_know_yet() -> None:
    # The asked node had just joined. It answered that there is no such node.
    asked = Asked(is_removed)
    asked.missed = joins
    assert AGREE == asked.remove(NEW)
    assert CLUSTER_TOO_SMALL == Asked().remove(NEW)
