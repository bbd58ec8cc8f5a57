"""Integers in little memory are the same integers."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.compact_ints import CompactInts


@given(st.lists(st.integers(-(2**63), 2**63 - 1), min_size=1), st.data())
def test_the_numbers_stay_the_same(numbers: list[int], data: st.DataObject) -> None:
    compact = CompactInts.of(np.array(numbers))
    positions = data.draw(st.lists(st.integers(0, len(numbers) - 1)))
    assert numbers == compact[:].tolist()
    assert numbers == [compact.at(position) for position in range(len(numbers))]
    assert [numbers[position] for position in positions] == compact[np.array(positions, int)].tolist()


@pytest.mark.parametrize(("most", "size"), [(0, 1), (255, 1), (256, 2), (65_536, 4), (1 << 32, 8)])
def test_each_takes_only_the_bytes_of_the_greatest_difference(most: int, size: int) -> None:
    numbers = 1_700_000_000_000 + np.array([0, most])
    assert 2 * size == CompactInts.of(numbers).differences.nbytes
