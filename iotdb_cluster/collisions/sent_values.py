"""Describes the values that a request writes, in one form for all ways in."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from operator import length_hint
from typing import NamedTuple

import numpy as np

from iotdb_cluster.collisions.finding import NO_ROWS, Keys, repeated_keys, value_key
from iotdb_cluster.columns.numbering import Coded, hashes_of
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import LEAST_TIME

NO_TIME = -1
"""The rest of a row that was sent without a time, and has got its timestamp from a clock."""
DEVICE_FACTOR = 0x1E37_79B9_7F4A_7C15
"""An odd factor for the hash of a device, so that a device and a measurement cannot swap their parts in a key."""

_ROW_WRITE_BYTES, _BATCH_BYTES, _VALUE_BYTES = 400, 2_500, 80
"""The estimated memory for each kind of `Write` without its content, and for a row or a value in it."""


class SentValues(NamedTuple):
    """Some values of a write. Those of one series are in the order of their rows."""

    rows: Positions
    names: Coded[str]
    """The measurement of each value, in stored form."""
    keys: Keys
    """The `finding.value_keys` of the values."""

    @staticmethod
    def of_rows(rows: Positions, values: Sequence[Mapping[str, object]]) -> SentValues:
        """Describe rows that have a mapping each, from measurements to Python values."""
        keys = np.array([value_key(value) for own in values for value in own.values()], np.int64)
        row_of = rows.repeat(np.fromiter(map(len, values), np.intp))
        return SentValues(row_of, Coded.of([name for own in values for name in own]), keys)

    @staticmethod
    def of_columns(columns: Iterable[tuple[str, Positions, Keys]]) -> SentValues:
        """Describe measurements, each of which comes with the rows that have a value, and the keys of these values."""
        names, rows, keys = zip(("", NO_ROWS, NO_ROWS), *columns, strict=True)
        codes = np.arange(len(names)).repeat(list(map(len, rows)))
        return SentValues(np.concatenate(rows), Coded(names, codes), np.concatenate(keys))


def series_keys(devices: Sequence[str], rows: Positions, names: Keys, sender: str) -> Keys:
    """Return a hash for the series of each value, given its row and the hash of its measurement."""
    return (hashes_of(devices)[rows] + hash(sender)) * DEVICE_FACTOR + names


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

    @property
    def has_rests(self) -> bool:
        """True if the cluster's unit has cut digits off some time."""
        raise NotImplementedError

    def has_any(self, device: str, names: Collection[str], time: int) -> bool:
        """Tell whether any of these measurements of a device gets a value at a timestamp."""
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

    @property
    def has_rests(self) -> bool:
        return self.rest_ns > 0

    def has_any(self, device: str, names: Collection[str], time: int) -> bool:
        return time == self.newest and device == self.device and not set(names).isdisjoint(self.names)

    def clock_times(self) -> Iterable[int]:
        return (self.newest,) if self.rest_ns == NO_TIME else ()


class RowsWrite(Write):
    """A batch of at least one row. Of several values for a series and timestamp, the last one counts."""

    __slots__ = ("_clock_times", "_has_rests", "_order", "_row_keys", "devices", "oldest", "rests_ns", "times")

    def __init__(
        self, devices: Sequence[str], times: Times, rests_ns: Times, value_bytes: int, sender: str = ""
    ) -> None:
        self.devices, self.times, self.rests_ns = devices, times, rests_ns
        self.sender, self.oldest, self.newest = sender, times.item(times.argmin()), times.item(times.argmax())
        self.now, self.size_bytes = LEAST_TIME, _BATCH_BYTES + value_bytes + _VALUE_BYTES * len(times)
        self._has_rests: bool | None = None
        self._row_keys: Keys | None = None
        self._order: Positions | None = None
        """The order that sorts the rows by their keys."""
        self._clock_times: Sequence[int] | None = None

    def values_in(self, rows: Positions) -> SentValues:
        """Return the values of the rows at some ascending positions. This is only called for doubtful rows."""
        raise NotImplementedError

    def cells(self, rows: Positions) -> tuple[Positions, Keys]:
        """Return the row and the hash of the measurement for each value in some rows, which ascend."""
        values = self.values_in(rows)
        return values.rows, hashes_of(values.names)

    def name_keys(self) -> Keys:
        """Return a hash for each row, which is only equal for rows with the same measurements.

        Only a write that is remembered needs this.
        """
        raise NotImplementedError

    def row_keys(self) -> Keys:
        """Return the hash of each row's device plus its timestamp. So the rows of a time range have a range of keys."""
        if self._row_keys is None:
            self._row_keys = hashes_of(self.devices) + self.times
        return self._row_keys

    def doubtful_rows(self) -> Positions:
        """Return ascending positions that include each row which shares a series and a timestamp with another."""
        devices = Coded.of(self.devices).values
        if len(devices) == len(self.times) == len(set(devices)) or not len(repeated_keys(keys := self.row_keys())):
            return NO_ROWS
        # Telegraf sends several lines for one device and timestamp, each with other fields.
        row_of, names = self.cells(np.arange(len(keys)))
        point_keys = keys[row_of] ^ names
        repeated = repeated_keys(point_keys)
        return np.unique(row_of[np.isin(point_keys, repeated)]) if len(repeated) else NO_ROWS

    @property
    def has_rests(self) -> bool:
        if self._has_rests is None:
            self._has_rests = self.rests_ns.item(self.rests_ns.argmax()) > 0
        return self._has_rests

    def has_any(self, device: str, names: Collection[str], time: int) -> bool:
        # A request may ask for every device, so the rows are found by binary search.
        keys, key = self.row_keys(), np.array([hash(device)]) + time
        if self._order is None:
            self._order = keys.argsort(kind="stable")
        first, end = (keys.searchsorted(key, side, self._order).item() for side in ("left", "right"))
        return first < end and not set(map(hash, names)).isdisjoint(self.cells(self._order[first:end])[1].tolist())

    def clock_times(self) -> Iterable[int]:
        if self._clock_times is None:
            self._clock_times = sorted(set(self.times[self.rests_ns == NO_TIME].tolist()), reverse=True)
        return self._clock_times


class ListedWrite(RowsWrite):
    """Single rows of one sender, seen as a batch."""

    __slots__ = ("_rows",)

    def __init__(self, rows: Sequence[RowWrite]) -> None:
        times, rests_ns = np.array([(row.newest, row.rest_ns) for row in rows], np.int64).T
        super().__init__([row.device for row in rows], times, rests_ns, 0, rows[0].sender)
        self._rows = rows

    def values_in(self, rows: Positions) -> SentValues:
        chosen = map(self._rows.__getitem__, rows.tolist())
        return SentValues.of_rows(rows, [dict(zip(row.names, row.values, strict=True)) for row in chosen])
