"""Measures this node's disk for the `DiskJudge`, and reports its verdicts."""

from collections.abc import Sequence

import structlog

from iotdb_cluster.cluster.controllers.leaders.disk_judge import CONFIRMING_ROUNDS, DiskJudge, Verdict
from iotdb_cluster.cluster.controllers.leaders.pause import LeadingPause
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.sync_times import Syncs
from iotdb_cluster.storage.logstore.trial import trial_sync_ms
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.status.links import DiskSpeed
from iotdb_cluster.types.status.report import DiskReport

log = structlog.get_logger()

EAGER_ROUNDS = 2 * CONFIRMING_ROUNDS
"""The number of rounds of probes in a row in which an idle node tests its disk, once any node suspects its own of being
slow.

That is enough for a verdict.
"""
TRIAL_GAP_ROUNDS = CONFIRMING_ROUNDS - 1
"""The number of rounds between later tests of the disk, which are rarer to spare flash cards.

They still show in time if all disks become slow together.
"""


class DiskWatch:
    """Gives the `DiskJudge` one measurement per round: the syncs of the log, or a trial sync if the log was idle.

    Trials run only while some node suspects that its disk is slow. Any thread may use `is_slow` and `report`; the other
    methods are called in a turn.
    """

    def __init__(self, context: Context, pause: LeadingPause) -> None:
        self._context = context
        self._judge = DiskJudge(pause)
        self._doubt_rounds = 0
        """The number of rounds of probes in a row in which some node has suspected that its disk is slow."""
        self._is_trial_running = False
        self._trial_ms: int | None = None
        """The duration of a trial sync that has not been passed to the judge yet."""

    @property
    def is_slow(self) -> bool:
        return self._judge.verdict is not None

    def end_round(self, peers: Sequence[DiskSpeed | None], now_ms: int) -> DiskSpeed:
        """Judge the syncs since the last call against those of the other nodes. Return the figures to send to them."""
        syncs, trial_ms, self._trial_ms = self._context.runtime.sync_times.take(), self._trial_ms, None
        if syncs.mean_ms is None and trial_ms is not None:
            self._judge.note(Syncs(trial_ms, max(trial_ms, syncs.longest_ms)), now_ms, is_trial=True)
        else:
            self._judge.note(syncs, now_ms)
        before = self._judge.verdict
        self._judge.judge(peers, now_ms)
        _log_change(before, self._judge.verdict)
        own = self._judge.speed(now_ms)
        answering = [each for each in peers if each is not None]
        has_doubt = bool(answering) and any(each.is_in_doubt for each in (own, *answering))
        self._doubt_rounds = self._doubt_rounds + 1 if has_doubt else 0
        if syncs.mean_ms is None and self._is_trial_due():
            self._begin_trial()
        return own

    def _is_trial_due(self) -> bool:
        rounds = self._doubt_rounds
        return rounds > 0 and (rounds <= EAGER_ROUNDS or rounds % TRIAL_GAP_ROUNDS == 0)

    def _begin_trial(self) -> None:
        """Start a trial sync in the background, unless one is running or the disk is nearly full.

        Without trials an idle disk would look healthy, and its node would get its groups back just to lose them again.
        In a turn, a slow sync would delay heartbeats.
        """
        context = self._context
        floor_bytes = max(MIB, DiskFloors.of_mb(context.settings.disk_reserve_mb).reserve_bytes)
        if self._is_trial_running or context.disk.free_bytes() < floor_bytes:
            return
        self._is_trial_running = True
        context.submit(self._run_trial)

    def _run_trial(self) -> None:
        took_ms = trial_sync_ms(self._context.disk, self._context.clock)
        self._context.runtime.call_soon(lambda: self._end_trial(took_ms))

    def _end_trial(self, took_ms: int) -> None:
        self._trial_ms, self._is_trial_running = took_ms, False

    def report(self, now_ms: int) -> DiskReport:
        verdict, running_ms = self._judge.verdict, self._context.runtime.sync_times.running_ms
        if verdict is None:
            return DiskReport(running_sync_ms=running_ms)
        return DiskReport(
            running_sync_ms=running_ms,
            is_slow=True,
            is_stalling=verdict.evidence.are_stalls,
            sync_ms=verdict.evidence.own_ms,
            others_sync_ms=verdict.evidence.others_ms,
            well_ms=max(0, now_ms - verdict.at_ms),
            hold_ms=verdict.hold_ms,
        )


def _log_change(before: Verdict | None, after: Verdict | None) -> None:
    if before is None and after is not None:
        log.warning(
            "disk_slow",
            sync_ms=after.evidence.own_ms,
            others_sync_ms=after.evidence.others_ms,
            stalls=after.evidence.are_stalls,
            effect=f"this node leaves the leading to others until its disk has been well for {after.hold_ms // 1000} s",
            remedy="check the disk, and what else uses it",
        )
    elif before is not None and after is None:
        log.info("disk_well_again")
