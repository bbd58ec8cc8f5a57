"""Stops a scan when it has the newest or the oldest rows or windows that a query needs."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

import numpy as np

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.apps.standard_sql.engine.times import TimeBounds
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.types.devices import SCAN_MAX_LIMIT, RowLimit

NEWEST_ROW = RowLimit(1, is_newest=True)

_GROWTH = 4
"""The factor by which each time range is longer than the one before, while more windows are needed."""


@dataclass(frozen=True, slots=True)
class WindowLimit:
    """A limit to the newest or oldest `count` time windows that have rows.

    Times are in the cluster's unit. One of the windows begins at `origin`, which is at least 0 and less than `width`.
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
    """Yield the blocks of rows for the newest or oldest `limit.count` time windows that have data, and possibly more.
    With no `limit`, yield all blocks of the selection.

    The windows are read in growing time ranges, and each range begins at the next stored row.
    """
    if limit is None:
        yield from read(selection)
        return
    missing_count = limit.count
    length = limit.count * limit.width
    while missing_count > 0 and (edge := _edge_of(selection, reader, is_newest=limit.is_newest)) is not None:
        start = edge - (edge - limit.origin) % limit.width
        if limit.is_newest:
            part = TimeBounds(start + limit.width - length, start + limit.width - 1)
            rest = TimeBounds(last=part.first - 1)
        else:
            part = TimeBounds(start, start + length - 1)
            rest = TimeBounds(first=part.last + 1)
        windows: set[int] = set()
        for block in read(selection.within(part)):
            if len(windows) < missing_count:
                windows.update(np.unique((block.times - limit.origin) // limit.width).tolist())
            yield block
        missing_count -= len(windows)
        selection = selection.within(rest)
        length *= _GROWTH


def parts_with_enough_rows(limit: RowLimit, selection: Selection, reader: NodeReader) -> Iterator[Selection]:
    """Split a selection by device into selections whose time ranges include the newest or oldest `limit.count` rows of
    each device.

    The nodes can only limit the rows of all devices together. So this reads such a limited result, and counts which
    devices have enough rows in it. These devices get the time range of the result. The other devices have stopped
    earlier or write less often. They are queried again, half of them at a time."""
    pending = [] if selection.is_empty else [selection.devices]
    while pending:
        part = replace(selection, devices=pending.pop())
        wanted_count = 2 * limit.count * len(part.devices)
        if wanted_count > SCAN_MAX_LIMIT:
            yield part
            continue
        counts = np.zeros(len(part.devices), np.int64)
        edges = []
        for block in reader.rows(replace(part.request(), limit=replace(limit, count=wanted_count))):
            np.add.at(counts, block.positions, block.counts)
            edges += [int(block.times.min()), int(block.times.max())]
        if counts.sum() < wanted_count:
            yield part
            continue
        has_enough = counts >= limit.count
        times = TimeBounds(first=min(edges)) if limit.is_newest else TimeBounds(last=max(edges))
        yield replace(part, devices=part.devices[has_enough]).within(times)
        pending += [half for half in np.array_split(part.devices[~has_enough], 2) if len(half)]


def describe_limit(limit: RowLimit | WindowLimit | None) -> str:
    """Return the part of an EXPLAIN line that describes a limit."""
    if limit is None:
        return ""
    unit = "rows" if isinstance(limit, RowLimit) else "windows"
    return f"; {'newest' if limit.is_newest else 'oldest'} {unit}: {limit.count}"


def _edge_of(selection: Selection, reader: NodeReader, *, is_newest: bool) -> int | None:
    """Return the timestamp of the newest or oldest selected row, or None if there is no row."""
    blocks = reader.rows(replace(selection.request(), limit=RowLimit(1, is_newest=is_newest)))
    if is_newest:
        return max((int(block.times.max()) for block in blocks), default=None)
    return min((int(block.times.min()) for block in blocks), default=None)
