"""Limits of a group's store, and thresholds for its background work.

A *cell* is one row of one column, whether it has a value or not. A *flush*, as an input of compaction, means all data
files that one flush or merge has written. *Ordering* rewrites old history into *tiles*, which are data files with few
series over a long time.
"""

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
    """The most rows in a Parquet row group, which is read as a whole. A sparse file goes by bytes instead.

    A larger value speeds up reads of whole series and slows down short ranges.
    """
    piece_cells: int = 1 << 19
    """The number of cells (rows times columns) that a merge handles at a time. It holds about ten such pieces."""
    least_group_rows: int = 1_024
    """The least number of rows to which a row group is usually shortened because it has many columns.

    Each column of a row group costs 600 bytes.
    """
    most_group_cells: int = 1 << 23
    """The maximum number of cells in a row group. A writer, or a reader of all columns, holds a whole one in memory."""
    group_text_bytes: int = 4 * MIB
    """The total size of strings at which a row group ends.

    A reader of one string decodes them all, and they must fit the cache.
    """
    statistics_rows: int = 512
    """The number of rows that a device needs in a row group to get statistics there, such as sums and extremes.

    The statistics take up to 64 bytes per series.
    """
    scaled_rows: int = 512
    """The rows that a file needs in its first row group to store decimals and timestamps as small integers.

    Fewer rows would gain nothing.
    """
    hour_points: int = 32
    """The points per hour and series that a device needs in a row group to get hourly statistics there.

    They take about 5 bytes per series.
    """
    hours_per_day: int = 24
    """The number of "hours" per day in hourly statistics. Tests raise it, so that a few points fill an hour."""
    kind_cells: int = 65_536
    """The number of empty cells that must be saved for devices with the same columns to get a file of their own.

    That many cells take as long to handle as one more file.
    """
    partition_cells: int = 1 << 25
    """The number of cells above which a time partition is halved, so that one compaction can merge all its files."""
    partitions_per_day: int = 1024
    """The most time partitions per day, which sets their shortest length.

    Longer ones begin at midnight UTC, or divide a day evenly.
    """
    ordering_partitions: int = 32
    """The maximum size of a time range that is rewritten sorted by series, as a multiple of `partition_cells`."""
    least_ordering_partitions: int = 4
    """The number of partitions that a time range of less than a day needs in order to be ordered by series."""
    ordering_bytes: int = 1_024 * MIB
    """The maximum size of a partition that is rewritten sorted by series.

    A replica that has missed one late point there must fetch the whole partition with a snapshot.
    """
    tile_cells: int = 3 << 23
    """The approximate number of cells in a tile, a file that is sorted by series.

    A late point or a deletion causes a whole tile to be rewritten.
    """
    tile_group_rows: int = 32_768
    """The most rows per row group in a tile, a file that is sorted by series.

    Reading a short time range costs up to this many rows for each device.
    """
    tile_group_cells: int = 7 << 19
    """The most cells in the row groups that hold one timestamp of a device, over all its files sorted by series.

    A reader of whole rows needs these row groups at once, so they should fit the cache. A very wide device exceeds this
    limit, because it never makes a row group shorter than `rows_per_row_group_with` says.
    """
    band_columns: int = 256
    """The number of columns above which a device's history is split into *bands*, groups of columns with own files.

    A reader parses the footer for all columns of a file.
    """
    sparse_band_columns: int = 1
    """Like `band_columns`, but for a sparse device, whose reader would also decode the rows of all other columns."""
    band_points: int = 1 << 16
    """The fewest points in a band, a group of a device's columns that has files of its own.

    With fewer points, opening the file would take longer than reading them.
    """
    page_files: int = 256
    """The usual limit on the data files in one page of the catalog. Each job rewrites the pages that it changes."""
    compact_at_tiers: int = 4
    """The number of flushes (the files of one flush or merge) that must accumulate before compaction merges them.

    They must have about the same number of cells, or be smaller ones after a larger one. Fewer are merged if one more
    would exceed the limits of a merge, or to take in late points.
    """
    many_device_rows: int = 16_384
    """The average rows per device and file that flushes need to count as *in order*, so that merging gains little.

    The rows of newer flushes must also have later timestamps.
    """
    ordered_at_tiers: int = 32
    """The number of small flushes at which compaction merges them even if they are *in order*.

    Such flushes follow each other in time and have many rows per device, so readers gain little from the merge.
    """
    large_flush_bytes: int = 16 * MIB
    """The size from which a flush is left out of a merge whose flushes are all *in order* (see `many_device_rows`).

    The same holds for a flush with at least half of `compacted_max_cells`.
    """
    compact_at_deleted: float = 0.25
    """The share of deleted rows above which the files of one flush or merge are rewritten without these rows.

    Expired rows count only in part, because more of the same files will expire soon.
    """
    compact_at_deletions: int = 64
    """The number of deletions in one file at which all files of its version are rewritten without deleted rows."""
    compacted_max_bytes: int = 256 * MIB
    """Greatest total size of merged flushes. Larger ones may be rewritten alone, for example to drop deleted points."""
    compacted_max_cells: int = 1 << 25
    """The greatest number of cells that one merge takes.

    No flush runs during a merge, so a larger one would last until new points have filled the memory.
    """
    least_sweep_bytes: int = 32 * MIB
    """The bytes that a sweep, the weekly pass of compaction, may always rewrite just to drop a few deleted points.

    Its usual budget is a share of the store's size, which would be too little in a small store.
    """
    index_cache_bytes: int = 64 * MIB
    """Size of the cache of the indexes of files."""
    start_files: int = 64
    """The number of latest files whose footers are verified, and whose indexes are loaded, at a start."""
    batch_files: int = 32
    """The approximate number of files that a reader of a long range takes at a time, in whole partitions."""
    summary_files: int = 64
    """The approximate number of data files that one summary, a file of statistics by series, describes.

    The newest data files get no summary until there are more than this many of them, unless they are sorted by series.
    """
    summary_runs: int = 1 << 19
    """The limit on hours times series in a summary file with hourly statistics.

    Its writer takes about 200 bytes of memory for each hour of each series.
    """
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
    """The version of the storage format that the cluster has reached. New files are written in it."""

    def with_cache_bytes(self, total: int) -> StoreSettings:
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
        """The memory limit for the decoded rows that a merge keeps from all its input files together.

        With less memory, the merge would decode the same rows more often.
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
        """Return the usual number of rows in a row group with this many columns. A tile may have more.

        That is one piece of a merge, unless a piece has too few rows for compression and statistics.
        """
        least = min(self.rows_per_row_group, self.least_group_rows, self.most_group_cells // max(1, columns))
        return max(least, self.rows_per_piece_with(columns))
