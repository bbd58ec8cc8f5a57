"""The bodies of the meta log's PIPE entries, each of which is called a *step*.

A pipe's sender process builds some of them, and the node that it calls adds the user and the time.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.losses import Loss, read_losses
from iotdb_cluster.cluster.metagroup.pipes.notes import PipeNotes
from iotdb_cluster.cluster.metagroup.pipes.pipe import IncomingPipe, PipeOptions, Sweep
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.backlogs import encode_file_loss, encode_spans, read_file_loss, read_spans
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i64, text
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.spans import MarkedSpan

NO_RECORD = -1


class PipeOpened(NamedTuple):
    """A log entry in which a sender process asks for the lease of a pipe, which is the sole right to run it.

    With `may_create`, the entry creates the pipe if it does not exist.
    """

    options: PipeOptions
    lease_id: bytes
    may_create: bool
    user: str = ""
    at_ms: int = 0

    def encode(self) -> bytes:
        sent = self.options.encode() + blob(self.lease_id) + bytes((self.may_create,))
        return b"\1" + sent + text(self.user) + i64(self.at_ms)

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeOpened:
        return cls(PipeOptions.read(reader), reader.blob(), reader.boolean(), reader.text(), reader.i64())


class StepId(NamedTuple):
    """The key that a sender's next log entry for a pipe must carry: the pipe's name, the lease and the entry count.

    An entry with another key is late, or comes from a former sender, and is refused.
    """

    name: str
    lease_id: bytes
    round: int

    def encode(self) -> bytes:
        return text(self.name) + blob(self.lease_id) + i64(self.round)

    @classmethod
    def read(cls, reader: PayloadReader) -> StepId:
        return cls(reader.text(), reader.blob(), reader.i64())


class PipeAdvanced(NamedTuple):
    """A log entry in which a pipe's sender reports the time ranges that it has compared and sent.

    It also renews the lease, unless `releases` is set.
    """

    id: StepId
    sent: tuple[MarkedSpan, ...] = ()
    """The finished time ranges of the pipe's `changes`."""
    checked: tuple[MarkedSpan, ...] = ()
    """The finished time ranges of the pipe's `checks`."""
    without_surplus: tuple[MarkedSpan, ...] = ()
    """The time ranges in which the centre has no point that the edge lacks.

    A range that has a series pattern says this only about the dropped or renamed series that match the pattern.
    """
    losses: tuple[Loss, ...] = ()
    left_out: str = ""
    sweep: Sweep = Sweep()
    takes: bool = False
    """True if the sender now begins to work on the changes that were reported since it last did so.

    The data groups have then reported all changes from before `at_ms`.
    """
    releases: bool = False
    at_ms: int = 0
    notes: PipeNotes = PipeNotes()
    withdrawn: tuple[Loss, ...] = ()
    """The losses to remove from the pipe's list. The sender lists them again if they are still true."""

    @property
    def is_of_format_6(self) -> bool:
        has_notes = self.notes != PipeNotes() or bool(self.withdrawn)
        return not has_notes and all(loss.cause.is_of_format_6 for loss in self.losses)

    def encode(self) -> bytes:
        spans = encode_spans(self.sent) + encode_spans(self.checked) + encode_spans(self.without_surplus)
        findings = each(self.losses, Loss.encode) + text(self.left_out) + self.sweep.encode()
        body = self.id.encode() + spans + findings + bytes((self.takes, self.releases)) + i64(self.at_ms)
        if self.is_of_format_6:
            return b"\2" + body
        return b"\7" + body + self.notes.encode() + each(self.withdrawn, Loss.encode)

    @classmethod
    def read_with_notes(cls, reader: PayloadReader) -> PipeAdvanced:
        return cls.read(reader)._replace(notes=PipeNotes.read(reader), withdrawn=read_losses(reader))

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeAdvanced:
        return cls(
            id=StepId.read(reader),
            sent=read_spans(reader),
            checked=read_spans(reader),
            without_surplus=read_spans(reader),
            losses=read_losses(reader),
            left_out=reader.text(),
            sweep=Sweep.read(reader),
            takes=reader.boolean(),
            releases=reader.boolean(),
            at_ms=reader.i64(),
        )


class Resync(IntEnum):
    """Which time ranges a pipe must compare again. The numbers are stored."""

    NONE = 0
    """The centre has all that was sent."""
    SINCE_CHECKPOINT = 1
    """The centre may lack what was sent since its last checkpoint, or may have got an outdated write."""
    ALL = 2
    """The centre is new, or has gone back in time."""
    ADOPT = 3
    """As `ALL`, but the pipe must not overwrite the centre's points.

    These points stem from elsewhere, or from a later state of the edge.
    """


class PipeLinked(NamedTuple):
    """A log entry in a pipe's source cluster, which records that the receiving cluster has stored a checkpoint.

    `resync` says which time ranges the pipe must compare again.
    """

    id: StepId
    resync: Resync
    target_id: bytes
    checkpoint: int

    def encode(self) -> bytes:
        return b"\3" + self.id.encode() + bytes((self.resync,)) + blob(self.target_id) + i64(self.checkpoint)

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeLinked:
        return cls(StepId.read(reader), reader.ordinal(Resync, reader.u8()), reader.blob(), reader.i64())


class PipeAccepted(NamedTuple):
    """A log entry in a pipe's receiving cluster (the centre) that stores the pipe's checkpoint.

    It is refused unless the target database's stored record still has `expected_source` and `expected_checkpoint`.
    """

    pipe: IncomingPipe
    expected_source: bytes = b""
    expected_checkpoint: int = NO_RECORD

    def encode(self) -> bytes:
        return b"\4" + self.pipe.encode() + blob(self.expected_source) + i64(self.expected_checkpoint)

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeAccepted:
        return cls(IncomingPipe.read(reader), reader.blob(), reader.i64())


class PipeDropped(NamedTuple):
    name: str

    def encode(self) -> bytes:
        return b"\5" + text(self.name)


class PipeLossesCleared(NamedTuple):
    name: str

    def encode(self) -> bytes:
        return b"\6" + text(self.name)


class SourceDamaged(NamedTuple):
    """A log entry which records that a database has lost files.

    The copies that the database's pipes have sent to other clusters, and the stored results of continuous queries, may
    be all that is left of the points in these files.
    """

    database: str
    loss: FileLoss

    def encode(self) -> bytes:
        return b"\x08" + text(self.database) + encode_file_loss(self.loss)


PipeStep = PipeOpened | PipeAdvanced | PipeLinked | PipeAccepted | PipeDropped | PipeLossesCleared | SourceDamaged

_READERS: dict[int, Callable[[PayloadReader], PipeStep]] = {
    1: PipeOpened.read,
    2: PipeAdvanced.read,
    3: PipeLinked.read,
    4: PipeAccepted.read,
    5: lambda reader: PipeDropped(reader.text()),
    6: lambda reader: PipeLossesCleared(reader.text()),
    7: PipeAdvanced.read_with_notes,
    8: lambda reader: SourceDamaged(reader.text(), read_file_loss(reader)),
}


def read_pipe_step(reader: PayloadReader) -> PipeStep:
    number = reader.u8()
    if number not in _READERS:
        raise MalformedInput(f"{number} is not a step of a pipe")
    return _READERS[number](reader)


def feature_of_step(step: PipeStep) -> Feature:
    if isinstance(step, SourceDamaged):
        return Feature.LOST_FILES
    if isinstance(step, PipeAdvanced) and any(loss.cause.is_of_exact_deletes for loss in step.losses):
        return Feature.EXACT_DELETES
    return Feature.PIPE_NOTES if isinstance(step, PipeAdvanced) and not step.is_of_format_6 else Feature.PIPES


def pipe_payload(step: PipeStep) -> Payload:
    return Payload(EntryKind.PIPE, step.encode())
