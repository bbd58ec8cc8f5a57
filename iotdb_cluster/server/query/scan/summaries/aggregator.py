"""Aggregates long ranges from summaries where possible (docs/internals/reads.md, "Long ranges").

Data files are opened only for the time ranges that no summary can serve.

A *summary* is a file with precomputed aggregates of each series in a time range. A *run* is one of its records: the
aggregates of one series over one hour, or over the whole summary. A *table* collects the partial aggregates of one
column for the response (page) of a scan.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.runs import Positions, RunStatistics, equal_numbers, joined_runs
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.values import NATIVE, TIME
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.scan.part_aggregator import BATCH_RUNS, RunTable
from iotdb_cluster.server.query.scan.summaries.reader import SummaryReader, SummaryRuns, VisibleSummary
from iotdb_cluster.storage.timeseries.memory.deletions import times_within
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch
from iotdb_cluster.storage.timeseries.summaries.format import as_values
from iotdb_cluster.storage.timeseries.summaries.summary import Summary
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span, spans_without

_SIZE_OF_A_BATCH = 4 * BATCH_RUNS


class Answer(NamedTuple):
    """The ascending time ranges for which a summary's precomputed aggregates can replace the points.

    `by_hour` says whether its hourly aggregates are used, or its totals.
    """

    spans: Sequence[Span]
    by_hour: bool


_NO_ANSWER = Answer((), by_hour=False)


def answer_of(visible: VisibleSummary, first: int, last: int, grid: Grid) -> Answer:
    """Find the time ranges from `first` to `last` that a summary can serve for the windows of `grid`.

    `Answer.by_hour` selects the records to use: the aggregates of one series over an hour, or its totals. Each selected
    record lies either within one of these ranges and one window, or outside of all the ranges.
    """
    index = visible.summary.index
    low, high = index.min_time, index.max_time
    known = spans_without(visible.unknown, max(first, index.first), min(last, index.last))
    around_all = [span for span in known if span[0] <= low and high <= span[1]]
    if around_all and grid.window_of(low, high) is not None:
        return Answer(around_all, by_hour=False)
    if index.hours is None or not known:
        return _NO_ANSWER
    borders = np.arange(low // index.hour_length + 1, high // index.hour_length + 1, dtype=TIME) * index.hour_length
    begins, ends = np.append(np.int64(low), borders), np.append(borders - 1, np.int64(high))
    known_begins, known_ends = np.array(known, TIME).T
    at = known_begins.searchsorted(begins, "right") - 1
    is_answered = (at >= 0) & (ends <= known_ends[at]) & (grid.windows_of(begins, ends) >= 0)
    (changes,) = np.diff(is_answered, prepend=False, append=False).nonzero()
    return Answer(list(zip(begins[changes[::2]].tolist(), ends[changes[1::2] - 1].tolist(), strict=True)), by_hour=True)


class SummaryAggregator:
    """Computes the aggregates for one response (page) of a scan, from summaries where possible.

    Summaries are files of precomputed aggregates. The results go into `tables`, which has a collector for each column,
    in order of time. `add_files` aggregates the data files where no summary can serve. Data files take far longer than
    summaries, so the page ends once it has read as many files as one batch of files has.
    """

    def __init__(
        self,
        reader: SummaryReader,
        tables: Mapping[ColumnKey, RunTable],
        grid: Grid,
        add_files: Callable[[FileBatch], None],
    ) -> None:
        self._reader = reader
        self._grid = grid
        self._add_files = add_files
        self._batch = _RunBatch(tables, grid)
        self._next_time = reader.first
        """The first timestamp whose points have not been aggregated yet.

        The collectors and the pending `_batch` together have all earlier points, and no others.
        """
        self._files_left = reader.batch_files

    def fill(self) -> int:
        """Aggregate the reader's time range into the collector of each column, and return the last covered timestamp.

        That is before the end of the range if too many data files had to be read in place of summaries.
        """
        if all(map(self._add_summary, self._reader.summaries)):
            self._add_files_until(self._reader.last)
        self._batch.finish()
        return self._next_time - 1

    def _add_summary(self, summary: Summary) -> bool:
        """Aggregate the time range of one summary, and read data files for the times that the summary cannot serve.

        Returns False if the limit on data files ends the page within this range.
        """
        visible = self._reader.visible(summary)
        answer = _NO_ANSWER if visible is None else answer_of(visible, self._next_time, self._reader.last, self._grid)
        if visible is None or not answer.spans:
            return self._add_files_until(min(self._reader.last, summary.index.last))
        reached: list[Span] = []
        for first, last in answer.spans:
            if not self._add_files_until(first - 1):
                break
            reached.append((first, last))
            self._next_time = last + 1
        if reached:
            self._batch.add(visible, answer._replace(spans=reached))
        return len(reached) == len(answer.spans)

    def _add_files_until(self, last: int) -> bool:
        """Add the points up to `last` from data files. Return False if the page ends before that timestamp."""
        for file_batch in self._reader.walk(self._next_time, last):
            if self._files_left <= 0:
                return False
            self._add_files(file_batch)
            self._files_left -= len(file_batch.files)
            self._next_time = file_batch.last + 1
        return True


class _RunBatch:
    """A buffer that passes the records (runs) of summaries on to the collectors (`tables`) of their columns.

    Each addition to a collector has a fixed cost, and there may be thousands of columns. So records are buffered first.
    Call `finish` at the end.
    """

    def __init__(self, tables: Mapping[ColumnKey, RunTable], grid: Grid) -> None:
        self._tables = tables
        self._grid = grid
        self._names = sorted({name for table in tables.values() for name in table.partials})
        self._batch: list[SummaryRuns] = []
        self._run_count = 0

    def add(self, visible: VisibleSummary, answer: Answer) -> None:
        runs = visible.runs(self._names, by_hour=answer.by_hour)
        is_answered = times_within(runs.found.first, answer.spans)
        if self._batch and (self._batch[0].keys is not runs.keys or self._run_count >= _SIZE_OF_A_BATCH):
            self.finish()
        if is_answered is not None:
            runs = runs._replace(devices=runs.devices[is_answered], found=runs.found.where(is_answered))
        self._batch.append(runs)
        self._run_count += len(runs.devices)

    def finish(self) -> None:
        batch, self._batch = self._batch, []
        self._run_count = 0
        if not batch:
            return
        devices = np.concatenate([runs.devices for runs in batch])
        found = joined_runs([runs.found for runs in batch])
        windows = self._grid.windows_of(found.first, found.last)
        if batch[0].make_rows:
            self._tables[ROW].add(devices, windows, found)
        for table, own in self._by_table(batch[0].keys, found.runs):
            table.add(devices[own], windows[own], _in_types_of(table, found.where(own)))

    def _by_table(self, keys: Sequence[ColumnKey], key_of: Positions) -> Iterator[tuple[RunTable, Positions]]:
        # numpy sorts numbers of two bytes in linear time.
        for number, own in equal_numbers(key_of.astype(np.min_scalar_type(len(keys)))):
            if keys[number] in self._tables:
                yield self._tables[keys[number]], own


def _in_types_of(table: RunTable, found: RunStatistics) -> RunStatistics:
    types = {name: DataType.DOUBLE if name == "sum" else table.key[1] for name in table.partials}
    return found._replace(partials={name: as_values(found.partials[name], NATIVE[of]) for name, of in types.items()})
