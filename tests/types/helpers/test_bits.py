"""Bitmaps whose every bit is set are written without an array."""

import numpy as np
import pytest

from iotdb_cluster.types.helpers.bits import every_bit


@pytest.mark.parametrize("count", [0, 1, 7, 8, 9, 15, 16, 17, 1_000])
def test_a_full_bitmap_has_a_bit_for_each_row(count: int) -> None:
    assert np.packbits(np.ones(count, np.bool_)).tobytes() == every_bit(count)
