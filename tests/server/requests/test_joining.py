"""Which requests are joined, how long they wait, and what each is told. The test runs their coroutines step by step."""

from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import OutcomeUnknown, PathIllegal, ValueRefused
from iotdb_cluster.pending import Pending
from iotdb_cluster.server.requests.ingest.joining import (
    CALLERS_WAIT_MAX_MS,
    DEADLINES_APART_MS,
    HOLD_MAX_MS,
    RequestJoiner,
)
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks, blocks_of_rows
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import Node, NodeId

NODES = [Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in (1, 2)]
TABLE = PartitionTable.initial(NODES, replica_num=1).with_spread("root.s", [NodeId(1), NodeId(2)])
TIMEOUT_MS = 10_000
FRAME_BYTES = 4_000


def rows_of(*devices: str, name: str = "v", value: str = "1") -> RowBlocks:
    count = len(devices)
    return blocks_of_rows(devices, [1] * count, [[name]] * count, [[value]] * count)


def device_in(group: int) -> str:
    devices = (f"root.s.d{number}" for number in range(100))
    return next(device for device in devices if TABLE.region_of("root.s", device).group == group)


class Rig:
    """A joiner whose batches stay in flight until the test answers them."""

    def __init__(self) -> None:
        self.time_ms = 0
        self.sent: list[SimpleNamespace] = []
        self.results: dict[int, Any] = {}
        self._waiting: dict[int, tuple[Any, Any]] = {}
        self._callers = 0
        cluster: Any = SimpleNamespace(state=SimpleNamespace(table=TABLE, database_of=lambda device: device[:6]))
        clock: Any = SimpleNamespace(now_ms=lambda: self.time_ms)
        self.joiner = RequestJoiner(clock, cluster, self._insert, FRAME_BYTES)

    async def _insert(self, rows: RowBlocks, deadline: Deadline) -> Any:
        self.sent.append(SimpleNamespace(rows=rows, deadline=deadline, answer=Pending()))
        refused = {row: error for error, positions in rows.refusals for row in positions}
        return refused | await self.sent[-1].answer

    def call(self, rows: RowBlocks, timeout_ms: int = TIMEOUT_MS) -> int:
        """Begin a request, and return its key in `results`."""
        self._callers += 1
        self._resume(self._callers, self.joiner.insert(rows, Deadline(self.time_ms + timeout_ms)))
        self.run()
        return self._callers

    def answer(self, number: int, refused: Any = None) -> None:
        self.sent[number].answer.resolve(refused or {})
        self.run()

    def run(self, time_ms: int = 0) -> None:
        self.time_ms += time_ms
        while due := [caller for caller, (_, waits) in self._waiting.items() if self._is_over(waits)]:
            self._resume(due[0], self._waiting.pop(due[0])[0])

    def _is_over(self, waits: Any) -> bool:
        return waits.pending.done or (waits.deadline is not None and waits.deadline.has_passed(self.time_ms))

    def _resume(self, caller: int, coroutine: Any) -> None:
        try:
            self._waiting[caller] = coroutine, coroutine.send(None)
        except StopIteration as finished:
            self.results[caller] = finished.value
        except (OutcomeUnknown, ZeroDivisionError) as error:
            self.results[caller] = error

    @property
    def counts(self) -> list[int]:
        """The rows of each batch that was sent."""
        return [each.rows.count for each in self.sent]


@pytest.fixture
def busy() -> Rig:
    """One row of root.a is in flight."""
    rig = Rig()
    rig.call(rows_of("root.a.d"))
    return rig


def test_a_lone_client_never_waits():
    rig = Rig()
    for number in range(3):
        rows = rows_of("root.a.d")
        caller = rig.call(rows)
        assert rows is rig.sent[number].rows
        rig.answer(number)
        assert {} == rig.results[caller]


def test_requests_that_come_meanwhile_are_joined_and_keep_their_errors(busy):
    forbidden, wrong = PathIllegal("refused before"), ValueRefused("no number")
    allowed = rows_of("root.a.z", "root.a.b")
    first = busy.call(RowBlocks(3, allowed.blocks, [(forbidden, [2])]))
    second = busy.call(rows_of("root.a.c", "root.a.b"))
    third = busy.call(rows_of("root.a.b", name="other"))
    assert [1] == busy.counts
    busy.answer(0)
    merged, other = busy.sent[1].rows.blocks
    assert ("root.a.b", "root.a.c", "root.a.z") == merged.block.devices
    assert ([1, 4, 3, 0], [5]) == (merged.rows.tolist(), other.rows.tolist())
    busy.answer(1, {4: wrong})
    assert [{2: forbidden}, {1: wrong}, {}] == [busy.results[caller] for caller in (first, second, third)]


def test_no_request_waits_for_a_group_or_a_database_that_it_does_not_need(busy):
    for devices in (["root.b.d"], [device_in(1)], [device_in(2)], [device_in(1), device_in(2)]):
        busy.call(rows_of(*devices))
    assert [1, 1, 1, 1, 2] == busy.counts


def test_a_request_is_not_joined_if_the_order_of_its_blocks_matters_or_it_is_large(busy):
    (first,), (second,) = rows_of("root.a.d").blocks, rows_of("root.a.d", name="other").blocks
    busy.call(RowBlocks(2, [first, PlacedBlock(second.block, np.array([1]))], []))
    busy.call(rows_of("root.a.d", value="1" * (FRAME_BYTES // 4)))
    assert [1, 2, 1] == busy.counts


def test_a_full_batch_is_sent_at_once(busy):
    for _ in range(3):
        busy.call(rows_of("root.a.d", value="1" * (FRAME_BYTES // 10)))
    assert [1, 2] == busy.counts


def test_a_stuck_batch_delays_only_the_next_one(busy):
    busy.call(rows_of("root.a.d"))
    busy.run(HOLD_MAX_MS - 1)
    assert [1] == busy.counts
    busy.run(1)
    busy.answer(1)
    busy.call(rows_of("root.a.d"))
    assert [1, 1, 1] == busy.counts


def test_a_batch_has_the_earliest_of_similar_deadlines(busy):
    for timeout_ms in (TIMEOUT_MS, TIMEOUT_MS - DEADLINES_APART_MS, TIMEOUT_MS + 1):
        busy.call(rows_of("root.a.d"), timeout_ms)
    assert [1, 2] == busy.counts
    assert TIMEOUT_MS - DEADLINES_APART_MS == busy.sent[1].deadline.at_ms


@pytest.mark.parametrize("returning", [1, 3])
def test_the_callers_of_a_batch_are_expected_back_for_a_moment(busy, returning):
    for _ in range(3):
        busy.call(rows_of("root.a.d"))
    busy.answer(0)
    busy.run(CALLERS_WAIT_MAX_MS)
    busy.answer(1)
    for _ in range(returning):
        busy.call(rows_of("root.a.d"))
    assert ([1, 3, 3] if returning == 3 else [1, 3]) == busy.counts
    busy.run(CALLERS_WAIT_MAX_MS)
    assert [1, 3, returning] == busy.counts


def test_if_the_sender_fails_the_others_do_not_know_their_outcome(busy):
    sender, other = busy.call(rows_of("root.a.d")), busy.call(rows_of("root.a.d"))
    busy.answer(0)
    busy.sent[1].answer.fail(ZeroDivisionError())
    busy.run()
    assert [ZeroDivisionError, OutcomeUnknown] == [type(busy.results[caller]) for caller in (sender, other)]
    busy.call(rows_of("root.a.d"))
    busy.run(CALLERS_WAIT_MAX_MS)
    assert [1, 2, 1] == busy.counts
