"""Stops a scan when it has the newest or the oldest windows of time that a query needs."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

import numpy as np

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.apps.standard_sql.engine.times import TimeRange
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.types.devices import RowLimit

_GROWTH = 4
"""While windows are missing, each range of time is so many times as long as the one before."""


@dataclass(frozen=True, slots=True)
class WindowLimit:
    """Of the windows that have rows, only the newest or the oldest `count` are needed.

    Times are in the unit of the cluster. A window begins at `origin`, which is at least 0 and less than `width`.
    """

    count: int
    width: int
    origin: int
    is_newest: bool = field(kw_only=True)


def blocks_within(
    limit: WindowLimit | None,
    selection: Selection,
    reader: NodeReader,
    read: Callable[[Selection], Iterator[DeviceBlock]],
) -> Iterator[DeviceBlock]:
    """Read whole windows from one end of the selection, in growing ranges. Each range begins at the next row."""
    if limit is None:
        yield from read(selection)
        return
    missing_count = limit.count
    length = limit.count * limit.width
    while missing_count > 0 and (edge := _edge_of(selection, reader, is_newest=limit.is_newest)) is not None:
        start = edge - (edge - limit.origin) % limit.width
        if limit.is_newest:
            part = TimeRange(start + limit.width - length, start + limit.width - 1)
            rest = TimeRange(last=part.first - 1)
        else:
            part = TimeRange(start, start + length - 1)
            rest = TimeRange(first=part.last + 1)
        windows: set[int] = set()
        for block in read(selection.within(part)):
            if len(windows) < missing_count:
                windows.update(np.unique((block.times - limit.origin) // limit.width).tolist())
            yield block
        missing_count -= len(windows)
        selection = selection.within(rest)
        length *= _GROWTH


def describe_limit(limit: RowLimit | WindowLimit | None) -> str:
    """A part of a line of EXPLAIN."""
    if limit is None:
        return ""
    unit = "rows" if isinstance(limit, RowLimit) else "windows"
    return f"; {'newest' if limit.is_newest else 'oldest'} {unit}: {limit.count}"


def _edge_of(selection: Selection, reader: NodeReader, *, is_newest: bool) -> int | None:
    """The time of the newest or the oldest row."""
    blocks = reader.rows(replace(selection.request(), limit=RowLimit(1, is_newest=is_newest)))
    if is_newest:
        return max((int(block.times.max()) for block in blocks), default=None)
    return min((int(block.times.min()) for block in blocks), default=None)
