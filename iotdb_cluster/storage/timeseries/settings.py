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
    """The size of the points in memory above which the store asks for a flush."""
    rows_per_row_group: int = 65_536
    """Rows that are read together. A larger value speeds up reads of whole series and slows down short ranges."""
    piece_cells: int = 1 << 19
    """The number of cells, including empty ones, that a merge handles at a time. It holds about ten such pieces."""
    least_group_rows: int = 1_024
    """The fewest rows to which many columns may shorten a row group. Each column of a row group costs 600 bytes."""
    most_group_cells: int = 1 << 23
    """The maximum number of cells in a row group. A writer, or a reader of all columns, holds a whole one in memory."""
    group_text_bytes: int = 4 * MIB
    """The total size of strings at which a row group ends.

    A reader of one string decodes them all, and they must fit the cache.
    """
    statistics_rows: int = 512
    """The number of rows in a row group from which a device has statistics there. They take up to 64 bytes a series."""
    scaled_rows: int = 512
    """The number of rows in its first row group from which a file stores scaled decimals and ticks.

    Fewer rows would gain nothing.
    """
    hour_points: int = 32
    """The points per hour and series from which a device's part of a row group has hourly statistics.

    They take about 5 bytes per series.
    """
    hours_per_day: int = 24
    """The number of "hours" per day in hourly statistics. Tests raise it, so that a few points fill an hour."""
    kind_cells: int = 65_536
    """The number of empty cells that must be saved for a kind of device to get a file of its own.

    That many cells take as long to handle as one more file.
    """
    partition_cells: int = 1 << 25
    """The number of cells above which a time partition is halved, so that one compaction can merge all its files."""
    partitions_per_day: int = 1024
    """The most time partitions per day, which sets their shortest length.

    Longer ones begin at midnight UTC, or divide a day evenly.
    """
    ordering_partitions: int = 32
    """The maximum size of a time range that is ordered by series, in cells of this many full partitions."""
    least_ordering_partitions: int = 4
    """The number of partitions that a time range of less than a day needs in order to be ordered by series."""
    ordering_bytes: int = 1_024 * MIB
    """The maximum size of an ordered partition. One missed late point makes a snapshot fetch all of it."""
    tile_cells: int = 3 << 23
    """The approximate number of cells in a tile, a file that is sorted by series.

    A late point or a deletion causes a whole tile to be rewritten.
    """
    tile_group_rows: int = 32_768
    """The number of rows per row group in a tile. Reading a short range costs this many rows for each device."""
    tile_group_cells: int = 7 << 19
    """The most cells in all row groups of a device's tiles that cover one timestamp. They should fit the cache."""
    band_columns: int = 256
    """The number of columns above which a device is split into bands, groups of columns with their own tiles.

    A reader parses the footer for all columns of a file.
    """
    sparse_band_columns: int = 1
    """Like `band_columns`, but for a sparse device, whose reader would also decode the rows of all other columns."""
    band_points: int = 1 << 16
    """The fewest points in a band of columns. With fewer, opening its file would take longer than reading them."""
    page_files: int = 256
    """The maximum number of files in a page of the catalog. Each job writes the pages that it has changed."""
    compact_at_tiers: int = 4
    """The number of flushes at which compaction merges them.

    They must have about the same number of cells, or be smaller ones after a larger one.
    """
    many_device_rows: int = 16_384
    """The average rows per device that each flush needs for flushes to count as being in order.

    The rows of newer flushes must also have later timestamps.
    """
    ordered_at_tiers: int = 32
    """The number of small flushes at which they are merged although they are in order. Readers gain little from it."""
    large_flush_bytes: int = 16 * MIB
    """The size from which flushes that are in order are never merged.

    The same holds for those with half of `compacted_max_cells`.
    """
    compact_at_deleted: float = 0.25
    """Rewrite a flush without its deleted rows when they are more than this share of all its rows."""
    compact_at_deletions: int = 64
    """Rewrite a flush without its deleted rows when this many deletions affect one of its files."""
    compacted_max_bytes: int = 256 * MIB
    """Greatest total size of merged flushes. Larger ones are rewritten only to drop deleted points."""
    compacted_max_cells: int = 1 << 25
    """The greatest number of cells in merged flushes. A larger merge would last so long that memory fills meanwhile."""
    least_sweep_bytes: int = 32 * MIB
    """The bytes that a sweep may always write to drop a few deleted points, even beyond its share of a small store."""
    index_cache_bytes: int = 64 * MIB
    """Size of the cache of the indexes of files."""
    start_files: int = 64
    """The number of latest files whose footers are verified, and whose indexes are loaded, at a start."""
    batch_files: int = 32
    """The approximate number of files that a reader of a long range takes at a time, in whole partitions."""
    summary_files: int = 64
    """The approximate number of data files that one summary describes. Newer files have none until they are as many."""
    summary_runs: int = 1 << 19
    """The limit on hours times series in one summary. Its writer takes about 200 bytes of memory for each."""
    summary_hour_points: int = 256
    """The points per hour and series from which a summary has hourly statistics.

    Each hour of a series takes up to 30 bytes.
    """
    column_cache_bytes: int = 32 * MIB
    """Size of the cache of decoded columns, for single values and for devices that share a row group."""
    statistics_cache_bytes: int = 8 * MIB
    """Size of the cache of statistics that were read from files. Decoded columns do not displace them."""
    summary_cache_bytes: int = 16 * MIB
    """Size of the cache of the lists of series in summaries."""
    opened_files_bytes: int = 16 * MIB
    """Memory of data files that stay open for the next reader."""
    precision: Precision = Precision.MS
    """The unit of all timestamps."""
    format: int = NEWEST_FORMAT
    """The format of the cluster, which new files have."""

    def with_cache_bytes(self, total: int) -> "StoreSettings":
        """Return these settings with a node's cache budget of `total` bytes divided among the caches."""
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
        """The memory for decoded rows that a job keeps of all its inputs.

        With less, it would decode them more often.
        """
        return 8 * _HELD_PIECES * self.piece_cells

    def most_text_bytes_with(self, columns: int) -> int:
        """Return the size to which a row group's strings may grow while it has fewer than `least_group_rows` rows.

        That serves the other columns, which need enough rows for compression and statistics.
        """
        return self.group_text_bytes * min(max(1, columns), _TEXT_FACTOR_MAX)

    def rows_per_piece_with(self, columns: int) -> int:
        """Return the number of rows that a merge handles at a time. `columns` is 0 if all points are deleted."""
        return max(1, min(self.rows_per_row_group, self.piece_cells // max(1, columns)))

    def rows_per_row_group_with(self, columns: int) -> int:
        """Return the number of rows in a row group with this many columns.

        That is one piece of a merge, unless a piece has too few rows for compression and statistics.
        """
        least = min(self.rows_per_row_group, self.least_group_rows, self.most_group_cells // max(1, columns))
        return max(least, self.rows_per_piece_with(columns))
