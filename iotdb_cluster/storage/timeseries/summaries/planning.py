"""Chooses the time range of the next summary (docs/internals/storage.md, "Summaries").

A *summary* is a file with the statistics of many data files in one time range, by series.
"""

from collections.abc import Container, Iterator, Sequence
from itertools import islice
from math import inf
from operator import attrgetter

from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.partitions import PartitionState
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.summaries.coverage import Coverage
from iotdb_cluster.storage.timeseries.summaries.format import HOURS_MAX
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, spans_without

_LEAST_SHARE = 8
"""The greatest factor by which a summary's number of data files is reduced so that it can have hourly statistics.

With fewer data files, reading their own hourly statistics is nearly as fast.
"""

_UNSETTLED = (PartitionState.CHANGED, PartitionState.JOINED)


def hour_length(settings: StoreSettings) -> int:
    return max(1, settings.precision.per_day // settings.hours_per_day)


def next_span(files: FileSet, coverage: Coverage, damaged: Container[str]) -> Span | None:
    """Return the oldest time range that needs a summary, or None.

    Ranges that compaction is about to change, or that have damaged files, must wait.
    """
    current = [summary.index for summary in coverage.summaries if summary not in coverage.outdated]
    for gap in spans_without([(index.first, index.last) for index in current]):
        for span in _divided(files, *gap):
            is_settled = not any(each.state in _UNSETTLED for each in files.partitions_between(*span))
            if is_settled and not any(file.directory_path in damaged for file in files.between(*span)):
                return span
    return None


def unsummarized_count(files: FileSet, coverage: Coverage) -> int:
    """Return about how many data files no up-to-date summary describes."""
    current = [summary.index for summary in coverage.summaries if summary not in coverage.outdated]
    unsummarized = sum([len(page.files) for page in files.pages]) - sum([index.source_count for index in current])
    return max(0, unsummarized)


def unfolded_count(files: FileSet) -> int:
    """Return the number of data files in partitions that compaction has not finished with.

    Partitions that only wait for a sweep, the weekly pass of compaction, do not count.
    """
    unfinished = files.partitions_in((*_UNSETTLED, PartitionState.DEFERRED), before=inf)
    return sum([len(partition.files) for partition in unfinished])


def _divided(files: FileSet, first: int, last: int) -> Iterator[Span]:
    """Divide a time range without summaries into ranges of about `summary_files` files each.

    The newest files of a database get no range until there are enough of them, unless they are sorted by series. The
    range before another summary may have twice as many files, so that a late file does not leave a tiny range over.
    """
    count = files.settings.summary_files
    most = count if last == GREATEST_TIME else 2 * count
    while first <= last and files.has_times(first, last):
        begun = list(islice(_begun_between(files, first, last), most + 1))
        if len(begun) <= most:
            if last < GREATEST_TIME:
                yield first, last
            else:
                yield from _ordered_part(files, first)
            return
        end = min(last, _end_before(begun, count, files))
        yield first, end
        first = end + 1


def _ordered_part(files: FileSet, first: int) -> Iterator[Span]:
    """Yield the range of whole hours from `first` to the end of the last partition that is sorted by series.

    Such a range does not wait for newer files.
    """
    ends = [file.max_time for file in files.between(first) if file.is_tile]
    if ends:
        hour = hour_length(files.settings)
        last = hour * ((files.span_at(max(ends))[1] + 1) // hour) - 1
        if first <= last < GREATEST_TIME and files.has_times(first, last):
            yield first, last


def _begun_between(files: FileSet, first: int, last: int) -> Iterator[DataFile]:
    """Yield the files that begin from `first` to `last`, sorted by their first times."""
    for partition in files.partitions_between(first, last):
        own = [file for file in partition.files if first <= file.min_time <= last]
        yield from sorted(own, key=attrgetter("min_time"))


def _end_before(begun: Sequence[DataFile], count: int, files: FileSet) -> int:
    """Return the end of a summary's time range that covers about the first `count` of these files.

    It is the end of an hour, so that no hour lies in two summaries.

    The files of a partition that is sorted by series all last about as long as the partition, so they stay together.
    """
    hour = hour_length(files.settings)
    border = begun[count].min_time
    if (ordered := _ordered_span_at(files, border)) is not None:
        border = ordered[0] if begun[0].min_time < ordered[0] else ordered[1] + 1
    return hour * max(border // hour, begun[0].min_time // hour + 1) - 1


def _ordered_span_at(files: FileSet, time: int) -> Span | None:
    partition = files.partition_at(time)
    return partition.span if partition is not None and any(file.is_tile for file in partition.files) else None


def with_hours(files: FileSet, span: Span, series_count: int) -> Span | None:
    """Return the leading part of `span` for which hours times series stay within the setting `summary_runs`.

    If not all of `span` fits, the result may be None, such as when that part would have too few files.
    """
    settings = files.settings
    hour = hour_length(settings)
    first, last = span
    min_time, max_time = times_in(files, span)
    if min_time - min_time % hour < LEAST_TIME:
        return None
    end = hour * (min_time // hour + min(HOURS_MAX, settings.summary_runs // series_count))
    if max_time < end:
        return span
    ordered = _ordered_span_at(files, min_time)
    if ordered is not None and end <= ordered[1]:
        # Tiles are long, so several summaries may share them.
        return (first, end - 1) if _LEAST_SHARE * (end - min_time) > ordered[1] - ordered[0] else None
    if ordered is not None:
        return first, hour * max((ordered[1] + 1) // hour, min_time // hour + 1) - 1
    begun = list(_begun_between(files, first, min(last, end)))
    if len(begun) <= max(1, settings.summary_files // _LEAST_SHARE) or end <= begun[0].min_time:
        return None
    return first, _end_before(begun, len(begun) - 1, files)


def times_in(files: FileSet, span: Span) -> Span:
    """Clip a time range to the first and the last time of the data files that overlap it."""
    own = files.between(*span)
    return max(span[0], min([file.min_time for file in own])), min(span[1], max([file.max_time for file in own]))
