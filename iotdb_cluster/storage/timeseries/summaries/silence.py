"""Skips the times at which summaries show that no file has a wanted point of some series.

A *summary* is a file with the statistics of many data files in one time range, by series. A series is *silent* while it
has no points.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions, RunStatistics
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.columns.values import NATIVE, Values
from iotdb_cluster.storage.timeseries.summaries.format import as_values, digest_of
from iotdb_cluster.storage.timeseries.summaries.summary import Summary, SummaryUnusable
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.schema import DataType

_REMEMBERED_SEARCHES = 4_096
_BOUNDS = ("least", "greatest")

MayMatch = Callable[[Values, Values], Mask]
"""A function that tells, for ranges given by their least and greatest values, whether a value in each may be wanted."""


class SummarizedSpan(NamedTuple):
    """A time range in which a summary correctly describes the data files."""

    first: int
    last: int
    summary: Summary


class WantedPoints(NamedTuple):
    """The points that a reader looks for."""

    series: Callable[[], SeriesTable]
    """A function that returns the series which the reader still needs.

    They are computed on demand, because most readers finish before the search needs them.
    """
    values: MayMatch | None = None
    """An optional test of values, if all series have the same column. The reader needs only points that may pass."""


class SilenceSearch:
    """Finds the next time at which some series may have points, by skipping the summaries that lack them.

    It searches ascending time ranges forward in time. A search backward is the same search on mirrored times, `~time`.

    A series that has had no points for years is absent from hundreds of summaries. So the end of such a sequence of
    summaries is remembered, and a dashboard that repeats its query searches it only once.
    """

    def __init__(self, spans: Sequence[SummarizedSpan], *, is_mirrored: bool) -> None:
        self._spans = spans
        self._is_mirrored = is_mirrored
        self._ends = BoundedCache[tuple[int, bytes], int](_REMEMBERED_SEARCHES)

    def first_possible(self, wanted: WantedPoints, first: int, last: int) -> int:
        """The first time from `first` on at which a file may have a wanted point. The search stops after `last`."""
        series: SeriesTable | None = None
        with suppress(SummaryUnusable):  # The caller then reads the files from that summary on.
            while first <= last and (at := self._span_at(first)) is not None:
                series = wanted.series() if series is None else series
                span = self._spans[at]
                _, numbers = span.summary.series().namesakes(series)
                if not len(numbers):
                    first = self._spans[self._last_without(series, at)].last + 1
                    continue
                time = self._first_in(span._replace(first=first), series, numbers, wanted.values)
                if time is not None:
                    return time
                first = span.last + 1
        return first

    def _first_in(
        self, span: SummarizedSpan, series: SeriesTable, numbers: Positions, values: MayMatch | None
    ) -> int | None:
        """Return the first time in `span` at which a series may have a point that matches `values`, or None.

        `numbers` are the positions of the wanted series in the summary's list of series.
        """
        summary = span.summary
        if values is None or not _can_test_values(summary, numbers, series.keys[0]):
            return self._first_of(span, summary.runs(numbers))
        data_type = series.keys[0][1]
        time = self._first_of(span, _matching(summary.runs(numbers, _BOUNDS), values, data_type))
        if time is None or summary.index.hours is None:
            return time
        return self._first_of(span, _matching(summary.runs(numbers, _BOUNDS, by_hour=True), values, data_type))

    def _first_of(self, span: SummarizedSpan, runs: RunStatistics) -> int | None:
        begins, ends = (~runs.last, ~runs.first) if self._is_mirrored else (runs.first, runs.last)
        begins = begins[(ends >= span.first) & (begins <= span.last)]
        return max(span.first, int(begins.min())) if len(begins) else None

    def _span_at(self, time: int) -> int | None:
        at = bisect_right(self._spans, time, key=attrgetter("first")) - 1
        return at if at >= 0 and time <= self._spans[at].last else None

    def _last_without(self, series: SeriesTable, begin: int) -> int:
        """Return the position of the last of the gapless time ranges from `begin` on that lack all these series."""
        key = begin, _digest_of_table(series)
        end = self._ends.get(key)
        if end is not None:
            return end
        spans = self._spans
        lacking = {spans[begin].summary.index.series_key}
        end = begin
        while end + 1 < len(spans) and spans[end].last + 1 == spans[end + 1].first:
            summary = spans[end + 1].summary
            if summary.index.series_key not in lacking and len(summary.series().namesakes(series)[1]):
                break
            lacking.add(summary.index.series_key)
            end += 1
        return self._ends.put(key, end)


def _can_test_values(summary: Summary, numbers: Positions, key: ColumnKey) -> bool:
    """Return True if the summary's least and greatest values can be used to test a filter on this column.

    That is not so where files may replace each other's points, because a reader may then meet old values that the
    summary lacks. Nor is it so for strings, or if the series is stored with another type.
    """
    stored = summary.series()
    keys = {stored.keys[at] for at in stored.key_positions(numbers).tolist()}
    return summary.index.counts_rows and keys == {key} and key[1] is not DataType.TEXT


def _matching(runs: RunStatistics, values: MayMatch, data_type: DataType) -> RunStatistics:
    least, greatest = (as_values(runs.partials[name], NATIVE[data_type]) for name in _BOUNDS)
    return runs.where(values(least, greatest))


def _digest_of_table(series: SeriesTable) -> bytes:
    names = ascii((list(series.devices), [name for name, _ in series.keys])).encode()
    return digest_of(names + series.device_of.tobytes() + series.key_of.tobytes())
