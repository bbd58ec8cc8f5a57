"""The bytes of time ranges and backlogs, for continuous queries and pipes."""

from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i64, text
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.lost_files import DatabaseChanges, FileLoss
from iotdb_cluster.types.spans import MarkedSpan


@dataclass(frozen=True)
class SpanRecord:
    """A time range (`MarkedSpan`) in the form of a record with tagged fields (`records.py`)."""

    first: Annotated[int, 1]
    last: Annotated[int, 2]
    deleted: Annotated[str, 3] = ""

    @property
    def span(self) -> MarkedSpan:
        return MarkedSpan(self.first, self.last, self.deleted)


def encode_spans(spans: tuple[MarkedSpan, ...]) -> bytes:
    return each(spans, lambda span: i64(span.first) + i64(span.last) + text(span.deleted))


def read_spans(reader: PayloadReader) -> tuple[MarkedSpan, ...]:
    return reader.each(lambda: MarkedSpan(reader.i64(), reader.i64(), reader.text()), 20)


def encode_backlog(backlog: Backlog) -> bytes:
    return i64(backlog.round) + encode_spans(backlog.taken) + encode_spans(backlog.waiting)


def read_backlog(reader: PayloadReader) -> Backlog:
    return Backlog(reader.i64(), read_spans(reader), read_spans(reader))


def encode_file_loss(loss: FileLoss) -> bytes:
    return blob(loss.id) + encode_spans(loss.spans)


def read_file_loss(reader: PayloadReader) -> FileLoss:
    return FileLoss(reader.blob(), read_spans(reader))


def encode_database_changes(changes: DatabaseChanges) -> bytes:
    """Encode the changed time ranges and the lost data files of a database.

    Without losses, these are the bytes of format 6.
    """
    return encode_backlog(changes.backlog) + (each(changes.losses, encode_file_loss) if changes.losses else b"")


def read_database_changes(reader: PayloadReader) -> DatabaseChanges:
    backlog = read_backlog(reader)
    return DatabaseChanges(backlog, reader.each(lambda: read_file_loss(reader), 8) if reader.left else ())
