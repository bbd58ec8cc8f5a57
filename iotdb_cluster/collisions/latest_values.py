"""Remembers what was last written to each series, so that a later request does not replace it by accident.

The gateway has such a memory for line protocol, a subscriber for MQTT messages, `Session` for its rows, and a node's
session for INSERT statements.

Almost no request collides, so the memory avoids work for each value:

- It keeps whole requests as `Write` objects. A single row is entered under each of its series.
- A request of several rows, a *batch*, is only listed. From time to time, array operations on all new batches together
  find those that later ones have superseded for every series. So the order of lines and fields costs nothing.
- Each device has a *horizon*, which none of its remembered timestamps exceeds. Newer rows need no look-up. A batch only
  raises the horizons once somebody asks for one, which nobody does as long as timestamps ascend or have no rests.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import count, repeat
from operator import attrgetter
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.collisions.finding import NO_ROWS, Keys, are_within
from iotdb_cluster.collisions.latest_index import LatestBatches, LatestRows
from iotdb_cluster.collisions.sent_values import ListedWrite, RowsWrite, RowWrite, Write, series_keys
from iotdb_cluster.collisions.timelines import Timelines
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.numbering import Coded, hashes_of, numbered
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import LEAST_TIME, Precision

_EARLIER_POINT = np.dtype(
    [(name, "i8") for name in ("series", "time", "rest_ns", "value", "number")] + [("is_pending", "?")]
)
type EarlierPoints = NDArray[Any]
"""Records of remembered points, with their `series_keys`, their `value_keys`, and the number of their write."""

_BRIDGED_STEP_S = 10
"""If the clock is set back by more than this, rows without a time follow it, instead of the rows before them."""
_DEVICE_BYTES = 150
"""The estimated memory for the horizon of a device."""
_NUMBER_OF, _NEWEST_OF = attrgetter("number"), attrgetter("newest")


class LatestValues:
    """The memory of the latest value of each series. Only one thread at a time may use it.

    A series keeps its newest value, and the one that was written last if that has come late. Other values of a batch
    may stay for a while, too. When the memory exceeds `max_bytes`, the series that were not written for the longest
    time are forgotten. The `timelines` take up to half as much again.

    The last `recent_rows` single rows stay in any case, because concurrent requests may overtake each other.
    """

    def __init__(self, max_bytes: int, recent_rows: int = 0) -> None:
        self._max_bytes = max_bytes
        self._rows = LatestRows()
        self._batches = LatestBatches()
        self._pending: set[Write] = set()
        """The writes that have begun and not ended."""
        self._recent: deque[RowWrite] = deque(maxlen=recent_rows)
        self._horizons: dict[str, int] = {}
        self._unmarked: set[RowsWrite] = set()
        """The batches that have not raised the horizons yet."""
        self._just_marked: RowsWrite | None = None
        """A batch that has raised the horizons before it began."""
        self.newest = LEAST_TIME
        """A timestamp that no remembered value exceeds."""
        self._numbers = count()
        self.timelines = Timelines(max_bytes // 2)
        self.deleted_before = 0
        """The values of writes with a lower number may have been deleted since."""

    # -- remembering ---------------------------------------------------------------------------------------------------

    def remember(self, write: Write) -> None:
        """Note values that the cluster has stored."""
        self.begin(write)
        self.end(write, is_stored=True)

    def begin(self, write: Write) -> None:
        """Note values that are about to be sent, so that concurrent requests see them. `end` must follow."""
        write.number = next(self._numbers)
        self._pending.add(write)
        self._announce(write)

    def end(self, write: Write, *, is_stored: bool) -> None:
        """Keep the values of a write that has begun if all of them are stored, and otherwise forget them."""
        self._pending.remove(write)
        batches = self._batches
        if isinstance(write, RowWrite):
            if is_stored:
                self._rows.add(write, self._horizons[write.device])
                self._recent.append(write)
        elif isinstance(write, RowsWrite) and is_stored:
            batches.add(write)
            # Each examination also visits the whole index, so a larger index waits for more batches.
            if batches.new_bytes > min(self._max_bytes // 4, self._max_bytes // 16 + 16 * batches.index.size_bytes):
                batches.drop_superseded()
                self._unmarked &= {*batches.all, *self._pending}
        elif isinstance(write, RowsWrite):
            self._unmarked.discard(write)
        if self._size_bytes > self._max_bytes:
            self._shrink()

    def note_deletion(self) -> None:
        """Note that points may have been deleted. From now on, an older value only collides if it is still stored."""
        self.deleted_before = next(self._numbers)
        self.timelines = Timelines(self._max_bytes // 2)

    @property
    def _size_bytes(self) -> int:
        return self._rows.size_bytes + self._batches.size_bytes + _DEVICE_BYTES * len(self._horizons)

    def _announce(self, write: Write) -> None:
        """Make sure that the horizons will cover a write."""
        if isinstance(write, RowsWrite):
            if write is not self._just_marked:
                self._unmarked.add(write)
            self._just_marked = None
        elif isinstance(write, RowWrite) and write.newest >= self._horizons.get(write.device, LEAST_TIME):
            self._horizons[write.device] = write.newest
        self.newest = max(self.newest, write.newest)

    def _mark_all(self) -> None:
        for write in self._unmarked:
            self._mark(write)
        self._unmarked.clear()

    def _mark(self, write: RowsWrite) -> Times:
        """Raise the horizons of a batch's devices, and return the horizon that each row has had before."""
        devices = Coded.of(write.devices)
        if len(set(devices.values)) < len(devices.values):
            distinct, numbers = numbered(devices.values)
            devices = Coded(distinct, numbers[devices.codes])
        horizons = self._horizons_of(devices.values)
        before: Times = horizons[devices.codes]
        np.maximum.at(horizons, devices.codes, write.times)
        self._horizons.update(zip(devices.values, horizons.tolist(), strict=True))
        return before

    def _shrink(self) -> None:
        """Measure the memory again, and forget the oldest writes until at most half of it is used."""
        least_number, horizon_count = 0, len(self._horizons)
        self._just_marked = None
        while True:
            self._batches.drop_superseded(least_number)
            writes = [*self._rows.measured(), *self._batches.all]
            self._horizons, self._unmarked, self.newest = {}, set(), LEAST_TIME
            for write in (*writes, *self._pending):
                self._announce(write)
            # The horizons of batches return when somebody asks for one. Counting them now would visit every device.
            returning = min(horizon_count, sum([len(batch.times) for batch in self._batches.all]))
            if self._size_bytes + _DEVICE_BYTES * returning <= self._max_bytes // 2 or not writes:
                return
            least_number = sorted(map(_NUMBER_OF, writes))[len(writes) // 2] + 1
            self._rows.forget_before(least_number)

    # -- looking up ----------------------------------------------------------------------------------------------------

    def horizon(self, device: str) -> int:
        """Return a timestamp that no remembered value of a device exceeds."""
        if self._unmarked:
            self._mark_all()
        return self._horizons.get(device, LEAST_TIME)

    def are_within_horizons(self, write: RowsWrite) -> Mask:
        """Return a mask of the rows whose timestamp is not after the `horizon` of their device."""
        self._mark_all()
        devices = Coded.of(write.devices)
        are_within: Mask = write.times <= self._horizons_of(devices.values)[devices.codes]
        return are_within

    def _horizons_of(self, devices: Sequence[str]) -> Times:
        return np.fromiter(map(self._horizons.get, devices, repeat(LEAST_TIME)), np.int64, len(devices))

    @property
    def has_pending_rests(self) -> bool:
        return any(write.has_rests for write in self._pending)

    def may_collide(self, row: RowWrite, *, replaces: bool = True) -> bool:
        """Return False if `resolve` would find a single row clean. This spares most such rows the cost of arrays."""
        device, time, sender = row.device, row.newest, row.sender
        if time <= self.timelines.newest and self.timelines.has_span_at(device, time, sender):
            return True
        if time > self.newest or (replaces and not row.rest_ns and not (self._pending and self.has_pending_rests)):
            return False
        if time > self.horizon(device):
            return False
        return any(write.has_any(device, row.names, time) for write in self._writes_of(device, row.names, time, sender))

    def rows_met_before(self, write: RowsWrite, *, will_begin: bool) -> Positions:
        """Return the rows of a write that has not begun whose device and timestamp a remembered write has, too.

        If the write `will_begin`, it raises the horizons at once, which saves a second visit of each device.
        """
        if will_begin:
            self._mark_all()
            self._just_marked = write
        rows = (write.times <= self._mark(write) if will_begin else self.are_within_horizons(write)).nonzero()[0]
        if not len(rows) or not (others := self._batches_near(write, rows, 0)):
            return NO_ROWS
        known = np.sort(np.concatenate([other.row_keys() for other, _, _ in others]))
        keys = write.row_keys()[rows]
        met: Positions = rows[known.take(known.searchsorted(keys), mode="clip") == keys]
        return met

    def points_near(self, write: RowsWrite, rows: Positions, reach: int, places: Keys | None = None) -> EarlierPoints:
        """Return the remembered points of some rows' devices within `reach` of these rows, the last written last.

        If `places` has sums of a series' key and a timestamp, the rows without a point at one of them may be left out.
        """
        keys, parts = write.row_keys()[rows], [np.zeros(0, _EARLIER_POINT)]
        for other, numbers, is_pending in self._batches_near(write, rows, reach):
            near = are_within(other.row_keys(), keys - reach, keys + reach).nonzero()[0]
            if places is not None and len(near):
                # The tags of a PLC share their device and often their timestamps, so the measurements decide.
                row_of, names = other.cells(near)
                own_places = series_keys(other.devices, row_of, names, write.sender) + other.times[row_of]
                near = np.unique(row_of[np.isin(own_places, places)])
            if len(near):
                row_of, measurements, values = other.values_in(near)
                points = np.empty(len(row_of), _EARLIER_POINT)
                points["series"] = series_keys(other.devices, row_of, hashes_of(measurements), write.sender)
                points["time"], points["rest_ns"] = other.times[row_of], other.rests_ns[row_of]
                points["value"], points["is_pending"] = values, is_pending
                points["number"] = np.broadcast_to(numbers, len(other.times))[row_of]
                parts.append(points)
        points = np.concatenate(parts)
        return points[points["number"].argsort(kind="stable")]

    def _batches_near(self, write: RowsWrite, rows: Positions, reach: int) -> list[tuple[RowsWrite, int | Keys, bool]]:
        """List the writes that may have rows close to some rows, each with its numbers, and whether it is pending.

        Single rows are combined into batches.
        """
        times = write.times[rows]
        first, last = int(times.min()) - reach, int(times.max()) + reach
        others = self._others(first, last, write.sender)
        singles = self._rows.of_devices(write.sender, Coded.of(write.devices).take(rows).values)
        singles.update([each for each in others if isinstance(each, RowWrite)])
        batches: list[tuple[RowsWrite, int | Keys, bool]]
        batches = [(each, each.number, each in self._pending) for each in others if isinstance(each, RowsWrite)]
        for is_pending in (False, True) if singles else ():
            if own := [row for row in singles if first <= row.newest <= last and (row in self._pending) is is_pending]:
                batches.append((ListedWrite(own), np.array(list(map(_NUMBER_OF, own))), is_pending))
        return batches

    def free_time(self, device: str, names: Iterable[str], now: int, precision: Precision, sender: str = "") -> int:
        """Return the timestamp for a row without a time: the first from `now` on at which it replaces no value.

        It lies after those that earlier rows of these series have got in this way, so that such rows keep their order.
        """
        if now > self.newest or now > self.horizon(device):
            return now
        names = list(dict.fromkeys(names))
        earlier = sorted(self._writes_of(device, names, now, sender), key=_NEWEST_OF, reverse=True)

        def is_taken(write: Write, time: int) -> bool:
            return write.newest >= time and write.has_any(device, names, time)

        time = now
        for write in earlier:
            if write.newest < time:
                break
            is_clock_set_back = write.now > now + _BRIDGED_STEP_S * precision.per_second
            for taken in () if is_clock_set_back else write.clock_times():
                if taken >= time and is_taken(write, taken):
                    time = taken + 1
        while any(is_taken(write, time) for write in earlier):
            time += 1
        return time

    def _writes_of(self, device: str, names: Iterable[str], first: int, sender: str) -> set[Write]:
        """Return the writes that may have a value of some series at or after a timestamp."""
        singles = [write for name in names for write in self._rows.of_series(sender, device, name)]
        return {*singles, *self._others(first, self.horizon(device), sender)}

    def _others(self, first: int, last: int, sender: str) -> list[Write]:
        """List the pending and the recent writes, and the stored batches, that may have a row between two times."""
        latest = [write for write in (*self._pending, *self._recent) if write.newest >= first]
        stored = [write for write in self._batches.since(first) if write.oldest <= last]
        return [write for write in (*latest, *stored) if write.sender == sender]
