"""A batch of devices is sorted as each of its devices would be by itself."""

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.operators.sort import NEWEST_FIRST, _sorted_devices
from iotdb_cluster.server.query.rows import Rows


def test_rows_with_the_same_time_keep_their_order():
    """Overlapping windows that show their end have the same time if the end of the range cuts them."""
    rows = Rows(np.array([1, 2, 2, 1, 2]), (Column(np.arange(5)),), np.array([3, 5]))
    assert [1, 2, 0, 4, 3] == _sorted_devices(rows, [NEWEST_FIRST]).columns[0].values.tolist()
