"""Shows which points each MQTT message would become in a dry run, using an in-memory model of the schema."""

from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Any

import numpy as np
import structlog

from iotdb_cluster.apps.import_export.importer.layout import STORED_AS
from iotdb_cluster.apps.line_protocol.parser import Batch, head_of
from iotdb_cluster.apps.mqtt.decoder import Decoded
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.message import Message
from iotdb_cluster.apps.mqtt.placement import Placement
from iotdb_cluster.apps.mqtt.remarks import Remarks, series_text
from iotdb_cluster.apps.mqtt.sinks import Stored
from iotdb_cluster.apps.mqtt.units import SeriesUnits
from iotdb_cluster.apps.mqtt.values import Point, Series, points_of, type_of
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.columns.values import fitting, rounding_error
from iotdb_cluster.errors import BelowSeries, ClusterError, PathExists, RequestError, StatusCode
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.storage.timeseries.schema.shapes import wrong_type
from iotdb_cluster.types.messages.wording import printable
from iotdb_cluster.types.paths import node_of, nodes_of, series_path, stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

log = structlog.get_logger()

SERIES_MAX_COUNT = 200_000
LOGIN_TIMEOUT_MS = 2_000


def printing_sink(
    new_session: Callable[[], InternalSession], mapping: Mapping, say: Callable[[str], None]
) -> PrintingSink:
    """Create the sink that prints the points of a dry run. It knows the existing series if it can list them."""
    try:
        with closing(new_session()) as session:
            session.open(within_ms=LOGIN_TIMEOUT_MS)
            existing = _existing_series(session, mapping.prefix)
            return PrintingSink(mapping, say, existing, session.precision)
    except ClusterError as error:
        log.warning("mqtt_dry_run_without_cluster", reason=str(error), effect="clashes with its series are not shown")
        return PrintingSink(mapping, say)


def _existing_series(session: InternalSession, prefix: str) -> dict[str, DataType]:
    """Return the types of up to `SERIES_MAX_COUNT` series below `prefix` that the user may see, by path.

    The session must use the 2020 dialect. Raises `RequestError`.
    """
    try:
        with session.query(f"SHOW TIMESERIES {path_text(prefix)} LIMIT {SERIES_MAX_COUNT}") as result:
            path, name = result.columns.index("timeseries"), result.columns.index("dataType")
            return {stored_path(row[path]): STORED_AS[row[name]] for row in result}
    except RequestError as error:
        if error.code != StatusCode.PATH_NOT_EXIST_ERROR:
            raise
        return {}


class PrintingSink:
    """The destination of messages in a dry run, which prints the points of each message instead of writing them.

    It models the schema: the `existing` series, and those that earlier messages would have created.
    """

    def __init__(
        self,
        mapping: Mapping,
        say: Callable[[str], None],
        existing: dict[str, DataType] | None = None,
        precision: Precision = Precision.MS,
    ) -> None:
        self.precision = precision
        self._mapping = mapping
        self._say = say
        self._types: dict[str, DataType] = {}
        self._inner_paths: set[str] = set()
        self._units = SeriesUnits(lambda claims: claims)
        for path, data_type in (existing or {}).items():
            self._create(path, data_type)

    def find_text_series(self, marks: Sequence[Point]) -> Collection[Series]:
        return Placement(self._mapping.prefix, self._write, Remarks(), self._units).find_places(marks, self._find_texts)

    def read_stored(self, stored: StoredPoints, *, has_heads: bool) -> None:
        """Add nothing, because a dry run shows where values go if only these messages are stored."""

    def store(self, messages: Sequence[Message], decoded: Decoded) -> Stored:
        remarks, written, refused = decoded.remarks.copy(), [], []
        placement = Placement(self._mapping.prefix, self._write, remarks, self._units)
        records = [placement.without_other_units(batch, decoded.with_units) for batch in decoded.records]
        for batch in (*records, *map(self._with_devices, decoded.lines)):
            fields, _, places, _ = batch.rows.cells()
            for point, place in zip(points_of(batch.rows, batch.line_numbers), places, strict=True):
                if (error := self._write_one(point, fields[place].data_type)) is None:
                    written.append(point)
                else:
                    refused.append((decoded.with_spelling(point), error))
        written += placement.place(refused)
        written += placement.place_marks(decoded.marks, self._find_texts)
        texts: list[list[str]] = [[] for _ in messages]
        for point in written:
            texts[point.position].append(self._text_of(point))
        for position, reason in remarks.refused.items():
            texts[position].append(f"bad: {reason}")
        for message, lines in zip(messages, texts, strict=True):
            if not lines:
                lines.append(f"nothing: {_why_nothing(message, self._mapping)}")
        for position, text in remarks.notices.values():
            texts[position].append(f"note: {text}")
        for message, lines in zip(messages, texts, strict=True):
            for line in lines:
                self._say(printable(f"{message.topic} -> {line}"))
        return Stored(len(written), remarks)

    def _with_devices(self, batch: Batch) -> Batch:
        heads = map(head_of, batch.rows.devices)
        devices = [
            ".".join([self._mapping.prefix, *map(node_of, (head.measurement, *head.tag_values))]) for head in heads
        ]
        return replace(batch, rows=replace(batch.rows, devices=devices))

    def _type_of(self, point: Point) -> DataType | None:
        return self._types.get(series_path(point.device, point.name))

    def _text_of(self, point: Point) -> str:
        value = point.value[:200] if isinstance(point.value, str) else str(point.value).lower()
        time = format_timestamp(point.time, self._mapping.zone, self.precision)
        data_type = self._types[series_path(point.device, point.name)]
        return f"{series_text(point.device, point.name)}  {time}  {data_type.name}  {value}"

    def _write(self, points: Sequence[Point]) -> dict[int, RequestError]:
        return {at: error for at, each in enumerate(points) if (error := self._write_one(each, type_of(each.value)))}

    def _find_texts(self, points: Sequence[Point], *, is_guess: bool) -> list[tuple[str, str]]:
        return [(each.device, each.name) for each in points if self._type_of(each) is DataType.TEXT]

    def _clash_of(self, point: Point) -> RequestError | None:
        """Return the error that prevents creating the series of a point, or None if there is none."""
        path = series_path(point.device, point.name)
        for above in _paths_above(path):
            if above in self._types:
                return BelowSeries.of(point.device, above)
        if path in self._inner_paths:
            return PathExists(f"series {path}: the path has series below it or is a database")
        return None

    def _write_one(self, point: Point, given: DataType) -> RequestError | None:
        """Simulate writing a point, creating its series if needed. Return the error that a cluster would give."""
        if (there := self._type_of(point)) is None:
            if (clash := self._clash_of(point)) is None:
                self._create(series_path(point.device, point.name), given)
            return clash
        if there is given:
            return None
        numbers: Any = np.array([point.value])
        if given not in (DataType.TEXT, DataType.BOOLEAN) and there is not DataType.TEXT and fitting(numbers, there)[0]:
            return rounding_error(str(point.value), there, point.name)
        return wrong_type(point.device, point.name, there, given)

    def _create(self, path: str, data_type: DataType) -> None:
        self._types[path] = data_type
        self._inner_paths.update(_paths_above(path))


def _why_nothing(message: Message, mapping: Mapping) -> str:
    if mapping.skips(message.topic):
        return "--skip-topic leaves it out"
    if message.is_repeat:
        return "it has come before"
    return "it is retained, and has no time" if message.is_retained else "it has no value"


def _paths_above(path: str) -> list[str]:
    nodes = nodes_of(path)
    return [".".join(nodes[:count]) for count in range(1, len(nodes))]
