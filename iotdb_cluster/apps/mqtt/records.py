"""Reads the payloads of a batch as records: the values of one device at one time."""

import json
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from iotdb_cluster.apps.import_export.importer.layout import shown
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.message import BadMessage, Message
from iotdb_cluster.apps.mqtt.objects import ObjectReader
from iotdb_cluster.apps.mqtt.payloads import Bare, Lines, Objects, iotdb_records, is_of_iotdb, parse_payload
from iotdb_cluster.apps.mqtt.remarks import Remarks
from iotdb_cluster.apps.mqtt.strings import DroppedUnits, StringReader
from iotdb_cluster.apps.mqtt.times import form_of
from iotdb_cluster.apps.mqtt.values import NUMBER_TYPES, RowCollector, Spellings
from iotdb_cluster.client.tables.row_builder import PackedRow
from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.paths import ROOT, check_device, check_measurement, is_prefix, node_of, stored_path
from iotdb_cluster.types.precision import Precision

_TOPICS_CACHED = 20_000

_BAD_CONTENT = (BadMessage, PathIllegal, UnicodeEncodeError, RecursionError)


class Record(NamedTuple):
    position: int
    device: str
    values: dict[str, Any]
    row: PackedRow | None
    """The values in binary form, or None if the record has only strings for missing values, such as `n/a`."""
    marks: dict[str, str]
    time: object
    """The timestamp as the message states it, or None if it states none."""
    time_form: str | None
    units: DroppedUnits
    replaces: bool
    """True for IoTDB's format, whose senders correct a value by sending its time again."""


class Devices:
    """Converts MQTT topics to device paths, and caches the results."""

    def __init__(self, mapping: Mapping) -> None:
        self._prefix = mapping.prefix
        self.levels_of = lru_cache(_TOPICS_CACHED)(mapping.template.levels_of)
        self.is_skipped = lru_cache(_TOPICS_CACHED)(mapping.skips)
        self.of_object = lru_cache(_TOPICS_CACHED)(self._of_object)
        self.of_bare_value = lru_cache(_TOPICS_CACHED)(self._of_bare_value)

    def _of_object(self, topic: str, further: tuple[str | None, ...]) -> str:
        return self._path([*self.levels_of(topic), *filter(None, further)])

    def _of_bare_value(self, topic: str) -> str:
        return self._path(self.levels_of(topic)[:-1])

    def _path(self, levels: Sequence[str]) -> str:
        device = ".".join([self._prefix, *map(node_of, levels)])
        device.encode()  # A level from a JSON string may have half of a surrogate pair.
        check_device(device)
        return device


class RecordReader:
    """Collects the records and the line protocol of one batch of messages.

    A record is the values of one device at one time. The timestamps are parsed later, all at once.
    """

    def __init__(
        self,
        mapping: Mapping,
        precision: Precision,
        devices: Devices,
        remarks: Remarks,
        spellings: Spellings,
        arrival_s: int,
    ) -> None:
        self.records: list[Record] = []
        self.lines: list[tuple[int, bytes]] = []
        self.collector = RowCollector()
        self._mapping = mapping
        self._precision = precision
        self._devices = devices
        self._remarks = remarks
        self._spellings = spellings
        self._objects = ObjectReader(mapping, remarks, arrival_s)
        self._strings = StringReader(mapping, remarks, spellings)

    def read(self, position: int, message: Message) -> None:
        if message.is_repeat or self._devices.is_skipped(message.topic):
            return
        mapping = self._mapping
        try:
            match parse_payload(message.payload, mapping.encoding, reads_line_protocol=mapping.reads_line_protocol):
                case Objects() as objects:
                    self._read_objects(position, message.topic, objects)
                case Bare() as bare:
                    self._read_bare(position, message.topic, bare)
                case Lines(data):
                    if self._mapping.prefix == ROOT:
                        raise BadMessage("line protocol names no database: pass one, as in --prefix root.plant")
                    self.lines.append((position, data))
        except _BAD_CONTENT as error:
            self._remarks.refuse(position, _reason_of(error))

    def _read_bare(self, position: int, topic: str, bare: Bare) -> None:
        value, spelling = bare
        if value is None:
            return
        if isinstance(value, str) and (found := self._objects.split(position, topic, value)):
            self._read_objects(position, topic, found)
            return
        if not (levels := self._devices.levels_of(topic)):
            raise BadMessage("the topic has no level that could name the measurement")
        if spelling:
            self._spellings[position, node_of(levels[-1]), value] = spelling
        values = self._objects.flattened(position, {levels[-1]: value})
        self._add(position, self._devices.of_bare_value(topic), values, None, None)

    def _read_objects(self, position: int, topic: str, objects: Objects) -> None:
        if objects.fault:
            self._remarks.refuse(position, objects.fault)
        # A list often holds all that a gateway has buffered, so a bad object must cost only itself.
        for each in objects.records:
            try:
                if is_of_iotdb(each):
                    self._read_iotdb(position, each)
                    continue
                for levels, time, values in self._objects.rows(position, topic, each):
                    if values:
                        self._add_row(position, topic, levels, time, values)
            except _BAD_CONTENT as error:
                self._remarks.refuse(position, _reason_of(error))

    def _add_row(
        self, position: int, topic: str, levels: tuple[str | None, ...], time: object, values: dict[str, Any]
    ) -> None:
        try:
            device = self._devices.of_object(topic, levels)
            self._add(position, device, values, time, self._mapping.time_format or form_of(time))
        except _BAD_CONTENT as error:
            self._remarks.refuse(position, _reason_of(error))

    def _read_iotdb(self, position: int, message: dict[str, Any]) -> None:
        for written_device, time, values in iotdb_records(message):
            written_device.encode()  # It may have half of a surrogate pair.
            check_device(device := stored_path(written_device))
            if not is_prefix(self._mapping.prefix, device):
                raise BadMessage(f"the device '{shown(written_device)}' is not below --prefix {self._mapping.prefix}")
            form = self._mapping.time_format or self._precision.value
            self._add(position, device, self._objects.flattened(position, values), time, form, replaces=True)

    def _add(
        self,
        position: int,
        device: str,
        values: dict[str, Any],
        time: object,
        time_form: str | None,
        *,
        replaces: bool = False,
    ) -> None:
        marks: dict[str, str] = {}
        units: DroppedUnits = {}
        if not NUMBER_TYPES.issuperset(map(type, values.values())):
            marks = self._strings.convert(position, device, values, units)
            marks = marks and self._without_bad(position, marks)
        try:
            row = self.collector.row_of(values) if values else None
        except PathIllegal, UnicodeEncodeError:
            values = self._without_bad(position, values)
            row = self.collector.row_of(values) if values else None
        if values or marks:
            self.records.append(Record(position, device, values, row, marks, time, time_form, units, replaces))

    def _without_bad(self, position: int, values: dict[str, Any]) -> dict[str, Any]:
        """Report and leave out each value whose key is no legal name, or whose string is invalid Unicode."""
        good = {}
        for name, value in values.items():
            try:
                json.dumps([name, value], ensure_ascii=False).encode()
                check_measurement(node_of(name))
            except (PathIllegal, UnicodeEncodeError) as error:
                self._remarks.refuse(position, _reason_of(error))
            else:
                good[name] = value
        return good


def _reason_of(error: Exception) -> str:
    """Return the message for the user about an error of one of the types in `_BAD_CONTENT`."""
    match error:
        case PathIllegal():
            return error.message
        case UnicodeEncodeError() if "\udc80" <= error.object[error.start] <= "\udcff":
            text = shown(error.object[max(0, error.start - 20) :])
            return f"'{text}' has bytes of another encoding; pass that of the device as --encoding, such as cp1252"
        case UnicodeEncodeError():
            return "a string has half of a surrogate pair, which is no character"
        case RecursionError():
            return "the objects are nested too deeply"
    return str(error)
