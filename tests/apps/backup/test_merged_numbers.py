"""A merge into a series of another type writes just the numbers that this type holds exactly."""

import math
from itertools import permutations

import numpy as np
import pytest

from iotdb_cluster.apps.backup.merges import _converted
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.types.schema import DataType
from tests.sim.stories.values import NUMBERS, exactly_as

BORDERS = [sign * 2**bits + step for bits in (0, 24, 31, 53, 63) for sign in (1, -1) for step in (-2, -1, 0, 1, 2)]
FRACTIONS = [0.1, 0.25, 1e300, math.inf, -math.inf, math.nan]


@pytest.mark.parametrize(("saved_type", "live_type"), list(permutations(NUMBERS, 2)))
def test_numbers_at_the_borders_of_the_types(saved_type, live_type):
    saved = [number for each in BORDERS + FRACTIONS if (number := exactly_as(saved_type, each)) is not None]
    values = np.array(saved, NATIVE[DataType[saved_type]])

    converted, is_exact = _converted(values, DataType[saved_type], DataType[live_type])

    written = [number if taken else None for number, taken in zip(converted.tolist(), is_exact, strict=True)]
    assert repr([exactly_as(live_type, number) for number in saved]) == repr(written)
