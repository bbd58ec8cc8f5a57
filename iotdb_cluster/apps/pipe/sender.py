"""Runs a pipe: takes the changed time ranges from the edge, has them copied, and reports the progress to both sides.

The sender keeps nothing that it needs after a restart. After an error that does not end it, it starts anew from what
the two clusters know.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC

import structlog

from iotdb_cluster.apps.pipe.agenda import Outcome, Task, Work, next_task
from iotdb_cluster.apps.pipe.client import PipeClient, check_precisions
from iotdb_cluster.apps.pipe.conflicts import Conflicts
from iotdb_cluster.apps.pipe.copier import Copier
from iotdb_cluster.apps.pipe.gaps import Gaps
from iotdb_cluster.apps.pipe.lease import STEP_S, PipeLease
from iotdb_cluster.apps.pipe.outbox import Counts
from iotdb_cluster.apps.pipe.resync import check_no_takeover, has_gone_back, highest_checkpoint, resync_of
from iotdb_cluster.apps.pipe.saved_values import SavedValues
from iotdb_cluster.apps.pipe.schema_differences import left_out_text
from iotdb_cluster.apps.pipe.schemas import SchemaCopy
from iotdb_cluster.apps.pipe.sweep import DailySweep
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.cluster.metagroup.losses import Loss
from iotdb_cluster.cluster.metagroup.pipes.loss_texts import loss_text
from iotdb_cluster.cluster.metagroup.pipes.pipe import IncomingPipe, Pipe, PipeOptions, PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import NO_RECORD, PipeAccepted, Resync
from iotdb_cluster.errors import ChangeRunning, RequestError, TlsFailed, TypeChanged
from iotdb_cluster.pending import doubling_pause
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.helpers.sizes import KIB
from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.pipes import PIPE_JOB, PipeRefused, PipeSchema, Scope
from iotdb_cluster.types.series_ranges import SeriesRanges
from iotdb_cluster.types.spans import ALL_TIMES, NAMED_SPANS_MAX
from iotdb_cluster.types.status.jobs import safe_text

log = structlog.get_logger()

CHECKPOINT_S = 60.0
"""The interval in seconds between checkpoints, at which both sides store a rising number to reveal rollbacks.

Each is an entry in the meta log of the centre, which may serve hundreds of pipes. One comes sooner if the left-out
series or the number of losses have changed.
"""
FIRST_PAUSE_S = 0.5
LONGEST_PAUSE_S = 10.0
PROGRESS_S = 10.0
NEAR_MS = 60_000
_LEFT_OUT_NAMED = 2
_LEFT_OUT_LOGGED = 100
_REPORT_TIMEOUT_MS = 15_000


class PipeSender:
    """Holds the lease of a pipe, and replicates its pending time ranges round by round.

    With `once`, it ends when all that was acknowledged before its start is at the centre. With `repairs`, it compares
    all times. With `saved`, it also overwrites the conflicting values, tags, attributes and aliases of the centre
    (target), after saving a copy of them to files.
    """

    def __init__(
        self,
        edge: PipeClient,
        centre: PipeClient,
        options: PipeOptions,
        *,
        once: bool = False,
        may_adopt: bool = False,
        repairs: bool = False,
        saved: SavedValues | None = None,
        random_bytes: Callable[[int], bytes] = os.urandom,
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._options = options
        self.once = once
        self._may_adopt = may_adopt
        self._random_bytes = random_bytes
        self._timer = centre.pace.timer
        self._is_repair_due = repairs or saved is not None
        self._lease = PipeLease(edge, options, random_bytes(8))
        self._conflicts = Conflicts(self._lease, saved, protects_all=once and may_adopt, renews=self._is_repair_due)
        self._gaps = Gaps(edge, centre, self._lease, self._keep_alive)
        self._schemas = SchemaCopy(edge, centre, self._conflicts, self._gaps)
        self._copier = Copier(edge, centre, self._schemas, self._conflicts, self._keep_alive)
        self._jobs = [
            JobReporter(side, PIPE_JOB, options.name, timeout_ms=_REPORT_TIMEOUT_MS, now_s=self._timer.now_s)
            for side in (edge, centre)
        ]
        self._record: IncomingPipe | None = None
        """The record that this sender has stored at the centre (target) at its last checkpoint."""
        self._sweep: DailySweep | None = None
        self._has_taken = False
        self._is_linked = False
        self._has_write_in_doubt = False
        """True if a write with an unknown outcome may still arrive."""
        self._logins_at_checkpoint = 0
        now_s = self._timer.now_s()
        self._checkpoint_at_s = now_s
        self._logged_at_s = now_s
        self._failure = ""

    @property
    def counts(self) -> Counts:
        return self._copier.counts

    @property
    def pipe(self) -> Pipe:
        """The state of the pipe, as the edge (source) reported it in response to the sender's last update."""
        return self._lease.pipe

    @property
    def losses(self) -> list[Loss]:
        """The records of time ranges that the pipe could not replicate, as the edge (source) stores them."""
        return list(self.pipe.losses)

    def run(self) -> None:
        """Replicate until stopped, or with `once` until the pending work is done, and start anew after errors.

        Raises `PipeRefused`. With `once`, it also raises errors that are not transient.
        """
        attempt = 0
        while True:
            try:
                self._connect()
                while self._round():
                    attempt = 0
                return
            except TypeChanged as change:
                log.info("pipe_begins_again", name=self._options.name, reason=change.message)
            except RequestError as error:
                is_lasting = isinstance(error, TlsFailed) or not is_transient(error)
                if isinstance(error, PipeRefused) or (self.once and is_lasting):
                    raise
                self._after_failure(error)
            self._timer.sleep(doubling_pause(attempt, FIRST_PAUSE_S, LONGEST_PAUSE_S))
            attempt += 1

    def end(self, reason: str | None) -> bool:
        """Try to release the lease, and to tell both sides why the sender ends.

        A `reason` of None means that its work is done. The centre is told only if it is connected, and has stored a
        checkpoint of this sender.

        Returns True if the edge has taken the lease back, which shows that it still has the pipe.
        """
        if not self._lease.was_opened:
            return False
        jobs = self._reachable_jobs()
        is_released = False
        if reason is not None:
            # A signal may have interrupted a call, whose answer would come next.
            self._edge.drop()
            self._centre.drop()
        with suppress(RequestError):  # The lease ends by itself, and unrecorded pieces are compared again.
            self._lease.release()
            is_released = True
        for job in jobs if self._lease.is_held else ():
            if reason is None:
                job.report_finish()
            else:
                job.report_stop(reason)
        return is_released

    # -- both sides agree on where they are ----------------------------------------------------------------------------

    def _connect(self) -> None:
        self._is_linked = False
        self._lease.open()
        check_precisions(self._edge, self._centre)
        centre = self._centre.view(self._options.name, creates=True)
        resync = resync_of(self.pipe, self._edge.database, centre, may_adopt=self._may_adopt)
        if resync is not Resync.SINCE_CHECKPOINT:
            self._compare_all(resync, centre)
        self._copier.fencing_token = self._random_bytes(8)
        self._checkpoint(centre.incoming, Resync.SINCE_CHECKPOINT)
        self._is_linked = True
        self._may_adopt = False
        if self.pipe.link.protected_ranges == (ALL_TIMES,) and not self._centre.count(Scope(*ALL_TIMES[:2]), 1)[0]:
            self._lease.finished.without_surplus.append(ALL_TIMES)
            self._conflicts.after_comparison([ALL_TIMES], SeriesRanges())
        if self._is_repair_due:
            self._gaps.check_everything()
            self._lease.advance()
            self._is_repair_due = False
        self._look_at_centre_expiry()
        self._schemas.forget()

    def _compare_all(self, resync: Resync, centre: PipeView) -> None:
        is_restored = has_gone_back(self.pipe, centre)
        has_user_decided = self._may_adopt or self._conflicts.saved is not None
        if (is_restored or centre.is_former_target) and not has_user_decided:
            check_no_takeover(self._edge, self._centre, self.pipe, centre.now_ms)
        if is_restored:
            self._gaps.after_centre_went_back()
        if resync is Resync.ADOPT and not self._may_adopt and not self._centre.schema(PipeSchema()).devices:
            resync = Resync.ALL  # An empty target has nothing to protect.
        log.info("pipe_compares_all", name=self._options.name, adopts=resync is Resync.ADOPT)
        self._lease.link(resync, centre.database.id, highest_checkpoint(self.pipe, centre))

    def _look_at_centre_expiry(self) -> None:
        self._centre.confirm()
        self._gaps.follow_centre_expiry()

    def _checkpoint(self, expected: IncomingPipe | None, resync: Resync) -> None:
        """Store the next checkpoint number at the centre, and then at the edge.

        A side that is rolled back loses the number, which reveals the rollback.
        """
        pipe = self.pipe
        into_edge = self._lease.view.incoming
        record = IncomingPipe(
            name=pipe.name,
            target=self._centre.database,
            source=self._edge.database,
            source_created_ms=pipe.created_ms,
            origins=() if into_edge is None else (into_edge.source.id, *into_edge.origins),
            fencing_token=self._copier.fencing_token,
            checkpoint=pipe.link.checkpoint + 1,
            interval_ms=self._options.interval_ms,
            reported_lag_ms=pipe.lag_ms(self._lease.view.now_ms),
            left_out=pipe.left_out,
            loss_count=len(pipe.losses),
        )
        source = b"" if expected is None else expected.source.id
        number = NO_RECORD if expected is None else expected.checkpoint
        self._centre.step(PipeAccepted(record, source, number))
        if self._centre.login_count != self._logins_at_checkpoint:
            resync = Resync.SINCE_CHECKPOINT  # The centre may have been set back while the connection was lost.
        self._lease.link(resync, self._centre.database.id, record.checkpoint)
        self._record = record
        self._logins_at_checkpoint = self._centre.login_count
        self._checkpoint_at_s = self._timer.now_s()

    def _checkpoint_if_due(self) -> None:
        told = self._record and (self._record.left_out, self._record.loss_count)
        has_news = told != (self.pipe.left_out, len(self.pipe.losses))
        if has_news or self._timer.now_s() >= self._checkpoint_at_s + CHECKPOINT_S:
            self._next_checkpoint()
            self._look_at_centre_expiry()

    def _next_checkpoint(self) -> None:
        self._lease.advance()
        self._checkpoint(self._record, Resync.SINCE_CHECKPOINT if self._has_write_in_doubt else Resync.NONE)
        self._has_write_in_doubt = False

    # -- one interval --------------------------------------------------------------------------------------------------

    def _round(self) -> bool:
        """Fetch the changed time ranges from the edge (source), and replicate until the next fetch is due.

        Return False if a sender with `once` is done.
        """
        interval_s = self._options.interval_ms / 1_000
        ends_at_s = self._timer.now_s() + (STEP_S if self.once else interval_s)
        if not (self.once and self._has_taken):
            self._lease.advance(takes=True)
            self._has_taken = True
        renames = self.pipe.renames
        self._schemas.refresh(self._copier.fencing_token)
        self._name_left_out()
        self._follow_renames(renames)
        self._narrow_dropped_series()
        is_done = self._work_until(ends_at_s)
        self._note_working()
        if self._lease.finished:
            self._lease.advance()
        if self.once and is_done:
            self._next_checkpoint()
            return bool(self.pipe.changes.taken or self.pipe.checks.taken)
        self._checkpoint_if_due()
        while is_done and (left_s := ends_at_s - self._timer.now_s()) > 0:
            self._timer.sleep(min(left_s, STEP_S))
            self._keep_alive()
        return True

    def _follow_renames(self, renames: Sequence[PathPair]) -> None:
        """Find the centre's old series of these renames, and make the edge forget the renames that have none left."""
        old_paths = self._copier.old_paths
        old_paths.refresh(renames)
        if marks := old_paths.marks_of_finished:
            self._lease.finished.without_surplus += marks[:NAMED_SPANS_MAX]
            self._lease.advance()

    def _narrow_dropped_series(self) -> None:
        """Record at the edge in which time ranges the centre has no points of the series that were just dropped.

        Only a pipe that replicates deletes does this. It happens before any row is sent, because the series may have
        been created again. The rows of the new series are not affected by this drop, and may belong to a later one.
        """
        if self._options.carries_deletes and (
            free := self._copier.times_without_dropped_series(self.pipe.deletes or ())
        ):
            self._lease.finished.without_surplus += free
            self._lease.advance()

    def _work_until(self, ends_at_s: float) -> bool:
        """Carry out tasks until the deadline, and return True if none is left.

        The most recent changes come first. But each call also does some of the older pending work, even after the
        deadline.
        """
        has_done_backlog = False
        while True:
            self._end_sweep_if_done()
            is_late = self._timer.now_s() >= ends_at_s
            task = self._next_task(with_fresh=not is_late)
            if task is None or (is_late and has_done_backlog):
                return task is None
            if task.work is Work.SWEEP and self._lease.finished.sent:
                self._lease.advance()  # The lag should not include a sweep.
            outcome = self._carry_out(task)
            self._lease.finished.add(task.work, outcome)
            self._list_losses(task, outcome)
            self._gaps.follow_centre_expiry()
            if not task.is_fresh:
                has_done_backlog = True
                self._note_working()  # Fresh changes also pass a backlog that fails.
            if outcome.done != list(task.spans):
                self._log_progress(task, outcome)
            self._keep_alive()
            self._checkpoint_if_due()

    def _next_task(self, *, with_fresh: bool) -> Task | None:
        precision = self._edge.precision
        task = next_task(
            self.pipe, self._lease.finished, self._lease.fresh if with_fresh else (), NEAR_MS * precision.per_ms
        )
        if task is None and self._sweep is None and DailySweep.is_due(self.pipe, self._lease.view.now_ms):
            self._sweep = DailySweep(self.pipe, self._lease.view.now_ms, precision)
            self._schemas.forget()  # Somebody may have changed a tag at the centre.
        if task is None and self._sweep is not None and self._sweep.span is not None:
            return Task(Work.SWEEP, [self._sweep.span])
        return task

    def _carry_out(self, task: Task) -> Outcome:
        if task.work is Work.CHANGES:
            return self._copier.copy_changes(task.spans)
        if task.work is Work.DELETE:
            if not self._options.carries_deletes:
                return self._copier.list_deletes(task.spans)
            return self._copier.carry_deletes(task.spans, self.pipe.link, self.pipe.deletes)
        before = self.counts.points
        outcome = self._copier.check(task.spans, self.pipe.link)
        if task.work is Work.SWEEP and self._sweep is not None:
            if self.counts.points > before:
                log.info("pipe_sent_again", name=self._options.name, points=self.counts.points - before)
            self._sweep.after(outcome)
        return outcome

    def _end_sweep_if_done(self) -> None:
        if self._sweep is not None and self._sweep.span is None:
            self._lease.advance(sweep=self._sweep.end)
            self._sweep = None

    # -- telling people ------------------------------------------------------------------------------------------------

    def _list_losses(self, task: Task, outcome: Outcome) -> None:
        if task.work is Work.SWEEP:
            return  # A sweep would list a loss again after the user has cleared it.
        self._lease.list_losses(outcome.losses)
        # A centre may keep less history than its edge on purpose. So only new writes that it refuses are a loss.
        # A later check also meets the points that were sent in time, and have expired there since.
        if task.work is Work.CHANGES:
            self._lease.list_losses(outcome.too_old)
        if outcome.too_old and (task.work is Work.CHANGES or not self.pipe.delivered_ms):
            self._note_drop(outcome.too_old[0])

    def _note_drop(self, loss: Loss) -> None:
        reason = loss_text(loss, self._edge.precision)
        log.warning("pipe_leaves_difference", name=self._options.name, reason=reason)
        for job in self._jobs:
            job.note_drop(reason)

    def _name_left_out(self) -> None:
        left_out = self._schemas.left_out
        sentences = [left_out_text(self._options.database, series) for series in left_out[:_LEFT_OUT_LOGGED]]
        count = f"{len(left_out)} series, such as: " if len(left_out) > _LEFT_OUT_NAMED else ""
        summary = safe_text(count + "; ".join(sentences[:_LEFT_OUT_NAMED]))
        if summary != self.pipe.left_out:
            for sentence in sentences:
                log.warning("pipe_series_left_out", name=self._options.name, why=sentence)
            self._lease.advance(left_out=summary)

    def _keep_alive(self) -> None:
        self._lease.advance_if_due()
        for job in self._reachable_jobs():
            job.report_if_due()

    def _reachable_jobs(self) -> list[JobReporter]:
        """Update the counts that the sender reports to both clusters, and return the reporters that may send now.

        The reporter for the centre (target) is left out while its link is down, because a report would hold the sender
        up. The centre notices the silence. It is also left out before the first checkpoint, because another edge
        (source) may turn out to own the target, and this sender's report would replace that edge's.
        """
        delivered_ms = self.pipe.delivered_ms
        for job in self._jobs:
            job.counts = {**asdict(self.counts), "link_bytes": self._centre.pace.link_bytes}
            job.progress = delivered_ms * self._edge.precision.per_ms if delivered_ms else None
        return self._jobs if self._centre.is_connected and self._record is not None else self._jobs[:1]

    def _note_working(self) -> None:
        if self._failure:
            log.info("pipe_continues", name=self._options.name)
        self._failure = ""
        for job in self._jobs:
            job.note_working()

    def _after_failure(self, error: RequestError) -> None:
        if self._is_linked:
            self._has_write_in_doubt = True
            self._centre.pace.after_failure()
            with suppress(RequestError):  # The pieces are compared again.
                self._lease.advance()
        if error.reason != self._failure:
            self._failure = error.reason
            log.warning("pipe_waits", name=self._options.name, reason=error.message)
        # A sender that waits for the lease is no fault of the pipe. The one that has the lease reports.
        if self._lease.was_opened and (self._lease.is_held or error.code != ChangeRunning.code):
            for job in self._jobs:
                job.note_waiting(error.message)
            for job in self._reachable_jobs():
                job.report_if_due()

    def _log_progress(self, task: Task, outcome: Outcome) -> None:
        if task.work is not Work.SWEEP and self._timer.now_s() >= self._logged_at_s + PROGRESS_S:
            self._logged_at_s = self._timer.now_s()
            reached = time_text(outcome.done[-1].last, UTC, self._edge.precision)
            sent = {"points": self.counts.points, "link_kb": self._centre.pace.link_bytes // KIB}
            log.info("pipe_catches_up", name=self._options.name, reached=reached, **sent)
