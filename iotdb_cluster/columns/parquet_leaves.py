"""Reads the leaf columns of a Parquet file by their positions, in the calling thread.

The documented methods of pyarrow's `ParquetFile` select columns by name. That is not enough for us, because a file may
have several columns of one name, and a name with a dot can also mean a field of a struct. So this module uses the
undocumented attribute `reader`. No other module may do so, and pyarrow has an upper bound for this reason.
"""

from collections.abc import Iterator, Sequence
from typing import Any


def leaf_paths(file: Any) -> list[list[str]]:
    """List the path of each leaf column of a `ParquetFile`: the name of its column, and those of any nested fields."""
    paths: list[list[str]] = file.reader.column_paths
    return paths


def read_leaves(file: Any, row_group: int, leaves: Sequence[int]) -> Any:
    """Read some leaf columns of a row group as one Arrow table."""
    return file.reader.read_row_group(row_group, column_indices=leaves, use_threads=False)


def leaf_batches(file: Any, row_group: int, leaves: Sequence[int], rows: int) -> Iterator[Any]:
    """Read some leaf columns of a row group as record batches of at most `rows` rows."""
    batches: Iterator[Any] = file.reader.iter_batches(rows, [row_group], column_indices=leaves, use_threads=False)
    return batches
