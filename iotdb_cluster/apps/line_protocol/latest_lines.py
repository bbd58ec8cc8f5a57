"""Gives free timestamps to the lines that collide, and to those without a time, before the gateway sends them.

The package `collisions` defines the terms and the rules.
"""

import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.single_lines import DeviceLine
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.client.tables.mixed_writes import MixedWrite, resolved_rows
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import CLEAN, Resolution, Rule, resolve_with
from iotdb_cluster.collisions.sent_values import NO_TIME, RowsWrite, RowWrite
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.storage.columns.blocks import Positions
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import too_fast
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.moved_values import MovedValues

MEMORY_MAX_BYTES = 64 * MIB
_RECENT_LINES = 64


class StoredRows(NamedTuple):
    """Some rows with their device paths, and the batch of lines that they come from."""

    rows: MixedRows
    batch: Batch
    places: Positions
    """The position of each row in `batch`."""


class Refusal(NamedTuple):
    """A field of a line that collides with another value and cannot move, and why."""

    line: int
    name: str
    reason: str


def rests_of(batch: Batch, cluster: Precision) -> Times:
    """Return the nanoseconds that the cluster's unit cuts off from the time of each row, or `NO_TIME`."""
    assert batch.times_ns is not None, "the parser keeps the exact timestamps"
    rests_ns = batch.times_ns - batch.rows.times * cluster.unit_ns
    if batch.lacks_time is not None:
        rests_ns[batch.lacks_time] = NO_TIME
    return rests_ns


def reason_of_refusal(cluster: Precision, rest_ns: int) -> str:
    if rest_ns == NO_TIME:
        return "it collides with too many other lines without a timestamp, so give each line its own timestamp"
    return f"it collides with another value, and {too_fast(cluster)}"


def moves_of(resolution: Resolution, cluster: Precision) -> MovedValues:
    return MovedValues(resolution.moved_values, resolution.farthest * cluster.unit_ns, len(resolution.refused))


class AdmittedLine(NamedTuple):
    position: int
    line: DeviceLine
    """The line with the timestamp that it is to be stored at."""
    write: RowWrite


class LatestLines:
    """A gateway's memory of the latest value of each series. Any thread may use it."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.values = LatestValues(MEMORY_MAX_BYTES, _RECENT_LINES)
        """The memory itself, which may only be used under `lock`."""

    def begin_lines(self, lines: Sequence[DeviceLine], user: str, cluster: Precision) -> list[AdmittedLine]:
        """Note requests of one line each before they are sent, and leave out those that may collide.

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
                write = RowWrite(device, time, rest_ns, names, values, user)
                if has_time and time <= memory.newest and memory.may_collide(write):
                    continue
                write.now = now
                memory.begin(write)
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
    resolutions: list[tuple[Positions, RowsWrite, Resolution]]
    """For each write that was not clean, the positions of its rows in `batch`, and how it was changed."""


class LineAdmission:
    """Compares the lines of one call of a `LineWriter` with the memory of a gateway. `finish` must end its use.

    `fill` reads the stored points around a collision, and `admit` passes its errors on. If the lines of several
    requests were parsed as one text, `first_lines` has the number of each one's first line.
    """

    def __init__(
        self,
        latest: LatestLines,
        user: str,
        cluster: Precision,
        fill: Callable[[StoredPoints], object],
        first_lines: Sequence[int] = (1,),
    ) -> None:
        self._latest = latest
        self._user = user
        self._cluster = cluster
        self._fill = fill
        self._first_lines = first_lines
        self.stored: list[StoredRows] = []
        """The admitted rows that the cluster has stored. The writer adds them."""
        self._admitted: dict[int, _Admitted] = {}
        """The admitted rows by the identity of their batch."""

    def refusals(self) -> Iterator[Refusal]:
        """Yield the values that `admit` has left out."""
        for admitted in self._admitted.values():
            for places, write, resolution in admitted.resolutions:
                for row, name, *_ in resolution.refused:
                    reason = reason_of_refusal(self._cluster, write.rests_ns.item(row))
                    yield Refusal(admitted.batch.line_numbers[places[row]], name, reason)

    def moved(self) -> MovedValues:
        resolutions = [each for admitted in self._admitted.values() for _, _, each in admitted.resolutions]
        return sum([moves_of(each, self._cluster) for each in resolutions], MovedValues())

    def admit(self, rows: MixedRows, batch: Batch, places: Positions) -> MixedRows:
        """Return the rows with free timestamps, and without the values that find none.

        `places` has the position of each row in `batch`. If a batch comes again, as it does when the paths of its
        devices have changed, the earlier call no longer counts.
        """
        if not len(rows):
            return rows
        with self._latest.lock:
            if earlier := self._admitted.get(id(batch)):
                for write in earlier.writes:
                    self._latest.values.end(write, is_stored=False)
            admitted = self._admitted[id(batch)] = _Admitted(rows, batch, places, [], [])
            for part in self._requests_in(StoredRows(rows, batch, places)):
                self._begin(part, admitted)
        if batch.lacks_time is not None or admitted.resolutions:
            refused = [
                each._replace(row=int(places.searchsorted(own[each.row])))
                for own, _, resolution in admitted.resolutions
                for each in resolution.refused
            ]
            rows = resolved_rows(rows, Resolution(np.concatenate([write.times for write in admitted.writes]), refused))
            self._admitted[id(batch)] = admitted._replace(rows=rows)
        return rows

    def _begin(self, part: StoredRows, admitted: _Admitted) -> None:
        """Resolve the collisions of one request, and begin its write."""
        memory, write = self._latest.values, self._write_of(part)
        if part.batch.lacks_time is not None and write.oldest <= memory.newest:
            part = part._replace(rows=replace(part.rows, times=self._free_times(write)))
            write = self._write_of(part)
        resolution = resolve_with(write, Rule(self._cluster, moves=True), memory, self._fill_unlocked)
        if resolution is not CLEAN:
            resolution.remember()
            write = self._write_of(part._replace(rows=resolved_rows(part.rows, resolution)))
            admitted.resolutions.append((part.places, write, resolution))
        memory.begin(write)
        admitted.writes.append(write)

    def _fill_unlocked(self, stored: StoredPoints) -> None:
        """Read the stored points without holding up the other writers."""
        self._latest.lock.release()
        try:
            self._fill(stored)
        finally:
            self._latest.lock.acquire()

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
                    for part in self._requests_in(StoredRows(replace(rows, devices=devices), batch, places)):
                        memory.remember(self._write_of(part))

    def _requests_in(self, whole: StoredRows) -> Iterator[StoredRows]:
        """Yield the rows of each request if they may need different free timestamps, and otherwise all together."""
        rows, batch, places = whole
        if len(self._first_lines) == 1 or batch.lacks_time is None or len(set(rows.devices)) == len(rows):
            yield whole
            return
        request_of = np.searchsorted(self._first_lines, np.array(batch.line_numbers)[places], "right")
        for first, end in pairwise([0, *(np.flatnonzero(np.diff(request_of)) + 1).tolist(), len(rows)]):
            yield StoredRows(rows.take(np.arange(first, end)), batch, places[first:end])

    def _write_of(self, part: StoredRows) -> RowsWrite:
        rows, batch, places = part
        write = MixedWrite(rows, rests_of(batch, self._cluster).take(places), self._user)
        if batch.lacks_time is not None:
            write.now = int(batch.rows.times[batch.lacks_time].max(initial=write.now))
        return write

    def _free_times(self, write: RowsWrite) -> Times:
        """Return the timestamps of the rows. Those of one device that have no time get the same, free one."""
        memory, times = self._latest.values, write.times.copy()
        # All other writers wait for the lock meanwhile, so only the rows whose time may be taken get a Python step.
        row_of, names, _ = write.values_in(
            ((write.rests_ns == NO_TIME) & memory.are_within_horizons(write)).nonzero()[0]
        )
        cells_by_device: dict[tuple[str, int], list[tuple[int, str]]] = {}
        for row, name in zip(row_of.tolist(), names, strict=True):
            cells_by_device.setdefault((write.devices[row], times.item(row)), []).append((row, name))
        for (device, now), cells in cells_by_device.items():
            rows, own_names = zip(*cells, strict=True)
            times[list(rows)] = memory.free_time(device, own_names, now, self._cluster, self._user)
        return times
