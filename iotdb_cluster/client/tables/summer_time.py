"""Finds out whether the rows of a logger show that its clock follows summer time.

They do if the local times jump by an hour where the clocks change, whereas the converted times keep their pace. An
example is 01:30, 01:45, 03:00, 03:15. So is 01:45, 02:00, 03:00, 03:15, which has one row too many. For such rows, the
advice to read them with a fixed offset would shift the whole summer by an hour.
"""

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.tables.single_passes import keep_their_pace
from iotdb_cluster.types.precision import Precision

_ROWS_OF_CHANGE = 4
"""A change of the clocks is judged by the two rows before it, and the two after it."""


class SummerTimeEvidence:
    """Looks for a change of the clocks that the rows follow. They may come in pieces, oldest or newest first."""

    def __init__(self) -> None:
        self.is_found = False
        self._last = np.zeros((2, 0), np.int64)
        """The local and the converted minutes of the last rows so far."""

    def take(self, local: NDArray[np.int64], times: NDArray[np.int64], precision: Precision) -> None:
        """Look at the next local times, and at the times since 1970 UTC to which they were converted."""
        if self.is_found or not len(local):
            return
        minutes = np.hstack([self._last, np.stack([local, times]) // (60 * precision.per_second)])
        # The rows of one minute count as one, so that several devices may share each moment.
        minutes = minutes[:, np.append(True, np.diff(minutes).any(axis=0))]
        self._last = minutes[:, 1 - _ROWS_OF_CHANGE :].copy()
        local_steps, steps = np.diff(minutes)
        shifts = abs(local_steps - steps)
        is_near_change = (abs(steps) <= 2 * shifts) & (shifts > 0)
        is_in_order = steps[:-2] * steps[2:] > 0
        for at in (np.flatnonzero(is_near_change[1:-1] & is_in_order) + 1).tolist():
            around, direction = slice(at - 1, at + 2), np.sign(steps[at - 1])
            if _follow_change(local_steps[around] * direction, steps[around] * direction, int(shifts[at])):
                self.is_found = True
                return


def _follow_change(local_steps: NDArray[np.int64], steps: NDArray[np.int64], shift: int) -> bool:
    """Judge the steps before, across and after a change of the clocks by `shift` minutes."""
    # A row in the skipped hour may get the same time as the next one.
    are_regular = steps[1] >= 0 and keep_their_pace(steps[steps > 0], shift)
    return bool(are_regular and not (local_steps.min() > 0 and keep_their_pace(local_steps, shift)))
