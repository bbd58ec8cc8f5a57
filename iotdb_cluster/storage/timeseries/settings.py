"""Limits of a group's store, and thresholds for its background work."""

from dataclasses import dataclass, replace

from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.precision import Precision

_HELD_PIECES = 16
_TEXT_FACTOR_MAX = 4


@dataclass(frozen=True, slots=True)
class StoreSettings:
    """Settings of one `GroupStore`. Sizes are in bytes, other numbers are counts.

    The stores of a node share the memory for new points, and the caches.
    """

    memtable_limit_bytes: int = 64 * MIB
    """The store asks for a flush when its points in memory exceed this."""
    rows_per_row_group: int = 65_536
    """Rows that are read together. A larger value speeds up reads of whole series and slows down short ranges."""
    piece_cells: int = 1 << 19
    """Cells that a merge handles at a time, with the empty ones. It has about ten such pieces in memory."""
    least_group_rows: int = 1_024
    """Many columns shorten a row group only to so many rows. Each column of it costs 600 bytes."""
    most_group_cells: int = 1 << 23
    """No row group has more cells, because a writer and a reader of all columns have a whole one in memory."""
    group_text_bytes: int = 4 * MIB
    """Strings of this size end a row group. A reader of one string decodes them all, and they must fit the cache."""
    statistics_rows: int = 512
    """A device with so many rows in a row group has statistics there. They take up to 64 bytes for each series."""
    scaled_rows: int = 512
    """A file whose first row group has so many rows gets scaled decimals and ticks. Fewer rows would gain nothing."""
    hour_points: int = 32
    """A part has hourly statistics if its series have so many points an hour. They take about 5 bytes a series."""
    hours_per_day: int = 24
    """Tests shorten the hours of these statistics, so that a few points fill them."""
    kind_cells: int = 65_536
    """A kind of device gets a file of its own if that saves so many empty cells. They take as long as one more file."""
    partition_cells: int = 1 << 25
    """A partition of time is halved when its files have more cells. So one compaction can merge all of them."""
    partitions_per_day: int = 1024
    """Partitions are not shorter than this. Longer ones begin at midnight UTC, or divide a day evenly."""
    ordering_partitions: int = 32
    """A span that is ordered by series has at most the cells of so many full partitions."""
    least_ordering_partitions: int = 4
    """A span of less than a day is ordered only if it has so many partitions."""
    ordering_bytes: int = 1_024 * MIB
    """No ordered partition is larger, because one missed late point makes a snapshot fetch all of it."""
    tile_cells: int = 3 << 23
    """About the size of a tile. A late point or a deletion has a whole one written again."""
    tile_group_rows: int = 32_768
    """The rows of a row group in a tile. A short range of all devices costs so many for each device."""
    tile_group_cells: int = 7 << 19
    """The row groups of a device's tiles that have one time hold at most so many cells. They should fit the cache."""
    band_columns: int = 256
    """A wider device is cut into bands, because a reader parses the footer of all columns."""
    sparse_band_columns: int = 1
    """The same for a sparse device, whose reader would also decode the rows of all other columns."""
    band_points: int = 1 << 16
    """No band has fewer points. Opening its file would take longer than reading them."""
    page_files: int = 256
    """A page of the catalog lists at most so many files. Each job writes the pages that it has changed."""
    compact_at_tiers: int = 4
    """Merge flushes when there are this many with about the same number of cells, or smaller ones after a larger one.
    """
    many_device_rows: int = 16_384
    """Flushes are in order if each device has this many rows in each, on average, and those of newer flushes are later.
    """
    ordered_at_tiers: int = 32
    """Merge flushes in order when there are this many small ones. Readers gain little from it."""
    large_flush_bytes: int = 16 * MIB
    """Never merge flushes of this size if they are in order, nor those with half of `compacted_max_cells`."""
    compact_at_deleted: float = 0.25
    """Rewrite a flush without its deleted rows when they are more than this share of all its rows."""
    compact_at_deletions: int = 64
    """Rewrite a flush without its deleted rows when this many deletions affect one of its files."""
    compacted_max_bytes: int = 256 * MIB
    """Greatest total size of merged flushes. Larger ones are rewritten only to drop deleted points."""
    compacted_max_cells: int = 1 << 25
    """Greatest number of cells of merged flushes. With more, a merge would last so long that memory fills meanwhile."""
    least_sweep_bytes: int = 32 * MIB
    """A sweep may write so much for few deleted points, even if that is more than its share of a small store."""
    index_cache_bytes: int = 64 * MIB
    """Size of the cache of the indexes of files."""
    start_files: int = 64
    """A start verifies the footers of so many of the latest files, and loads their indexes."""
    batch_files: int = 32
    """A reader of a long range takes whole partitions with about so many files at a time."""
    summary_files: int = 64
    """A summary describes about so many files. Newer ones have none until they are as many."""
    summary_runs: int = 1 << 19
    """A summary has at most so many hours times series. Its writer takes about 200 bytes of memory for each."""
    summary_hour_points: int = 256
    """A summary has hours if its series have so many points an hour. Each hour of a series takes up to 30 bytes."""
    column_cache_bytes: int = 32 * MIB
    """Size of the cache of decoded columns, for single values and for devices that share a row group."""
    statistics_cache_bytes: int = 8 * MIB
    """Size of the cache of statistics that were read from files. Decoded columns do not displace them."""
    summary_cache_bytes: int = 16 * MIB
    """Size of the cache of the lists of series in summaries."""
    opened_files_bytes: int = 16 * MIB
    """Memory of data files that stay open for the next reader."""
    precision: Precision = Precision.MS
    """The unit of all times."""
    format: int = NEWEST_FORMAT
    """The format of the cluster, which new files have."""

    def with_cache_bytes(self, total: int) -> "StoreSettings":
        """Divide the budget of a node among its caches."""
        sixteenth = total // 16
        return replace(
            self,
            index_cache_bytes=6 * sixteenth,
            column_cache_bytes=5 * sixteenth,
            statistics_cache_bytes=sixteenth,
            summary_cache_bytes=2 * sixteenth,
            opened_files_bytes=2 * sixteenth,
        )

    @property
    def held_bytes(self) -> int:
        """The decoded rows that a job keeps of all its inputs together. With less, it would decode them more often."""
        return 8 * _HELD_PIECES * self.piece_cells

    def most_text_bytes_with(self, columns: int) -> int:
        """The strings of a row group may grow to this size while it has fewer than `least_group_rows`.

        That serves the other columns, which need enough rows for compression and statistics.
        """
        return self.group_text_bytes * min(max(1, columns), _TEXT_FACTOR_MAX)

    def rows_per_piece_with(self, columns: int) -> int:
        """The rows that a merge handles at a time. There are no columns if all points are deleted."""
        return max(1, min(self.rows_per_row_group, self.piece_cells // max(1, columns)))

    def rows_per_row_group_with(self, columns: int) -> int:
        """A row group is one piece, unless that has too few rows for compression and statistics."""
        least = min(self.rows_per_row_group, self.least_group_rows, self.most_group_cells // max(1, columns))
        return max(least, self.rows_per_piece_with(columns))
