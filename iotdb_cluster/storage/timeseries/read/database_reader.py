"""Reads many series of one database together: whole row groups and blocks, without a loop over series or points.

A *source* is a data file or a block in memory. A *chunk* is what is decoded at once: a row group, or a whole block. A
*part* is the run of one device's rows in a chunk. A read first builds a *table of parts* from the indexes alone (see
`chunks.py`), and then decodes only the chunks that it needs.

The reader merges no sources, except for the rows in memory of devices that were written out of order. Each source is
read by itself, without the points that are deleted or that a newer source replaces. So the invariant is that each point
is visible in exactly one part, and results of parts can simply be combined.

For example, a file has the rows of a device at the times 1 to 100, and memory has a newer row at 50. That row *covers*
the file's part, which is then no longer *whole*: its statistics cannot be used, and the values that the newer row
replaces are hidden when the part is decoded.

A *batch* is a time range with the files that have points in it, and a *walk* goes through a long range batch by batch.
A *band* is a group of a wide device's measurements that is stored in files of its own, called *tiles*.
"""

from collections.abc import Callable, Container, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property, partial
from hashlib import blake2b
from itertools import pairwise, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, joined
from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.series_table import ROW, SeriesTable
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.storage.timeseries.memory.deletions import without_deleted
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryBlock
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.chunks import (
    BEGIN,
    CHUNK,
    DEVICE,
    END,
    FIRST,
    LAST,
    NO_PARTS,
    NUMBER,
    SOURCE,
    WHOLE,
    BlockSource,
    Chunk,
    FileSource,
    Source,
    between,
    chunks_of,
    searched,
)
from iotdb_cluster.storage.timeseries.read.database import NO_FILES, DatabaseView
from iotdb_cluster.storage.timeseries.read.deletion_lookup import ALL_MEASUREMENTS, Hits, deletion_lookup
from iotdb_cluster.storage.timeseries.read.memory_digests import ChosenRows, Digests, row_digests
from iotdb_cluster.storage.timeseries.read.overlaps import Overlaps, by_device
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch, Timeline
from iotdb_cluster.storage.timeseries.read.widened_files import file_sources
from iotdb_cluster.storage.timeseries.summaries.directory import SummaryDirectory
from iotdb_cluster.storage.timeseries.summaries.silence import MayMatch, WantedPoints
from iotdb_cluster.types.paths import WILDCARD
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span

Wanted = Callable[[], SeriesTable]
"""A function that returns the series which a reader still looks for, so that files without them can be skipped."""

_PARTS_OF_A_FILE_BATCH = 1 << 18
"""The rough number of row ranges (parts) up to which a batch of files grows. Their table then takes about 20 MB.

With very many devices, a batch therefore has fewer files.
"""


class Dependency(NamedTuple):
    """A file or deletion on which a read depends, with its time range. Equal ones have the same effect on a read."""

    first: int
    last: int
    identity: Hashable


class DatabaseReader:
    """Reads some devices of one database, as they were when the reader was opened.

    A read begins with a *table of parts*, which lists the row ranges of each device in each file and memory block. That
    table takes memory for each device in each file. So a caller asks for the parts of one batch of files after the
    other (`walk`, `growing_batches`). Each call of `parts`, `last_parts` or `stored_parts` makes the tables of earlier
    calls invalid.
    """

    def __init__(self, view: DatabaseView, access: FileAccess, summaries: SummaryDirectory | None = None) -> None:
        self.database = view.database
        self.devices = tuple(sorted(view.devices))
        self.cache = access.cache
        self.results = access.statistics
        """The cache for small results, which decoded columns do not displace."""
        self.widened = view.widened
        """The series whose type was widened.

        A caller that has looked up its series earlier must check their types here, because a read of a series in a
        former type finds no values.
        """
        self.timeline = Timeline(view.database, view.files, summaries, self.devices)
        self._view = view
        self._access = access
        self._deletions = view.deletions
        self.lookup = deletion_lookup(self.devices, view.deletions)
        self._is_unread: Mask | None = None
        """A mask over `lookup.measurements` of those whose values the caller does not use, or None if it uses all."""
        self._files: list[FileSource] = []
        """The files to which the most recently built table of parts (row ranges) refers."""
        self._measurements: frozenset[str] | None = None
        """The measurements of which a row needs a value to matter to the caller, or None if every row matters."""
        self._required: tuple[Sequence[ColumnKey], MayMatch | None] | None = None
        self._sources: list[Source] = []
        """The files and memory blocks to which the most recently built table of parts refers, oldest first."""
        self._covered, self._covers = np.empty(0, np.int64), NO_PARTS
        """The sorted `part_keys` of the parts that newer rows may replace, and for each key the range of those rows.

        A key is repeated if several newer parts have rows within its time range.
        """
        self._sharing = self._covered
        """The sorted `part_keys` of the parts that may have a device and timestamp in common with another part.

        These are the parts that newer rows may replace, the parts with those newer rows, and the overlapping parts of
        files that hold different measurements of one device (bands).
        """
        self._on_close: Callable[[], None] | None = None

    def when_closed(self, action: Callable[[], None]) -> None:
        """Call `action` once, when the reader is closed."""
        self._on_close = action

    def close(self) -> None:
        """Release files and memory. A second call does nothing."""
        self._sources, self._files, self._blocks = [], [], []
        if self._view.memory:
            self._view = replace(self._view, memory=())
        action, self._on_close = self._on_close, None
        if action is not None:
            action()

    def restrict_to(self, measurements: Container[str]) -> None:
        """Promise to use only the values of these measurements. Deleted values of others may then stay visible."""
        is_unread = [name != WILDCARD and name not in measurements for name in self.lookup.measurements]
        self._is_unread = np.array(is_unread) if any(is_unread) else None

    def choose_measurements(self, measurements: Iterable[str]) -> None:
        """Promise to need only the values of these measurements, and only the rows that have one.

        The reader then skips files and rows in memory that have none, so that a series costs what its own points cost.
        Call this before the first read.
        """
        self._measurements = frozenset(measurements)
        self.timeline.choose_measurements(self._measurements)

    def require(self, keys: Sequence[ColumnKey], values: MayMatch | None) -> None:
        """Promise to need only the rows with a value in one of these columns, so that `walk` may skip other times.

        If there is only one column, `values` may say which of its values count.
        """
        self._required = keys, values

    @cached_property
    def _blocks(self) -> list[BlockSource]:
        """The blocks in memory, oldest first, without those that lack all chosen measurements."""
        blocks = []
        for stored in self._view.memory:
            if isinstance(stored, MemoryBlock):
                if self._measurements is None or stored.rows.has_any_of(self._measurements):
                    blocks.append(stored)
            elif (waiting := stored.chosen(set(self.devices), self._measurements)).rows:
                blocks.append(waiting.as_block())
        return [BlockSource(block, self._view.widened) for block in blocks]

    def over(self, rows: DeviceRows) -> DatabaseReader:
        """Return a reader of the same devices whose only data is `rows`, which must already be merged."""
        view = DatabaseView(self.database, self.devices, NO_FILES, (MemoryBlock(rows, 0),), ())
        return DatabaseReader(view, self._access)

    def walk(
        self,
        first: int,
        last: int,
        wanted: Wanted | None = None,
        *,
        newest_first: bool = False,
        begins_small: bool = False,
    ) -> Iterator[FileBatch]:
        """Divide a time range into batches of so few files that the list of their row ranges fits into memory.

        See `Timeline.walk`. A batch also has no files if the wanted series are deleted in all of them. With
        `begins_small`, the first batch has one partition, and the batches grow from there.
        """
        most_files = min(self.timeline.files.settings.batch_files, 1 + _PARTS_OF_A_FILE_BATCH // len(self.devices))
        points = None if wanted is None else WantedPoints(wanted)
        if self._required is not None:
            keys, values = self._required
            points = WantedPoints(partial(_with_columns, wanted or self.rows_of, keys), values)
        first_files = 1 if begins_small else most_files
        batches = self.timeline.walk(
            first, last, points, newest_first=newest_first, first_files=first_files, most_files=most_files
        )
        for batch in batches:
            if wanted is not None and self._is_deleted(batch, wanted):
                yield batch._replace(files=())
            elif batch.files or self._required is None:
                yield batch
            else:
                # A row may have its required point in memory, and its other values in a file.
                times = self.times_in_memory(batch.first, batch.last).tolist()
                yield batch._replace(files=self.timeline.at_times(times).files)

    def growing_batches(self, first: int, last: int, wanted: Wanted, *, newest_first: bool) -> Iterator[FileBatch]:
        """Divide a time range into batches of files like `walk`, but begin small, for a search that mostly ends early.

        Each batch of `walk` is cut into pieces, and each piece reaches about twice as many new files and memory blocks
        as the one before it.
        """
        for file_batch in self.walk(first, last, wanted, newest_first=newest_first):
            for span in _growing_spans(file_batch, self._blocks, newest_first=newest_first):
                yield file_batch.narrowed(*span)

    def _is_deleted(self, file_batch: FileBatch, wanted: Wanted) -> bool:
        """True if each wanted series has a deletion that hides all its points in the files of a batch."""
        if not file_batch.files or not self.lookup.has_any_between(file_batch.first, file_batch.last):
            return False
        first = max(file_batch.first, min(file.min_time for file in file_batch.files))
        last = min(file_batch.last, max(file.max_time for file in file_batch.files))
        # A file that has applied a deletion may have newer points at its times.
        clean = max(file.clean for file in file_batch.files)
        deleted: set[tuple[str, str]] = set()
        for hits in self.lookup.hits_of_devices(clean, first, last, np.arange(len(self.devices))):
            whole = hits.where(hits.cover(first, last))
            devices = map(self.devices.__getitem__, whole.places.tolist())
            names = map(self.lookup.measurements.__getitem__, whole.measurements.tolist())
            deleted.update(zip(devices, names, strict=True))
        if not deleted:
            return False
        series = wanted()
        return all(
            (series.devices[device], series.keys[key][0]) in deleted or (series.devices[device], WILDCARD) in deleted
            for device, key in zip(series.device_of, series.key_of, strict=True)
        )

    def rows_of(self, places: Positions | None = None) -> SeriesTable:
        """Return the `SeriesTable` that makes `walk` look for any row of the devices at `places`, or of all devices."""
        places = np.arange(len(self.devices)) if places is None else places
        return SeriesTable.of_column([self.devices[at] for at in places.tolist()], ROW)

    def parts(
        self, first: int, last: int, files: Sequence[DataFile] | None = None, *, places: Positions | None = None
    ) -> Positions:
        """Return the table of parts (row ranges of single devices) between two timestamps, both included.

        With `places`, it has only the parts of the devices at these positions. A part's `FIRST` and `LAST` are cut to
        the wanted timestamps, but its `BEGIN` and `END` are not. So a part may begin with earlier rows and end with
        later ones. `files` are the files to read, if the caller knows them from `walk`.
        """
        self._begin_table(first, last, files)
        places = np.arange(len(self.devices)) if places is None else places
        tables = [self._parts_in(number, places, first, last) for number in range(len(self._sources))]
        table = np.concatenate([NO_PARTS, *tables])
        if _are_in_order([source for source, own in zip(self._sources, tables, strict=True) if len(own)]):
            return table
        return self._with_covers(self._with_sorted_memory(table, first, last))

    def last_parts(
        self, first: int, last: int, files: Sequence[DataFile] | None = None, *, places: Positions | None = None
    ) -> Positions:
        """Return the row ranges like `parts`, but for each device only from the time at which its last range begins.

        The newest files and blocks usually have the last rows of all devices, so the older files need not be opened.
        """
        self._begin_table(first, last, files)
        places = np.arange(len(self.devices)) if places is None else places
        begins = np.full(len(self.devices), LEAST_TIME)
        """Where the last part of each device begins, as far as it is known."""
        tables = [NO_PARTS]
        for number in sorted(range(len(self._sources)), key=lambda at: self._sources[at].max_time, reverse=True):
            places = places[begins[places] <= self._sources[number].max_time]
            if not len(places):
                break
            tables.append(found := self._parts_in(number, places, first, last))
            np.maximum.at(begins, found[:, DEVICE], found[:, FIRST])
        table = np.concatenate(tables)
        if len(table) == 1 and table.item(0, SOURCE) < len(self._files):
            return table
        table = self._with_sorted_memory(table, int(begins[table[:, DEVICE]].min(initial=last)), last)
        return self._with_covers(between(table, begins[table[:, DEVICE]], last))

    def stored_parts(self, file_batch: FileBatch, places: Positions) -> Iterator[tuple[Source, Positions]]:
        """Yield each file of a batch and each memory block with its row ranges (parts) for the devices at `places`.

        The result serves for estimates only, because it does not mark the points that newer files or blocks replace.
        """
        self._begin_table(*file_batch)
        for number, source in enumerate(self._sources):
            if len(parts := self._parts_in(number, places, file_batch.first, file_batch.last)):
                yield source, parts

    @property
    def max_time(self) -> int:
        """An upper bound on the timestamps of all rows in files and in memory."""
        return max([self.timeline.files.max_time, *(block.max_time for block in self._blocks)])

    def first_stored_time(self, first: int, last: int) -> int | None:
        """Return a lower bound on the timestamps of the rows in a range, or None if no file or block overlaps it."""
        sources: list[DataFile | BlockSource] = [*self._blocks, *self.timeline.first_files(first, last)]
        times = [each.min_time for each in sources if each.min_time <= last and first <= each.max_time]
        return max(first, min(times)) if times else None

    def dependencies(self, first: int, last: int) -> frozenset[Dependency]:
        """Return the files and deletions that determine the points of a time range, apart from schema and memory."""
        # A name does not tell the content: a repair or a new database can give it to another file.
        files = [
            Dependency(file.min_time, file.max_time, (file.name, file.digest, file.version, file.clean))
            for file in self.timeline.whole(first, last).files
        ]
        deletions = [
            Dependency(deletion.since, deletion.until, deletion)
            for deletion in self._deletions
            if deletion.since <= last and first <= deletion.until
        ]
        return frozenset([*files, *deletions])

    def times_in_memory(self, first: int, last: int) -> Times:
        """The ascending times of the rows in memory within a range. Deleted rows may count."""
        times = [block.times(0)[rows] for block, rows, _ in self._rows_in_memory(first, last)]
        return np.sort(np.concatenate([np.empty(0, TIME), *times]))

    def digests_in_memory(self, first: int, last: int) -> tuple[Times, Digests]:
        """Return the ascending timestamps of the rows in memory within a range, and a digest of each row.

        See `memory_digests` for what a digest covers.
        """
        chosen = self._rows_in_memory(first, last)
        return row_digests(ChosenRows(block.stored, block.clean, rows, devices) for block, rows, devices in chosen)

    def _rows_in_memory(self, first: int, last: int) -> Iterator[tuple[BlockSource, Positions, Positions]]:
        """Yield each memory block that overlaps a time range, with its rows in the range and the device of each row.

        A device is given by its position in `devices`.
        """
        for block in self._blocks:
            if block.min_time <= last and first <= block.max_time:
                parts = between(block.parts_of(self.devices), first, last)
                counts = parts[:, END] - parts[:, BEGIN]
                rows = ranges(parts[:, BEGIN], counts)
                times = block.times(0)[rows]
                is_within = (first <= times) & (times <= last)
                yield block, rows[is_within], parts[:, DEVICE].repeat(counts)[is_within]

    def _begin_table(self, first: int, last: int, files: Sequence[DataFile] | None) -> None:
        files = self.timeline.whole(first, last).files if files is None else files
        self._files = list(file_sources(self._view, files, self._access))
        self._sources = [*self._files, *self._blocks]
        self._covered = self._sharing = np.empty(0, np.int64)
        self._covers = NO_PARTS

    def _parts_in(self, number: int, places: Positions, first: int, last: int) -> Positions:
        """Return the row ranges (parts) of the devices at `places` in the file or memory block `number`.

        They are cut to the timestamps from `first` to `last`. Ranges that lie entirely within a deletion of all
        measurements are left out, and so are those without a chosen measurement.
        """
        source = self._sources[number]
        if source.min_time > last or source.max_time < first or first > last:
            return NO_PARTS
        is_every = len(places) == len(self.devices)
        parts = source.parts_of(self.devices if is_every else tuple(map(self.devices.__getitem__, places.tolist())))
        if first > source.min_time or last < source.max_time:
            parts = between(parts, first, last)
        if not len(parts):
            return NO_PARTS
        if self._measurements is not None and isinstance(source, FileSource):
            parts = source.with_any_of(parts, self._measurements)
        parts[:, SOURCE] = number
        if not is_every:
            parts[:, DEVICE] = places[parts[:, DEVICE]]
        if not self._deletions:
            return parts
        removed = []
        for hits in self._relevant_hits(source, parts):
            parts[hits.places, WHOLE] = 0
            has_all_times = hits.cover(parts[hits.places, FIRST], parts[hits.places, LAST])
            removed.append(hits.places[has_all_times & (hits.measurements == ALL_MEASUREMENTS)])
        return np.delete(parts, np.concatenate(removed), axis=0) if removed else parts

    def _relevant_hits(self, source: Source, parts: Positions) -> Iterator[Hits]:
        """Return the deletions that overlap these row ranges (`parts`) of a file or memory block.

        The deletion of a series that the caller does not read is included only if it may remove whole rows.
        """
        batches = self.lookup.hits(source, parts)
        is_unread = self._is_unread
        if is_unread is None:
            return batches
        keeps_rows = self._keeps_rows(source, parts)
        return (hits.where(~(is_unread[hits.measurements] & keeps_rows[hits.places])) for hits in batches)

    def _keeps_rows(self, source: Source, parts: Positions) -> Mask:
        """Return a mask of the row ranges (`parts`) in which deletions of single series leave a value in each row.

        Only what the file's index proves counts.
        """
        deleted = self.lookup.single_measurements(self.lookup.hits(source, parts))
        if deleted and isinstance(source, FileSource):
            return source.is_filled_without(parts, deleted)
        return np.full(len(parts), not deleted)

    def _with_sorted_memory(self, table: Positions, first: int, last: int) -> Positions:
        """Return a table of parts (row ranges) in which each device's rows in memory are sorted and do not overlap.

        The memory rows from `first` to `last` of devices that were written out of order are merged into one new sorted
        block. Otherwise hundreds of blocks might overlap.
        """
        in_memory = table[:, SOURCE] >= len(self._files)
        if not in_memory.any():
            return table
        ordered, is_overlapped = by_device(table[in_memory])
        is_mixed = np.zeros(len(self.devices), np.bool_)
        is_mixed[table[in_memory][ordered[is_overlapped], DEVICE]] = True
        for number in set(table[in_memory, SOURCE].tolist()):
            is_mixed[self._blocks[number - len(self._files)].unsorted(self.devices)] = True
        is_mixed &= np.bincount(table[in_memory, DEVICE], minlength=len(self.devices)) > 0
        if not is_mixed.any():
            return table
        is_merged = in_memory & is_mixed[table[:, DEVICE]]
        merged = table[is_merged]
        oldest_first = self.chunks(merged[np.argsort(merged[:, SOURCE], kind="stable")])
        rows = joined([self._rows_to_merge(chunk.parts, first, last) for chunk in oldest_first])
        table = table[~is_merged]
        return np.concatenate((table, self.add_rows(rows))) if len(rows) else table

    def _rows_to_merge(self, parts: Positions, first: int, last: int) -> DeviceRows:
        """Return the rows from `first` to `last` in some row ranges of one memory block, without deleted points."""
        source = self._blocks[parts.item(0, SOURCE) - len(self._files)]
        rows, times = source.block, source.times(0)
        has_part = np.zeros(len(rows.devices), np.bool_)
        has_part[parts[:, NUMBER]] = True
        is_needed = has_part.repeat(rows.counts)
        if first > source.min_time or last < source.max_time:
            is_needed &= (first <= times) & (times <= last)
        if self._measurements is not None:
            rows = rows.of_measurements(self._measurements)
            is_needed &= rows.has_value()
        return without_deleted(rows.where(is_needed), source.clean, self._deletions)

    def add_rows(self, rows: DeviceRows) -> Positions:
        """Add sorted rows to the reader as a new memory block, and return their row ranges (parts).

        The caller uses these in place of the parts from which it has built the rows. No deletion applies to the rows.
        """
        self._sources.append(BlockSource(MemoryBlock(rows, max([each.number for each in self._deletions], default=0))))
        return self._parts_in(len(self._sources) - 1, np.arange(len(self.devices)), LEAST_TIME, GREATEST_TIME)

    def _with_covers(self, table: Positions) -> Positions:
        """Mark the row ranges (parts) of `table` whose points newer rows may replace, and return the table.

        A part is marked if a newer file or block has rows of its device within its time range, unless the two are known
        to hold different series (`Overlaps.pairs`). Only the timestamps of the newer rows are read.
        """
        if len(table) < 2:
            return table
        order, is_overlapped = by_device(table)
        if not is_overlapped.any():
            return table
        overlaps = Overlaps(table, order, is_overlapped, [source.file for source in self._files])
        older, newer = overlaps.pairs()
        # A cover is a copy of the newer part, narrowed to its rows between the first and last time of the older one.
        covers = table[newer]
        covers[:, FIRST:] = table[older, FIRST:]
        for chunk in self.chunks(covers):
            chunk.parts[:, BEGIN], chunk.parts[:, END] = chunk.rows_between(*chunk.parts[:, FIRST:].T)
        has_rows = covers[:, BEGIN] < covers[:, END]
        covered, covers = older[has_rows], covers[has_rows]
        table[covered, WHOLE] = 0
        keys = part_keys(table[covered])
        by_key = np.argsort(keys, kind="stable")
        self._covered, self._covers = keys[by_key], covers[by_key]
        if overlaps.has_tiles:
            self._sharing = np.sort(part_keys(table[overlaps.all_parts()]))
        else:
            self._sharing = np.sort(np.concatenate((keys, part_keys(covers))))
        return table

    @property
    def may_replace_points(self) -> bool:
        """True if one row range may overwrite points of another, in the latest result of `parts` or `last_parts`.

        Even if this is False, two ranges may still hold different columns of the same row.
        """
        return len(self._covered) > 0

    def may_share_rows(self, parts: Positions) -> Mask:
        """Return a mask of the row ranges (`parts`) whose rows may also have cells in another file or memory block."""
        if not len(self._sharing):
            return np.zeros(len(parts), np.bool_)
        keys = part_keys(parts)
        return self._sharing.searchsorted(keys) < self._sharing.searchsorted(keys, "right")

    def with_exact_rows(self, parts: Positions, check: Callable[[], None]) -> Positions:
        """Narrow each row range (part) to the rows with timestamps from its `FIRST` to its `LAST`, and drop empty ones.

        `check` is called between row groups, and may stop the read.
        """
        is_cut = parts[:, WHOLE] == 0
        if not is_cut.any():
            return parts
        cut = parts[is_cut]
        for chunk in self.chunks(cut):
            check()
            chunk.parts[:, BEGIN], chunk.parts[:, END] = chunk.rows_between(chunk.parts[:, FIRST], chunk.parts[:, LAST])
        parts = parts.copy()
        parts[is_cut] = cut
        found: Positions = parts[parts[:, BEGIN] < parts[:, END]]
        return found

    def chunks(self, parts: Positions) -> Iterator[Chunk]:
        """Split a table of row ranges (`parts`) by the row group or memory block in which they lie."""
        return chunks_of(parts, self._sources)

    def by_source(self, parts: Positions) -> Iterator[Chunk]:
        """Split a table of row ranges (`parts`) by the file or memory block in which they lie."""
        return chunks_of(parts, self._sources, 1)

    def files(self, parts: Positions) -> Iterator[tuple[FileSource, Positions]]:
        """Split a table of row ranges (`parts`) by the file in which they lie, and skip the ranges in memory."""
        for chunk in self.by_source(parts):
            if isinstance(chunk.source, FileSource):
                yield chunk.source, chunk.parts

    def in_memory(self, parts: Positions) -> Positions:
        """Return those row ranges of `parts` that lie in memory blocks, and not in files."""
        found: Positions = parts[parts[:, SOURCE] >= len(self._files)]
        return found

    def is_untouched(self, source: Source, parts: Positions) -> Mask:
        """Return a mask of the row ranges (`parts`) in which no wanted point can be deleted or replaced.

        All ranges must lie in `source`, and their wanted points are those from `FIRST` to `LAST`. Unlike `WHOLE`, the
        mask is also true for a range of which only some timestamps are wanted.
        """
        is_untouched: Mask = parts[:, WHOLE] == 1
        if is_untouched.all():
            return is_untouched
        is_untouched = ~self.is_covered(parts)
        for hits in self._relevant_hits(source, parts):
            is_untouched[hits.places] = False
        return is_untouched

    def is_covered(self, parts: Positions) -> Mask:
        """Return a mask of the row ranges (`parts`) whose points a newer file or block may replace.

        That is so if the newer one has rows of the same device within the range's first and last timestamp, unless the
        two are known to hold different series, as the bands of a wide device do.
        """
        keys = part_keys(parts)
        return self._covered.searchsorted(keys) < self._covered.searchsorted(keys, "right")

    def hidden(self, chunk: Chunk, keys: Sequence[ColumnKey]) -> Iterator[Mask | None]:
        """For each column, the rows of a chunk whose value is deleted or replaced; None if there are none.

        Columns may share a mask, so the caller must not change it.
        """
        deleted, repeated = self.hidden_rows(chunk, {name for name, _ in keys})
        if not deleted and not repeated:
            yield from repeat(None, len(keys))
            return
        times = chunk.source.times(chunk.number)
        of_all = deleted.get(WILDCARD)
        for key in keys:
            if not repeated and (of_all is None or key[0] not in deleted):
                yield deleted.get(key[0], of_all)
                continue
            is_hidden = np.zeros(len(times), np.bool_) if of_all is None else of_all.copy()
            if key[0] in deleted:
                is_hidden |= deleted[key[0]]
            # Deletions of the newer rows do not matter here. They are later than the older rows, too. Only moved files
            # are older than rows that were deleted before they came. A release has deleted those parts whole.
            for newer, rows, theirs in repeated:
                if newer.source.is_filled(newer.parts, key):
                    is_hidden[rows] = True
                elif (column := newer.source.columns(newer.number, [key], keep=True)[0]) is not None:
                    is_hidden[rows if column.valid is None else rows[column.valid[theirs]]] = True
            yield is_hidden if is_hidden.any() else None

    def hidden_rows(
        self, chunk: Chunk, names: set[str]
    ) -> tuple[dict[str, Mask], list[tuple[Chunk, Positions, Positions]]]:
        """Return what may hide values of these measurements in a chunk: deleted rows, and newer chunks with its rows.

        See `_deleted_rows` and `_repeated` for the two results.
        """
        parts = chunk.parts[~self.is_untouched(chunk.source, chunk.parts)] if self._may_hide else NO_PARTS
        if not len(parts):
            return {}, []
        times = chunk.source.times(chunk.number)
        return self._deleted_rows(chunk.source, parts, times, names), list(self._repeated(parts, times))

    def _deleted_rows(self, source: Source, parts: Positions, times: Times, names: set[str]) -> dict[str, Mask]:
        """Return, for each measurement in `names`, a mask of its deleted rows in a row group or memory block.

        The mask under `WILDCARD` has the rows in which all measurements are deleted. Only the row ranges `parts` are
        examined, and measurements without deleted rows are left out. Measurements may share a mask.
        """
        deleted: dict[str, Mask] = {}
        masks: dict[bytes, Mask | None] = {}
        for hits in self.lookup.hits(source, parts):
            for number, own in equal_numbers(hits.measurements):
                name = self.lookup.measurements[number]
                if name != WILDCARD and name not in names:
                    continue
                of_name = hits.where(own)
                if (key := of_name.times_key) not in masks:
                    masks[key] = _rows_hit(self.lookup.single_ranges(of_name), parts, times)
                if (is_deleted := masks[key]) is not None:
                    deleted[name] = deleted[name] | is_deleted if name in deleted else is_deleted
        return deleted

    @property
    def _may_hide(self) -> bool:
        return bool(self._deletions) or self.may_replace_points

    def may_have_empty_rows(self, chunk: Chunk) -> bool:
        """True if deletions of single series may have taken all values of some rows of a chunk."""
        if not self._deletions:
            return False
        unproven = chunk.parts[~self._keeps_rows(chunk.source, chunk.parts)]
        return bool(self.lookup.single_measurements(self.lookup.hits(chunk.source, unproven)))

    def _repeated(self, parts: Positions, times: Times) -> Iterator[tuple[Chunk, Positions, Positions]]:
        """Yield each newer row group or block that covers the row ranges `parts` and repeats some of their rows.

        It comes with the positions of these rows in the older chunk, whose timestamps are `times`, and in the newer
        one.
        """
        low, high = (self._covered.searchsorted(part_keys(parts), side) for side in ("left", "right"))
        covers = self._covers[ranges(low, high - low)]
        for newer in self.chunks(covers[np.lexsort((covers[:, CHUNK], covers[:, SOURCE]))]):
            counts = newer.parts[:, END] - newer.parts[:, BEGIN]
            theirs = ranges(newer.parts[:, BEGIN], counts)
            wanted = newer.source.times(newer.number)[theirs]
            begins, ends = parts[parts[:, DEVICE].searchsorted(newer.parts[:, DEVICE]), BEGIN : END + 1].T
            rows = searched(times, begins.repeat(counts), (ends - 1).repeat(counts), wanted, "left")
            if (is_same := times[rows] == wanted).any():
                yield newer, rows[is_same], theirs[is_same]

    def key_of(self, chunk: Chunk) -> Hashable:
        """Return the cache key for results over a chunk's visible rows, or None if they are not worth caching.

        Only a row group of a file has a key, and only if each of its wanted row ranges is read with all its timestamps,
        and no newer file or block may replace its points.
        """
        source, parts = chunk.source, chunk.parts
        if not isinstance(source, FileSource):
            return None
        index = source.reader.index
        if parts[:, WHOLE].all():
            return source.key_of(chunk.number) if len(parts) == index.extent_of(chunk.number)[0] else None
        numbers = parts[:, NUMBER]
        is_cut = (parts[:, FIRST] != index.parts.min_time[numbers]) | (parts[:, LAST] != index.parts.max_time[numbers])
        is_cut |= parts[:, END] - parts[:, BEGIN] != index.parts.rows[numbers]
        if is_cut.any() or self.is_covered(parts).any():
            return None
        # Deletions have touched these parts. The key names them by their effect, so others do not change it.
        digest = blake2b(numbers.tobytes(), digest_size=16)
        for hits in self.lookup.hits(source, parts):
            digest.update(self.lookup.effect_of(hits))
        return source.key_of(chunk.number), len(parts), digest.digest()

    def fits_cache(self, parts: Positions, columns: int) -> bool:
        """Tell whether the cache can hold the timestamps and `columns` columns of the row groups of these row ranges.

        Only then is it worth keeping them for the next query.
        """
        column_bytes = sum(
            chunk.source.reader.column_bytes(chunk.number)
            for chunk in self.chunks(parts)
            if isinstance(chunk.source, FileSource)
        )
        return column_bytes * (columns + 1) <= self.cache.limit_bytes


def _with_columns(wanted: Wanted, keys: Sequence[ColumnKey]) -> SeriesTable:
    """Return the series with these columns of each device that has a wanted series."""
    series = wanted()
    devices = [series.devices[at] for at in sorted(set(series.device_of.tolist()))]
    device_of, key_of = np.indices((len(devices), len(keys))).reshape(2, -1)
    return SeriesTable(devices, keys, device_of, key_of)


def _growing_spans(file_batch: FileBatch, blocks: Sequence[BlockSource], *, newest_first: bool) -> Iterator[Span]:
    """Divide the time range of a batch of files into growing ranges, from its newest or its oldest end.

    The cuts are where the second, third, fifth, ninth file or block is reached, and so on. So each range meets about
    twice as many of them as the one before it.
    """
    first, last, files = file_batch
    sources: list[DataFile | BlockSource] = [*files, *blocks]
    sources = [each for each in sources if each.min_time <= last and first <= each.max_time]
    edges = sorted([each.max_time if newest_first else each.min_time for each in sources], reverse=newest_first)
    count = 1
    while count < len(edges):
        edge = edges[count]
        if newest_first and edge < min(last, edges[0]):
            yield edge + 1, last
            last = edge
        elif not newest_first and edge > max(first, edges[0]):
            yield first, edge - 1
            first = edge
        count *= 2
    yield first, last


def _are_in_order(sources: Sequence[Source]) -> bool:
    """Tell whether each file or block is sorted, and no two overlap in time. Then no row can replace another."""
    if any(isinstance(each, BlockSource) and not each.is_sorted for each in sources):
        return False
    spans = sorted([(each.min_time, each.max_time) for each in sources])
    return all(earlier[1] < later[0] for earlier, later in pairwise(spans))


def _rows_hit(hits: Hits, parts: Positions, times: Times) -> Mask | None:
    """Return a mask of the rows of a chunk that lie in the time range of a pair of `hits`, or None if no row does."""
    begins, ends = parts[hits.places, BEGIN], parts[hits.places, END]
    begins = searched(times, begins, ends, hits.since, "left")
    ends = searched(times, begins, ends, hits.until, "right")
    return _rows_within(begins, ends, len(times)) if (begins < ends).any() else None


def _rows_within(begins: Positions, ends: Positions, count: int) -> Mask:
    """Return a mask over `count` rows that is True in the ranges from `begins` to `ends`. They may overlap."""
    order = np.argsort(begins)
    ends = np.maximum.accumulate(ends[order])
    # Each range begins where the earlier ones end, at the earliest. So no row is listed twice.
    begins = np.maximum(begins[order], np.append(0, ends[:-1]))
    is_within = np.zeros(count, np.bool_)
    is_within[ranges(begins, ends - begins)] = True
    return is_within


def part_keys(parts: Positions) -> Positions:
    """Return a number that identifies each part (row range of one device) of a table among those of all its sources."""
    return parts[:, SOURCE] << 32 | parts[:, NUMBER]
