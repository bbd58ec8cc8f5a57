"""Converts local times to UTC. When the clocks are set back, local times of an hour come twice."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, tzinfo

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.types.precision import Precision

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)
_MINUTE_S, _DAY_S = 60, 86_400
_FIRST_DAY, _LAST_DAY = ((datetime(year, 1, 2, tzinfo=UTC) - _EPOCH).days for year in (1, 9999))
"""Days since 1970 between which a zone has offsets."""


def utc_times(
    local: NDArray[np.int64], zone: tzinfo, precision: Precision = Precision.MS, *, fold: int = 0
) -> NDArray[np.int64]:
    """Local times as times since 1970 UTC, by the rule of `sql.times.timestamp_of`.

    When the clocks are set back, some local times come twice; `fold` 1 selects the second one. The offset is looked up
    once a day, and once a minute on days when the clocks change.
    """
    days, place = np.unique(local // precision.per_day, return_inverse=True)
    begins, ends = (_offsets_s((days + later) * _DAY_S, zone, fold) for later in (0, 1))
    offsets = begins[place]
    rows = np.flatnonzero((begins != ends)[place])
    if len(rows):
        minutes, at = np.unique(local[rows] // (_MINUTE_S * precision.per_second), return_inverse=True)
        offsets[rows] = _offsets_s(minutes * _MINUTE_S, zone, fold)[at]
    found: NDArray[np.int64] = local - offsets * precision.per_second
    return found


def _offsets_s(local_s: NDArray[np.int64], zone: tzinfo, fold: int) -> NDArray[np.int64]:
    within = np.clip(local_s, _FIRST_DAY * _DAY_S, _LAST_DAY * _DAY_S).tolist()
    moments = [(_EPOCH + timedelta(seconds=at)).replace(tzinfo=zone, fold=fold) for at in within]
    return np.array([(moment.utcoffset() or timedelta()) // _SECOND for moment in moments], np.int64)


@dataclass(slots=True)
class RepeatedHours:
    """Tells two equal hours apart in rows whose times ascend or descend. The rows may come in pieces."""

    are_hourly: bool = True
    """Equal times are two hours. Otherwise, a device may have several rows at the same time."""
    is_descending: bool = False
    _last: dict[str | None, int] = field(default_factory=dict)
    """For each device, the last local time that exists twice."""
    _in_second_hour: set[str | None] = field(default_factory=set)

    def utc_times(
        self, local: NDArray[np.int64], zone: tzinfo, precision: Precision, devices: pa.Array | pa.ChunkedArray | None
    ) -> NDArray[np.int64]:
        """Local times as times since 1970 UTC. `devices` has the device of each row; None means the same for all."""
        times = utc_times(local, zone, precision)
        later = utc_times(local, zone, precision, fold=1)
        rows = np.flatnonzero(later > times)
        names: Sequence[str | None] = [None] * len(rows)
        if devices is not None:
            # Arrow can't take rows of string views, the texts of Polars. It can take their codes.
            names = devices.dictionary_encode().take(pa.array(rows)).to_pylist()
        # With the newest row first, the hour that comes second in the file is the earlier one.
        in_order = -local[rows] if self.is_descending else local[rows]
        second = rows[self._is_second(in_order, names, precision) != self.is_descending]
        times[second] = later[second]
        return times

    def _is_second(
        self, local: NDArray[np.int64], names: Sequence[str | None], precision: Precision
    ) -> NDArray[np.bool_]:
        """A mask of the times in the second of two equal hours: those after a step back of the same device."""
        found = np.zeros(len(local), np.bool_)
        for row, (at, name) in enumerate(zip(local.tolist(), names, strict=True)):
            before = self._last.get(name)
            if before is None or at - before > precision.per_day:
                self._in_second_hour.discard(name)
            elif at < before or (at == before and self.are_hourly):
                self._in_second_hour.add(name)
            self._last[name] = at
            found[row] = name in self._in_second_hour
        return found


def utc_times_in_order(
    local: NDArray[np.int64], zone: tzinfo, precision: Precision, devices: pa.ChunkedArray | None = None
) -> NDArray[np.int64]:
    """The local times of a whole table as times since 1970 UTC. Equal hours are two hours if the times ascend."""
    if zone is UTC:
        return local
    times = utc_times(local, zone, precision)
    if not len(local) or local[0] > local[-1]:
        return times
    twice = local[utc_times(local, zone, precision, fold=1) > times]
    are_hourly = len(np.unique(twice % (precision.per_day // 24))) <= 1
    return RepeatedHours(are_hourly).utc_times(local, zone, precision, devices)
