"""Reads a page of numbers of one device whose row ranges (parts) follow each other in time.

Most small queries and most long series are such a case. Nothing must be merged then, so the parts are simply copied one
after the other. That saves about a hundred array operations, each of which costs more than copying a hundred rows.
"""

from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, merged_times
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, END, FIRST, LAST, WHOLE, Chunk
from iotdb_cluster.storage.timeseries.read.page_reader import PageBuilder, PageLimits, PageReader, empty_page
from iotdb_cluster.storage.timeseries.read.visible_cells import visible_columns
from iotdb_cluster.types.devices import RowChoice
from iotdb_cluster.types.schema import DataType


class _Piece(NamedTuple):
    """The rows with a value in one part."""

    times: Times
    cells: list[tuple[ColumnKey, Positions | None, Column]]
    """For each column, the positions of the rows that have a value (None for all), and these values."""
    resume: int | None
    """The timestamp of the part's next row, if it has more."""


def single_device_page(pages: PageReader, parts: Positions, limits: PageLimits) -> DevicePage | None:
    """Return a page with the first rows of these row ranges (`parts`), or None if the scan is not such a case.

    Rows without a wanted value take no space in the page, so a tag of a sparse device needs few pages.
    """
    scan = pages.scan
    if len(scan.devices) > 1 or scan.rows is not RowChoice.WITH_VALUES or scan.condition:
        return None
    keys = sorted(pages.columns.chosen[0])
    spans = sorted([(part[FIRST], part[LAST], place) for place, part in enumerate(parts.tolist())])
    is_in_order = all(earlier[1] < later[0] for earlier, later in pairwise(spans))
    if not is_in_order or any(data_type is DataType.TEXT for _, data_type in keys):
        return None
    free_rows = max(1, limits.cells // (1 + len(keys)))
    pieces: list[_Piece] = []
    for first, _, place in spans:
        if not free_rows:
            return _page_of(pieces, keys, first)
        pages.check()
        (chunk,) = pages.reader.chunks(parts[place : place + 1])
        pieces.append(piece := _first_rows(pages, chunk, keys, free_rows))
        if piece.resume is not None:
            return _page_of(pieces, keys, piece.resume)
        free_rows -= len(piece.times)
    return _page_of(pieces, keys, None) if pieces else empty_page(1)


def _first_rows(pages: PageReader, chunk: Chunk, keys: list[ColumnKey], most_rows: int) -> _Piece:
    """Read at most `most_rows` rows from the only row range of a chunk."""
    source, (part,) = chunk.source, chunk.parts.tolist()
    begin, end = part[BEGIN], part[END]
    times = source.times(chunk.number, slice(begin, end))
    if not part[WHOLE]:
        low = int(times.searchsorted(part[FIRST]))
        times = times[low : times.searchsorted(part[LAST], "right")]
        begin += low
    # A sparse column costs only its points, however many rows they lie in.
    count = len(times) if source.is_sparse else min(len(times), most_rows)
    columns = visible_columns(pages.reader, chunk, keys) if count else ()
    cells = [
        (key, *column.slice(begin, begin + count).filled())
        for key, column in zip(keys, columns, strict=False)
        if column is not None
    ]
    of_columns = [own for _, own, _ in cells if own is not None]
    if cells and len(of_columns) < len(cells):
        rows = np.arange(count) if count > most_rows else None
    else:
        rows = merged_times([np.empty(0, np.intp), *of_columns])
    if rows is not None and len(rows) > most_rows:
        count = rows.item(most_rows)
        rows = rows[:most_rows]
    resume = times.item(count) if count < len(times) else None
    if rows is None:
        return _Piece(times[:count], cells, resume)
    return _Piece(times[rows], [(key, *_among(rows, own, values, count)) for key, own, values in cells], resume)


def _among(rows: Positions, own: Positions | None, values: Column, end: int) -> tuple[Positions | None, Column]:
    """Return the values of a column in the rows before `end`, and their positions among `rows`."""
    count = end if own is None else int(own.searchsorted(end))
    return None if own is None or count == len(rows) else rows.searchsorted(own[:count]), values.slice(0, count)


def _page_of(pieces: list[_Piece], keys: list[ColumnKey], resume: int | None) -> DevicePage:
    times = np.concatenate([piece.times for piece in pieces])
    builder = PageBuilder(keys, len(times))
    begin = 0
    for piece in pieces:
        end = begin + len(piece.times)
        for key, rows, values in piece.cells:
            builder.put(key, slice(begin, end) if rows is None else rows + begin, values)
        begin = end
    return DevicePage(np.array([len(times)], ENDS), times, builder.columns(keys, None), resume)
