"""What the step between two readings of a counter adds to `increase` (docs/sql.md, "Counters and meters").

Each rule looks only at these two readings. So the result does not depend on where windows begin.
"""

from typing import NamedTuple

import numpy as np

from iotdb_cluster.server.query.assumptions import Assumption
from iotdb_cluster.server.query.functions.cells import Amounts
from iotdb_cluster.server.query.functions.numbers import subtract
from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import Values

_JITTER_RATIO = 10
"""A fall of up to a tenth is jitter. It is a negative step, which the next rise cancels."""
_LONGEST_CROSSING = 100
"""The wrap of a signed byte is longer, and so is the step to error codes such as -127 and -9999."""
_NEAR_ZERO_RATIO = 100
"""A meter that runs backwards stays negative when it restarts. So a hundredth of the lower reading counts as zero."""
_LOPSIDED_RATIO = 5
"""A crossing that lies almost wholly above zero leads to an error code such as -1, or is a restart just below zero."""


class CounterSteps(NamedTuple):
    rises: Amounts
    assumed: dict[Assumption, Positions]
    """The steps whose two readings leave their rise in doubt."""


def counter_steps(earlier: Values, later: Values, is_bridged: Mask, *, may_restart: bool) -> CounterSteps:
    """The steps between pairs of readings. `is_bridged` is false where their gap is too long."""
    rises = subtract(later, earlier)
    (gaps,) = (~is_bridged).nonzero()
    assumed = {Assumption.LONG_GAP: gaps[rises[gaps] != 0]}
    rises[gaps] = 0
    if may_restart:
        (unusual,) = (is_bridged & ((rises < 0) | (earlier < 0))).nonzero()
        before, after = earlier[unusual].astype(np.float64), later[unusual].astype(np.float64)
        restarts = unusual[(after >= 0) & (after < before) & (before - after > before / _JITTER_RATIO)]
        is_leap = _is_leap(np.minimum(before, after), np.maximum(before, after))
        leaps = unusual[is_leap]
        towards_zero = unusual[~is_leap & (before < 0) & (after - before > -before / _JITTER_RATIO)]
        rises[restarts] = later[restarts]
        rises[leaps] = 0
        assumed |= {Assumption.RESTART: restarts, Assumption.LEAP: leaps, Assumption.NO_RESTART: towards_zero}
    return CounterSteps(rises, assumed)


def _is_leap(low: Amounts, high: Amounts) -> Mask:
    """The direction must not matter. Otherwise only one of the steps to an error code and back would count."""
    is_long = (high - low > _LONGEST_CROSSING) & (high > low / _NEAR_ZERO_RATIO)
    return (low < 0) & (is_long | (high > -low * _LOPSIDED_RATIO))
