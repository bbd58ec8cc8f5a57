"""Finds the last points of many series, working on one column of one file or memory block at a time.

The terms *chunk* and *part* are explained in `chunks.py`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Column, Mask, Rows, ranges
from iotdb_cluster.columns.runs import Positions, Runs, RunStatistics, equal_numbers
from iotdb_cluster.columns.series_table import ROW, SeriesTable
from iotdb_cluster.columns.values import TIME, Values, blank, text_bytes_of
from iotdb_cluster.storage.timeseries.read.chunks import (
    BEGIN,
    DEVICE,
    END,
    FIRST,
    LAST,
    NUMBER,
    WHOLE,
    Chunk,
    FileSource,
)
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch
from iotdb_cluster.storage.timeseries.read.visible_cells import RowRule, existing_rows, visible_columns
from iotdb_cluster.types.schema import DataType

OpenDevices = Callable[[Collection[str]], Sequence[DatabaseReader]]
"""Opens readers for some devices."""

_LAST_VALUE = ("last",)


class LastPoints:
    """Collects the last point of each series of a `SeriesTable`. Time and value count only where `is_found` is True."""

    def __init__(self, series: SeriesTable, count_strings: Callable[[int], None] = lambda size: None) -> None:
        """Begin with no points. `count_strings` is called with the growth of the found strings in bytes.

        It may raise to stop the search.
        """
        self.series = series
        self._count_strings = count_strings
        self.is_found = np.zeros(len(series), np.bool_)
        self.times = np.zeros(len(series), TIME)
        types = {data_type for _, data_type in series.keys}
        self.values: dict[DataType, Values] = {data_type: blank(len(series), data_type) for data_type in types}
        """One array of values for each data type. Each series has its value in the array of its own type."""

    def put(self, positions: Positions, other: LastPoints) -> None:
        """Copy the points of `other` into this object. `positions` says where each series of `other` is here."""
        self.is_found[positions], self.times[positions] = other.is_found, other.times
        for data_type, values in other.values.items():
            self.put_values(positions, values, data_type)

    def put_values(self, positions: Positions, values: Values, data_type: DataType) -> None:
        known = self.values[data_type]
        if data_type is DataType.TEXT:
            self._count_strings(text_bytes_of(values) - text_bytes_of(known[positions]))
        known[positions] = values


class _Wanted(NamedTuple):
    """The series to search for in some row ranges. A series occurs once for each range of its device.

    `series` has their positions in the `SeriesTable`, and `places` the position of each one's row range in
    `Chunk.parts`, in ascending order.
    """

    series: Positions
    places: Positions

    def where(self, keep: Rows) -> _Wanted:
        return _Wanted(self.series[keep], self.places[keep])


@dataclass(frozen=True, slots=True)
class LastPointSearch:
    """Searches for the last points of many series between two timestamps, both included.

    `check` is called between chunks, and may stop the search.
    """

    points: LastPoints
    open_devices: OpenDevices
    first: int
    last: int
    check: Callable[[], None]
    row_rule: RowRule | None = None
    """The rule that says which rows exist. It is needed if `ROW` is among the keys."""

    def run(self, wanted: Positions, decided_by: Positions | None = None) -> None:
        """Find the last points of the series at the positions `wanted` of the `SeriesTable`.

        The search goes back in time, and ends for a series once that series has a point. `decided_by` may name, for
        each series of the table, another wanted series of the same device. The search for a series then ends once the
        named series has a point, so earlier points of the first series may be missed.
        """
        if not len(wanted):
            return
        series = self.points.series
        wanted = wanted[np.argsort(series.device_of[wanted], kind="stable")]
        positions = {series.devices[at]: at for at in np.flatnonzero(np.bincount(series.device_of[wanted])).tolist()}
        with ExitStack() as stack:
            readers = [stack.enter_context(closing(each)) for each in self.open_devices(positions)]
            for reader in readers:
                self._check_types(reader, wanted)
                in_table = np.array([positions[device] for device in reader.devices])
                self._search_database(reader, in_table, wanted, decided_by)

    def _search_database(
        self, reader: DatabaseReader, in_table: Positions, wanted: Positions, decided_by: Positions | None
    ) -> None:
        """Search one database for the last points of the `wanted` series, which are sorted by device.

        `in_table` has the position in the table of each device of the reader.
        """
        points, series = self.points, self.points.series
        is_here = np.zeros(len(series.devices), np.bool_)
        is_here[in_table] = True
        lacking = wanted[is_here[series.device_of[wanted]]]
        if ROW not in series.keys:
            reader.choose_measurements(name for name, _ in series.keys)

        def still_wanted() -> SeriesTable:
            return series.take(lacking)

        for batch in reader.walk(self.first, self.last, still_wanted, newest_first=True):
            # Most series have a value in the newest rows of their device.
            for choose_parts in (reader.last_parts, reader.parts):
                self._search_batch(reader, in_table, batch, lacking, choose_parts)
                lacking = lacking[~points.is_found[lacking if decided_by is None else decided_by[lacking]]]
                if not len(lacking):
                    return

    def _search_batch(
        self,
        reader: DatabaseReader,
        in_table: Positions,
        batch: FileBatch,
        wanted: Positions,
        choose_parts: Callable[..., Positions],
    ) -> None:
        self.check()
        series = self.points.series
        counts = np.bincount(series.device_of[wanted], minlength=len(series.devices))
        starts = counts.cumsum() - counts
        parts = choose_parts(*batch, places=np.flatnonzero(counts[in_table]))
        # With the newest rows first, most of the older ones cannot have a later point.
        for of_source in sorted(reader.by_source(parts), key=_last_time, reverse=True):
            self.check()
            devices = in_table[of_source.parts[:, DEVICE]]
            own = wanted[ranges(starts[devices], counts[devices])]
            self._search_source(reader, of_source, _Wanted(own, np.arange(len(devices)).repeat(counts[devices])))

    def _check_types(self, reader: DatabaseReader, wanted: Positions) -> None:
        series = self.points.series
        for number, own in equal_numbers(series.key_of[wanted]) if reader.widened else ():
            devices = map(series.devices.__getitem__, series.device_of[wanted[own]])
            reader.widened.check_current(series.keys[number], devices)

    def _search_source(self, reader: DatabaseReader, of_source: Chunk, wanted: _Wanted) -> None:
        """Search one file or memory block for later points of the `wanted` series than those found so far.

        The index and the statistics answer for all row groups at once. Only the remaining series are decoded.
        """
        source, parts = of_source.source, of_source.parts
        wanted = self._improvable(parts, wanted)
        last_row_counts = parts[:, WHOLE] == 1
        if isinstance(source, FileSource) and not last_row_counts.all():
            last_row_counts = _last_row_counts(reader, source, parts)
        keys, key_of = self.points.series.keys, self.points.series.key_of[wanted.series]
        may_be_known = key_of == (keys.index(ROW) if ROW in keys else -1)
        if isinstance(source, FileSource):
            may_be_known |= source.has_statistics(parts[:, END] - parts[:, BEGIN])[wanted.places]
        (candidates,) = may_be_known.nonzero()
        is_open = np.ones(len(key_of), np.bool_)
        for number, positions in equal_numbers(key_of[candidates]):
            own = candidates[positions]
            is_open[own] = ~self._take_known(of_source, keys[number], wanted.where(own), last_row_counts)
        if not is_open.any():
            return
        wanted = wanted.where(is_open)
        chunks = list(reader.chunks(parts))
        begins = np.cumsum([0, *[len(chunk.parts) for chunk in chunks]]).tolist()
        borders = wanted.places.searchsorted(begins).tolist()
        for number in sorted(range(len(chunks)), key=lambda at: _last_time(chunks[at]), reverse=True):
            if borders[number] < borders[number + 1]:
                self.check()
                series, places = wanted.where(slice(borders[number], borders[number + 1]))
                own_rows_count = last_row_counts[begins[number] : begins[number + 1]]
                self._search_chunk(reader, chunks[number], _Wanted(series, places - begins[number]), own_rows_count)

    def _improvable(self, parts: Positions, wanted: _Wanted) -> _Wanted:
        """Return those `wanted` series whose row range may have a later point than the one found so far."""
        series, places = wanted
        return wanted.where(~self.points.is_found[series] | (self.points.times[series] < parts[places, LAST]))

    def _take_known(self, of_source: Chunk, key: ColumnKey, wanted: _Wanted, last_row_counts: Mask) -> Mask:
        """Record the last points of one column that need no decoding, and return a mask of these `wanted` series.

        Unless the key is `ROW`, their row ranges must have statistics.
        """
        source, parts = of_source.source, of_source.parts[wanted.places]
        if key == ROW:
            is_known: Mask = last_row_counts[wanted.places] & (self.row_rule is not None and self.row_rule.are_all)
            times = parts[is_known, LAST]
            self._keep_later(wanted.series[is_known], times, np.ones(len(times), np.bool_), key[1])
            return is_known
        if not isinstance(source, FileSource) or key[1] is DataType.TEXT:
            return np.zeros(len(parts), np.bool_)
        is_known = parts[:, WHOLE] == 1
        if not is_known.all() and source.is_filled(parts, key):
            is_known = last_row_counts[wanted.places]
        if is_known.any():
            self._keep_runs(wanted.series[is_known], source.statistics(parts[is_known], key, _LAST_VALUE), key[1])
        return is_known

    def _search_chunk(self, reader: DatabaseReader, chunk: Chunk, wanted: _Wanted, last_row_counts: Mask) -> None:
        """Decode one row group or memory block, as far as it may have later points of the `wanted` series."""
        source, parts = chunk.source, chunk.parts
        wanted = self._improvable(parts, wanted)
        to_decode: dict[ColumnKey, _Wanted] = {}
        of_last_rows: dict[ColumnKey, _Wanted] = {}
        for number, positions in equal_numbers(self.points.series.key_of[wanted.series]):
            key, own = self.points.series.keys[number], wanted.where(positions)
            if key == ROW or not isinstance(source, FileSource):
                to_decode[key] = own
            elif last_row_counts[own.places].all() and source.is_filled(parts[own.places], key):
                of_last_rows[key] = own
            elif not source.is_empty(parts[own.places], key):
                to_decode[key] = own
        if to_decode:
            self._decode(reader, chunk, to_decode)
        if of_last_rows:
            self._take_last_rows(chunk, of_last_rows)

    def _take_last_rows(self, chunk: Chunk, wanted: Mapping[ColumnKey, _Wanted]) -> None:
        """Record the last points of series that have a value in their device's last row of a row group.

        The file's index has that row's timestamp, so no timestamps are read.
        """
        columns = chunk.source.columns(chunk.number, list(wanted), keep=True)
        for (key, (series, places)), column in zip(wanted.items(), columns, strict=True):
            assert column is not None, "the column is filled"
            parts = chunk.parts[places]
            self._keep_later(series, parts[:, LAST], column.where(parts[:, END] - 1).values, key[1])

    def _decode(self, reader: DatabaseReader, chunk: Chunk, wanted: Mapping[ColumnKey, _Wanted]) -> None:
        times, parts = chunk.source.times(chunk.number), chunk.parts
        begins, ends = parts[:, BEGIN], parts[:, END]
        if not parts[:, WHOLE].all():
            begins, ends = chunk.rows_between(parts[:, FIRST], parts[:, LAST])
        has_rows = ends > begins
        for key, column in self._columns(reader, chunk, list(wanted)):
            series, places = wanted[key]
            kept = has_rows[places]
            series, places = series[kept], places[kept]
            if column is not None and len(series):
                found = Runs(begins[places], ends[places]).statistics(times, column, _LAST_VALUE)
                self._keep_runs(series, found, key[1])

    def _columns(
        self, reader: DatabaseReader, chunk: Chunk, keys: list[ColumnKey]
    ) -> Iterator[tuple[ColumnKey, Column | None]]:
        stored = [key for key in keys if key != ROW]
        yield from zip(stored, visible_columns(reader, chunk, stored), strict=True)
        if ROW in keys:
            assert self.row_rule is not None, "a search for rows has a rule"
            values = np.ones(len(chunk.source.times(chunk.number)), np.bool_)
            yield ROW, Column(values, existing_rows(reader, chunk, self.row_rule))

    def _keep_runs(self, wanted: Positions, found: RunStatistics | None, data_type: DataType) -> None:
        if found is not None:
            self._keep_later(wanted[found.runs], found.last, found.partials["last"], data_type)

    def _keep_later(self, wanted: Positions, times: Positions, values: Values, data_type: DataType) -> None:
        """Record the points that are later than those found so far. A series may have several among them."""
        points = self.points
        is_later = ~points.is_found[wanted] | (points.times[wanted] < times)
        later, later_times = wanted[is_later], times[is_later]
        points.is_found[later] = True
        points.times[later] = later_times
        np.maximum.at(points.times, later, later_times)
        is_latest = is_later & (points.times[wanted] == times)
        points.put_values(wanted[is_latest], values[is_latest], data_type)


def _last_time(chunk: Chunk) -> int:
    return int(chunk.parts[:, LAST].max())


def _last_row_counts(reader: DatabaseReader, file: FileSource, parts: Positions) -> Mask:
    """Return a mask of a file's row ranges (`parts`) whose last stored row is wanted, and not deleted or replaced.

    Their earlier rows may be deleted or replaced.
    """
    last_rows = parts.copy()
    last_rows[:, FIRST] = parts[:, LAST]
    is_stored_last: Mask = parts[:, LAST] == file.reader.index.parts.max_time[parts[:, NUMBER]]
    return is_stored_last & reader.is_untouched(file, last_rows)
