"""The bytes of time ranges and backlogs, for continuous queries and pipes."""

from iotdb_cluster.payloads.reader import PayloadReader, each, i64, text
from iotdb_cluster.types.backlog import Backlog, Span


def encode_spans(spans: tuple[Span, ...]) -> bytes:
    return each(spans, lambda span: i64(span.first) + i64(span.last) + text(span.deleted))


def read_spans(reader: PayloadReader) -> tuple[Span, ...]:
    return reader.each(lambda: Span(reader.i64(), reader.i64(), reader.text()), 20)


def encode_backlog(backlog: Backlog) -> bytes:
    return i64(backlog.round) + encode_spans(backlog.taken) + encode_spans(backlog.waiting)


def read_backlog(reader: PayloadReader) -> Backlog:
    return Backlog(reader.i64(), read_spans(reader), read_spans(reader))
