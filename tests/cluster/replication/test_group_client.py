"""Calls to any member of a group that can answer."""

from itertools import pairwise, permutations
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import NoLeader, NoReplica, PathNotFound, RequestError, SlotMoving, Unreachable
from iotdb_cluster.pending import drive
from iotdb_cluster.server.query.context import QueryTooLong
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.incarnations import DatabaseChanged, PurgeUnfinished

ME, *OTHERS = (Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in range(1, 5))


class Group:
    """Three other members. Each answers, or raises its error."""

    def __init__(self, *answers: str | RequestError) -> None:
        self.answers = dict(zip(OTHERS, answers, strict=True))
        self.asked: list[int] = []
        clock = MonotonicClock()
        context: Any = SimpleNamespace(me=ME, clock=clock, peers=None, slow_nodes=frozenset())
        self._clock = clock
        self._group_client = GroupClient(context, lambda group: (ME, *OTHERS), lambda group: None, lambda node: False)

    async def _answer(self, member: Node, timeout_ms: int) -> str:
        self.asked.append(int(member.identifier))
        answer = self.answers[member]
        if isinstance(answer, RequestError):
            raise answer
        return answer

    def ask(self) -> str:
        """The answer of any member."""
        self.asked.clear()
        return drive(
            self._group_client.any_member(GroupId(5), self._answer, Deadline.after(self._clock, 1_000)), self._clock
        )


def test_a_silent_member_is_asked_last() -> None:
    group = Group(Unreachable("no power"), "yes", "yes")
    assert ["yes", "yes"] == [group.ask(), group.ask()]
    assert [3] == group.asked


@pytest.mark.parametrize("other", [Unreachable("no power"), NoLeader("not now")])
def test_that_a_slot_moves_counts_more_than_that_a_member_is_not_there(other: RequestError) -> None:
    # Callers repeat a request if the slot moves.
    group = Group(other, SlotMoving("on its way"), SlotMoving("on its way"))
    for _ in range(2):
        with pytest.raises(SlotMoving):
            group.ask()


def test_an_error_of_the_request_counts_more_than_a_member_that_is_not_there() -> None:
    group = Group(Unreachable("no power"), PathNotFound("no such path"), Unreachable("no power"))
    for _ in range(2):
        with pytest.raises(PathNotFound):
            group.ask()


@pytest.mark.parametrize(
    ("errors", "expected"),
    [
        ((SlotMoving("on its way"), NoReplica("empty"), RequestError("too many readers")), SlotMoving),
        ((NoReplica("empty"), Unreachable("no power"), NoLeader("not now")), SlotMoving),
        ((PathNotFound("no such path"), NoReplica("empty"), Unreachable("no power")), PathNotFound),
        ((QueryTooLong("too slow"), NoReplica("empty"), Unreachable("no power")), QueryTooLong),
    ],
)
def test_the_order_of_the_members_does_not_decide_which_error_counts(
    errors: tuple[RequestError, ...], expected: type[RequestError]
) -> None:
    for order in permutations(errors):
        with pytest.raises(expected):
            Group(*order).ask()


def test_the_last_moment_of_a_deadline_makes_no_healthy_member_silent():
    """Else all members count as silent, and every later write goes to the faulty one first."""
    faulty, *healthy = OTHERS
    clock = SimpleNamespace(now=0)
    clock.now_ms = lambda: clock.now

    async def propose(node, group, plans, timeout_ms):
        if node == faulty:
            clock.now += timeout_ms - 1
            raise Unreachable("no connection")
        if timeout_ms <= 1:
            raise Unreachable("no connection within 1 ms")
        return [None]

    context = SimpleNamespace(
        me=ME,
        clock=clock,
        peers=SimpleNamespace(propose=propose),
        address_book=SimpleNamespace(find={node.identifier: node for node in OTHERS}.get),
        is_closing=False,
        lack_of_quorum=lambda voters: "",
    )
    group_client = GroupClient(context, lambda group: OTHERS, lambda group: None, lambda node: False)

    def write():
        return drive(group_client.leader(GroupId(5), [b"plan"], Deadline.after(clock, 1_000)), clock)

    with pytest.raises(NoLeader):
        write()
    assert [None] == write()
    assert healthy[0].identifier == group_client.last_leader(GroupId(5))


def pauses_of_retries(error, timeout_ms):
    """The pauses between the attempts of a call that always fails with this error, and the error that ends it."""
    clock, attempts_at_ms = SimpleNamespace(time_ms=0), []
    clock.now_ms = lambda: clock.time_ms
    group_client = GroupClient(
        SimpleNamespace(me=ME, clock=clock, peers=None, slow_nodes=frozenset()), None, None, None
    )

    async def attempt():
        attempts_at_ms.append(clock.time_ms)
        raise error

    async def pause(until):
        clock.time_ms = until.at_ms

    with patch("iotdb_cluster.cluster.replication.group_client.pause", pause), pytest.raises(SlotMoving) as raised:
        drive(group_client.retry_while_moving(attempt, Deadline(timeout_ms)), clock)
    return [later - earlier for earlier, later in pairwise(attempts_at_ms)], raised.value


@pytest.mark.parametrize("error", [SlotMoving("on its way"), DatabaseChanged("it was dropped")])
def test_an_outdated_route_is_tried_again_at_short_pauses(error):
    pauses, last = pauses_of_retries(error, 3_030)
    assert [30] * 100 == pauses
    assert type(error) is type(last)


def test_the_pauses_grow_while_a_name_waits_for_its_purge():
    pauses, last = pauses_of_retries(PurgeUnfinished("root.a is dropped, but not yet deleted"), 3_000)
    assert [30, 60, 120, 240, 480, 500, 500, 500, 500, 40] == pauses
    assert isinstance(last, PurgeUnfinished)
    assert "702 NO_LEADER: root.a is dropped, but not yet deleted; no retry succeeded in time" in str(last)
