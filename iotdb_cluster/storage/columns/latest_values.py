"""Remembers what was last written to each series, so that a later request does not replace it by accident.

A series holds one value per timestamp, and the cluster's unit cuts off the finer digits of a given time. These digits
are the *rest* of the time. Two different values of a series *collide* if they have one timestamp but different rests:
the sender has kept them apart, and the cluster cannot. Nodes store no rests, so whoever cuts them off has to remember
them. That is the gateway for line protocol, `Session` for its rows, and a node's session for INSERT statements.

Almost no request collides, so the memory avoids work for each value:

- It keeps whole requests as `Write` objects, and points from each series to the `_Slot` that holds its latest one.
- Senders repeat their devices and measurements. Such a write only replaces the earlier one in its slot.
- Each device has a *horizon*, which none of its remembered timestamps exceeds. Newer rows need no look-up.
"""

from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from operator import attrgetter, length_hint
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import LEAST_TIME, Precision

NO_TIME = -1
"""The rest of a row that was sent without a time, and has got its timestamp from a clock."""

SeriesGroup = tuple[Iterable[str], Collection[str]]
"""Some measurements and some devices. Each of these devices has a value for each of these measurements."""

_BRIDGED_STEP_S = 10
"""If the clock is set back by more than this, rows without a time follow it, instead of the rows before them."""
_WRITE_BYTES, _TABLE_BYTES, _DEVICE_BYTES, _SERIES_BYTES = 600, 400, 200, 50
"""The estimated memory for a `Write` without its values, and for each measurement name, device and series."""


class Point(NamedTuple):
    """A value that was sent for a known series and timestamp."""

    rest_ns: int
    value: object

    def collides_with(self, other: "Point") -> bool:
        return self.rest_ns != other.rest_ns and are_different(self.value, other.value)


def are_different(one: object, other: object) -> bool:
    """Compare two values of a series. Unlike for `!=`, NaN equals NaN, and a string equals its bytes."""
    one, other = (each.encode(errors="surrogateescape") if isinstance(each, str) else each for each in (one, other))
    return one != other and (one == one or other == other)  # noqa: PLR0124 - only NaN differs from itself


class Write:
    """The values that one request writes. They must not change as long as this object lives."""

    __slots__ = ("horizon", "layout", "newest", "now", "number", "sender", "size_bytes")

    sender: str
    """The user. Values of different users are never compared, because a refusal would reveal something about them."""
    layout: int
    """A hash that is only equal for writes with the same sender and series."""
    newest: int
    now: int
    """The time of the clock at which the rows without a time arrived, if there are such rows."""
    size_bytes: int
    number: int
    horizon: int
    """The greatest horizon of the devices before this write. `LatestValues.begin` sets this and `number`."""

    def groups(self) -> Sequence[SeriesGroup]:
        """Return the series that get a value."""
        raise NotImplementedError

    def row_keys(self) -> Times:
        """Return a number for each row, which is equal for rows with the same device and timestamp."""
        raise NotImplementedError

    def point(self, device: str, name: str, time: int) -> Point | None:
        """Return the value that a series gets at a timestamp, or None if it gets none."""
        raise NotImplementedError

    def clock_times(self) -> Iterable[int]:
        """Return the timestamps of the rows without a time of their own, the newest first."""
        raise NotImplementedError


class RowWrite(Write):
    """A write of a single row."""

    __slots__ = ("device", "names", "rest_ns", "values")

    def __init__(
        self, device: str, time: int, rest_ns: int, names: Sequence[str], values: Sequence[object], sender: str = ""
    ) -> None:
        self.device, self.rest_ns, self.names, self.values = device, rest_ns, names, values
        self.sender, self.layout, self.newest = sender, hash((sender, device, *names)), time
        self.now, self.size_bytes = LEAST_TIME, _SERIES_BYTES * len(names) + sum(map(length_hint, values))

    def groups(self) -> Sequence[SeriesGroup]:
        return ((self.names, (self.device,)),)

    def row_keys(self) -> Times:
        return np.array([hash(self.device)]) + self.newest

    def point(self, device: str, name: str, time: int) -> Point | None:
        if time != self.newest or device != self.device or name not in self.names:
            return None
        return Point(self.rest_ns, self.values[self.names.index(name)])

    def clock_times(self) -> Iterable[int]:
        return (self.newest,) if self.rest_ns == NO_TIME else ()


class RowsWrite(Write):
    """A write of at least one row. Of several values for one timestamp, the one with the greatest rest counts."""

    __slots__ = ("_at", "_order", "_row", "_row_keys", "devices", "rests_ns", "rivals", "times")

    def __init__(
        self, devices: Sequence[str], times: Times, rests_ns: Times, form: Hashable, value_bytes: int, sender: str = ""
    ) -> None:
        """`form` must differ between writes whose rows have the same devices, but other measurements."""
        self.devices, self.times, self.rests_ns = devices, times, rests_ns
        self.sender, self.layout, self.newest = sender, hash((sender, tuple(devices), form)), int(times.max())
        self.now, self.size_bytes = LEAST_TIME, value_bytes + _SERIES_BYTES * len(times)
        self.rivals: Mapping[tuple[str, str, int], Point] = {}
        """The earlier values that stay because values of this write were refused, by device, measurement and timestamp.

        This write takes the place of the one that had them.
        """
        self._row_keys: Times | None = None
        self._order: Times | None = None
        self._row: tuple[int, Mapping[str, object]] = -1, {}
        """The row that was last looked up, and its values."""
        self._at: tuple[int | None, dict[str, list[int]]] = None, {}
        """The timestamp that was last looked up, and its rows by device, with the greatest rest first."""

    def values_of(self, row: int) -> Mapping[str, object]:
        """Return the values of the row at a position by measurement. This is only called for doubtful rows."""
        raise NotImplementedError

    def row_keys(self) -> Times:
        if self._row_keys is None:
            self._row_keys = np.fromiter(map(hash, self.devices), np.int64, len(self.devices)) + self.times
        return self._row_keys

    def point(self, device: str, name: str, time: int) -> Point | None:
        for row in self._rows_at(time).get(device, ()):
            if self._row[0] != row:
                self._row = row, self.values_of(row)
            if (value := self._row[1].get(name)) is not None:
                return Point(int(self.rests_ns[row]), value)
        return self.rivals.get((device, name, time))

    def clock_times(self) -> Iterable[int]:
        return sorted(set(self.times[self.rests_ns == NO_TIME].tolist()), reverse=True)

    def _rows_at(self, time: int) -> Mapping[str, Sequence[int]]:
        if self._at[0] != time:
            if self._order is None:
                self._order = np.lexsort((self.rests_ns, self.times))
            first, end = (self.times.searchsorted(time, side, self._order) for side in ("left", "right"))
            self._at = time, {}
            for row in reversed(self._order[first:end].tolist()):
                self._at[1].setdefault(self.devices[row], []).append(row)
        return self._at[1]


@dataclass(slots=True, eq=False)
class _Slot:
    """Holds the latest of some writes that have the same series, and between which no other write had their devices."""

    layout: int
    horizon: int
    is_late: bool
    """True if the writes are older than the horizon of their devices."""
    write: Write | None = None
    """None until the first write is stored."""


_Tables = dict[tuple[str, str], dict[str, _Slot]]
"""The slot of each series, by sender and measurement, and then by device."""


class _Pending(NamedTuple):
    """A write that has begun and not ended."""

    request: Hashable
    slot: _Slot


class LatestValues:
    """The memory of the latest value of each series. Only one thread at a time may use it.

    A series keeps its newest value, and the one that was written last if that has come late. When the memory exceeds
    `max_bytes`, the series that were not written for the longest time are forgotten.

    A `request` is any object that names one. Its pending writes are not compared with each other.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._size_bytes = 0
        """An upper bound, which may still count writes that others have superseded."""
        self._by_device: dict[str, _Slot] = {}
        self._by_layout: dict[int, _Slot] = {}
        """The slots that can take another write, because they are the last slot of all their devices."""
        self._newest: _Tables = {}
        self._late: _Tables = {}
        self._pending: dict[Write, _Pending] = {}
        self._numbers = count()

    # -- remembering ---------------------------------------------------------------------------------------------------

    def remember(self, write: Write) -> None:
        """Note values that the cluster has stored."""
        self.begin(write)
        self.end(write, is_stored=True)

    def begin(self, write: Write, request: Hashable = None) -> None:
        """Note values that are about to be sent, so that concurrent requests see them. `end` must follow."""
        slot = self._by_layout.get(write.layout)
        if slot is None or slot.is_late != (write.newest < slot.horizon):
            slot = self._new_slot(write)
        write.number, write.horizon = next(self._numbers), slot.horizon
        if not slot.is_late:
            slot.horizon = write.newest
        self._pending[write] = _Pending(request, slot)

    def end(self, write: Write, *, is_stored: bool) -> None:
        """Keep the values of a write that has begun if all of them are stored, and otherwise forget them."""
        slot = self._pending.pop(write).slot
        if is_stored and slot.write is None:
            self._point_to(slot, write)
        elif is_stored and slot.write and slot.write.number < write.number:
            self._size_bytes += write.size_bytes - slot.write.size_bytes
            slot.write = write
        if self._size_bytes > self._max_bytes:
            self._shrink()

    def _new_slot(self, write: Write) -> _Slot:
        slot, known = _Slot(write.layout, LEAST_TIME, is_late=False), len(self._by_device)
        for _, devices in write.groups():
            slot.horizon = max(slot.horizon, self._close_slots(devices))
            self._by_device.update(dict.fromkeys(devices, slot))
        slot.is_late = write.newest < slot.horizon
        self._by_layout[write.layout] = slot
        self._size_bytes += _DEVICE_BYTES * (len(self._by_device) - known)
        return slot

    def _close_slots(self, devices: Collection[str]) -> int:
        """Keep the last slots of some devices from taking more writes, and return their greatest horizon."""
        horizon = LEAST_TIME
        for slot in filter(None, set(map(self._by_device.get, devices))):
            horizon = max(horizon, slot.horizon)
            if self._by_layout.get(slot.layout) is slot:
                del self._by_layout[slot.layout]
        return horizon

    def _point_to(self, slot: _Slot, write: Write) -> None:
        """Put the first write into a slot, and let its series point to that slot."""
        is_overtaken = self._by_layout.get(slot.layout) is not slot
        tables, added = self._late if slot.is_late or is_overtaken else self._newest, 0
        for names, devices in write.groups():
            if is_overtaken:
                # The slot of a concurrent write may lose series here, so its next write must point to them again.
                self._close_slots(devices)
            entries = dict.fromkeys(devices, slot)
            for name in names:
                if (table := tables.get((write.sender, name))) is None:
                    table = tables[write.sender, name] = {}
                    self._size_bytes += _TABLE_BYTES
                added -= len(table)
                table.update(entries)
                added += len(table)
        slot.write = write
        self._size_bytes += _WRITE_BYTES + write.size_bytes + _SERIES_BYTES * added

    def _shrink(self) -> None:
        """Measure the memory again, and forget the oldest writes until at most half of it is used."""
        while True:
            tables = [*self._newest.values(), *self._late.values()]
            slots: set[_Slot] = set().union(self._by_device.values(), *map(dict.values, tables))
            writes = sorted([slot.write for slot in slots if slot.write], key=attrgetter("number"))
            self._size_bytes = sum([_WRITE_BYTES + write.size_bytes for write in writes])
            self._size_bytes += _TABLE_BYTES * len(tables) + _SERIES_BYTES * sum(map(len, tables))
            self._size_bytes += _DEVICE_BYTES * len(self._by_device)
            if self._size_bytes <= self._max_bytes // 2:
                return
            self._keep_only(set(writes[len(writes) // 2 + 1 :]))
            if not writes:
                return

    def _keep_only(self, writes: Collection[Write]) -> None:
        """Forget the stored values of all other writes. The slots of pending writes stay, to be filled anew."""
        pending = {each.slot for each in self._pending.values()}
        for slot in pending:
            slot.write = slot.write if slot.write in writes else None
        for tables in (self._newest, self._late):
            for key, table in list(tables.items()):
                tables[key] = {device: slot for device, slot in table.items() if slot.write in writes}
                if not tables[key]:
                    del tables[key]
        devices = set().union(*self._newest.values(), *self._late.values())
        self._by_device = {name: slot for name, slot in self._by_device.items() if name in devices or slot in pending}
        self._by_layout = {key: slot for key, slot in self._by_layout.items() if slot.write in writes}
        for slot in self._by_device.values():
            slot.write = slot.write if slot.write in writes else None

    # -- looking up ----------------------------------------------------------------------------------------------------

    def horizon(self, device: str) -> int:
        """Return a timestamp that no remembered value of a device exceeds."""
        slot = self._by_device.get(device)
        return LEAST_TIME if slot is None else slot.horizon

    def rival(
        self, device: str, name: str, time: int, point: Point, sender: str = "", request: Hashable = None
    ) -> Point | None:
        """Return the value of another request with which a new value collides, or None.

        A time without a rest has no rival, because that is how a sender corrects a stored value.
        """
        if point.rest_ns > 0:
            for write in self._writes_of(device, name, sender, request):
                if (earlier := write.point(device, name, time)) is not None:
                    return earlier if point.collides_with(earlier) else None
        return None

    def row_collision(self, row: RowWrite) -> tuple[str, Point] | None:
        """Return the measurement and the `rival` of a value of a row that has not begun, or None if none has one."""
        if row.rest_ns > 0 and row.newest <= self.horizon(row.device):
            for name, value in zip(row.names, row.values, strict=True):
                if rival := self.rival(row.device, name, row.newest, Point(row.rest_ns, value), row.sender):
                    return name, rival
        return None

    def collisions(self, write: RowsWrite) -> Iterator[tuple[int, str, Point]]:
        """Yield the row, the measurement and the `rival` of each value that has one. The write must have begun."""
        if int(write.times.min()) > write.horizon or write.rests_ns.max() <= 0:
            return iter(())
        request, own = self._pending[write]
        return self._collisions(write, request, None if own.write is None or own.is_late else own)

    def collisions_of_unsent(self, write: RowsWrite) -> Iterator[tuple[int, str, Point]]:
        """Yield the same as `collisions`, for a write that has not begun."""
        return self._collisions(write, None, None)

    def _collisions(self, write: RowsWrite, request: Hashable, own: _Slot | None) -> Iterator[tuple[int, str, Point]]:
        """`own` is the slot that has the newest values of all series of the write, if there is one."""
        oldest = int(write.times.min())
        slots: set[_Slot | None] = {own}
        if own is None:
            for names, devices in write.groups():
                for table in (each.get((write.sender, name)) for name in names for each in (self._newest, self._late)):
                    slots.update(map(table.get, devices) if table else ())
        earlier = [*self._pending, *[slot.write for slot in slots if slot and slot.write]]
        if not (keys := [each.row_keys() for each in earlier if each.newest >= oldest and each is not write]):
            return
        known = np.sort(np.concatenate(keys))
        is_known = known.take(known.searchsorted(write.row_keys()), mode="clip") == write.row_keys()
        rows = np.flatnonzero(is_known & (write.rests_ns > 0))
        # In the order of time, each earlier write has to find its rows for a timestamp only once.
        for row in rows[write.times[rows].argsort(kind="stable")].tolist():
            device, time, rest_ns = write.devices[row], int(write.times[row]), int(write.rests_ns[row])
            for name, value in write.values_of(row).items():
                if rival := self.rival(device, name, time, Point(rest_ns, value), write.sender, request):
                    yield row, name, rival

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
        if now > self.horizon(device):
            return now
        earlier = [(write, name) for name in names for write in self._writes_of(device, name, sender, request)]
        time = now
        for write, name in earlier:
            is_clock_set_back = write.now > now + _BRIDGED_STEP_S * precision.per_second
            for taken in () if is_clock_set_back else write.clock_times():
                if taken < time:
                    break
                if write.point(device, name, taken):
                    time = taken + 1
        while any(write.newest >= time and write.point(device, name, time) for write, name in earlier):
            time += 1
        return time

    def _writes_of(self, device: str, name: str, sender: str, request: Hashable) -> list[Write]:
        """List the writes of other requests that may have the latest value of a series, the last one first."""
        writes = [each for each, own in self._pending.items() if each.sender == sender and own.request != request]
        for tables in (self._newest, self._late):
            if (table := tables.get((sender, name))) and (slot := table.get(device)) and slot.write:
                writes.append(slot.write)
        return sorted(writes, key=attrgetter("number"), reverse=True)
