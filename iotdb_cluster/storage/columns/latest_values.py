"""Remembers what was last written to each series, so that a later request does not replace it by accident.

A series holds one value per timestamp, and the cluster's unit cuts off the finer digits of a given time. These digits
are the *rest* of the time. Two different values of a series *collide* if they have one timestamp but different rests:
the sender has kept them apart, and the cluster cannot. Nodes store no rests, so whoever cuts them off has to remember
them. That is the gateway for line protocol, `Session` for its rows, and a node's session for INSERT statements.

Almost no request collides, so the memory avoids work for each value:

- It keeps whole requests as `Write` objects. A single row is entered under each of its series.
- A request of several rows, a *batch*, is only listed. From time to time, array operations on all new batches together
  find those that later ones have superseded for every series. So the order of lines and fields costs nothing.
- Each device has a *horizon*, which none of its remembered timestamps exceeds. Newer rows need no look-up. A batch only
  raises the horizons once somebody asks for one, which nobody does as long as timestamps ascend or have no rests.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import count, repeat
from operator import attrgetter

import numpy as np

from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.latest_index import DEVICE_FACTOR, LatestBatches, LatestRows
from iotdb_cluster.storage.columns.numbering import Coded, numbered
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.sent_values import Point, RowsWrite, RowWrite, Write
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import LEAST_TIME, Precision

_BRIDGED_STEP_S = 10
"""If the clock is set back by more than this, rows without a time follow it, instead of the rows before them."""
_DEVICE_BYTES = 150
"""The estimated memory for the horizon of a device."""
_NUMBER_OF, _NEWEST_OF = attrgetter("number"), attrgetter("newest")


class LatestValues:
    """The memory of the latest value of each series. Only one thread at a time may use it.

    A series keeps its newest value, and the one that was written last if that has come late. Other values of a batch
    may stay for a while, too. When the memory exceeds `max_bytes`, the series that were not written for the longest
    time are forgotten.

    A `request` is any object that names one. Its pending writes are not compared with each other.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._rows = LatestRows()
        self._batches = LatestBatches()
        self._pending: dict[Write, Hashable] = {}
        """The writes that have begun and not ended, with their requests."""
        self._horizons: dict[str, int] = {}
        self._unmarked: dict[RowsWrite, int] = {}
        """The batches that have not raised the horizons yet, each with the value of `newest` before it."""
        self.newest = LEAST_TIME
        """A timestamp that no remembered value exceeds."""
        self._numbers = count()

    # -- remembering ---------------------------------------------------------------------------------------------------

    def remember(self, write: Write) -> None:
        """Note values that the cluster has stored."""
        self.begin(write)
        self.end(write, is_stored=True)

    def begin(self, write: Write, request: Hashable = None) -> None:
        """Note values that are about to be sent, so that concurrent requests see them. `end` must follow."""
        write.number = next(self._numbers)
        self._pending[write] = request
        self._announce(write)

    def end(self, write: Write, *, is_stored: bool) -> None:
        """Keep the values of a write that has begun if all of them are stored, and otherwise forget them."""
        del self._pending[write]
        batches = self._batches
        if isinstance(write, RowWrite):
            if is_stored:
                self._rows.add(write, self._horizons[write.device])
        elif isinstance(write, RowsWrite) and is_stored:
            batches.add(write)
            # Each examination also visits the whole index, so a larger index waits for more batches.
            if batches.new_bytes > min(self._max_bytes // 4, self._max_bytes // 16 + 16 * batches.index.size_bytes):
                batches.drop_superseded()
                needed = {*batches.all, *self._pending}
                self._unmarked = {each: newest for each, newest in self._unmarked.items() if each in needed}
        elif isinstance(write, RowsWrite):
            self._unmarked.pop(write, None)
        if self._size_bytes > self._max_bytes:
            self._shrink()

    @property
    def _size_bytes(self) -> int:
        return self._rows.size_bytes + self._batches.size_bytes + _DEVICE_BYTES * len(self._horizons)

    def _announce(self, write: Write) -> None:
        """Make sure that the horizons will cover a write."""
        if isinstance(write, RowsWrite):
            self._unmarked[write] = self.newest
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
        before = self._horizons_of(devices.values)
        after = before.copy()
        np.maximum.at(after, devices.codes, write.times)
        self._horizons.update(zip(devices.values, after.tolist(), strict=True))
        return before[devices.codes]

    def _shrink(self) -> None:
        """Measure the memory again, and forget the oldest writes until at most half of it is used."""
        least_number, horizon_count = 0, len(self._horizons)
        while True:
            self._batches.drop_superseded(least_number)
            writes = [*self._rows.measured(), *self._batches.all]
            self._horizons, self._unmarked, self.newest = {}, {}, LEAST_TIME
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

    def rival(
        self, device: str, name: str, time: int, point: Point, sender: str = "", request: Hashable = None
    ) -> Point | None:
        """Return the value of another request with which a new value collides, or None.

        A time without a rest has no rival, because that is how a sender corrects a stored value.
        """
        if point.rest_ns <= 0:
            return None
        return self._rival_among(self._others(time, time, sender, request), device, name, time, point, sender)

    def row_collision(self, row: RowWrite) -> tuple[str, Point] | None:
        """Return the measurement and the `rival` of a value of a row that has not begun, or None if none has one."""
        if row.rest_ns > 0 and row.newest <= self.horizon(row.device):
            others = self._others(row.newest, row.newest, row.sender, None)
            for name, value in zip(row.names, row.values, strict=True):
                point = Point(row.rest_ns, value)
                if rival := self._rival_among(others, row.device, name, row.newest, point, row.sender):
                    return name, rival
        return None

    def collisions(self, write: RowsWrite) -> Iterator[tuple[int, str, Point]]:
        """Yield the row, the measurement and the `rival` of each value that has one. The write must have just begun."""
        if write.oldest > self._unmarked[write] or write.rests_ns.max() <= 0:
            return iter(())
        del self._unmarked[write]
        self._mark_all()
        rows = ((write.times <= self._mark(write)) & (write.rests_ns > 0)).nonzero()[0]
        rows, shared = self._rows_met_before(write, rows, self._pending[write])
        # The tags of a PLC share their device and often their timestamps, so the measurements decide.
        if len(rows) and not any(isinstance(other, RowsWrite) and other.rivals for other in shared):
            known = np.concatenate([_point_keys(other, own)[1] for other, own in shared.items()])
            row_of, keys = _point_keys(write, rows)
            rows = np.unique(row_of[_are_among(keys, np.sort(known))])
        return self._collisions_in(write, rows, shared)

    def collisions_of_unsent(self, write: RowsWrite) -> Iterator[tuple[int, str, Point]]:
        """Yield the same as `collisions`, for a write that has not begun."""
        return self._collisions_in(write, *self._rows_met_before(write, (write.rests_ns > 0).nonzero()[0], None))

    def _rows_met_before(
        self, write: RowsWrite, rows: Positions, request: Hashable
    ) -> tuple[Positions, dict[Write, Positions]]:
        """Find those of some rows whose device and timestamp another request has, too.

        Also return the writes of these requests, each with its own such rows.
        """
        if not len(rows):
            return rows, {}
        times, keys = write.times[rows], write.row_keys()[rows]
        others = self._others(int(times.min()), int(times.max()), write.sender, request)
        if singles := self._rows.of_devices(write.sender, Coded.of(write.devices).take(rows).values):
            wanted = set(times.tolist())
            others += [each for each in singles if each.newest in wanted]
        if not (others := [other for other in others if other is not write]):
            return rows[:0], {}
        all_keys = [other.row_keys() for other in others]
        known, ends = np.concatenate(all_keys), np.cumsum(list(map(len, all_keys)))
        is_shared = _are_among(known, np.sort(keys))
        if not is_shared.any():
            return rows[:0], {}
        places = np.unique(ends.searchsorted(is_shared.nonzero()[0], "right")).tolist()
        shared = {others[at]: is_shared[ends[at] - len(all_keys[at]) : ends[at]].nonzero()[0] for at in places}
        return rows[_are_among(keys, np.sort(known[is_shared]))], shared

    def _collisions_in(
        self, write: RowsWrite, rows: Positions, others: Iterable[Write]
    ) -> Iterator[tuple[int, str, Point]]:
        if not len(rows):
            return
        # Stored single rows are found by their series.
        listed = [other for other in others if isinstance(other, RowsWrite) or other in self._pending]
        # In this order, each earlier write has to find its values for a device and timestamp only once.
        for row in rows[np.lexsort((write.row_keys()[rows], write.times[rows]))].tolist():
            device, time, rest_ns = write.devices[row], int(write.times[row]), int(write.rests_ns[row])
            for name, value in write.values_of(row).items():
                if rival := self._rival_among(listed, device, name, time, Point(rest_ns, value), write.sender):
                    yield row, name, rival

    def _rival_among(
        self, others: Sequence[Write], device: str, name: str, time: int, point: Point, sender: str
    ) -> Point | None:
        """Compare a new value with the one that was last written at its place, by `others` or by a single row."""
        for write in sorted([*others, *self._rows.of_series(sender, device, name)], key=_NUMBER_OF, reverse=True):
            if (earlier := write.point(device, name, time)) is not None:
                return earlier if point.collides_with(earlier) else None
        return None

    def free_time(
        self,
        device: str,
        names: Iterable[str],
        now: int,
        precision: Precision,
        sender: str = "",
        request: Hashable = None,
    ) -> int:
        """Return the timestamp for a row without a time: the first from `now` on at which it replaces no value.

        It lies after those that earlier rows of these series have got in this way, so that such rows keep their order.
        """
        if now > self.newest or now > (horizon := self.horizon(device)):
            return now
        names = list(dict.fromkeys(names))
        singles = {write for name in names for write in self._rows.of_series(sender, device, name)}
        earlier = sorted([*self._others(now, horizon, sender, request), *singles], key=_NEWEST_OF, reverse=True)

        def is_taken(write: Write, time: int) -> bool:
            return write.newest >= time and any(write.point(device, name, time) for name in names)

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

    def _others(self, first: int, last: int, sender: str, request: Hashable) -> list[Write]:
        """List the pending writes of other requests, and the stored batches, that may have a row between two times."""
        pending = [write for write, own in self._pending.items() if own != request and write.newest >= first]
        stored = [write for write in self._batches.since(first) if write.oldest <= last]
        return [write for write in (*pending, *stored) if write.sender == sender]


def _point_keys(write: Write, rows: Positions) -> tuple[Positions, Positions]:
    """Return the row of each value in some rows, and a hash of its series and timestamp."""
    row_of, names = write.cells(rows)
    return row_of, write.row_keys()[row_of] * DEVICE_FACTOR + names


def _are_among(keys: Positions, ordered: Positions) -> Mask:
    are_known: Mask = ordered.take(ordered.searchsorted(keys), mode="clip") == keys
    return are_known
