"""The pipes in the state of the meta group, and how entries change them (docs/internals/pipes.md)."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import assert_never

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord
from iotdb_cluster.cluster.metagroup.continuous.query import PathTimes
from iotdb_cluster.cluster.metagroup.continuous.state import PlanOutdated
from iotdb_cluster.cluster.metagroup.continuous.steps import ExpiryAllowed, PipeWait, PointsChanged
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause, joined_losses, read_losses
from iotdb_cluster.cluster.metagroup.pipes.deletes import PipeDeletes, mark_of_finished
from iotdb_cluster.cluster.metagroup.pipes.notes import PipeNotes
from iotdb_cluster.cluster.metagroup.pipes.pipe import LEASE_MS, IncomingPipe, Pipe
from iotdb_cluster.cluster.metagroup.pipes.steps import (
    NO_RECORD,
    PipeAccepted,
    PipeAdvanced,
    PipeDropped,
    PipeLinked,
    PipeLossesCleared,
    PipeOpened,
    PipeStep,
    Resync,
    SourceDamaged,
    StepId,
)
from iotdb_cluster.errors import ChangeRunning, MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_records
from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, SpanKind, joined, subtracted, within
from iotdb_cluster.types.ttl_rules import expired_for

OUTGOING_MAX = 256
INCOMING_MAX = 2_000


@dataclass(frozen=True, slots=True)
class Pipes:
    """The meta group's state of all outgoing and incoming pipes.

    It is immutable. The pipes of each direction are sorted by name, which is unique among them.
    """

    outgoing: tuple[Pipe, ...] = ()
    incoming: tuple[IncomingPipe, ...] = ()
    dropped_sources: tuple[Loss, ...] = ()
    """A loss record for each outgoing pipe that has ended because its database was dropped.

    The record stays until a user clears it, drops the pipe, or starts a new pipe of that name. Only the newest
    `OUTGOING_MAX` records are kept.
    """
    former_targets: frozenset[str] = frozenset()
    """The databases whose incoming pipe was dropped, as at a failover. This distinguishes them from restored databases.
    """
    known_losses: frozenset[tuple[str, bytes]] = frozenset()
    """The database and the id of each `FileLoss` in whose time ranges the pipes already protect the centre's points."""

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

    def dropped_source_of(self, name: str) -> str | None:
        return next((loss.detail for loss in self.dropped_sources if loss.owner == name), None)

    def readers_of(self, database: str) -> list[Pipe]:
        return [pipe for pipe in self.outgoing if pipe.options.database == database]

    def writer_of(self, database: str) -> IncomingPipe | None:
        return next((pipe for pipe in self.incoming if pipe.target.path == database), None)

    # -- PIPE entries --------------------------------------------------------------------------------------------------

    def after(self, step: PipeStep, *, keeps_notes: bool = False) -> Pipes:
        """Return the state after a PIPE entry.

        Raises `PipeRefused`, or `ChangeRunning` if another sender holds the lease or the pipe has changed meanwhile, so
        that the sender must read its state again.
        """
        match step:
            case PipeOpened():
                return self._with([self._opened(step)])._without_dropped_source(step.options.name)
            case PipeAdvanced():
                return self._with([_advanced(self._expecting(step.id), step).without_finished_deletes()])
            case PipeLinked():
                return self._with([_linked(self._expecting(step.id), step).without_finished_deletes()])
            case PipeAccepted():
                return self._after_checkpoint(step)
            case PipeDropped(name):
                return self._after_drop(name, keeps_notes=keeps_notes)
            case PipeLossesCleared(name) if self.dropped_source_of(name):
                return self._without_dropped_source(name)
            case PipeLossesCleared(name):
                return self._with([self.named(name)._replace(losses=())])
            case SourceDamaged():
                return self._after_damage(step)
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
        if pipe.options.target != step.options.target and pipe.notes != PipeNotes():
            # Another target is no restored centre, so the pipe does not own it. This rule came with the notes.
            pipe = pipe._replace(link=pipe.link._replace(target_id=b""))
        # The new round makes the steps of the last sender void that are still on their way.
        changes = pipe.changes._replace(round=pipe.changes.round + 1)
        return pipe._replace(
            options=step.options, user=step.user, lease_id=step.lease_id, stepped_at_ms=step.at_ms, changes=changes
        )

    def _after_drop(self, name: str, *, keeps_notes: bool) -> Pipes:
        targets = {pipe.target.path for pipe in self.incoming if pipe.name == name and keeps_notes}
        return replace(
            self._without_dropped_source(name),
            outgoing=tuple(pipe for pipe in self.outgoing if pipe.name != name),
            incoming=tuple(pipe for pipe in self.incoming if pipe.name != name),
            former_targets=self.former_targets | targets,
        )

    def _after_damage(self, step: SourceDamaged) -> Pipes:
        key = (step.database, step.loss.id)
        if key in self.known_losses:
            return self
        protecting = [_protecting(pipe, step.loss.spans) for pipe in self.readers_of(step.database)]
        return replace(self._with(protecting), known_losses=self.known_losses | {key})

    def _expecting(self, step_id: StepId) -> Pipe:
        pipe = self.named(step_id.name)
        if step_id != (pipe.name, pipe.lease_id, pipe.changes.round):
            raise ChangeRunning(f"the pipe {step_id.name} has made another step meanwhile, or has another sender")
        return pipe

    def _after_checkpoint(self, step: PipeAccepted) -> Pipes:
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
        incoming = tuple(sorted([*others, new], key=lambda pipe: pipe.name))
        return replace(self, incoming=incoming, former_targets=self.former_targets - {target.path})

    # -- other entries -------------------------------------------------------------------------------------------------

    def after_changes(self, step: PointsChanged, *, names_deletes: bool = False) -> Pipes:
        """Return the state with a database's changed time ranges added to the backlogs of the pipes that read it.

        A data group reports the unbounded time range when it begins to record changes. That does not prove that
        anything has changed, so this range goes into the pipe's `checks` instead of its `changes`. A pipe that does not
        replicate deletes ignores the deleted time ranges.
        """
        unknown = [span for span in step.spans if span == ALL_TIMES]
        dropped = [span for span in step.spans if span.kind is SpanKind.DROPPED_SERIES]
        known = [span for span in step.spans if span != ALL_TIMES and span.kind is not SpanKind.DROPPED_SERIES]
        changed = []
        for pipe in self.readers_of(step.database):
            carried = [span for span in known if pipe.options.carries_deletes or not span.deleted]
            if names_deletes:
                pipe = pipe.with_deletes([*dropped, *(span for span in carried if span.deleted)])
            changes = pipe.changes.with_changes(span.blurred() for span in carried)
            checks = pipe.checks.with_changes(unknown)
            changed.append(pipe._replace(changes=changes, checks=checks))
        return self._with(changed)

    def with_incomplete(self, record: IncompleteRecord) -> Pipes:
        """Return the state in which the pipes replicate no DELETE in the time ranges where `record` lacks raw points.

        The receiving clusters may have the only copy of the points that a merged backup lacked.
        """
        spans = [MarkedSpan.of(SpanKind.DROPPED_SERIES, one.pattern, one.first, one.last) for one in record.ranges]
        return self._with([pipe.with_deletes(spans) for pipe in self.readers_of(record.database)])

    def with_renames(self, pairs: Sequence[PathPair]) -> Pipes:
        """Return the state in which the pipes carry a DELETE of these new series over to the centre's old ones."""
        return self._with([pipe.with_renames(pairs) for pipe in self.outgoing]) if pairs else self

    def after_expiry(self, step: ExpiryAllowed, allowed_before: PathTimes) -> Pipes:
        """Return the state with loss records for the expired points that `step` lets go before a pipe has sent them.

        Raises `PlanOutdated` if the deletion was planned to lose nothing, but a pipe has new work in its time range.
        """
        changed = []
        for pipe in self.readers_of(step.expiry.database):
            losses = _losses_by_expiry(pipe, step, dict(allowed_before))
            changed.append(_with_losses(pipe, losses))
        return self._with(changed)

    def without(self, database: str, *, keeps_notes: bool) -> Pipes:
        """Forget the pipes from and to a dropped database."""
        ended = self.readers_of(database) if keeps_notes else []
        losses = [Loss(pipe.name, LossCause.SOURCE_DROPPED, database, *ALL_TIMES[:2]) for pipe in ended]
        return Pipes(
            outgoing=tuple(pipe for pipe in self.outgoing if pipe.options.database != database),
            incoming=tuple(pipe for pipe in self.incoming if pipe.target.path != database),
            dropped_sources=(*self.dropped_sources, *losses)[-OUTGOING_MAX:],
            former_targets=self.former_targets - {database},
            known_losses=frozenset((path, loss_id) for path, loss_id in self.known_losses if path != database),
        )

    def _without_dropped_source(self, name: str) -> Pipes:
        return replace(self, dropped_sources=tuple(loss for loss in self.dropped_sources if loss.owner != name))

    def _with(self, pipes: Sequence[Pipe]) -> Pipes:
        if not pipes:
            return self
        by_name = {pipe.name: pipe for pipe in (*self.outgoing, *pipes)}
        return replace(self, outgoing=tuple(by_name[name] for name in sorted(by_name)))

    # -- snapshots -----------------------------------------------------------------------------------------------------

    def encode(self) -> bytes:
        return each(self.outgoing, Pipe.encode) + each(self.incoming, IncomingPipe.encode)

    @classmethod
    def read(cls, reader: PayloadReader) -> Pipes:
        return cls(reader.each(lambda: Pipe.read(reader), 1), reader.each(lambda: IncomingPipe.read(reader), 1))

    def encode_notes(self) -> bytes:
        """Encode the pipes' `notes`, `dropped_sources` and `former_targets` as a snapshot section (format 7).

        It follows the section of format 6, and is empty if there is nothing to store.
        """
        notes = [pipe.notes for pipe in self.outgoing]
        if not (self.dropped_sources or self.former_targets) and all(of_pipe == PipeNotes() for of_pipe in notes):
            return b""
        ended = each(self.dropped_sources, Loss.encode) + each(sorted(self.former_targets), text)
        return each(notes, PipeNotes.encode) + ended

    def with_notes(self, reader: PayloadReader) -> Pipes:
        notes = reader.each(lambda: PipeNotes.read(reader), 3)
        if len(notes) != len(self.outgoing):
            raise MalformedInput(f"{reader.what}: {len(notes)} notes for {len(self.outgoing)} pipes")
        outgoing = tuple(pipe._replace(notes=of_pipe) for pipe, of_pipe in zip(self.outgoing, notes, strict=True))
        return Pipes(outgoing, self.incoming, read_losses(reader), frozenset(reader.each(reader.text, 4)))

    def encode_deletes(self) -> bytes:
        """Encode the pipes' pending deletes as a snapshot section (format 9).

        It follows the section of format 6, and is empty if there is nothing to store.
        """
        records = list(filter(None, map(Pipe.deletes_record, self.outgoing)))
        return each(records, encode_record) if records else b""

    def with_deletes(self, reader: PayloadReader) -> Pipes:
        records = {record.name: record for record in read_records(PipeDeletes, reader)}
        return self._with(
            [pipe.with_deletes_record(records[pipe.name]) for pipe in self.outgoing if pipe.name in records]
        )

    def encode_known_losses(self) -> bytes:
        return each(sorted(self.known_losses), lambda key: text(key[0]) + blob(key[1]))

    def with_known_losses(self, reader: PayloadReader) -> Pipes:
        return replace(self, known_losses=frozenset(reader.each(lambda: (reader.text(), reader.blob()), 8)))


def _losses_by_expiry(pipe: Pipe, step: ExpiryAllowed, before: Mapping[str, int]) -> list[Loss]:
    allowed = dict(step.expiry.allowed)
    # A device may have a rule of its own only while it is held. Without notes, the outcome is that of format 6.
    rules = {*allowed} if pipe.notes == PipeNotes() else {*allowed, *before, *pipe.held_devices}

    def cuts_of(rules: Iterable[str]) -> list[MarkedSpan]:
        ranges = {MarkedSpan(expired_for(rule, before) + 1, expired_for(rule, allowed)) for rule in rules}
        return sorted(cut for cut in ranges if cut.first <= cut.last)

    pending = (ALL_TIMES,) if step.pipe_wait is PipeWait.ENDS_WITHOUT_REPORT else pipe.pending
    unsent = [span for cut in cuts_of(rules) for span in within(pending, cut)]
    left_out = cuts_of(pipe.held_rules(rules))
    if (unsent or left_out) and step.pipe_wait is PipeWait.LASTS:
        raise PlanOutdated(f"the pipe {pipe.name} has new work: plan the expiry again")
    if pipe.left_out and pipe.notes.left_out is None:
        left_out = cuts_of(rules)  # A sender of release 0.5.0 does not tell the devices, so none is held.
    losses = [Loss(pipe.name, LossCause.EXPIRED_UNSENT, "", span.first, span.last) for span in unsent]
    return losses + [Loss(pipe.name, LossCause.EXPIRED_LEFT_OUT, "", cut.first, cut.last) for cut in left_out]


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
    finished += [MarkedSpan(done.first, done.last) for done in step.checked]
    link = pipe.link._replace(
        unconfirmed=joined([*pipe.link.unconfirmed, *finished]),
        protected_ranges=joined(subtracted(pipe.link.protected_ranges, step.without_surplus)),
    )
    if pipe.deletes:
        freed = [span for span in step.without_surplus if span.kind is SpanKind.DROPPED_SERIES]
        pipe = pipe._replace(deletes=joined(subtracted(pipe.deletes, freed)))
    if pipe.renames and (marks := set(step.without_surplus)):
        pipe = pipe._replace(renames=tuple([pair for pair in pipe.renames if mark_of_finished(pair) not in marks]))
    # A sender of release 0.5.0 changes only the sentence, which outdates the list.
    notes = pipe.notes if step.left_out == pipe.left_out else pipe.notes._replace(left_out=None)
    pipe = pipe._replace(losses=tuple(loss for loss in pipe.losses if loss not in step.withdrawn))
    return _with_losses(pipe, step.losses)._replace(
        notes=notes.after(step.notes),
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
    if step.resync is Resync.ADOPT:
        pipe = pipe._replace(notes=pipe.notes._replace(protection=None))
    link = link._replace(target_id=step.target_id, checkpoint=step.checkpoint, unconfirmed=())
    return pipe._replace(changes=changes._replace(round=changes.round + 1), checks=checks, link=link)


def _protecting(pipe: Pipe, spans: Sequence[MarkedSpan]) -> Pipe:
    """Return the pipe in a state in which it neither overwrites nor deletes the centre's points in these time ranges.

    The round of the pipe increases, so the sender's next entry is refused, and the sender starts again with the new
    state.
    """
    protection = pipe.protection._replace(uncompared=joined([*pipe.protection.uncompared, *spans]))
    return pipe._replace(
        changes=pipe.changes._replace(round=pipe.changes.round + 1),
        checks=pipe.checks.with_taken(spans),
        link=pipe.link._replace(protected_ranges=joined([*pipe.link.protected_ranges, *spans]), is_adopted=True),
        notes=pipe.notes._replace(protection=protection),
    )


def _with_losses(pipe: Pipe, new: Sequence[Loss]) -> Pipe:
    return pipe._replace(losses=tuple(joined_losses(sorted([*pipe.losses, *new])))) if new else pipe
