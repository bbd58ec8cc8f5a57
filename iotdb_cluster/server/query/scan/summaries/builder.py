"""Computes summaries, by the same aggregation as a query.

So only the points for which the files have no statistics are decoded, and an overwritten point counts once. The windows
are one hour long, or there is a single window if hourly statistics are ruled out in advance, for example by their size.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import compress

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import last_of_equal
from iotdb_cluster.columns.runs import Positions, RunStatistics, equal_numbers, joined_runs
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.values import Times
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.scan.group_tables import PARTIAL_NAMES, Bins, GroupTable, GroupTables
from iotdb_cluster.server.query.scan.part_aggregator import PartAggregator
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex, Fill
from iotdb_cluster.storage.timeseries.parquet.hours import HOUR_PARTIALS
from iotdb_cluster.storage.timeseries.parquet.merging import regrouped
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, Chunk
from iotdb_cluster.storage.timeseries.read.database import DatabaseView
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.summaries.format import SourceFile, SummaryContent, as_integers
from iotdb_cluster.storage.timeseries.summaries.planning import hour_length, times_in, with_hours
from iotdb_cluster.storage.timeseries.summaries.stored_series import StoredSeries
from iotdb_cluster.types.devices import PartialFunction
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span

_TIMES = (PartialFunction.MIN_TIME, PartialFunction.MAX_TIME)
_FUNCTIONS = {name: function for function, name in PARTIAL_NAMES.items() if name in HOUR_PARTIALS}


def build_summary(
    database: str, files: FileSet, access: FileAccess, span: Span, check: Callable[[], None]
) -> SummaryContent:
    """Compute the summary of a time range: the totals of each series, and hourly statistics if they pay off.

    If the hourly statistics of the whole range would be too large, only its beginning may be summarized. `check` may
    stop the work. The caller has pinned the files. Raise `FileDamaged` if one of them is damaged.
    """
    settings = files.settings

    def series_in(own: Span) -> StoredSeries:
        return _stored_series((access.index_of(file) for file in files.between(*own)), check)

    series = series_in(span)
    shortened = with_hours(files, span, len(series))
    if shortened is not None and shortened != span:
        span = shortened
        series = series_in(span)
    hour = hour_length(settings)
    min_time, max_time = times_in(files, span)
    grid = Grid(1) if shortened is None else Grid.of(Windows(min_time - min_time % hour, max_time, hour, hour))
    tables = {
        series.keys[key]: _ColumnTable(series, series.keys[key], numbers, grid.count)
        for key, numbers in equal_numbers(series.key_positions(np.arange(len(series))))
    }
    reader = DatabaseReader(DatabaseView(database, tuple(series.devices), files, (), ()), access)
    counts_rows = _fill(reader, tables, span, grid, check)
    points = sum([table.points for table in tables.values()])
    filled_hours = sum([table.filled_hours for table in tables.values()])
    has_hours = shortened is not None and points >= settings.summary_hour_points * filled_hours
    hours = _by_series([table.hours() for table in tables.values()]) if has_hours else None
    totals = _by_series([table.totals() for table in tables.values()])
    sources = list(map(SourceFile.of, files.between(*span)))
    return SummaryContent(*span, sources, series, totals, hour, hours, counts_rows)


def _fill(
    reader: DatabaseReader,
    tables: Mapping[ColumnKey, _ColumnTable],
    span: Span,
    grid: Grid,
    check: Callable[[], None],
) -> bool:
    """Aggregate the points of a time range into each column's table, and return whether the row counts are exact.

    They may be too high if several files may have the same point. A row whose measurements are merely stored in
    separate files (bands) is merged, and counts once.
    """
    row_target = reader.timeline.files.settings.piece_cells
    counts_rows = True
    for batch in reader.walk(*span):
        parts = reader.parts(*batch)
        counts_rows &= not reader.may_replace_points
        is_merged = reader.may_share_rows(parts) & counts_rows
        for chosen, row_keys in ((parts[~is_merged], [ROW]), (parts[is_merged], [])):
            for file, own in reader.files(chosen):
                own_tables = [tables[key] for key in (*row_keys, *file.reader.index.keys) if key in tables]
                PartAggregator(reader, own, len(own_tables), check).fill(own_tables, grid)
        distinct = _distinct_rows(reader, reader.with_exact_rows(parts[is_merged], check), row_target)
        for rows in regrouped(distinct, row_target):
            of_rows = reader.over(rows)
            PartAggregator(of_rows, of_rows.parts(*span), 1, check).fill([tables[ROW]], grid)
    return counts_rows


def _distinct_rows(reader: DatabaseReader, parts: Positions, row_target: int) -> Iterator[DeviceRows]:
    """Yield each pair of device and timestamp in some parts of files once, as rows without values.

    A part is the rows of one device in one row group.
    """
    parts = parts[np.argsort(parts[:, FIRST])]
    for device, own in equal_numbers(parts[:, DEVICE]):
        for times in filter(len, _distinct_times(reader.chunks(parts[own]), row_target)):
            yield DeviceRows((reader.devices[device],), np.array([len(times)], ENDS), times, {})


def _distinct_times(chunks: Iterable[Chunk], row_target: int) -> Iterator[Times]:
    """Yield the distinct timestamps of some chunks in ascending batches.

    Each chunk has the rows of one device in one row group, and the first timestamps of the chunks ascend. So all
    timestamps before the next chunk are complete.
    """
    waiting: list[Times] = []
    missing_rows = row_target
    for chunk in chunks:
        ((begin, end, first),) = chunk.parts[:, (BEGIN, END, FIRST)].tolist()
        if missing_rows <= 0:
            times = _sorted_once(waiting)
            complete, rest = np.split(times, [times.searchsorted(first)])
            yield complete
            waiting = [rest]
            # The rest has a part of each band, and is sorted again in each step.
            missing_rows = max(row_target, len(rest) // 2)
        waiting.append(chunk.source.times(chunk.number)[begin:end])
        missing_rows -= end - begin
    yield _sorted_once(waiting)


def _sorted_once(arrays: Sequence[Times]) -> Times:
    times = np.concatenate(arrays)
    times.sort()
    distinct: Times = times[last_of_equal(times)]
    return distinct


def _stored_series(indexes: Iterable[FileIndex], check: Callable[[], None]) -> StoredSeries:
    """Return the series that have a value in any of the files with these indexes."""
    devices_of: dict[ColumnKey, set[str]] = {}
    seen: set[tuple[tuple[ColumnKey, ...], tuple[str, ...]]] = set()
    for index in indexes:
        check()
        device_of_part = np.arange(len(index.devices)).repeat(np.diff(index.part_starts[:]))
        for fill, parts in equal_numbers(index.parts.fill[:]):
            filled = (ROW, *compress(index.keys, map(Fill.NONE.__ne__, index.fills[fill])))
            devices = tuple(map(index.devices.__getitem__, sorted(set(device_of_part[parts].tolist()))))
            if (filled, devices) not in seen:  # Most files of a plant have the same.
                seen.add((filled, devices))
                for key in filled:
                    devices_of.setdefault(key, set()).update(devices)
    positions = {device: at for at, device in enumerate(sorted(devices_of[ROW]))}
    keys = sorted(devices_of)
    codes = [positions[device] * len(keys) + at for at, key in enumerate(keys) for device in devices_of[key]]
    return StoredSeries(tuple(positions), tuple(keys), np.sort(np.array(codes, np.int64)))


class _ColumnTable:
    """A `RunTable` that collects the hourly statistics and the totals of one column for a new summary.

    Only the devices that have the column take memory.
    """

    def __init__(self, series: StoredSeries, key: ColumnKey, numbers: Positions, hour_count: int) -> None:
        self.key = key
        self.needs_times = True
        self.together = None
        self._numbers = numbers
        self._devices = series.device_positions(numbers)
        self._hour_count = hour_count
        has_values = key != ROW and key[1] is not DataType.TEXT
        functions = [*_TIMES, *_FUNCTIONS.values()] if has_values else _TIMES
        places = np.arange(len(numbers))
        self._hours = GroupTable(GroupTables([key], functions, Bins(places, len(numbers), hour_count)))
        self._totals = GroupTable(GroupTables([key], functions, Bins(places, len(numbers), 1)))
        self.partials = self._hours.partials

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        self._hours.add(self._devices.searchsorted(devices), windows, found)

    @property
    def points(self) -> int:
        return int(self._hours.count.sum())

    @property
    def filled_hours(self) -> int:
        """Return the number of hours with a point, summed over all series."""
        return int(np.count_nonzero(self._hours.count))

    def hours(self) -> RunStatistics:
        found = self._runs_of(self._hours)
        return self._stored(found._replace(runs=found.runs // self._hour_count))

    def totals(self) -> RunStatistics:
        """Return the totals of each series over all hours.

        Call this only once, because each call adds the hourly statistics to the totals again.
        """
        found = self._runs_of(self._hours)
        self._totals.add(found.runs // self._hour_count, np.zeros(len(found.runs), np.int64), found)
        return self._stored(self._runs_of(self._totals))

    def _runs_of(self, table: GroupTable) -> RunStatistics:
        (bins,) = table.count.nonzero()
        first, last = (table.together.columns(function, bins)[0].values for function in _TIMES)
        partials = {name: table.together.columns(_FUNCTIONS[name], bins)[0].values for name in self.partials}
        return RunStatistics(bins, table.count[bins], first, last, partials)

    def _stored(self, found: RunStatistics) -> RunStatistics:
        """Convert aggregates to the form that a summary stores: values as integers, and series by their summary number.

        On input, `found.runs` has the position of each record's series among the series of this column.
        """
        zeros = np.zeros(len(found.runs), np.int64)
        partials = {name: as_integers(found.partials.get(name, zeros)) for name in HOUR_PARTIALS}
        return found._replace(runs=self._numbers[found.runs], partials=partials)


def _by_series(of_columns: Sequence[RunStatistics]) -> RunStatistics:
    found = joined_runs(of_columns)
    return found.where(np.argsort(found.runs, kind="stable"))
