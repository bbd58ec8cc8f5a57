"""Refuses rows whose timestamps are evidently in a finer unit than the cluster's, such as nanoseconds instead of ms."""

import numpy as np

from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.storage.columns.block_rows import chosen_rows
from iotdb_cluster.storage.columns.values import TIME
from iotdb_cluster.types.precision import Precision


def with_likely_times(rows: RowBlocks, precision: Precision) -> RowBlocks:
    """Return the request with those rows refused whose timestamps are too large for the cluster's time unit.

    Only rows that are written by the rules of the current dialect are checked. A tablet is refused as a whole.
    """
    wrong_times: dict[int, int] = {}
    for each in rows.blocks:
        if each.block.rules.checks_time_unit:
            times = np.frombuffer(each.block.times, TIME)
            # `argmax` takes a third of the time of `max`.
            if times.item(times.argmax()) > precision.latest:
                is_late = times > precision.latest
                wrong_times |= zip(each.rows[is_late].tolist(), times[is_late].tolist(), strict=True)
    if not wrong_times:
        return rows
    blocks: list[PlacedBlock] = []
    for each in rows.blocks:
        kept = np.flatnonzero(~np.isin(each.rows, list(wrong_times)))
        if len(kept):
            blocks.append(PlacedBlock(chosen_rows(each.block, kept), each.rows[kept]))
    refusals = [(precision.refusal(time), [row]) for row, time in wrong_times.items()]
    return RowBlocks(rows.count, blocks, [*rows.refusals, *refusals])
