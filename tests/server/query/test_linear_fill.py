"""Linear FILL gives a row the same value in both orders of time."""

import numpy as np
import pytest

from iotdb_cluster.server.query.operators.fill import _fill_linear
from iotdb_cluster.storage.columns.frames import Column


@pytest.mark.parametrize("step", [1, -1], ids=["ascending", "descending"])
def test_a_line_begins_at_its_earlier_point(step):
    """From the infinite end, it would give NaN."""
    values = np.array([-3.75, 0, -np.inf])[::step]
    times = np.array([37, 38, 59])[::step]
    filled = _fill_linear(Column(values, np.array([True, False, True])), times, None, None)
    assert -np.inf == filled.values[1]
