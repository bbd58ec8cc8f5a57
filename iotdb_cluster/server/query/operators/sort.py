"""Reads all rows of a stream into memory, and sorts them."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.operators.streams import Computed, RowStream
from iotdb_cluster.server.query.rows import Rows, concat_columns
from iotdb_cluster.storage.columns.frames import Column

_LEAST_SORTED = 4_096
"""With a limit, rows are sorted as they arrive. Sorting fewer at once would take longer in total."""

_COPIED_BYTES = 9
_ORDER_BYTES = 16
"""Extra memory for each row: the one column that is being copied, and the positions that a sort needs."""


class SortColumn(NamedTuple):
    """A column to sort by. Without a `place`, it is the time."""

    place: int | None
    descending: bool = False
    nulls_first: bool = False


def materialize(
    stream: RowStream, guard: Guard, keys: Sequence[SortColumn] = (), limit: int | None = None
) -> RowStream:
    """All rows of a stream as one batch, sorted by `keys` if there are any. The sort is stable.

    With a `limit`, only the first sorted rows are needed, and the others are dropped while it reads.
    """
    owner = object()

    async def read() -> Rows:
        parts: list[Rows] = []
        count = size = 0
        extra = _COPIED_BYTES + (_ORDER_BYTES if keys else 0)
        while len(rows := await stream.next_rows()):
            guard.check()
            parts.append(rows)
            count, size = count + len(rows), size + rows.size_bytes
            guard.track_memory(owner, size + extra * count)
            if limit is not None and count > max(2 * limit, _LEAST_SORTED):
                parts = [_joined(parts, keys, limit)]
                count, size = len(parts[0]), parts[0].size_bytes
        stream.close()
        guard.track_memory(owner, size)
        return _joined(parts, keys, limit) if parts else rows

    def free() -> None:
        guard.track_memory(owner, 0)
        stream.close()

    return Computed(stream.data_types, [read], free)


def _joined(parts: list[Rows], keys: Sequence[SortColumn], limit: int | None) -> Rows:
    """One batch. Each column is freed as soon as it is copied, so `parts` is empty afterwards."""
    pieces = [list(each) for each in zip(*[(Column(part.times), *part.columns) for part in parts], strict=True)]
    parts.clear()
    columns = [concat_columns(pieces.pop(0)) for _ in range(len(pieces))]
    if keys:
        order = _order(columns, keys)[:limit]
        columns = [columns.pop(0).where(order) for _ in range(len(columns))]
    return Rows(columns[0].values, tuple(columns[1:]))


def _order(columns: Sequence[Column], keys: Sequence[SortColumn]) -> NDArray[np.intp]:
    """The positions of the rows in sorted order. The first column has the times."""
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
