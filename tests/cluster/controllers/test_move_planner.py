"""When the meta leader starts a move, and when it aborts one."""

from dataclasses import replace
from types import SimpleNamespace

from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.moves.planner import LEAST_BYTES_PER_MS, MovePlanner
from iotdb_cluster.protocol.payloads.moves import MetaStep
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from tests.topology.rosters import node

TIMEOUT_MS = 10_000
TABLE = PartitionTable.initial(map(node, (1, 2, 3)), replica_num=2, slot_count=SLOT_COUNT)
SLOT = TABLE.slots_of(1)[0]
INTENDED = MoveBook().plan(1, 2, [SLOT])


class MetaLeader:
    def __init__(self, placement=None, timeout_ms=TIMEOUT_MS, write_deadline_ms=20_000):
        self.splitting = set()
        self.fetching_rest = set()
        self.roster, self.placement, self.copying = Roster.bootstrapped(TABLE), placement or Placement(), set()
        self._steps = []
        context = SimpleNamespace(
            settings=SimpleNamespace(election_timeout_max_ms=1_000, write_deadline_ms=write_deadline_ms),
            runtime=SimpleNamespace(propose=lambda _, it: self._steps.append(MetaStep(it.payloads[0].body[0]))),
        )
        reachability = SimpleNamespace(
            is_copying=lambda node, now_ms: node in self.copying,
            is_splitting=lambda node, now_ms: node in self.splitting,
            is_fetching_rest=lambda node, now_ms: node in self.fetching_rest,
        )
        self._planner = MovePlanner(context, reachability, MoveSettings(timeout_s=timeout_ms // 1_000))

    def steps(self, book, now_ms=0):
        state = SimpleNamespace(moves=book, placement=self.placement, members_of=TABLE.group_of)
        self._steps = []
        self._planner.check_meta_group(SimpleNamespace(state=state), self.roster, now_ms)
        return self._steps

    def aborts(self, book, now_ms):
        return MetaStep.ABORT in self.steps(book, now_ms)

    def fence_seconds(self, number):
        """How long the fence of a move lasts until its abort."""
        book = replace(MoveBook(), newest=number - 1).plan(1, 2, [SLOT]).report_copied(number)
        return next(second for second in range(1_000) if self.aborts(book, 10**6 * number + 1_000 * second))


def test_a_move_starts_only_if_the_plan_wants_another_owner():
    assert [] == MetaLeader().steps(MoveBook())
    assert {MetaStep.INTEND} == set(MetaLeader(Placement(wanted={SLOT: 2})).steps(MoveBook()))


def test_each_stage_of_a_move_has_its_own_time():
    leader, copied = MetaLeader(), INTENDED.report_copied(1)
    assert [False, False] == [leader.aborts(INTENDED, now_ms) for now_ms in (0, TIMEOUT_MS - 1)]
    times_ms = (TIMEOUT_MS, 2 * TIMEOUT_MS - 1, 2 * TIMEOUT_MS)
    assert [False, False, True] == [leader.aborts(copied, now_ms) for now_ms in times_ms]


def test_files_that_arrive_at_the_target_put_off_an_abort_but_not_behind_the_fence():
    leader, copied = MetaLeader(), INTENDED.report_copied(1)
    leader.copying = {3}
    assert [False, False] == [leader.aborts(INTENDED, now_ms) for now_ms in (0, 5 * TIMEOUT_MS)]
    assert [False, True] == [leader.aborts(copied, now_ms) for now_ms in (5 * TIMEOUT_MS, 6 * TIMEOUT_MS)]


def test_a_fence_gets_half_of_the_write_deadline_and_each_further_attempt_twice_as_much():
    leader = MetaLeader(timeout_ms=60_000)
    assert [10, 20, 40, 60, 60] == [leader.fence_seconds(number) for number in range(1, 6)]
    leader.steps(MoveBook())
    assert 10 == leader.fence_seconds(6)


def test_a_short_write_deadline_leaves_time_for_an_ordinary_fence():
    assert 5 == MetaLeader(write_deadline_ms=500).fence_seconds(1)


def test_only_the_last_files_keep_a_fence_up_and_only_until_the_timeout():
    leader = MetaLeader(timeout_ms=60_000)
    leader.copying = leader.splitting = {1, 2, 3}
    assert 10 == leader.fence_seconds(1)
    leader.fetching_rest = {3}
    assert 60 == leader.fence_seconds(2)


def test_a_running_split_puts_off_an_abort():
    leader = MetaLeader()
    leader.splitting = {1}
    assert [False, False] == [leader.aborts(INTENDED, now_ms) for now_ms in (0, 5 * TIMEOUT_MS)]
    leader.splitting = set()
    assert leader.aborts(INTENDED, 6 * TIMEOUT_MS)


def test_a_large_database_gets_time_to_be_split():
    leader = MetaLeader(Placement(sizes={"root.plant": {SLOT: 700 * LEAST_BYTES_PER_MS}}))
    leader.copying = {1}  # It is no member of the target.
    times_ms = (0, TIMEOUT_MS + 699, TIMEOUT_MS + 700)
    assert [False, False, True] == [leader.aborts(INTENDED, now_ms) for now_ms in times_ms]


def test_a_move_to_a_node_that_leaves_is_aborted_at_once():
    leader = MetaLeader()
    leader.roster = replace(leader.roster, leaving=frozenset({2}))
    assert leader.aborts(INTENDED, 0)
