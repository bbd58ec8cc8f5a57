"""Checks the rows of a merge or a pipe that the target cluster has refused. Only expired rows may be left out."""

from collections.abc import Mapping

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.errors import OutOfTtl, RequestError


def count_expired_points(rows: DeviceRows, refused: Mapping[int, RequestError]) -> int:
    """Count the points in the rows that were refused as expired. `refused` has the errors by row.

    Raises any other refusal, because a copy may leave out only what its target would delete anyway.
    """
    if not refused:
        return 0
    for error in refused.values():
        if error.code != OutOfTtl.code:
            raise error
    return rows.where(np.isin(np.arange(len(rows)), list(refused))).points
