"""Reads all rows of a stream into memory, and sorts them."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import Rows, concat_columns, empty_rows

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


class Materialize:
    """Returns all rows of a stream as one batch, sorted by `keys` if there are any. The sort is stable.

    With a `limit`, only the first sorted rows are needed, and the others are dropped while it reads.
    """

    def __init__(
        self, stream: RowStream, guard: Guard, keys: Sequence[SortColumn] = (), limit: int | None = None
    ) -> None:
        self.data_types = stream.data_types
        self._stream = stream
        self._guard = guard
        self._keys = keys
        self._limit = limit
        self._is_due = True

    async def next_rows(self) -> Rows:
        """All rows in one batch; none in later calls."""
        if not self._is_due:
            return empty_rows(self.data_types)
        self._is_due = False
        parts: list[Rows] = []
        count = size = 0
        extra = _COPIED_BYTES + (_ORDER_BYTES if self._keys else 0)
        while len(rows := await self._stream.next_rows()):
            self._guard.check()
            parts.append(rows)
            count, size = count + len(rows), size + rows.size_bytes
            self._guard.track_memory(self, size + extra * count)
            if self._limit is not None and count > max(2 * self._limit, _LEAST_SORTED):
                parts = [self._joined(parts)]
                count, size = len(parts[0]), parts[0].size_bytes
        self._stream.close()
        self._guard.track_memory(self, size)
        return self._joined(parts) if parts else empty_rows(self.data_types)

    def close(self) -> None:
        """Close the source of the rows."""
        self._is_due = False
        self._guard.track_memory(self, 0)
        self._stream.close()

    def _joined(self, parts: list[Rows]) -> Rows:
        """One batch. Each column is freed as soon as it is copied, so `parts` is empty afterwards."""
        pieces = [list(each) for each in zip(*[(Column(part.times), *part.columns) for part in parts], strict=True)]
        parts.clear()
        columns = [concat_columns(pieces.pop(0)) for _ in range(len(pieces))]
        if self._keys:
            order = _order(columns, self._keys)[: self._limit]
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
