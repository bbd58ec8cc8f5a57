"""Where decoded messages go: into the cluster, or to the terminal."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import tzinfo
from typing import Protocol

import numpy as np

from iotdb_cluster.client.session import Session
from iotdb_cluster.client.time_texts import time_text
from iotdb_cluster.errors import RequestError, StatusCode, StatusError
from iotdb_cluster.import_export.importer.layout import printable
from iotdb_cluster.line_protocol.parser import Batch, head_of
from iotdb_cluster.line_protocol.paths import DevicePaths, GivenPaths
from iotdb_cluster.line_protocol.writer import LineWriter, Outcome
from iotdb_cluster.mqtt.decoder import Decoded
from iotdb_cluster.mqtt.message import Message
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import node_of, series_path
from iotdb_cluster.types.precision import Precision

_CODES_OF_BAD_VALUES = frozenset(
    {
        StatusCode.PATH_ALREADY_EXIST_ERROR,
        StatusCode.PATH_NOT_EXIST_ERROR,
        StatusCode.METADATA_ERROR,
        StatusCode.OUT_OF_TTL_ERROR,
        StatusCode.PATH_ILLEGAL,
        StatusCode.EXECUTE_STATEMENT_ERROR,
    }
)


class Sink(Protocol):
    @property
    def precision(self) -> Precision:
        """Raises `RequestError` if it is not known yet."""

    def store(self, messages: Sequence[Message], decoded: Decoded) -> Outcome:
        """Returns when the points are durable. Raises `RequestError` if all of them must be sent again."""


def _may_pass(error: RequestError) -> bool:
    """A message is given up only if the cluster has refused its own content. Anything else is worth waiting for."""
    return not (isinstance(error, StatusError) and error.number in _CODES_OF_BAD_VALUES)


class ClusterSink:
    def __init__(self, session: Session, prefix: str) -> None:
        self._session = session
        self._prefix = prefix
        self._records = LineWriter(GivenPaths(), may_pass=_may_pass)
        self._lines = LineWriter(DevicePaths(), may_pass=_may_pass)

    @property
    def precision(self) -> Precision:
        return self._session.precision

    def store(self, messages: Sequence[Message], decoded: Decoded) -> Outcome:
        outcome = Outcome(refused=dict(decoded.refused))
        for writer, batches in ((self._records, decoded.records), (self._lines, decoded.lines)):
            for batch in batches:
                self._write(writer, batch, outcome)
        return outcome

    def _write(self, writer: LineWriter, batch: Batch, outcome: Outcome) -> None:
        try:
            writer.write_batch(self._session, self._prefix, batch, outcome)
        except RequestError as error:
            if _may_pass(error):
                raise
            # The cluster has refused the whole request. Halves of it show which rows are the cause.
            if len(batch.rows) == 1:
                outcome.refused[batch.line_numbers[0]] = error.message
                return
            for half in np.array_split(np.arange(len(batch.rows)), 2):
                positions = [batch.line_numbers[row] for row in half.tolist()]
                self._write(writer, replace(batch, rows=batch.rows.take(half), line_numbers=positions), outcome)


class PrintingSink:
    """Shows what each message would become. It asks no cluster, so it knows neither its series nor its unit of time."""

    precision = Precision.MS

    def __init__(self, prefix: str, zone: tzinfo, say: Callable[[str], None]) -> None:
        self._prefix = prefix
        self._zone = zone
        self._say = say

    def store(self, messages: Sequence[Message], decoded: Decoded) -> Outcome:
        texts: list[list[str]] = [[] for _ in messages]
        for batch in (*decoded.records, *map(self._with_devices, decoded.lines)):
            for position, text in self._points(batch):
                texts[position].append(text)
        outcome = Outcome(points=sum(map(len, texts)), refused=decoded.refused)
        for position, reason in decoded.refused.items():
            texts[position].append(f"bad: {reason}")
        for message, lines in zip(messages, texts, strict=True):
            nothing = "it is retained, and has no time" if message.is_retained else "it has no value"
            for line in lines or [f"nothing: {nothing}"]:
                self._say(printable(f"{message.topic} -> {line}"))
        return outcome

    def _with_devices(self, batch: Batch) -> Batch:
        heads = map(head_of, batch.rows.devices)
        devices = [".".join([self._prefix, *map(node_of, (head.measurement, *head.tag_values))]) for head in heads]
        return replace(batch, rows=replace(batch.rows, devices=devices))

    def _points(self, batch: Batch) -> Iterator[tuple[int, str]]:
        rows = batch.rows
        fields, *cells = rows.cells()
        for row, place, at in zip(*cells, strict=True):
            name, data_type, _ = fields[place]
            series = current_path_text(series_path(rows.devices[row], name))
            time = time_text(int(rows.times[row]), self._zone, self.precision)
            yield batch.line_numbers[row], f"{series}  {time}  {data_type.name}  {rows.text_at(at, data_type)}"
