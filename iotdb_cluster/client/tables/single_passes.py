"""Interprets rows that pass through the repeated hour of autumn only once, so that no step back shows the change.

The rows just before and after the hour, its *neighbours*, tell the cases apart. If 02:00 to 03:00 repeats:

- 01:30, 02:00, 02:30, 03:00 keep their pace through the hour. The logger's clock was not set back.
- 02:00, 02:30, 03:00 begin in the hour and keep their pace out of it. They are in the second hour.
- 02:00, 02:30 could be in either hour.
- 01:30, 02:00, 02:30 are in the first hour, and 23:30, 02:30, 05:30 are too sparse to show anything.
"""

from collections import defaultdict
from collections.abc import Sequence
from enum import Enum, auto

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.types.precision import LEAST_TIME

_JITTER = 1.05
"""The factor by which the steps of a logger with a fixed interval may differ."""
_DENSE_STEP_SHARE = 1 / 4
"""If no step is longer than this share of the hour, even irregular rows would not leave out a whole hour by chance."""


class SinglePass(Enum):
    """What the rows of one device show that pass through a repeated hour once."""

    NOTHING = auto()
    NO_SUMMER_TIME = auto()
    SECOND_HOUR = auto()
    EITHER_HOUR = auto()


def judge_single_pass(
    local: NDArray[np.int64], neighbours: Sequence[int], hour: int, *, begins_table: bool
) -> SinglePass:
    """Judge the local times that one device has in the repeated hour of one night.

    `hour` is the length of that hour. `begins_table` is True if the table has no row of any device before the hour.
    """
    inside = sorted(set(local.tolist()))
    before = sorted(time for time in neighbours if time < inside[0])[-1:]
    after = sorted(time for time in neighbours if time > inside[-1])[:1]
    has_several = len(inside) > 1
    # A table that is sorted by its local times has both hours without a step back.
    may_have_both_hours = len(local) >= 2 * len(inside)
    if after and not may_have_both_hours and keep_their_pace(np.diff([*before, *inside, *after]), hour):
        if before:
            return SinglePass.NO_SUMMER_TIME
        if has_several or begins_table:
            return SinglePass.SECOND_HOUR
    return SinglePass.EITHER_HOUR if has_several and begins_table else SinglePass.NOTHING


def keep_their_pace(steps: NDArray[np.int64], hour: int) -> bool:
    """Tell whether rows with these steps between them are so dense or so regular that each hour must have some."""
    return bool(steps.max() <= max(_DENSE_STEP_SHARE * hour, _JITTER * min(int(steps.min()), hour)))


class HourNeighbours:
    """Finds the local times with which each device enters and leaves a repeated hour. Rows may come in pieces."""

    def __init__(self) -> None:
        self._neighbours: defaultdict[int, list[int]] = defaultdict(list)
        self._last = np.zeros(0, np.int64)
        """For each device, the local time of its last row so far, or `LEAST_TIME`."""
        self._was_repeated = np.zeros(0, np.bool_)
        """For each device, whether that row is in a repeated hour."""

    def of(self, device: int) -> Sequence[int]:
        """Return the neighbours that a device has in all nights."""
        return self._neighbours.get(device, ())

    def take(self, local: NDArray[np.int64], is_repeated: NDArray[np.bool_], devices: NDArray[np.int64]) -> None:
        """Look at the next piece of rows. `devices` numbers their devices from 0."""
        if (missing := int(devices.max(initial=-1)) + 1 - len(self._last)) > 0:
            self._last = np.pad(self._last, (0, missing), constant_values=LEAST_TIME)
            self._was_repeated = np.pad(self._was_repeated, (0, missing))
        if is_repeated.any() or self._was_repeated.any():
            known = np.flatnonzero(self._last != LEAST_TIME)
            self._find(
                np.concatenate([self._last[known], local]),
                np.concatenate([self._was_repeated[known], is_repeated]),
                np.concatenate([known, devices]),
            )
        # Where a device has several rows, numpy assigns the last one.
        self._last[devices] = local
        self._was_repeated[devices] = is_repeated

    def _find(self, local: NDArray[np.int64], is_repeated: NDArray[np.bool_], devices: NDArray[np.int64]) -> None:
        order = np.argsort(devices, kind="stable")
        borders = np.flatnonzero(np.diff(is_repeated[order]))
        earlier, later = order[borders], order[borders + 1]
        outside = np.where(is_repeated[earlier], later, earlier)[devices[earlier] == devices[later]]
        for device, time in zip(devices[outside].tolist(), local[outside].tolist(), strict=True):
            self._neighbours[device].append(time)
