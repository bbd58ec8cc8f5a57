"""Holds a sender's lease on its pipe at the edge (source cluster), and records the sender's progress there.

Each *step* is one entry in the edge's meta log, which also renews the lease.
"""

from collections.abc import Iterable, Sequence

from iotdb_cluster.apps.pipe.agenda import Finished
from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause, joined_losses
from iotdb_cluster.cluster.metagroup.pipes.notes import PipeNotes, Protection
from iotdb_cluster.cluster.metagroup.pipes.pipe import LEASE_MS, Pipe, PipeOptions, PipeView, Sweep
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeAdvanced, PipeLinked, PipeOpened, Resync, StepId
from iotdb_cluster.errors import ChangeRunning, RequestError
from iotdb_cluster.types.spans import MarkedSpan, joined, subtracted

STEP_S = LEASE_MS / 3_000
"""The seconds after which the next step is due, in which the sender renews its lease and records its progress.

A slow request can delay that step.
"""
_FINISHED_MAX = 256


class PipeLease:
    """A sender's exclusive right to run a pipe, together with the state that the sender stores at the edge.

    Other objects change `finished` and `notes`, and the next `advance` stores both in one log entry. `finished` is the
    progress, and `notes` is what the sender has learned about the centre (target), such as its TTL cutoffs.
    """

    def __init__(self, edge: PipeClient, options: PipeOptions, lease_id: bytes) -> None:
        self._edge = edge
        self._options = options
        self._lease_id = lease_id
        self._now_s = edge.pace.timer.now_s
        self._view: PipeView | None = None
        self._stepped_at_s = self._now_s()
        self.is_held = False
        self.finished = Finished()
        self.notes = PipeNotes()
        self.fresh: list[MarkedSpan] = []
        """The changed time ranges that were most recently taken from the edge's backlog, and are not sent yet."""

    @property
    def was_opened(self) -> bool:
        return self._view is not None

    @property
    def view(self) -> PipeView:
        """The state of the pipe, as the edge (source) reported it in response to the sender's last update."""
        assert self._view is not None, "the pipe is open"
        return self._view

    @property
    def pipe(self) -> Pipe:
        assert self.view.outgoing is not None, "a step is answered with its pipe"
        return self.view.outgoing

    @property
    def protection(self) -> Protection:
        assert self.notes.protection is not None, "the pipe is open"
        return self.notes.protection

    @protection.setter
    def protection(self, protection: Protection) -> None:
        self.notes = self.notes._replace(protection=protection)

    def open(self) -> None:
        self.is_held = False
        self.finished = Finished()
        self.fresh = []
        # A sender that finds its pipe dropped must not bring it back.
        self._step(PipeOpened(self._options, self._lease_id, may_create=not self.was_opened))
        self.is_held = True
        self.notes = self.notes.after(self.pipe.notes)
        self.protection = self.pipe.protection

    def link(self, resync: Resync, target_id: bytes, checkpoint: int) -> None:
        self._step(PipeLinked(self._next_step_id(), resync, target_id, checkpoint))
        if resync is Resync.ADOPT:
            self.protection = self.pipe.protection

    def advance(
        self, *, takes: bool = False, releases: bool = False, left_out: str | None = None, sweep: Sweep | None = None
    ) -> None:
        finished = self.finished
        pipe = self.pipe
        # A new sentence about the left-out series ends their stored list.
        stored = pipe.notes if left_out is None else pipe.notes._replace(left_out=None)
        step = PipeAdvanced(
            self._next_step_id(),
            sent=tuple(finished.sent),
            checked=tuple(finished.checked),
            without_surplus=tuple(finished.without_surplus),
            losses=tuple(finished.losses),
            left_out=pipe.left_out if left_out is None else left_out,
            sweep=sweep or pipe.sweep,
            takes=takes,
            releases=releases,
            notes=self.notes.changes_since(stored),
            withdrawn=tuple(finished.withdrawn),
        )
        self._step(step)
        known = subtracted(pipe.changes.taken, finished.sent)
        self.fresh = subtracted(self.pipe.changes.taken, known) if takes else subtracted(self.fresh, finished.sent)
        self.finished = Finished()

    def advance_if_due(self) -> None:
        if self._now_s() >= self._stepped_at_s + STEP_S or len(self.finished) > _FINISHED_MAX:
            self.advance()

    def release(self) -> None:
        try:
            self.advance(releases=True)
        except RequestError as error:
            if error.code != ChangeRunning.code:
                raise
            # An interrupted step has taken effect, or another sender has the lease.
            self.open()
            self.advance(releases=True)

    def check_again(self, spans: Sequence[MarkedSpan]) -> None:
        """Add time ranges to those that the pipe must compare again. They delay expiry at the edge meanwhile.

        There is no request for this. So the ranges are first recorded as finished, and then everything since the last
        checkpoint is declared unconfirmed, which makes it pending again.
        """
        if spans and self.finished.checked:
            self.advance()
        if new := joined(subtracted(spans, self.pipe.checks.taken)):
            self.finished.checked += new
            self.advance()
            self.link(Resync.SINCE_CHECKPOINT, self.pipe.link.target_id, self.pipe.link.checkpoint)

    def list_losses(self, losses: Iterable[Loss]) -> None:
        self.finished.losses += joined_losses(sorted(losses))

    def withdraw_losses(self, cause: LossCause, times: MarkedSpan) -> None:
        """Withdraw the pipe's records of unreplicated data (losses) with this cause that lie wholly within `times`.

        The next `advance` removes them.
        """
        for loss in self.pipe.losses:
            if loss.cause is cause and times.first <= loss.first and loss.last <= times.last:
                self.finished.withdrawn.append(loss)

    def _step(self, step: PipeOpened | PipeAdvanced | PipeLinked) -> None:
        self._view = self._edge.step(step)
        self._stepped_at_s = self._now_s()

    def _next_step_id(self) -> StepId:
        return StepId(self._options.name, self._lease_id, self.pipe.changes.round)
