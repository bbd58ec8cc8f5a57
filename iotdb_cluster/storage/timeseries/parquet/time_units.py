"""Stores the timestamps of a row group as *ticks*: multiples of a unit that divides all of them.

Many sources report in whole seconds, but at irregular intervals. In milliseconds, each difference between two such
timestamps needs ten bits more than in seconds. For example, 3000, 4000 and 9000 become the ticks 3, 4 and 9 with the
unit 1000. The unit is 1 if nothing greater divides all timestamps, so every timestamp comes back exactly.
"""

import math

import numpy as np

from iotdb_cluster.columns.values import Times
from iotdb_cluster.storage.timeseries.parquet.decimals import sample_places
from iotdb_cluster.types.precision import Precision


def to_ticks(times: Times, precision: Precision) -> tuple[Times, int]:
    """Return the ticks of at least one timestamp, and their unit. That is the greatest one that also divides a day."""
    # The divisor of a sample is nearly always right, and testing it is much faster than computing that of all times.
    unit = math.gcd(precision.per_day, *times[sample_places(times)].tolist())
    if unit == 1:
        return times, unit
    ticks = times // unit
    remainders = times - ticks * unit
    if remainders.any():
        unit = math.gcd(unit, int(np.gcd.reduce(remainders[remainders != 0])))
        ticks = times // unit
    return ticks, unit


def from_ticks(ticks: Times, unit: int) -> Times:
    """Turn ticks back into timestamps."""
    return ticks if unit == 1 else ticks * unit
