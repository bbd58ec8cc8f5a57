"""Reads the summaries of a database, and finds the time ranges in which they differ from what a query must see.

A summary is a file of precomputed aggregates. A *run* is one of its records: the aggregates of one series over one
hour, or over the whole summary. A summary describes the points of its files. It knows nothing of deletions, of points
in memory, or of series whose type was widened.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions, RunStatistics, equal_numbers
from iotdb_cluster.columns.series_table import ROW, SeriesTable
from iotdb_cluster.columns.values import DECIMALS, Times
from iotdb_cluster.storage.timeseries.read.deletion_lookup import ALL_MEASUREMENTS, Hits
from iotdb_cluster.storage.timeseries.read.page_reader import PageReader
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch
from iotdb_cluster.storage.timeseries.summaries.format import as_integers
from iotdb_cluster.storage.timeseries.summaries.stored_series import StoredSeries
from iotdb_cluster.storage.timeseries.summaries.summary import Summary
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span


@dataclass(frozen=True, slots=True)
class _Matches:
    """The series in a summary that hold the points of the wanted series."""

    numbers: Positions
    wanted: Positions
    """The position of each match among the wanted series."""
    needs_doubles: Mask
    """True for each match that has integers, although its series has since been widened to DOUBLE."""
    has_twins: bool
    """True if a series is stored in two types. Its points may then replace each other."""


class _WantedSeries:
    """The series that a scan wants from summaries. Their devices are given as positions in the reader."""

    def __init__(self, pages: PageReader, table: SeriesTable, places: Positions) -> None:
        self.table = table
        self.devices: Positions = places[table.device_of]
        self._device_count = len(pages.reader.devices)
        self._widened = pages.reader.widened
        self._last_matches: tuple[tuple[bytes, int], _Matches] | None = None
        """The matches in the previous summary.

        They are kept because consecutive summaries mostly have the same series.
        """

    def matches_in(self, summary: Summary) -> _Matches:
        if self._last_matches is None or self._last_matches[0] != summary.index.series_key:
            self._last_matches = summary.index.series_key, self._matches(summary.series())
        return self._last_matches[1]

    def _matches(self, stored: StoredSeries) -> _Matches:
        table = self.table
        wanted, numbers = stored.namesakes(table)
        stored_keys = stored.key_positions(numbers)
        stored_types = np.array([data_type for _, data_type in stored.keys], np.int64)[stored_keys]
        types = np.array([data_type for _, data_type in table.keys], np.int64)[table.key_of[wanted]]
        # A namesake of another type belongs to a deleted series, unless this one was widened from that type.
        is_own = stored_types == types
        for at in np.flatnonzero(~is_own).tolist() if self._widened else ():
            device = table.devices[table.device_of[wanted[at]]]
            is_own[at] = self._widened.present_key(device, stored.keys[stored_keys[at]])[1] == types[at]
        needs_doubles = (types == DataType.DOUBLE) & ~np.isin(stored_types, list(DECIMALS))
        wanted = wanted[is_own]
        return _Matches(numbers[is_own], wanted, needs_doubles[is_own], bool((wanted[1:] == wanted[:-1]).any()))

    def most_points(self, summary: Summary, is_counted: Sequence[bool]) -> Positions:
        """Return, for each device of the reader, the point count of its longest series in a summary.

        `is_counted` says for each pair of measurement and type whether its series are considered.
        """
        matches = self.matches_in(summary)
        device_of = np.empty(summary.index.series_count, np.int64)
        device_of[matches.numbers] = self.devices[matches.wanted]
        is_kept = np.array(is_counted, np.bool_)[self.table.key_of[matches.wanted]]
        totals = summary.runs(matches.numbers[is_kept])
        counts = np.zeros(self._device_count, np.int64)
        np.maximum.at(counts, device_of[totals.runs], totals.counts)
        return counts

    def named(self, measurement: str) -> Mask:
        found: Mask = np.array([name == measurement for name, _ in self.table.keys], np.bool_)[self.table.key_of]
        return found


class SummaryRuns(NamedTuple):
    """Records (runs) of a summary, each with the aggregates of one series over an hour or over the whole summary.

    For each run, `devices` has the position of its device in the reader, and `found.runs` has the position of its
    measurement and type in `keys`.
    """

    keys: Sequence[ColumnKey]
    devices: Positions
    found: RunStatistics
    make_rows: bool
    """True if the windows that have rows must be derived from the runs of all columns together.

    The counts of the runs then say nothing about the number of rows.
    """


@dataclass(frozen=True, slots=True)
class VisibleSummary:
    """A summary (a file of precomputed aggregates) as one query sees it.

    Its aggregates describe exactly the points that the query must see, except in the `unknown` time ranges, where
    deletions, rows in memory or changed files may make a difference.
    """

    summary: Summary
    unknown: list[Span]
    _series: _WantedSeries
    _matches: _Matches
    _is_deleted: Mask
    """True for the wanted series whose points in this summary are all deleted."""
    _make_rows: bool

    def runs(self, names: Collection[str], *, by_hour: bool) -> SummaryRuns:
        """Return the summary's records of the wanted series that are not deleted, by hour or as totals.

        Each record has the partial aggregates in `names`. These are encoded as integers, as in `SummaryContent`, for
        the present type of each series.
        """
        matches, table = self._matches, self._series.table
        (kept,) = (~self._is_deleted[matches.wanted]).nonzero()
        found = self.summary.runs(matches.numbers[kept], names, by_hour=by_hour)
        match_of = np.empty(self.summary.index.series_count, np.int64)
        match_of[matches.numbers[kept]] = kept
        own = match_of[found.runs]
        if matches.needs_doubles.any():
            is_converted = matches.needs_doubles[own]
            for name, values in found.partials.items():
                if name != "sum":
                    values[is_converted] = as_integers(values[is_converted].astype(np.float64))
        wanted = matches.wanted[own]
        found = found._replace(runs=table.key_of[wanted])
        return SummaryRuns(table.keys, self._series.devices[wanted], found, self._make_rows)


class SummaryReader:
    """Reads summaries (precomputed aggregates) from `first` to `last`, for the devices at some `places` of a reader.

    It reads the aggregates of the series that the scan has chosen, and those of the devices' rows. Each method may
    raise `SummaryUnusable`.
    """

    def __init__(self, pages: PageReader, places: Positions, first: int, last: int, *, counts_rows: bool) -> None:
        self._pages = pages
        self._reader = pages.reader
        self._places = places
        self.first, self.last = first, last
        self._counts_rows = counts_rows
        self._coverage = pages.reader.timeline.coverage()
        self.summaries = self._coverage.between(first, last)

    def visible(self, summary: Summary) -> VisibleSummary | None:
        """Return one of `summaries` with the time ranges in which it is invalid for this query.

        Returns None if the summary cannot serve any time range.
        """
        self._pages.check()
        index = summary.index
        deletions = _Deletions(self._pages, self._places, summary)
        # A row exists as long as one readable series has a value in it.
        make_rows = not (self._pages.columns.row_rule.are_all and self._keeps_rows(summary, deletions))
        if self._counts_rows and (make_rows or not index.counts_rows):
            return None
        series = self._readable if make_rows else self._chosen_with_rows
        matches = series.matches_in(summary)
        if matches.has_twins:
            return None
        is_deleted, unknown = deletions.effects_on(series)
        unknown += self._coverage.outdated.get(summary, ())
        unknown += self._hours_in_memory(index.first, index.last, index.hour_length)
        return VisibleSummary(summary, unknown, series, matches, is_deleted, make_rows)

    def _keeps_rows(self, summary: Summary, deletions: _Deletions) -> bool:
        """Tell whether deletions of single series remove no row, because another series has a point in each row."""
        deleted = deletions.single_measurements
        if not deleted:
            return True
        if not summary.index.counts_rows:
            return False
        devices = deletions.devices_with_single_series
        chosen = self._chosen_with_rows
        rows = chosen.most_points(summary, [key == ROW for key in chosen.table.keys])[devices]

        def has_full_series(series: _WantedSeries) -> bool:
            is_intact = [key != ROW and key[0] not in deleted for key in series.table.keys]
            return np.array_equal(rows, series.most_points(summary, is_intact)[devices])

        return has_full_series(chosen) or has_full_series(self._readable)

    def walk(self, first: int, last: int) -> Iterator[FileBatch]:
        """Return the batches of data files for a time range that no summary serves."""
        return self._reader.walk(first, last, partial(self._reader.rows_of, self._places))

    @property
    def batch_files(self) -> int:
        return self._reader.timeline.files.settings.batch_files

    def _hours_in_memory(self, first: int, last: int, length: int) -> list[Span]:
        times = self._times_in_memory
        times = times[times.searchsorted(first) : times.searchsorted(last, "right")]
        if not len(times):
            return []
        hours = times // length
        (ends,) = np.append(hours[1:] != hours[:-1], True).nonzero()
        return list(zip(times[np.append(0, ends[:-1] + 1)].tolist(), times[ends].tolist(), strict=True))

    @cached_property
    def _times_in_memory(self) -> Times:
        return self._reader.times_in_memory(self.summaries[0].index.first, self.summaries[-1].index.last)

    @cached_property
    def _chosen_with_rows(self) -> _WantedSeries:
        return self._wanted([[ROW, *keys] for keys in self._pages.columns.chosen])

    @cached_property
    def _readable(self) -> _WantedSeries:
        return self._wanted(self._pages.columns.readable)

    def _wanted(self, of_kinds: list[list[ColumnKey]]) -> _WantedSeries:
        table = self._pages.columns.series(self._pages.in_request[self._places], of_kinds)
        return _WantedSeries(self._pages, table, self._places)


class _Deletions:
    """The deletions that may hide points of some devices in the files of a summary."""

    def __init__(self, pages: PageReader, places: Positions, summary: Summary) -> None:
        reader, index = pages.reader, summary.index
        self._reader = reader
        self._places = places
        self._times = index.min_time, index.max_time
        self._hits: list[Hits] = []
        self._last_clean = 0
        if not reader.lookup.has_any_between(*self._times):
            return
        cleans = [file.clean for file in reader.timeline.files.between(*self._times)]
        self._hits = list(reader.lookup.hits_of_devices(min(cleans, default=0), *self._times, places))
        self._last_clean = max(cleans, default=0)

    @property
    def single_measurements(self) -> set[str]:
        return self._reader.lookup.single_measurements(self._hits)

    @property
    def devices_with_single_series(self) -> Positions:
        """Return the devices in which single series are deleted. There must be at least one deletion."""
        return np.concatenate([self._places[hits.places[hits.measurements != ALL_MEASUREMENTS]] for hits in self._hits])

    def effects_on(self, series: _WantedSeries) -> tuple[Mask, list[Span]]:
        """Return a mask of the series whose summarized points are all deleted, and the time ranges of other deletions.

        In these time ranges, the remaining series may lack some of their summarized points. A file that has applied a
        deletion may have newer points in the deleted range. So only a deletion that no file has applied removes a
        series for certain.
        """
        is_deleted = np.zeros(len(series.table), np.bool_)
        spans: set[Span] = set()
        for hits in self._hits:
            devices = self._places[hits.places]
            is_whole = hits.cover(*self._times) & (hits.numbers > self._last_clean)
            is_wanted = np.zeros(len(devices), np.bool_)
            for number, own in equal_numbers(hits.measurements):
                is_named = np.ones(len(series.table), np.bool_)
                if number != ALL_MEASUREMENTS:
                    is_named = series.named(self._reader.lookup.measurements[number])
                is_deleted |= is_named & np.isin(series.devices, devices[own[is_whole[own]]])
                is_wanted[own] = np.isin(devices[own], series.devices[is_named])
            spans |= self._reader.lookup.spans_of(hits.where(is_wanted & ~is_whole))
        return is_deleted, sorted(spans)
