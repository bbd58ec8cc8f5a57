"""The *facts* of a data file: what compaction and moves must know about it.

The catalog stores the facts, so that these decisions need not read the index of an old file.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple
from zlib import crc32

import numpy as np

from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.types.buckets import BUCKETS, Buckets

_SPARSE_POINT_BYTES = 4
"""About the size of a point in a sparse file."""

_CELLS_PER_TEXT_KB = 32
"""The cells that a kilobyte of strings counts as. Writing and verifying it takes at least as long as they do."""

_GREATEST_WEIGHT = 32
"""The weight of the bucket with the most rows in a file.

Weights are coarse, so that files with similar data have equal weights, and share one `BucketShares` object.
"""


class DeletedRows(NamedTuple):
    """Estimates of the rows in a file that later deletions hide. Several deletions may count the same rows."""

    rows: float = 0
    expired: float = 0
    """The rows that deletions of the oldest points hide: an advancing TTL, or a DELETE of all devices up to a time."""
    final: float = 0
    """The rows that all other deletions hide, apart from those that remove the oldest points.

    A deletion of the oldest points is usually followed by one that removes more of the same file.
    """
    greatest: float = 0
    """The rows of the largest deletion."""
    deletions: int = 0
    """The number of deletions that hide rows of the file, without those of TTLs."""
    released: float = 0
    """The rows of buckets that have moved to another group."""


NO_DELETED_ROWS = DeletedRows()


@dataclass(frozen=True, slots=True)
class BucketShares:
    """How the rows of a file are divided among the buckets, the hash partitions of a database's devices.

    It lists the buckets that have rows, each with a weight above 0 that is proportional to its rows.
    """

    buckets: bytes
    weights: bytes

    def lie_in(self, buckets: Buckets | None) -> bool:
        return buckets is None or buckets.issuperset(self.buckets)


@lru_cache(256)
def bucket_shares(buckets: bytes, weights: bytes) -> BucketShares:
    """Return a `BucketShares`, the same object as for recent equal shares. Raise `ValueError` for impossible ones."""
    if not buckets or len(buckets) != len(weights) or max(buckets) >= BUCKETS or 0 in weights:
        raise ValueError("impossible shares of buckets")
    return BucketShares(buckets, weights)


@dataclass(frozen=True, slots=True)
class FileFacts:
    """What compaction and moves must know about a data file without reading it: its size, columns and deleted rows.

    Facts decide which files are written or moved, never the result of a query.
    """

    cells: int
    """The number of cells in the file, plus extra ones for long strings, as a measure of the work to rewrite it.

    Its bytes would not do: values that repeat take as much work as others, but hardly any bytes.
    """
    kind: int
    """A fingerprint of the file's columns: the least hash of its measurements and types.

    Files of similar devices mostly have the same value, and other files rarely.
    """
    shares: BucketShares
    has_statistics: bool
    """False for a file from before format 4."""
    deleted: DeletedRows | None = NO_DELETED_ROWS
    """The estimated rows that deletions hide. None while a deletion may affect the file, and no job has counted."""


def text_cells(index: FileIndex) -> list[int]:
    """Return for each row group how many additional cells its strings count as, when estimating the work of a rewrite.

    Short strings add none.
    """
    return [_CELLS_PER_TEXT_KB * (index.text_bytes(at) // 1_024) for at in range(len(index.row_groups))]


def facts_of(index: FileIndex, size: int) -> FileFacts:
    """Compute the facts of a file of `size` bytes from its index, assuming that no deletion affects it."""
    rows = index.bucket_rows[:]
    buckets = np.flatnonzero(rows)
    weights = np.ceil(rows[buckets] * (_GREATEST_WEIGHT / rows.max())).clip(1, _GREATEST_WEIGHT)
    # A sparse file has no empty cells, and its index does not count its points.
    cells = size // _SPARSE_POINT_BYTES if index.is_sparse else sum(index.row_groups) * len(index.types)
    hashes = [crc32(name.encode(errors="surrogatepass"), data_type) for name, (_, data_type) in index.columns.items()]
    return FileFacts(
        cells=cells + sum(text_cells(index)),
        kind=min(hashes, default=0),
        shares=bucket_shares(buckets.astype(np.uint8).tobytes(), weights.astype(np.uint8).tobytes()),
        has_statistics=index.statistics_rows is not None,
    )
