"""A controller of continuous queries with a meta state, a clock and runs that the test decides."""

from dataclasses import replace
from unittest.mock import AsyncMock, MagicMock, Mock, patch

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.controllers.continuous import controller as continuous_queries
from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController, RunResult
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.pending import drive
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.spans import MarkedSpan

MINUTE_MS = 60_000
PLANT = "root.plant"

SUMS = ContinuousQuery(
    name="sums",
    statement=f"CREATE CQ sums BEGIN SELECT sum(**) INTO root.sums.::(::) FROM {PLANT} GROUP BY(1m) END",
    user="root",
    identity=b"",
    time_zone="UTC",
    created=0,
    look_back=0,
    reads=(f"{PLANT}.**",),
    writes=("root.sums.**",),
    backlog=Backlog(taken=(MarkedSpan(10 * MINUTE_MS, GREATEST_TIME),)),
)
"""It has computed the first ten minutes."""


class ControllerRig:
    """The time begins in the eleventh minute. `runs` has the windows that each run was asked for."""

    def __init__(self, state=None, *, query=None, is_leader=True):
        queries = ContinuousQueries((query,) if query else ())
        self.cluster = Mock(state=replace(state or MetaState(format=NEWEST_FORMAT), continuous_queries=queries))
        self.cluster.member.raft.is_leader = is_leader
        self.now_ms = 10 * MINUTE_MS + 5_000
        self.runs = []
        self.outcome = lambda windows: RunResult(windows.stop)
        self.agreed_clock = Mock(
            estimate_ns=self._now_ns, refresh=AsyncMock(side_effect=self._now_ns), refresh_if_old=AsyncMock()
        )
        context = Mock(clock=Mock(now_ms=lambda: self.now_ms))
        client = Mock(one=AsyncMock(side_effect=self._apply))
        rounds = Mock(run_due=AsyncMock())
        compute = AsyncMock(side_effect=self._compute)
        self._controller = ContinuousQueryController(
            context, self.cluster, MagicMock(), client, self.agreed_clock, rounds, compute, AsyncMock()
        )

    @property
    def query(self):
        return self.cluster.state.continuous_queries.named("sums")

    def run(self, seconds=1):
        """One round of the controller in each second."""
        for _ in range(seconds):
            self.cluster.member.state = self.cluster.state
            with patch.object(continuous_queries, "without_jumps_ns", lambda context, cluster, time_ns: time_ns):
                drive(self._controller.run(after_step=AsyncMock()), MonotonicClock())
            self.now_ms += 1_000

    def _now_ns(self):
        return self.now_ms * 1_000_000

    def _compute(self, query, windows):
        self.runs.append(windows)
        return self.outcome(windows)

    def _apply(self, group, plan, deadline):
        state = self.cluster.state
        step = decode_change(plan[1], plan[2:])
        self.cluster.state = replace(state, continuous_queries=state.continuous_queries.after(step))
