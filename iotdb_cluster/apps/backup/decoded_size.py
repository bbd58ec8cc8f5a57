"""Estimates the memory for decoding data files, before a restore decodes them.

Checksums do not show where a file comes from, and a few bytes of Parquet can stand for gigabytes of values.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.columns.parquet_leaves import leaf_batches, read_leaves
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.reader import LONG_TEXT_BYTES
from iotdb_cluster.system.option_defaults import DECODED_USUAL_MB
from iotdb_cluster.types.helpers.sizes import MIB

USUAL_BYTES = DECODED_USUAL_MB * MIB

_VALUE_BYTES = 8
_STRING_ENCODINGS = frozenset({"PLAIN", "PLAIN_DICTIONARY", "RLE", "RLE_DICTIONARY", "BIT_PACKED"})
"""The Parquet encodings that are accepted for strings. Nodes write no others.

With an encoding that shares prefixes between strings, their size would not be known before they are decoded.
"""


def decoded_bytes(path: Path, limit_bytes: int) -> int:
    """Estimate the decoded size of a file's largest row group.

    Counting stops once it exceeds `limit_bytes`.
    """
    with pq.ParquetFile(path) as file:
        metadata = file.metadata
    strings = [at for at in range(metadata.num_columns) if metadata.schema.column(at).physical_type == "BYTE_ARRAY"]
    columns = [metadata.schema.column(at) for at in strings]
    # One row of a list can repeat a long string any number of times, so lists always keep their dictionaries.
    lists = [column.path for column in columns if column.max_repetition_level]
    with (
        pq.ParquetFile(path, metadata=metadata, read_dictionary=lists, pre_buffer=False) as file,
        pq.ParquetFile(path, metadata=metadata, read_dictionary=[column.path for column in columns]) as coded,
    ):
        sizes = (_row_group_bytes(file, coded, at, strings, limit_bytes) for at in range(file.num_row_groups))
        return max(sizes, default=0)


def _row_group_bytes(file: Any, coded: Any, number: int, strings: list[int], limit_bytes: int) -> int:
    """Estimate the decoded size of one row group.

    `coded` is the same file as `file`, opened to read strings as dictionaries.
    """
    row_group = file.metadata.row_group(number)
    least: int = max(row_group.total_byte_size, _VALUE_BYTES * row_group.num_rows * row_group.num_columns)
    if least > limit_bytes:
        return least
    # `row_group.column` aborts the process for invalid metadata of a column. Reading a row raises instead.
    if next(file.iter_batches(1, row_groups=[number], use_threads=False), None) is None:
        raise MalformedInput(f"row group {number} has no rows")
    chunks = [row_group.column(at) for at in range(row_group.num_columns)]
    size: int = sum(
        max(0, chunk.total_uncompressed_size) + _VALUE_BYTES * max(0, chunk.num_values, row_group.num_rows)
        for chunk in chunks
    )
    for at in strings:
        if not _STRING_ENCODINGS.issuperset(chunks[at].encodings):
            raise MalformedInput(f"its strings have the encodings {chunks[at].encodings}")
        # A dictionary has a string once, however many rows repeat it. Devices stay in their dictionary.
        if size > limit_bytes or chunks[at].path_in_schema == "device":
            continue
        chunk_bytes = chunks[at].total_uncompressed_size
        if chunk_bytes > LONG_TEXT_BYTES and not file.metadata.schema.column(at).max_repetition_level:
            # pyarrow holds four copies of a dictionary. No string exceeds its chunk, so these rows fit the limit.
            rows = max(1, limit_bytes // chunk_bytes)
            batches = leaf_batches(file, number, [at], rows)
            arrays = (batch.column(0) for batch in batches)
        else:
            arrays = read_leaves(coded, number, [at]).column(0).chunks
        for array in arrays:
            size += sum(map(_string_bytes, _leaves(array)))
            if size > limit_bytes:
                break
    return size


def _leaves(array: Any) -> Iterator[Any]:
    if pa.types.is_list(array.type):
        yield from _leaves(array.values)
    elif pa.types.is_struct(array.type):
        for child in array.flatten():
            yield from _leaves(child)
    else:
        yield array


def _string_bytes(array: Any) -> int:
    if not pa.types.is_dictionary(array.type):
        return int(array.nbytes)
    lengths = np.fromiter(map(len, array.dictionary.cast(pa.binary()).to_pylist()), np.int64)
    return int(lengths[array.indices.drop_null().to_numpy()].sum())
