"""A request gets more time while a transfer advances for which it waits, and for no other reason."""

from contextvars import Context
from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import Deadline, RequestProgress
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.replication.waiting import NotLeader
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, SlotMoving
from iotdb_cluster.pending import Pending, while_advancing
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.identity import Node

TIMEOUT_MS = 2_000
ME, OTHER = Node("10.0.0.1", 9003, 1, 40010), Node("10.0.0.2", 9003, 2, 40010)


class Clock:
    def __init__(self):
        self.time_ms = 0

    def now_ms(self):
        return self.time_ms

    def fails_at_ms(self, work, error, tell_caller=lambda: True):
        """Run `work(deadline)` as the thread of a connection does. Nothing that it waits for ever comes."""

        def run():
            RequestProgress(tell_caller).make_current()
            coroutine = work(Deadline.after_silence(self, TIMEOUT_MS))
            while self.time_ms < 100_000:
                until_ms = coroutine.send(None).deadline.at_ms
                self.time_ms = max(self.time_ms, until_ms)

        with pytest.raises(error):
            Context().run(run)
        return self.time_ms

    def transfer(self):
        self.time_ms += 10_000
        RequestProgress.current().note(self.time_ms)


@pytest.mark.parametrize(("hangs_up_at_ms", "expected_ms"), [(99_000, 12_000), (4_000, 4_500)])
def test_a_wait_ends_after_the_last_progress_or_after_its_caller_has_left(hangs_up_at_ms, expected_ms):
    clock = Clock()

    def wait(deadline):
        return while_advancing(Pending(), lambda: min(clock.time_ms, 10_000), clock, deadline)

    assert expected_ms == clock.fails_at_ms(wait, OutcomeUnknown, lambda: clock.time_ms < hangs_up_at_ms)


def group_client(clock, propose=None):
    context = SimpleNamespace(
        me=ME,
        clock=clock,
        settings=Settings(),
        peers=SimpleNamespace(propose=propose),
        address_book=SimpleNamespace(find=lambda identifier: OTHER),
        is_closing=False,
        lack_of_quorum=lambda voters: "",
    )
    return GroupClient(context, lambda group: [OTHER], lambda group: None, lambda node: False)


def test_plans_that_no_member_takes_get_a_second_attempt_but_are_not_sent_for_ever():
    clock = Clock()

    async def propose(node, group, plans, timeout_ms):
        clock.transfer()
        raise NotLeader("not now", None)

    client = group_client(clock, propose)
    assert 20_030 == clock.fails_at_ms(lambda deadline: client.leader(5, [b"large"], deadline), NoLeader)


def test_neither_are_plans_whose_slot_keeps_moving():
    clock = Clock()

    async def attempt():
        clock.transfer()
        raise SlotMoving("on its way")

    client = group_client(clock)
    assert 20_030 == clock.fails_at_ms(lambda deadline: client.retry_while_moving(attempt, deadline), SlotMoving)
