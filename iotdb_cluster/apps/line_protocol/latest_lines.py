"""Keeps a line from replacing a value of an earlier request with which it collides.

The earlier value has been acknowledged, so the new one is refused. A line without a timestamp gets a free one instead.
`storage/columns/latest_values.py` defines the terms, and `overwrites` compares the lines within one request.
"""

import threading
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.line_protocol.overwrites import LostValue, StoredRows, has_each_device_once, rests_of
from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.single_lines import DeviceLine
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.client.tables.mixed_writes import MixedWrite
from iotdb_cluster.storage.columns.blocks import Positions
from iotdb_cluster.storage.columns.frames import ranges
from iotdb_cluster.storage.columns.latest_values import LatestValues
from iotdb_cluster.storage.columns.sent_values import NO_TIME, Point, RowsWrite, RowWrite
from iotdb_cluster.storage.columns.shapes import SKIPPED, Shapes
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import advice_on_close_times
from iotdb_cluster.types.precision import Precision

MEMORY_MAX_BYTES = 64 * MIB


class Refusal(NamedTuple):
    """A field of a line that collides with another value, and why."""

    line: int
    name: str
    reason: str


def refusal_of(lost: LostValue, cluster: Precision, first_line: int) -> Refusal:
    """Explain a collision within the request that begins at `first_line`."""
    rival = f"the value of line {lost.kept_line - first_line + 1}, which is kept"
    return Refusal(lost.line, lost.name, _reason(rival, cluster, lost.rest_ns, lost.kept_rest_ns))


def _reason(rival: str, cluster: Precision, rest_ns: int, rival_rest_ns: int) -> str:
    if NO_TIME in (rest_ns, rival_rest_ns):
        advice = "A line without a timestamp gets the time of its request, so give each line its own timestamp"
    else:
        advice = advice_on_close_times(cluster, rest_ns, rival_rest_ns)
    return f"it collides with {rival}. {advice}"


class AdmittedLine(NamedTuple):
    position: int
    line: DeviceLine
    """The line with the timestamp that it is to be stored at."""
    write: RowWrite


class LatestLines:
    """A gateway's memory of the latest value of each series. Any thread may use it."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.values = LatestValues(MEMORY_MAX_BYTES)
        """The memory itself, which may only be used under `lock`."""

    def begin_lines(self, lines: Sequence[DeviceLine], user: str, cluster: Precision) -> list[AdmittedLine]:
        """Note requests of one line each before they are sent, and leave out those that collide.

        `end_lines` must follow.
        """
        admitted, memory, unit_ns = [], self.values, cluster.unit_ns
        with self.lock:
            for position, given in enumerate(lines):
                device, (_, time_ns, (_, names, _), values, has_time) = sent = given
                time, rest_ns = now, _ = divmod(time_ns, unit_ns)
                if not has_time:
                    time, rest_ns = memory.free_time(device, names, now, cluster, user), NO_TIME
                    if time != now:
                        sent = DeviceLine(device, given.line._replace(time_ns=time * unit_ns))
                elif rest_ns and time <= memory.horizon(device):
                    points = zip(names, values, strict=True)
                    if any(memory.rival(device, name, time, Point(rest_ns, value), user) for name, value in points):
                        continue
                write = RowWrite(device, time, rest_ns, names, values, user)
                write.now = now
                memory.begin(write, write)
                admitted.append(AdmittedLine(position, sent, write))
        return admitted

    def end_lines(self, admitted: Sequence[AdmittedLine], are_stored: Sequence[bool]) -> None:
        """Remember the lines that are stored. `are_stored` has an item for each line that `begin_lines` got."""
        with self.lock:
            for position, _, write in admitted:
                self.values.end(write, is_stored=are_stored[position])


class _Admitted(NamedTuple):
    """The rows of a batch as they are sent first, and the writes that describe them."""

    rows: MixedRows
    batch: Batch
    places: Positions
    writes: list[RowsWrite]


class LineAdmission:
    """Compares the lines of one call of a `LineWriter` with the memory of a gateway. `finish` must end its use.

    If the lines of several requests were parsed as one text, `first_lines` has the number of each one's first line.
    """

    def __init__(self, latest: LatestLines, user: str, cluster: Precision, first_lines: Sequence[int] = (1,)) -> None:
        self._latest = latest
        self._user = user
        self._cluster = cluster
        self._first_lines = first_lines
        self.stored: list[StoredRows] = []
        """The admitted rows that the cluster has stored. The writer adds them."""
        self._admitted: dict[int, _Admitted] = {}
        """The admitted rows by the identity of their batch."""
        self._refusals: dict[int, list[Refusal]] = {}

    @property
    def refusals(self) -> list[Refusal]:
        """The values that `admit` has left out."""
        return [refusal for own in self._refusals.values() for refusal in own]

    def admit(self, rows: MixedRows, batch: Batch, places: Positions) -> MixedRows:
        """Return the rows without the values that collide, and with free timestamps for the lines that have none.

        `places` has the position of each row in `batch`. If a batch comes again, as it does when the paths of its
        devices have changed, the earlier call no longer counts.
        """
        if not len(rows):
            return rows
        self._refusals[id(batch)] = []
        left_out: list[tuple[int, str]] = []
        writes: list[RowsWrite] = []
        with self._latest.lock:
            if earlier := self._admitted.get(id(batch)):
                for write in earlier.writes:
                    self._latest.values.end(write, is_stored=False)
            self._admitted[id(batch)] = _Admitted(rows, batch, places, writes)
            for first, part in self._requests_in(StoredRows(rows, batch, places)):
                write, own = self._begin(part, (self, first))
                writes.append(write)
                left_out += [(first + row, name) for row, name in own]
        if batch.lacks_time is not None or left_out:
            rows = without_values(replace(rows, times=np.concatenate([write.times for write in writes])), left_out)
            self._admitted[id(batch)] = _Admitted(rows, batch, places, writes)
        return rows

    def _begin(self, part: StoredRows, request: Hashable) -> tuple[RowsWrite, list[tuple[int, str]]]:
        """Begin the write of one request, and return it with the row and the name of each value that it leaves out."""
        (rows, batch, places), memory = part, self._latest.values

        def begun(changed: MixedRows) -> RowsWrite:
            write = self._write_of(StoredRows(changed, batch, places))
            memory.begin(write, request)
            return write

        if batch.lacks_time is not None and rows.times.min() <= memory.newest:
            rows = replace(rows, times=self._free_times(self._write_of(part), request))
        write = begun(rows)
        left_out, rivals = [], {}
        for row, name, rival in memory.collisions(write):
            reason = _reason("a value of an earlier request", self._cluster, write.rests_ns[row], rival.rest_ns)
            self._refusals[id(batch)].append(Refusal(batch.line_numbers[places[row]], name, reason))
            left_out.append((row, name))
            rivals[write.devices[row], name, int(write.times[row])] = rival
        if left_out:
            memory.end(write, is_stored=False)
            write = begun(without_values(rows, left_out))
            write.rivals = rivals
        return write, left_out

    def finish(self) -> None:
        """Remember the rows that the cluster has stored, and forget the others."""
        memory, stored = self._latest.values, self.stored
        whole = {id(batch) for rows, batch, _ in stored if (own := self._admitted.get(id(batch))) and own.rows is rows}
        with self._latest.lock:
            for key, admitted in self._admitted.items():
                for write in admitted.writes:
                    memory.end(write, is_stored=key in whole)
            for rows, batch, places in stored:
                if len(rows) and rows is not (admitted := self._admitted[id(batch)]).rows:
                    # A value may have moved to another device. The next line will first try the original one again.
                    devices = [admitted.rows.devices[row] for row in admitted.places.searchsorted(places).tolist()]
                    for _, part in self._requests_in(StoredRows(replace(rows, devices=devices), batch, places)):
                        memory.remember(self._write_of(part))

    def _requests_in(self, whole: StoredRows) -> Iterator[tuple[int, StoredRows]]:
        """Yield the rows of each request, with the position of the first. Those that cannot collide stay together."""
        rows, batch, places = whole
        if len(self._first_lines) == 1 or has_each_device_once(rows) or not rests_of(batch, self._cluster).any():
            yield 0, whole
            return
        request_of = np.searchsorted(self._first_lines, np.array(batch.line_numbers)[places], "right")
        for first, end in pairwise([0, *(np.flatnonzero(np.diff(request_of)) + 1).tolist(), len(rows)]):
            yield first, StoredRows(rows.take(np.arange(first, end)), batch, places[first:end])

    def _write_of(self, part: StoredRows) -> RowsWrite:
        rows, batch, places = part
        write = MixedWrite(rows, rests_of(batch, self._cluster).take(places), self._user)
        if batch.lacks_time is not None:
            write.now = int(batch.rows.times[batch.lacks_time].max(initial=write.now))
        return write

    def _free_times(self, write: RowsWrite, request: Hashable) -> Times:
        """Return the timestamps of the rows. Those of one device that have no time get the same, free one."""
        memory, times = self._latest.values, write.times.copy()
        rows_by_device: dict[tuple[str, int], list[int]] = {}
        # All other writers wait for the lock meanwhile, so only the rows whose time may be taken get a Python step.
        for row in np.flatnonzero((write.rests_ns == NO_TIME) & memory.are_within_horizons(write)).tolist():
            rows_by_device.setdefault((write.devices[row], int(times[row])), []).append(row)
        for (device, now), rows in rows_by_device.items():
            names = (name for row in rows for name in write.values_of(row))
            times[rows] = memory.free_time(device, names, now, self._cluster, self._user, request)
        return times


def without_values(rows: MixedRows, values: Sequence[tuple[int, str]]) -> MixedRows:
    """Return rows that skip some values, each of which is given by the position of its row and by its name."""
    if not values:
        return rows
    shapes, skipped = rows.shapes, set(values)
    changed = np.unique([row for row, _ in values])
    lengths = shapes.lengths[rows.shape_of[changed]]
    numbers = shapes.numbers[ranges(shapes.bounds[rows.shape_of[changed]], lengths)]
    cells = zip(changed.repeat(lengths).tolist(), numbers.tolist(), strict=True)
    numbers[[(row, shapes.fields[number].name) in skipped for row, number in cells]] = SKIPPED
    bounds = np.append(shapes.bounds, shapes.bounds[-1] + lengths.cumsum())
    shape_of = rows.shape_of.copy()
    shape_of[changed] = len(shapes) + np.arange(len(changed))
    return replace(rows, shapes=Shapes(shapes.fields, np.append(shapes.numbers, numbers), bounds), shape_of=shape_of)
