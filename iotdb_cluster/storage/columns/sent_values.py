"""Describes the values that a request writes, for the memory of each series' latest value.

`latest_values.py` defines the terms.
"""

from collections.abc import Iterable, Mapping, Sequence
from operator import length_hint
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.numbering import hashes_of
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import LEAST_TIME

NO_TIME = -1
"""The rest of a row that was sent without a time, and has got its timestamp from a clock."""

_ROW_WRITE_BYTES, _BATCH_BYTES, _VALUE_BYTES = 400, 2_500, 80
"""The estimated memory for each kind of `Write` without its content, and for a row or a value in it."""


class Point(NamedTuple):
    """A value that was sent for a known series and timestamp."""

    rest_ns: int
    value: object

    def collides_with(self, other: Point) -> bool:
        return self.rest_ns != other.rest_ns and are_different(self.value, other.value)


def are_different(one: object, other: object) -> bool:
    """Compare two values of a series. Unlike for `!=`, NaN equals NaN, and a string equals its bytes."""
    one, other = (each.encode(errors="surrogateescape") if isinstance(each, str) else each for each in (one, other))
    return one != other and (one == one or other == other)  # noqa: PLR0124 - only NaN differs from itself


class Write:
    """The values that one request writes. They must not change as long as this object lives."""

    __slots__ = ("newest", "now", "number", "sender", "size_bytes")

    sender: str
    """The user. Values of different users are never compared, because a refusal would reveal something about them."""
    newest: int
    now: int
    """The time of the clock at which the rows without a time arrived, if there are such rows."""
    size_bytes: int
    number: int
    """The position among all writes. `LatestValues.begin` sets it."""

    def row_keys(self) -> Times:
        """Return a number for each row, which is equal for rows with the same device and timestamp."""
        raise NotImplementedError

    def cells(self, rows: Positions) -> tuple[Positions, Positions]:
        """Return the row and the hash of the measurement for each value in some rows, which ascend."""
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
        self.sender, self.newest, self.now = sender, time, LEAST_TIME
        self.size_bytes = _ROW_WRITE_BYTES + _VALUE_BYTES * len(names) + sum(map(length_hint, values))

    def row_keys(self) -> Times:
        return _row_key(self.device, self.newest)

    def cells(self, rows: Positions) -> tuple[Positions, Positions]:
        return rows.repeat(len(self.names)), np.tile(hashes_of(self.names), len(rows))

    def point(self, device: str, name: str, time: int) -> Point | None:
        if time != self.newest or device != self.device or name not in self.names:
            return None
        return Point(self.rest_ns, self.values[self.names.index(name)])

    def clock_times(self) -> Iterable[int]:
        return (self.newest,) if self.rest_ns == NO_TIME else ()


class RowsWrite(Write):
    """A batch of at least one row. Of several values for one timestamp, the one with the greatest rest counts."""

    __slots__ = ("_clock_times", "_order", "_points", "_row_keys", "devices", "oldest", "rests_ns", "rivals", "times")

    def __init__(
        self, devices: Sequence[str], times: Times, rests_ns: Times, value_bytes: int, sender: str = ""
    ) -> None:
        self.devices, self.times, self.rests_ns = devices, times, rests_ns
        self.sender, self.oldest, self.newest = sender, times.item(times.argmin()), times.item(times.argmax())
        self.now, self.size_bytes = LEAST_TIME, _BATCH_BYTES + value_bytes + _VALUE_BYTES * len(times)
        self.rivals: Mapping[tuple[str, str, int], Point] = {}
        """The earlier values that stay because values of this write were refused, by device, measurement and timestamp.

        This write may supersede the one that had them.
        """
        self._row_keys: Times | None = None
        self._order: Positions | None = None
        """The order that sorts the rows by their keys, and then by their rests."""
        self._clock_times: Sequence[int] | None = None
        self._points: tuple[tuple[str, int] | None, Mapping[str, Point]] = None, {}
        """The device and timestamp that were last looked up, and their values by measurement."""

    def values_of(self, row: int) -> Mapping[str, object]:
        """Return the values of the row at a position by measurement. This is only called for doubtful rows."""
        raise NotImplementedError

    def name_keys(self) -> Positions:
        """Return a hash for each row, which is only equal for rows with the same measurements."""
        raise NotImplementedError

    def row_keys(self) -> Times:
        if self._row_keys is None:
            self._row_keys = hashes_of(self.devices) + self.times
        return self._row_keys

    def point(self, device: str, name: str, time: int) -> Point | None:
        if (device, time) != self._points[0]:
            self._points = (device, time), self._points_at(device, time)
        return self._points[1].get(name) or self.rivals.get((device, name, time))

    def clock_times(self) -> Iterable[int]:
        if self._clock_times is None:
            self._clock_times = sorted(set(self.times[self.rests_ns == NO_TIME].tolist()), reverse=True)
        return self._clock_times

    def _points_at(self, device: str, time: int) -> Mapping[str, Point]:
        """Find the values of a device at a timestamp by binary search, because a request may ask for every device."""
        keys, key = self.row_keys(), _row_key(device, time)
        if self._order is None:
            self._order = np.lexsort((self.rests_ns, keys))
        first, end = (keys.searchsorted(key, side, self._order).item() for side in ("left", "right"))
        return {
            name: Point(self.rests_ns.item(row), value)
            for row in self._order[first:end].tolist()
            if self.devices[row] == device
            for name, value in self.values_of(row).items()
            if value is not None
        }


def _row_key(device: str, time: int) -> Times:
    """Return the `Write.row_keys` of one row."""
    return np.array([hash(device)]) + time
