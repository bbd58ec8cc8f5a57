"""Refuses the rows of a generated Thrift client if one of them would overwrite another one of the same request.

`Session` and our other programs find such rows themselves, because only they know the digits that the cluster's unit
has cut off. Clients that were written for IoTDB expect the last value to stay (`types/client_kinds.py`).
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.collisions.finding import Keys, find_collisions, repeated_keys, value_keys
from iotdb_cluster.columns.blocks import ENDS, counts_of, rows_of
from iotdb_cluster.columns.numbering import hashes_of
from iotdb_cluster.columns.point_groups import point_groups
from iotdb_cluster.columns.values import TIME
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.schema import DataType


def refuses_equal_times(session: Session) -> bool:
    return session.kind is ClientKind.GENERATED and not session.keeps_last


def refusal_of_equal_times(blocks: Sequence[Block]) -> ValueRefused | None:
    """Return an error if the blocks of a request have different values for one series and timestamp."""
    if not blocks or not len(repeated_keys(np.concatenate(list(map(_row_keys, blocks))))):
        return None
    groups = [group for block in blocks for group in point_groups(rows_of(_typed(block)))]
    series = np.concatenate([hashes_of(group.series)[group.series_of] for group in groups])
    times = np.concatenate([group.times for group in groups])
    values = np.concatenate([value_keys(group.values) for group in groups])
    lost, _ = find_collisions(series, times, np.zeros_like(times), values, np.zeros(len(times), np.bool_))
    if not len(lost):
        return None
    name = next(name for group in groups for name in group.series if hash(name) == series[lost[0]])
    return ValueRefused(
        f"{series_path(*name)} at {times[lost[0]]} would be overwritten by a later row, so nothing was written. "
        "Give each value its own timestamp, or each sensor its own device. To keep only the last value of each "
        "timestamp, add the key keep_last to the configuration of openSession"
    )


def _row_keys(block: Block) -> Keys:
    """Return numbers that are equal for the rows of one device and timestamp, and hardly ever for others."""
    devices = hashes_of(block.devices).repeat(counts_of(np.frombuffer(block.row_ends, ENDS)))
    keys: Keys = devices + np.frombuffer(block.times, TIME)
    return keys


def _typed(block: Block) -> Block:
    """Take the values that have no type yet for strings."""
    if block.is_sparse:
        return block
    columns = [replace(each, data_type=DataType.TEXT) if each.data_type is None else each for each in block.table]
    return replace(block, columns=tuple(columns))
