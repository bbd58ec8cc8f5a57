"""Runs a pipe: takes the changed times of the edge, has them copied, and tells both sides how far it has come.

The sender keeps nothing that it needs after a restart. After any error, it starts anew from what the two clusters know.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC

import structlog

from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.client.statuses import is_transient
from iotdb_cluster.errors import ChangeRunning, RequestError, TlsFailed
from iotdb_cluster.metagroup.pipe import LEASE_MS, IncomingPipe, Pipe, PipeOptions, PipeView
from iotdb_cluster.metagroup.pipe_steps import (
    NO_RECORD,
    PipeAccepted,
    PipeAdvanced,
    PipeLinked,
    PipeOpened,
    Resync,
    StepId,
)
from iotdb_cluster.pipe.agenda import Finished, Task, Work, next_task
from iotdb_cluster.pipe.client import PipeClient, check_precisions
from iotdb_cluster.pipe.copier import Copier, Outcome
from iotdb_cluster.pipe.outbox import Counts
from iotdb_cluster.pipe.resync import resync_of
from iotdb_cluster.pipe.schemas import SchemaCopy
from iotdb_cluster.pipe.sweep import DailySweep
from iotdb_cluster.types.backlog import ALL_TIMES, Span, subtracted
from iotdb_cluster.types.datetimes import time_text
from iotdb_cluster.types.jobs import safe_text
from iotdb_cluster.types.pipes import PIPE_JOB, PipeRefused, Scope

log = structlog.get_logger()

STEP_S = LEASE_MS / 3_000
"""The sender renews its lease, and records its progress, at least this often."""
CHECKPOINT_S = 60.0
"""The centre may serve hundreds of pipes, so each one enters its meta log only this often."""
FIRST_PAUSE_S = 0.5
LONGEST_PAUSE_S = 10.0
PROGRESS_S = 10.0
NEAR_MS = 60_000
_FINISHED_MAX = 256
_LEFT_OUT_NAMED = 2
_REPORT_TIMEOUT_MS = 15_000


class PipeSender:
    """Holds the lease of a pipe, and replicates its pending time ranges round by round.

    With `once`, it ends when all that was acknowledged before its start is at the centre.
    """

    def __init__(
        self,
        edge: PipeClient,
        centre: PipeClient,
        options: PipeOptions,
        *,
        once: bool = False,
        may_adopt: bool = False,
        random_bytes: Callable[[int], bytes] = os.urandom,
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._options = options
        self.once = once
        self._may_adopt = may_adopt
        self._random_bytes = random_bytes
        self._timer = centre.pace.timer
        self._lease_id = random_bytes(8)
        self._schemas = SchemaCopy(edge, centre)
        self._copier = Copier(edge, centre, self._schemas, self._keep_alive)
        self._jobs = [
            JobReporter(side, PIPE_JOB, options.name, timeout_ms=_REPORT_TIMEOUT_MS, now_s=self._timer.now_s)
            for side in (edge, centre)
        ]
        self._view: PipeView | None = None
        self._record: IncomingPipe | None = None
        """The last checkpoint that this sender has made."""
        self._finished = Finished()
        self._fresh: list[Span] = []
        self._sweep: DailySweep | None = None
        self._has_taken = False
        self._has_lease = False
        self._is_linked = False
        self._has_write_in_doubt = False
        """True if a write with an unknown outcome may still arrive."""
        self._logins_at_checkpoint = 0
        now_s = self._timer.now_s()
        self._stepped_at_s = now_s
        self._checkpoint_at_s = now_s
        self._logged_at_s = now_s
        self._failure = ""

    @property
    def counts(self) -> Counts:
        return self._copier.counts

    @property
    def pipe(self) -> Pipe:
        """As the edge had it after the last step."""
        assert self._view is not None, "the pipe is open"
        assert self._view.outgoing is not None, "a step is answered with its pipe"
        return self._view.outgoing

    def run(self) -> None:
        """Raises `PipeRefused`. With `once`, it also raises errors that do not pass by themselves."""
        pause_s = FIRST_PAUSE_S
        while True:
            try:
                self._connect()
                while self._round():
                    pause_s = FIRST_PAUSE_S
                return
            except RequestError as error:
                is_lasting = isinstance(error, TlsFailed) or not is_transient(error)
                if isinstance(error, PipeRefused) or (self.once and is_lasting):
                    raise
                self._after_failure(error)
            self._timer.sleep(pause_s)
            pause_s = min(LONGEST_PAUSE_S, 2 * pause_s)

    def end(self, reason: str | None) -> bool:
        """Release the lease, and tell both sides why the sender ends. None means that its work is done.

        True if the edge has taken the lease back, and so still has the pipe.
        """
        if self._view is None:
            return False
        jobs = self._reachable_jobs()
        is_released = False
        if reason is not None:
            # A signal may have interrupted a call, whose answer would come next.
            self._edge.drop()
            self._centre.drop()
        with suppress(RequestError):  # The lease ends by itself, and unrecorded pieces are compared again.
            self._release()
            is_released = True
        for job in jobs if self._has_lease else ():
            if reason is None:
                job.report_finish()
            else:
                job.report_stop(reason)
        return is_released

    def _release(self) -> None:
        try:
            self._advance(releases=True)
        except RequestError as error:
            if error.code != ChangeRunning.code:
                raise
            # An interrupted step has taken effect, or another sender has the lease.
            self._open()
            self._advance(releases=True)

    # -- both sides agree on where they are ----------------------------------------------------------------------------

    def _open(self) -> None:
        self._has_lease = False
        self._finished = Finished()
        self._fresh = []
        # A sender that finds its pipe dropped must not bring it back.
        self._step(PipeOpened(self._options, self._lease_id, may_create=self._view is None))
        self._has_lease = True

    def _connect(self) -> None:
        self._is_linked = False
        self._open()
        check_precisions(self._edge, self._centre)
        centre = self._centre.view(self._options.name, creates=True)
        resync = resync_of(self.pipe, self._edge.database, centre, may_adopt=self._may_adopt)
        if resync is not Resync.SINCE_CHECKPOINT:
            log.info("pipe_compares_all", name=self._options.name, adopts=resync is Resync.ADOPT)
            number = 0 if centre.incoming is None else centre.incoming.checkpoint
            self._step(PipeLinked(self._next_step_id(), resync, centre.database.id, number))
        self._copier.fencing_token = self._random_bytes(8)
        self._checkpoint(centre.incoming, Resync.SINCE_CHECKPOINT)
        self._is_linked = True
        self._may_adopt = False
        if self.pipe.link.protected_ranges == (ALL_TIMES,) and not self._centre.count(Scope(*ALL_TIMES[:2]), 1)[0]:
            self._finished.without_surplus.append(ALL_TIMES)
        self._schemas.forget()

    def _checkpoint(self, expected: IncomingPipe | None, resync: Resync) -> None:
        """Store the next number at the centre, and then at the edge. A side that goes back in time loses it."""
        assert self._view is not None, "the pipe is open"
        pipe = self.pipe
        into_edge = self._view.incoming
        record = IncomingPipe(
            name=pipe.name,
            target=self._centre.database,
            source=self._edge.database,
            source_created_ms=pipe.created_ms,
            origins=() if into_edge is None else (into_edge.source.id, *into_edge.origins),
            fencing_token=self._copier.fencing_token,
            checkpoint=pipe.link.checkpoint + 1,
            interval_ms=self._options.interval_ms,
            reported_lag_ms=pipe.lag_ms(self._view.now_ms),
            left_out=pipe.left_out,
            loss_count=len(pipe.losses),
        )
        source = b"" if expected is None else expected.source.id
        number = NO_RECORD if expected is None else expected.checkpoint
        self._centre.step(PipeAccepted(record, source, number))
        if self._centre.login_count != self._logins_at_checkpoint:
            resync = Resync.SINCE_CHECKPOINT  # The centre may have been set back while the connection was lost.
        self._step(PipeLinked(self._next_step_id(), resync, self._centre.database.id, record.checkpoint))
        self._record = record
        self._logins_at_checkpoint = self._centre.login_count
        self._checkpoint_at_s = self._timer.now_s()

    def _checkpoint_if_due(self) -> None:
        told = self._record and (self._record.left_out, self._record.loss_count)
        has_news = told != (self.pipe.left_out, len(self.pipe.losses))
        if has_news or self._timer.now_s() >= self._checkpoint_at_s + CHECKPOINT_S:
            self._next_checkpoint()

    def _next_checkpoint(self) -> None:
        self._advance()
        self._checkpoint(self._record, Resync.SINCE_CHECKPOINT if self._has_write_in_doubt else Resync.NONE)
        self._has_write_in_doubt = False

    # -- one interval --------------------------------------------------------------------------------------------------

    def _round(self) -> bool:
        """Take the changes, and work until the next ones are due. False if a sender with `once` is done."""
        interval_s = self._options.interval_ms / 1_000
        ends_at_s = self._timer.now_s() + (STEP_S if self.once else interval_s)
        if not (self.once and self._has_taken):
            self._advance(takes=True)
            self._has_taken = True
        self._schemas.refresh(self._copier.fencing_token)
        if self._left_out() != self.pipe.left_out:
            for sentence in self._schemas.left_out[:100]:
                log.warning("pipe_series_left_out", name=self._options.name, why=sentence)
            self._advance(left_out=self._left_out())
        self._note_working()
        is_done = self._work_until(ends_at_s)
        if self._finished:
            self._advance()
        if self.once and is_done:
            self._next_checkpoint()
            return bool(self.pipe.changes.taken or self.pipe.checks.taken)
        self._checkpoint_if_due()
        while is_done and (left_s := ends_at_s - self._timer.now_s()) > 0:
            self._timer.sleep(min(left_s, STEP_S))
            self._keep_alive()
        return True

    def _work_until(self, ends_at_s: float) -> bool:
        """True if nothing is left. Each round also does some of the backlog, however many fresh changes there are."""
        has_done_backlog = False
        while True:
            is_late = self._timer.now_s() >= ends_at_s
            task = self._next_task(with_fresh=not is_late)
            if task is None or (is_late and has_done_backlog):
                return task is None
            if task.work is Work.SWEEP and self._finished.sent:
                self._advance()  # The lag should not include a sweep.
            outcome = self._carry_out(task)
            self._finished.add(task.work, outcome)
            has_done_backlog |= not task.is_fresh
            if outcome.done != list(task.spans):
                self._log_progress(task, outcome)
            self._keep_alive()
            self._checkpoint_if_due()

    def _next_task(self, *, with_fresh: bool) -> Task | None:
        assert self._view is not None, "the pipe is open"
        precision = self._edge.precision
        task = next_task(self.pipe, self._finished, self._fresh if with_fresh else (), NEAR_MS * precision.per_ms)
        if task is None and self._sweep is None and DailySweep.is_due(self.pipe, self._view.now_ms):
            self._sweep = DailySweep(self.pipe, self._view.now_ms, precision)
            self._schemas.forget()  # Somebody may have changed a tag at the centre.
        if task is None and self._sweep is not None and self._sweep.span is not None:
            return Task(Work.SWEEP, [self._sweep.span])
        return task

    def _carry_out(self, task: Task) -> Outcome:
        if task.work is Work.CHANGES:
            return self._copier.copy_changes(task.spans)
        if task.work is Work.DELETE:
            carries = self._options.carries_deletes
            return self._copier.carry_deletes(task.spans, self.pipe.link) if carries else Outcome([*task.spans])
        before = self.counts.points
        outcome = self._copier.check(task.spans, self.pipe.link)
        if task.work is Work.SWEEP and self._sweep is not None:
            if self.counts.points > before:
                log.info("pipe_sent_again", name=self._options.name, points=self.counts.points - before)
            self._sweep.after(outcome)
            if self._sweep.span is None:
                self._advance()
        return outcome

    # -- steps at the edge ---------------------------------------------------------------------------------------------

    def _advance(self, *, takes: bool = False, releases: bool = False, left_out: str | None = None) -> None:
        finished = self._finished
        pipe = self.pipe
        swept = self._sweep.end if self._sweep is not None and self._sweep.span is None else None
        step = PipeAdvanced(
            self._next_step_id(),
            sent=tuple(finished.sent),
            checked=tuple(finished.checked),
            without_surplus=tuple(finished.without_surplus),
            losses=tuple(finished.losses),
            left_out=pipe.left_out if left_out is None else left_out,
            sweep=swept or pipe.sweep,
            takes=takes,
            releases=releases,
        )
        self._step(step)
        known = subtracted(pipe.changes.taken, finished.sent)
        self._fresh = subtracted(self.pipe.changes.taken, known) if takes else subtracted(self._fresh, finished.sent)
        self._finished = Finished()
        if swept:
            self._sweep = None

    def _step(self, step: PipeOpened | PipeAdvanced | PipeLinked) -> None:
        self._view = self._edge.step(step)
        self._stepped_at_s = self._timer.now_s()

    def _next_step_id(self) -> StepId:
        return StepId(self._options.name, self._lease_id, self.pipe.changes.round)

    def _left_out(self) -> str:
        sentences = self._schemas.left_out
        count = f"{len(sentences)} series, such as: " if len(sentences) > _LEFT_OUT_NAMED else ""
        return safe_text(count + "; ".join(sentences[:_LEFT_OUT_NAMED]))

    # -- telling people ------------------------------------------------------------------------------------------------

    def _keep_alive(self) -> None:
        if self._timer.now_s() >= self._stepped_at_s + STEP_S or len(self._finished) > _FINISHED_MAX:
            self._advance()
        for job in self._reachable_jobs():
            job.report_if_due()

    def _reachable_jobs(self) -> list[JobReporter]:
        """A report over a dead link would hold the sender up. The centre notices the silence.

        Before its first checkpoint, a sender may be a second source, whose report would replace that of the first.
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
                self._advance()
        failure = error.message.partition(" (attempt")[0]
        if failure != self._failure:
            self._failure = failure
            log.warning("pipe_waits", name=self._options.name, reason=error.message)
        # A sender that waits for the lease is no fault of the pipe. The one that has the lease reports.
        if self._view is not None and (self._has_lease or error.code != ChangeRunning.code):
            for job in self._jobs:
                job.note_waiting(error.message)
            for job in self._reachable_jobs():
                job.report_if_due()

    def _log_progress(self, task: Task, outcome: Outcome) -> None:
        if task.work is not Work.SWEEP and self._timer.now_s() >= self._logged_at_s + PROGRESS_S:
            self._logged_at_s = self._timer.now_s()
            reached = time_text(outcome.done[-1].last, UTC, self._edge.precision)
            sent = {"points": self.counts.points, "link_kb": self._centre.pace.link_bytes // 1_000}
            log.info("pipe_catches_up", name=self._options.name, reached=reached, **sent)
