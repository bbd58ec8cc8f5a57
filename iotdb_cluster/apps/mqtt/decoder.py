"""Converts a batch of MQTT messages to rows. A bad message has no effect on the others."""

from bisect import bisect_right
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

import numpy as np

from iotdb_cluster.apps.line_protocol.latest_lines import MEMORY_MAX_BYTES, moves_of, reason_of_refusal, rests_of
from iotdb_cluster.apps.line_protocol.parser import PRECISIONS, Batch, head_of, parse, with_sorted_tags
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.message import Message
from iotdb_cluster.apps.mqtt.records import Devices, Record, RecordReader
from iotdb_cluster.apps.mqtt.remarks import About, Remarks
from iotdb_cluster.apps.mqtt.times import ArrivalTimes, OwnClockCheck, StatedTimes, TimeCheck
from iotdb_cluster.apps.mqtt.values import Point, RowCollector, Series, Spellings, parse_string, points_of
from iotdb_cluster.client.tables.mixed_writes import MixedWrite, resolved_rows
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import Rule, resolve_with
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.paths import name_of, node_of
from iotdb_cluster.types.precision import Precision

_NO_TIME_NS = -(2**62)
"""The placeholder timestamp that the parser of line protocol gives to lines without one."""

_SAME_TIME = (
    "its values have the time of other ones, so they move to free timestamps. If a key tells different sensors apart, "
    "pass --device-key or --measurement-key"
)
_TAKEN_TIME = (
    "a retained value is skipped, because its series already has another value at that time, which may be a correction"
)


@dataclass(slots=True)
class Decoded:
    """The rows that a batch of MQTT messages was converted to, with the errors and hints for the user.

    In each `Batch`, the line number of a row is the position of its message in the list of messages.
    """

    records: list[Batch] = field(default_factory=list)
    """The rows from JSON and plain payloads, with the paths of their devices."""
    lines: list[Batch] = field(default_factory=list)
    """The rows from line protocol, each with its measurement and tags. The cluster chooses their devices."""
    marks: list[Point] = field(default_factory=list)
    """The strings such as `n/a` that are not among the rows. They are missing values, unless their series is TEXT."""
    with_units: list[tuple[Point, str]] = field(default_factory=list)
    """The numbers in `records` that had a unit, each with that unit."""
    spellings: Spellings = field(default_factory=dict)
    remarks: Remarks = field(default_factory=Remarks)

    def with_spelling(self, point: Point) -> Point:
        return point._replace(spelling=self.spellings.get((point.position, point.name, point.value), ""))


class ReadStored(Protocol):
    def __call__(self, stored: StoredPoints, *, has_heads: bool) -> None: ...


class Decoder:
    """Converts batches of MQTT messages to rows.

    Use one for all batches, because it remembers paths, the last timestamps and the latest values.
    `find_text_series` and `read_stored` are the methods of the sink, and `decode` passes their errors on.
    """

    def __init__(
        self,
        mapping: Mapping,
        precision: Precision,
        find_text_series: Callable[[Sequence[Point]], Collection[Series]] = lambda marks: (),
        read_stored: ReadStored = lambda stored, *, has_heads: None,
    ) -> None:
        self._read_stored = read_stored
        self._find_text_series = find_text_series
        self._mapping = mapping
        self._precision = precision
        # The lines of a batch are read after its records, which would look like a step of the clock to one object.
        self._record_arrivals = ArrivalTimes(precision)
        self._line_arrivals = ArrivalTimes(precision)
        self._own_clock = OwnClockCheck()
        self._time_check = TimeCheck(precision, takes_any_time=mapping.takes_any_time)
        self._collisions = _CollisionResolver()
        self._devices = Devices(mapping)

    def decode(self, messages: Sequence[Message]) -> Decoded:
        decoded = Decoded()
        arrival_s = messages[0].arrived_ns // 10**9 if messages else 0
        reader = RecordReader(
            self._mapping, self._precision, self._devices, decoded.remarks, decoded.spellings, arrival_s
        )
        for position, message in enumerate(messages):
            reader.read(position, message)
        if reader.records:
            self._add_records(messages, reader.records, reader.collector, decoded)
        for group in _parsed_together(reader.lines):
            self._add_lines(messages, group, decoded)
        self._own_clock.check(messages, decoded.remarks)
        self._record_arrivals.forget_past()
        self._line_arrivals.forget_past()
        return decoded

    def _arrivals_of(self, messages: Sequence[Message], positions: Sequence[int]) -> Times:
        ns_per_unit = 10**9 // self._precision.per_second
        return np.array([messages[each].arrived_ns // ns_per_unit for each in positions], np.int64)

    def _add_records(
        self, messages: Sequence[Message], records: list[Record], collector: RowCollector, decoded: Decoded
    ) -> None:
        positions = [each.position for each in records]
        arrivals = self._arrivals_of(messages, positions)
        stated = StatedTimes(self._mapping.zone, self._precision, is_zone_given=self._mapping.is_zone_given)
        for row, record in enumerate(records):
            if record.time is not None:
                stated.add(row, record.time_form, record.time)
        times, is_stated, notices = stated.read(arrivals)
        for row, text in notices.items():
            decoded.remarks.note(positions[row], About.WRONG_TIME, messages[positions[row]].topic, text)
        is_stated = self._checked(messages, positions, times, arrivals, is_stated, decoded.remarks)

        kept_positions, kept_times, kept_rows = [], [], []
        first_times = np.where(is_stated, times, arrivals).tolist()
        text_series = self._series_that_store_marks(records, first_times, is_stated)
        for row, (position, device, values, packed, marks, _, _, units, _) in enumerate(records):
            time = first_times[row]
            if not is_stated[row]:
                if messages[position].is_retained:
                    decoded.remarks.note_retained(position)
                    continue
                time = self._record_arrivals.next_time([(device, name) for name in (*values, *marks)], time)
            for name, (text, unit) in units.items():
                if name in values:  # Otherwise its name was refused.
                    decoded.with_units.append((Point(position, device, node_of(name), time, values[name], text), unit))
            parts = [] if packed is None else [packed]
            for name, text in marks.items():
                if (device, node_of(name)) in text_series:
                    parts.append(collector.row_of({name: text}))
                else:
                    decoded.marks.append(Point(position, device, node_of(name), time, text))
            for part in parts:
                collector.add_row(device, part)
                kept_positions.append(position)
                kept_times.append(time)
                kept_rows.append(row)
        if kept_positions:
            rows = collector.rows_at(np.array(kept_times, np.int64))
            rests_ns = np.where(is_stated, stated.rests_ns(len(records)), 0)[kept_rows]
            batch = Batch(rows, kept_positions, {}, len(rows), rows.times * self._precision.unit_ns + rests_ns)
            replaces = np.array([record.replaces for record in records])[kept_rows]
            rule = self._rule_for(messages, kept_positions, is_stated[kept_rows], replaces)
            fill = partial(self._read_stored, has_heads=False)
            decoded.records.append(moved := self._collisions.resolved(batch, rule, fill, decoded.remarks))
            if decoded.with_units and moved.rows is not rows:
                decoded.with_units = _following(decoded.with_units, batch, moved)

    def _series_that_store_marks(self, records: list[Record], times: list[int], is_stated: Mask) -> set[Series]:
        """Return the series whose marks, such as `n/a`, will be stored, and must be compared like any other string.

        A TEXT series takes these marks. It exists already, or a string of this batch will create it. Marks without a
        timestamp need no answer, because arrival times never collide.
        """
        marks = [
            Point(record.position, record.device, node_of(name), times[row], text)
            for row, record in enumerate(records)
            if record.marks and is_stated[row]
            for name, text in record.marks.items()
        ]
        if not marks:
            return set()
        marked = {(mark.device, mark.name) for mark in marks}
        with_strings = {
            series
            for record, has_time in zip(records, is_stated.tolist(), strict=True)
            for name, value in record.values.items()
            if has_time and isinstance(value, str)
            if (series := (record.device, node_of(name))) in marked and parse_string(value) is None
        }
        return {*with_strings, *self._find_text_series([mark for mark in marks if mark[1:3] not in with_strings])}

    def _add_lines(self, messages: Sequence[Message], group: list[tuple[int, bytes]], decoded: Decoded) -> None:
        last_lines = np.cumsum([data.count(b"\n") + 1 for _, data in group]).tolist()

        def position_of(line_number: int) -> int:
            return group[bisect_right(last_lines, line_number - 1)][0]

        unit = self._mapping.time_format if self._mapping.time_format in PRECISIONS else "auto"
        for batch in parse(b"\n".join([data for _, data in group]), unit, _NO_TIME_NS, self._precision):
            for number, reason in batch.refused.items():
                decoded.remarks.refuse(position_of(number), reason)
            rows, positions = batch.rows, list(map(position_of, batch.line_numbers))
            times, arrivals = rows.times.copy(), self._arrivals_of(messages, positions)
            is_stated = times != self._precision.from_ns(_NO_TIME_NS)
            is_kept = self._checked(messages, positions, times, arrivals, is_stated, decoded.remarks)
            rests_ns = np.where(is_kept, rests_of(batch, self._precision), 0)
            has_time = is_kept.copy()
            for row in np.flatnonzero(~is_kept).tolist():
                if messages[positions[row]].is_retained:
                    decoded.remarks.note_retained(positions[row])
                else:
                    head, shape = head_of(rows.devices[row]), rows.shapes[rows.shape_of[row]]
                    series = [(head, each.name) for each in shape if each]
                    times[row] = self._line_arrivals.next_time(series, int(arrivals[row]))
                    is_kept[row] = True
            if len(kept := np.flatnonzero(is_kept)):
                # Collisions are found by these texts, so all lines of a device must have the same one.
                heads = {head: with_sorted_tags(head) for head in set(rows.devices)}
                rows = replace(rows, devices=list(map(heads.__getitem__, rows.devices)), times=times).take(kept)
                kept_positions = [positions[row] for row in kept.tolist()]
                own = Batch(rows, kept_positions, {}, len(rows), rows.times * self._precision.unit_ns + rests_ns[kept])
                rule = self._rule_for(messages, kept_positions, has_time[kept], has_time[kept])
                fill = partial(self._read_stored, has_heads=True)
                decoded.lines.append(self._collisions.resolved(own, rule, fill, decoded.remarks))

    def _rule_for(self, messages: Sequence[Message], positions: list[int], has_time: Mask, replaces: Mask) -> Rule:
        """Return the rule for some rows, given the position of each one's message, and whether it states its time."""
        is_retained = np.array([message.is_retained for message in messages])[positions]
        is_old = is_retained | np.array([message.is_sent_again for message in messages])[positions]
        return Rule(
            self._precision,
            moves=True,
            replaces=replaces & has_time,
            unsure=(is_old & has_time).nonzero()[0],
            are_redelivered=True,
            stale=is_retained.nonzero()[0],
        )

    def _checked(
        self,
        messages: Sequence[Message],
        positions: Sequence[int],
        times: Times,
        arrivals: Times,
        is_stated: Mask,
        remarks: Remarks,
    ) -> Mask:
        """Return a mask of the rows whose message states a timestamp that can be stored.

        Doubtful timestamps get a notice in `remarks`. Those that are clearly wrong are left out of the mask.
        """
        is_kept = is_stated.copy()
        for row, about, text in self._time_check.doubts(times, arrivals, is_stated):
            remarks.note(positions[row], about, messages[positions[row]].topic, text)
            is_kept[row] = about is not About.WRONG_TIME
        return is_kept


def _following(with_units: list[tuple[Point, str]], given: Batch, moved: Batch) -> list[tuple[Point, str]]:
    """Give the numbers that had a unit the new timestamps of their rows."""
    row_of = given.rows.cells()[1]
    times = dict(zip(points_of(given.rows, given.line_numbers), moved.rows.times[row_of].tolist(), strict=True))
    return [
        (point._replace(time=times.get(point._replace(spelling=""), point.time)), unit) for point, unit in with_units
    ]


def _parsed_together(lines: list[tuple[int, bytes]]) -> list[list[tuple[int, bytes]]]:
    """Divide line protocol messages into groups of consecutive messages that one call can parse together.

    A message with a quote ends its group, because an unclosed string would swallow the next message.
    """
    groups: list[list[tuple[int, bytes]]] = [[]]
    for position, data in lines:
        groups[-1].append((position, data))
        if b'"' in data:
            groups.append([])
    return [group for group in groups if group]


class _CollisionResolver:
    """Compares the values of each batch with each other, and with the latest values of their series.

    Rows that collide move to free timestamps. The subscriber retries a write until it succeeds, so a value can be
    remembered before it is stored.
    """

    def __init__(self) -> None:
        self._memory = LatestValues(MEMORY_MAX_BYTES)

    def resolved(self, batch: Batch, rule: Rule, fill: Callable[[StoredPoints], object], remarks: Remarks) -> Batch:
        """Return the batch with free timestamps, and without the values that find none. It must have `times_ns`."""
        write = MixedWrite(batch.rows, rests_of(batch, rule.precision))
        resolution = resolve_with(write, rule, self._memory, fill)
        resolution.remember()
        rows = resolved_rows(batch.rows, resolution)
        self._memory.remember(write if rows is batch.rows else MixedWrite(rows, write.rests_ns))
        for row, name, *_ in resolution.refused:
            reason = reason_of_refusal(rule.precision, write.rests_ns.item(row))
            add_reason(remarks.refused, batch.line_numbers[row], name_of(name), reason)
        if resolution.skipped:
            # All topics share one notice, because a new session may get thousands of retained messages.
            remarks.note(batch.line_numbers[resolution.skipped[0].row], About.TAKEN_TIME, "", _TAKEN_TIME)
        if resolution.moved_rows and not write.has_rests:
            for row in np.flatnonzero(rows.times != write.times).tolist():
                remarks.note(batch.line_numbers[row], About.SAME_TIME, rows.devices[row], _SAME_TIME)
        remarks.moved += moves_of(resolution, rule.precision)
        return replace(batch, rows=rows)
