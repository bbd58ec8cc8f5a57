"""Tells at which times the summaries of a database describe its present files.

A *summary* is a file with the statistics of many data files in one time range, by series.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property

from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.summaries.format import SourceFile
from iotdb_cluster.storage.timeseries.summaries.silence import SilenceSearch, SummarizedSpan, WantedPoints
from iotdb_cluster.storage.timeseries.summaries.summary import Summary
from iotdb_cluster.types.spans import Span, spans_without


class Coverage:
    """Records where a database's summaries (files of statistics) still match its data files. It never changes.

    A summary is *outdated* at the times of each data file that it names but the database no longer has, and of each
    data file in its time range that it does not name. At all other times of its range, it describes exactly the points
    of the files.
    """

    def __init__(self, summaries: Sequence[Summary], outdated: Mapping[Summary, Sequence[Span]]) -> None:
        self.summaries = summaries
        """The summaries in ascending order of time. They do not overlap."""
        self.outdated = outdated
        """The time ranges in which each summary is outdated. Summaries without such ranges are left out."""

    def between(self, first: int, last: int) -> Sequence[Summary]:
        """Return the summaries that overlap this time range."""
        return _between(self.summaries, first, last)

    def first_possible(self, wanted: WantedPoints, first: int, last: int) -> int:
        """Return the first time in a range at which, judging by the summaries, a data file may have a wanted point.

        The result is after `last` if there is no such time.
        """
        return self._forward.first_possible(wanted, first, last)

    def last_possible(self, wanted: WantedPoints, first: int, last: int) -> int:
        """Return the last time in a range at which, judging by the summaries, a data file may have a wanted point.

        The result is before `first` if there is no such time.
        """
        return ~self._backward.first_possible(wanted, ~last, ~first)

    @cached_property
    def _summarized(self) -> list[SummarizedSpan]:
        return [
            SummarizedSpan(*span, summary)
            for summary in self.summaries
            for span in spans_without(self.outdated.get(summary, ()), summary.index.first, summary.index.last)
        ]

    @cached_property
    def _forward(self) -> SilenceSearch:
        return SilenceSearch(self._summarized, is_mirrored=False)

    @cached_property
    def _backward(self) -> SilenceSearch:
        mirrored = [SummarizedSpan(~span.last, ~span.first, span.summary) for span in reversed(self._summarized)]
        return SilenceSearch(mirrored, is_mirrored=True)

    def updated(self, summaries: Sequence[Summary], earlier: FileSet, files: FileSet) -> Coverage:
        """Return the coverage for new `summaries` and `files`, given that this one is for the files `earlier`.

        Only new summaries, and those near changed files, are compared again.
        """
        unknown = set() if summaries is self.summaries else set(summaries).difference(self.summaries)
        for changed in files.changes_since(earlier) if len(unknown) < len(summaries) else ():
            for file in changed:
                unknown.update(_between(summaries, file.min_time, file.max_time))
        compared = {**self.outdated, **{summary: _outdated_spans(summary, files) for summary in unknown}}
        present = set(summaries) if compared else set()
        outdated = {summary: spans for summary, spans in compared.items() if spans and summary in present}
        return self if summaries is self.summaries and outdated == self.outdated else Coverage(summaries, outdated)


NO_COVERAGE = Coverage((), {})


def _between(summaries: Sequence[Summary], first: int, last: int) -> Sequence[Summary]:
    begin = bisect_left(summaries, first, key=lambda summary: summary.index.last)
    return summaries[begin : bisect_right(summaries, last, key=lambda summary: summary.index.first)]


def _outdated_spans(summary: Summary, files: FileSet) -> list[Span]:
    present: Iterable[SourceFile] = map(SourceFile.of, files.between(summary.index.first, summary.index.last))
    differences = Counter(present)
    differences.subtract(summary.index.sources)
    return sorted([(file.min_time, file.max_time) for file, count in differences.items() if count])
