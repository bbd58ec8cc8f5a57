"""Reads all rows of a stream into memory, and sorts them."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.operators.streams import Computed, RowStream
from iotdb_cluster.server.query.rows import Rows, append_batch, concat_columns

_LEAST_SORTED = 4_096
"""The number of rows that are collected before a sort with a limit sorts them and drops the surplus.

Sorting fewer rows at once would take longer in total. Wide or long rows are sorted sooner, when they take a quarter of
the free memory.
"""

_COPIED_BYTES = 9
_ORDER_BYTES = 16
"""Extra memory for each row: the one column that is being copied, and the positions that a sort needs."""


class SortColumn(NamedTuple):
    """A key to sort by: the column at `place`, or the timestamp if `place` is None."""

    place: int | None
    descending: bool = False
    nulls_first: bool = False


NEWEST_FIRST = SortColumn(None, descending=True)


def materialize(
    stream: RowStream, guard: Guard, keys: Sequence[SortColumn] = (), limit: int | None = None
) -> RowStream:
    """Return a stream that has all rows of `stream` in one batch, sorted by `keys` if there are any.

    The sort is stable. With `keys` and a `limit`, only the first sorted rows are needed, and the others are dropped
    during the read. A batch of several devices is complete, and the rows of each device are sorted by themselves.
    """
    owner = object()

    async def read() -> Rows:
        parts: list[Rows] = []
        count = size = 0
        extra = _COPIED_BYTES + (_ORDER_BYTES if keys else 0)
        while len(rows := await stream.next_rows()):
            guard.check()
            if rows.ends is not None:
                return _sorted_devices(rows, keys)
            if keys and limit is not None:
                rows = _only_candidates(rows, keys[0], limit)
            append_batch(parts, rows)
            count, size = count + len(rows), size + rows.size_bytes
            if limit is not None and count > 2 * limit and (count > _LEAST_SORTED or size > guard.spare_bytes // 4):
                parts = [_joined(parts, keys, limit)]
                count, size = len(parts[0]), parts[0].size_bytes
            guard.track_memory(owner, size + extra * count)
        stream.close()
        guard.track_memory(owner, size)
        return _joined(parts, keys, limit) if parts else rows

    def free() -> None:
        guard.track_memory(owner, 0)
        stream.close()

    return Computed(stream.data_types, [read], free)


def _sorted_devices(rows: Rows, keys: Sequence[SortColumn]) -> Rows:
    """Sort the rows of each device, which are in order of time. The sort is stable."""
    if not keys:
        return rows
    ends, counts = rows.device_ends, rows.device_counts
    # Rows with the same time must keep their order, so they cannot simply be reversed.
    (ties,) = (np.diff(rows.times) == 0).nonzero()
    if keys[0] == NEWEST_FIRST and np.isin(ties + 1, ends).all():
        order = (2 * ends - counts - 1).repeat(counts) - np.arange(len(rows))
    else:
        devices = Column(np.arange(len(counts)).repeat(counts))
        columns = [Column(rows.times), *rows.columns, devices]
        order = _order(columns, [SortColumn(len(rows.columns)), *keys])
    return replace(rows.take(order), ends=ends)


def _joined(parts: list[Rows], keys: Sequence[SortColumn], limit: int | None) -> Rows:
    """Concatenate `parts` into one batch, and sort and limit it if there are `keys`.

    Each column is freed as soon as it is copied, so `parts` is empty afterwards.
    """
    pieces = [list(each) for each in zip(*[(Column(part.times), *part.columns) for part in parts], strict=True)]
    parts.clear()
    columns = [concat_columns(pieces.pop(0)) for _ in range(len(pieces))]
    if keys:
        candidates = None if limit is None else _candidates(columns, keys[0], limit)
        if candidates is not None:
            columns = [columns.pop(0).where(candidates) for _ in range(len(columns))]
        order = _order(columns, keys)[:limit]
        columns = [columns.pop(0).where(order) for _ in range(len(columns))]
    return Rows(columns[0].values, tuple(columns[1:]))


def _only_candidates(rows: Rows, key: SortColumn, limit: int) -> Rows:
    """Drop most rows of a batch that cannot be among the first `limit`, so that they need not be copied."""
    candidates = _candidates([Column(rows.times), *rows.columns], key, limit)
    return rows if candidates is None else rows.take(np.flatnonzero(candidates))


def _candidates(columns: Sequence[Column], key: SortColumn, limit: int) -> Mask | None:
    """Return a mask of the rows that can be among the first `limit`, judging by a numeric first key.

    This is much faster than sorting all rows. Returns None if the shortcut does not apply.
    """
    column = columns[0 if key.place is None else 1 + key.place]
    values = column.values if column.valid is None else column.values[column.valid]
    if values.dtype.hasobject or not 0 < 2 * limit < len(values):
        return None
    rank = len(values) - limit if key.descending else limit - 1
    border = np.partition(values, rank)[rank]
    # Every comparison with NaN is false, so such rows stay.
    is_behind: Mask = column.values < border if key.descending else column.values > border
    return ~is_behind if column.valid is None else np.where(column.valid, ~is_behind, key.nulls_first)


def _order(columns: Sequence[Column], keys: Sequence[SortColumn]) -> NDArray[np.intp]:
    """Return the positions of the rows in sorted order. The first column has the timestamps."""
    arrays: dict[str, pa.Array] = {}
    order: list[tuple[str, str]] = []
    for number, key in enumerate(keys):
        column = columns[0 if key.place is None else 1 + key.place]
        mask = None if column.valid is None else ~column.valid
        if mask is not None:
            arrays[f"null{number}"] = pa.array(mask)
            order.append((f"null{number}", "descending" if key.nulls_first else "ascending"))
        direction = "descending" if key.descending else "ascending"
        if column.values.dtype.kind == "f":
            # NaN comes after every number. Arrow sorts it last in both directions, so it needs its own key.
            arrays[f"nan{number}"] = pa.array(np.isnan(column.values), mask=mask)
            order.append((f"nan{number}", direction))
        arrays[f"key{number}"] = pa.array(column.values, mask=mask)
        order.append((f"key{number}", direction))
    places: NDArray[np.intp] = pc.sort_indices(pa.table(arrays), sort_keys=order).to_numpy().view(np.intp)
    return places
