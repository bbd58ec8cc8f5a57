"""The pipes in the state of the meta group, and how entries change them (docs/internals/pipes.md)."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import assert_never

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.metagroup.continuous_queries import PlanOutdated
from iotdb_cluster.metagroup.continuous_query import PathTimes
from iotdb_cluster.metagroup.continuous_query_steps import ExpiryAllowed, PipeWait, PointsChanged
from iotdb_cluster.metagroup.losses import Loss, LossCause, joined_losses
from iotdb_cluster.metagroup.pipe import LEASE_MS, IncomingPipe, Pipe
from iotdb_cluster.metagroup.pipe_steps import (
    NO_RECORD,
    PipeAccepted,
    PipeAdvanced,
    PipeDropped,
    PipeLinked,
    PipeLossesCleared,
    PipeOpened,
    PipeStep,
    Resync,
    StepId,
)
from iotdb_cluster.payloads.reader import PayloadReader, each
from iotdb_cluster.types.backlog import ALL_TIMES, Span, joined, subtracted, within
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.ttl_rules import expired_for

OUTGOING_MAX = 256
INCOMING_MAX = 2_000


@dataclass(frozen=True, slots=True)
class Pipes:
    """An immutable value. Both tuples are sorted by name, which is unique in each."""

    outgoing: tuple[Pipe, ...] = ()
    incoming: tuple[IncomingPipe, ...] = ()

    def __len__(self) -> int:
        return len(self.outgoing) + len(self.incoming)

    def has(self, name: str) -> bool:
        """True if a pipe of either direction has this name."""
        return self.find(name) is not None or any(pipe.name == name for pipe in self.incoming)

    def find(self, name: str) -> Pipe | None:
        return next((pipe for pipe in self.outgoing if pipe.name == name), None)

    def named(self, name: str) -> Pipe:
        pipe = self.find(name)
        if pipe is None:
            raise PipeRefused(f"the pipe {name} was dropped at the edge, or its database was")
        return pipe

    def readers_of(self, database: str) -> list[Pipe]:
        return [pipe for pipe in self.outgoing if pipe.options.database == database]

    def writer_of(self, database: str) -> IncomingPipe | None:
        return next((pipe for pipe in self.incoming if pipe.target.path == database), None)

    # -- PIPE entries --------------------------------------------------------------------------------------------------

    def after(self, step: PipeStep) -> "Pipes":
        """Raises `PipeRefused`, or `ChangeRunning` if the sender should look again."""
        match step:
            case PipeOpened():
                return self._with([self._opened(step)])
            case PipeAdvanced():
                return self._with([_advanced(self._expecting(step.id), step)])
            case PipeLinked():
                return self._with([_linked(self._expecting(step.id), step)])
            case PipeAccepted():
                return self._after_checkpoint(step)
            case PipeDropped(name):
                outgoing = tuple(pipe for pipe in self.outgoing if pipe.name != name)
                return Pipes(outgoing, tuple(pipe for pipe in self.incoming if pipe.name != name))
            case PipeLossesCleared(name):
                return self._with([self.named(name)._replace(losses=())])
            case _:
                assert_never(step)

    def _opened(self, step: PipeOpened) -> Pipe:
        name = step.options.name
        database = step.options.database
        if step.may_create and self.find(name) is None:
            if len(self.outgoing) >= OUTGOING_MAX:
                raise PipeRefused(f"the edge has {OUTGOING_MAX} pipes, which is the limit: DROP PIPE removes one")
            pipe = Pipe(step.options, step.user, step.at_ms)
        else:
            pipe = self.named(name)
        if pipe.options.database != database:
            raise PipeRefused(f"the pipe {name} reads another database than {database}: choose another name")
        if pipe.lease_id != step.lease_id and pipe.has_sender(step.at_ms):
            raise ChangeRunning(
                f"another sender runs the pipe {name}. This one takes over {LEASE_MS // 1_000} s after that has ended"
            )
        # The new round makes the steps of the last sender void that are still on their way.
        changes = pipe.changes._replace(round=pipe.changes.round + 1)
        return pipe._replace(
            options=step.options, user=step.user, lease_id=step.lease_id, stepped_at_ms=step.at_ms, changes=changes
        )

    def _expecting(self, step_id: StepId) -> Pipe:
        pipe = self.named(step_id.name)
        if step_id != (pipe.name, pipe.lease_id, pipe.changes.round):
            raise ChangeRunning(f"the pipe {step_id.name} has made another step meanwhile, or has another sender")
        return pipe

    def _after_checkpoint(self, step: PipeAccepted) -> "Pipes":
        new = step.pipe
        target = step.pipe.target
        old = self.writer_of(target.path)
        if target.id in (new.source.id, *new.origins):
            raise PipeRefused(
                f"the pipe {new.name} would close a loop: {new.source.path} at the edge is {target.path} at the "
                "centre, or gets its points. At the edge, drop the pipe that writes to it"
            )
        stored = (b"", NO_RECORD) if old is None else (old.source.id, old.checkpoint)
        if stored != (step.expected_source, step.expected_checkpoint):
            raise ChangeRunning(f"the centre's record of the pipe to {target.path} has changed")
        others = [pipe for pipe in self.incoming if pipe is not old]
        if any(pipe.name == new.name for pipe in others):
            raise PipeRefused(f"the centre has a pipe {new.name} with another target: choose another name")
        if len(others) >= INCOMING_MAX:
            raise PipeRefused(f"the centre has {INCOMING_MAX} pipes, which is the limit: DROP PIPE removes one")
        new = new._replace(created_ms=new.at_ms if old is None else old.created_ms)
        return replace(self, incoming=tuple(sorted([*others, new], key=lambda pipe: pipe.name)))

    # -- other entries -------------------------------------------------------------------------------------------------

    def after_changes(self, step: PointsChanged) -> "Pipes":
        """A data group reports all times when it begins to record. That is no proof that any point has changed."""
        unknown = [span for span in step.spans if span == ALL_TIMES]
        known = [span for span in step.spans if span != ALL_TIMES]
        changed = []
        for pipe in self.readers_of(step.database):
            carried = [span for span in known if pipe.options.carries_deletes or not span.deleted]
            changes = pipe.changes.with_changes(carried)
            checks = pipe.checks.with_changes(unknown)
            changed.append(pipe._replace(changes=changes, checks=checks))
        return self._with(changed)

    def after_expiry(self, step: ExpiryAllowed, allowed_before: PathTimes) -> "Pipes":
        """Record what the expiry costs. Raises `PlanOutdated` if it should cost nothing, but a pipe has new work."""
        before = dict(allowed_before)
        changed = []
        ranges = {Span(expired_for(rule, before) + 1, time) for rule, time in step.expiry.allowed}
        cuts = sorted(cut for cut in ranges if cut.first <= cut.last)
        for pipe in self.readers_of(step.expiry.database):
            pending = (ALL_TIMES,) if step.pipe_wait is PipeWait.ENDS_WITHOUT_REPORT else pipe.pending
            unsent = [span for cut in cuts for span in within(pending, cut)]
            if unsent and step.pipe_wait is PipeWait.LASTS:
                raise PlanOutdated(f"the pipe {pipe.name} has new work: plan the expiry again")
            losses = [Loss(pipe.name, LossCause.EXPIRED_UNSENT, "", span.first, span.last) for span in unsent]
            if pipe.left_out:
                losses += [Loss(pipe.name, LossCause.EXPIRED_LEFT_OUT, "", cut.first, cut.last) for cut in cuts]
            changed.append(_with_losses(pipe, losses))
        return self._with(changed)

    def without(self, database: str) -> "Pipes":
        """Forget the pipes from and to a dropped database."""
        outgoing = tuple(pipe for pipe in self.outgoing if pipe.options.database != database)
        return Pipes(outgoing, tuple(pipe for pipe in self.incoming if pipe.target.path != database))

    def _with(self, pipes: Sequence[Pipe]) -> "Pipes":
        if not pipes:
            return self
        by_name = {pipe.name: pipe for pipe in (*self.outgoing, *pipes)}
        return replace(self, outgoing=tuple(by_name[name] for name in sorted(by_name)))

    # -- snapshots -----------------------------------------------------------------------------------------------------

    def encode(self) -> bytes:
        return each(self.outgoing, Pipe.encode) + each(self.incoming, IncomingPipe.encode)

    @classmethod
    def read(cls, reader: PayloadReader) -> "Pipes":
        return cls(reader.each(lambda: Pipe.read(reader), 1), reader.each(lambda: IncomingPipe.read(reader), 1))


def _advanced(pipe: Pipe, step: PipeAdvanced) -> Pipe:
    changes = pipe.changes.without(step.sent)
    checks = pipe.checks.without(step.checked)
    delivered_ms = pipe.delivered_ms
    taken_at_ms = pipe.taken_at_ms
    if not (changes.taken or checks.taken):
        delivered_ms = taken_at_ms
    if pipe.left_out and step.left_out != pipe.left_out:
        # The centre may take a series now that it has never got.
        checks = checks.with_taken([ALL_TIMES])
    changes = changes.after_step(LEAST_TIME, takes=step.takes)
    checks = checks.after_step(LEAST_TIME, takes=step.takes)
    if step.takes:
        taken_at_ms = step.at_ms
        if not (changes.taken or checks.taken):
            delivered_ms = taken_at_ms
    # The sender names the times, but the patterns come from the data groups alone. So their size is bounded.
    finished = [part for done in step.sent for part in within(pipe.changes.taken, done) if part.deleted == done.deleted]
    finished += [Span(done.first, done.last) for done in step.checked]
    link = pipe.link._replace(
        unconfirmed=joined([*pipe.link.unconfirmed, *finished]),
        protected_ranges=joined(subtracted(pipe.link.protected_ranges, step.without_surplus)),
    )
    return _with_losses(pipe, step.losses)._replace(
        lease_id=b"" if step.releases else pipe.lease_id,
        stepped_at_ms=step.at_ms,
        changes=changes,
        checks=checks,
        link=link,
        taken_at_ms=taken_at_ms,
        delivered_ms=delivered_ms,
        left_out=step.left_out,
        sweep=step.sweep,
    )


def _linked(pipe: Pipe, step: PipeLinked) -> Pipe:
    link = pipe.link
    changes = pipe.changes
    checks = pipe.checks
    if step.resync is not Resync.NONE:
        changes = changes.with_taken(span for span in link.unconfirmed if span.deleted)
        checks = checks.with_taken(span for span in link.unconfirmed if not span.deleted)
    if step.resync in (Resync.ALL, Resync.ADOPT):
        checks = checks.with_taken([ALL_TIMES])
    if step.resync is Resync.ADOPT or step.target_id != link.target_id:
        link = link._replace(protected_ranges=(ALL_TIMES,), is_adopted=link.is_adopted or step.resync is Resync.ADOPT)
    link = link._replace(target_id=step.target_id, checkpoint=step.checkpoint, unconfirmed=())
    return pipe._replace(changes=changes._replace(round=changes.round + 1), checks=checks, link=link)


def _with_losses(pipe: Pipe, new: Sequence[Loss]) -> Pipe:
    return pipe._replace(losses=tuple(joined_losses(sorted([*pipe.losses, *new])))) if new else pipe
