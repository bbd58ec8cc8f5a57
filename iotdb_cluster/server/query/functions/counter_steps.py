"""Computes how much each step of a counter adds to `increase` (docs/sql.md, "Counters and meters").

A step leads from one reading to the next.

Each rule here looks only at these two readings. `large_steps.py` judges steps by their neighbours.
"""

from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Values
from iotdb_cluster.server.query.assumptions import Assumption
from iotdb_cluster.server.query.functions.cells import Amounts
from iotdb_cluster.server.query.functions.numbers import subtract

JITTER_RATIO = 10
"""The threshold for jitter: a counter that falls by up to a tenth of its reading has not restarted.

Such a fall counts as a negative step, which the next rise cancels.
"""
_LONGEST_CROSSING = 100
"""The largest step across zero that counts as a real change.

The wrap of a signed byte is larger, and so is the step to error codes such as -127 and -9999.
"""
_NEAR_ZERO_RATIO = 100
"""The tolerance around zero for a long step between two negative readings of a counter.

If the higher reading is closer to zero than a hundredth of the lower one, it counts as zero, so the step counts as one
across zero. That is needed because a meter that runs backwards stays negative when it restarts.
"""
_LOPSIDED_RATIO = 5
"""The ratio of the positive reading to the negative one beyond which a step across zero is not counted.

Such a step lies almost wholly above zero. It leads to an error code such as -1, or is a restart just below zero.
"""


class CounterSteps(NamedTuple):
    rises: Amounts
    assumed: dict[Assumption, Positions]
    """The positions of the steps whose rise is in doubt, by the assumption that was made about them."""


def counter_steps(earlier: Values, later: Values, is_bridged: Mask, *, may_restart: bool) -> CounterSteps:
    """Compute the rise between each pair of readings. `is_bridged` is false where their gap is too long."""
    rises = subtract(later, earlier)
    (gaps,) = (~is_bridged).nonzero()
    assumed = {Assumption.LONG_GAP: gaps[rises[gaps] != 0]}
    rises[gaps] = 0
    if may_restart:
        (unusual,) = (is_bridged & ((rises < 0) | (earlier < 0))).nonzero()
        before, after = earlier[unusual].astype(np.float64), later[unusual].astype(np.float64)
        restarts = unusual[is_restart(before, after)]
        is_leap = _is_leap(np.minimum(before, after), np.maximum(before, after))
        leaps = unusual[is_leap]
        towards_zero = unusual[~is_leap & (before < 0) & (after - before > -before / JITTER_RATIO)]
        rises[restarts] = later[restarts]
        rises[leaps] = 0
        assumed |= {Assumption.RESTART: restarts, Assumption.LEAP: leaps, Assumption.NO_RESTART: towards_zero}
    return CounterSteps(rises, assumed)


def is_restart(before: Amounts, after: Amounts) -> Mask:
    """Return a mask of the steps that fall by more than jitter, and end at zero or above."""
    return (after >= 0) & (after < before) & (before - after > before / JITTER_RATIO)


def _is_leap(low: Amounts, high: Amounts) -> Mask:
    """Return a mask of the counter steps that cross zero implausibly, as to an error code, and so are not counted.

    `low` and `high` are the lower and the higher reading of each step. The direction must not matter. Otherwise only
    one of the steps to an error code and back would count.
    """
    is_long = (high - low > _LONGEST_CROSSING) & (high > low / _NEAR_ZERO_RATIO)
    return (low < 0) & (is_long | (high > -low * _LOPSIDED_RATIO))
