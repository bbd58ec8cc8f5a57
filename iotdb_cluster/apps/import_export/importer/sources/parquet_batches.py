"""Reads a Parquet file in batches of a few megabytes, however much its encodings have shortened the values.

The metadata has the size of the encoded values only. A dictionary has a string once, although a million rows may
repeat it, and empty cells take no space at all. So each row group is read in steps that are small enough even if every
row has the longest string of its dictionary. Then the steps are joined to batches by their real size.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet

from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES
from iotdb_cluster.columns.parquet_leaves import leaf_batches, leaf_paths

READ_BYTES = 1024 * 1024
"""Columns are read in pieces of this size, because row groups may be large."""
BATCH_BYTES = 8 * 1024 * 1024
BATCH_ROWS = 50_000

UNPACKED_BASE_BYTES = 128 * 1024 * 1024
UNPACKED_BYTES_PER_FILE_BYTE = 1_000
"""A row group may unpack to `UNPACKED_BASE_BYTES` plus this multiple of the file's size.

The limit is needed because Arrow unpacks a page at once, whatever its size.
"""

_VALUE_BYTES = 8
_SHARED_PREFIX_MAX_BYTES = 256 * 1024
"""The most bytes assumed for a string that shares a prefix with the one before (delta encoding).

Its real length is known only after decoding.
"""


class ParquetLimitExceeded(Exception):
    """A Parquet file would need too much memory.

    The message names the limit, and continues a sentence about the file.
    """


def batches_of(source: Path, file: Any) -> Iterator[pa.RecordBatch]:
    """Yield the rows of an open `ParquetFile` in batches, without lists and structs. `source` is the file's path."""
    leaves = _flat_leaves(file)
    if not leaves:
        raise pa.ArrowInvalid("it has no columns besides lists and structs")
    strings = [at for at in leaves if file.schema.column(at).physical_type == "BYTE_ARRAY"]
    steps: list[pa.RecordBatch] = []
    rows = size = 0
    with _with_dictionaries(source, file, strings) as with_dictionaries:
        for number in range(file.metadata.num_row_groups):
            _check_metadata(file, number, leaves)
            _check_unpacked_size(file.metadata.row_group(number), leaves, source.stat().st_size)
            step_rows = _step_rows(with_dictionaries, number, leaves)
            for step in leaf_batches(file, number, leaves, step_rows):
                step = _without_dictionaries(step)
                if steps and (rows + len(step) > BATCH_ROWS or size + step.nbytes > BATCH_BYTES):
                    yield _take_all(steps)
                    rows = size = 0
                steps.append(step)
                rows, size = rows + len(step), size + step.nbytes
                # A full batch does not wait for the next step, which would be in memory beside it.
                if rows >= BATCH_ROWS:
                    yield _take_all(steps)
                    rows = size = 0
    if steps:
        yield _take_all(steps)


def _with_dictionaries(source: Path, file: Any, strings: list[int]) -> AbstractContextManager[Any]:
    """Open a file again, to read the columns `strings` as dictionaries. Each reader has several copies of all names."""
    if not strings:
        return nullcontext(file)
    again: AbstractContextManager[Any] = pa.parquet.ParquetFile(
        source, metadata=file.metadata, read_dictionary=strings, buffer_size=READ_BYTES, pre_buffer=False
    )
    return again


def _take_all(steps: list[pa.RecordBatch]) -> pa.RecordBatch:
    """Concatenate small record batches, and empty their list, so that they do not stay in memory beside their copy."""
    batch = steps[0] if len(steps) == 1 else pa.concat_batches(steps)
    steps.clear()
    return batch


def _flat_leaves(file: Any) -> list[int]:
    """List the positions of the columns with one value per row.

    No series can hold the other columns, and the size of a list has no bound.
    """
    paths = leaf_paths(file)
    return [at for at, path in enumerate(paths) if len(path) == 1 and not file.schema.column(at).max_repetition_level]


def _check_metadata(file: Any, number: int, leaves: list[int]) -> None:
    """Raise `OSError` for invalid metadata of a column, for which `row_group.column` would abort the process.

    A reader of no rows checks the same metadata, and unpacks no page.
    """
    next(leaf_batches(file, number, leaves, 0), None)


def _check_unpacked_size(row_group: Any, leaves: list[int], file_bytes: int) -> None:
    limit = UNPACKED_BASE_BYTES + UNPACKED_BYTES_PER_FILE_BYTE * file_bytes
    if sum(max(0, row_group.column(at).total_uncompressed_size) for at in leaves) > limit:
        raise ParquetLimitExceeded(
            f"has a row group that unpacks to more than {limit >> 20} MB, the limit for its size"
        )


def _step_rows(file: Any, number: int, leaves: list[int]) -> int:
    """Compute how many rows of a row group may be decoded at once. `file` reads its strings as dictionaries."""
    row_group, row_bytes = file.metadata.row_group(number), 1
    for at in leaves:
        chunk, column = row_group.column(at), file.schema.column(at)
        row_bytes += max(_VALUE_BYTES, column.length, chunk.total_uncompressed_size // max(1, row_group.num_rows))
        if column.physical_type == "BYTE_ARRAY":
            row_bytes += _longest_repeated_string(file, number, at)
        if row_bytes > RECORD_MAX_BYTES + _SHARED_PREFIX_MAX_BYTES * len(leaves):
            raise ParquetLimitExceeded(f"has rows of more than {RECORD_MAX_BYTES >> 20} MB")
    return max(1, min(BATCH_ROWS, BATCH_BYTES // row_bytes))


def _longest_repeated_string(file: Any, number: int, at: int) -> int:
    """Estimate the greatest length of a string that many rows can share while the column stores it only once."""
    chunk = file.metadata.row_group(number).column(at)
    if {"DELTA_BYTE_ARRAY", "DELTA_LENGTH_BYTE_ARRAY"}.intersection(chunk.encodings):
        # Arrow cannot read these as dictionaries.
        is_repeated = chunk.has_dictionary_page or "DELTA_BYTE_ARRAY" in chunk.encodings
        return min(max(0, int(chunk.total_uncompressed_size)), _SHARED_PREFIX_MAX_BYTES) if is_repeated else 0
    # The first row comes with the whole dictionary.
    first = next(leaf_batches(file, number, [at], 1), None)
    if first is None:
        return 0
    if not pa.types.is_dictionary(first.column(0).type):
        # Decimals and extension types, such as JSON, are always decoded.
        return min(max(0, int(chunk.total_uncompressed_size)), _SHARED_PREFIX_MAX_BYTES)
    return int(pc.max(pc.binary_length(first.column(0).dictionary)).as_py() or 0)


def _without_dictionaries(step: pa.RecordBatch) -> pa.RecordBatch:
    """Decode dictionary columns, such as the categories of pandas, so that the batch shows its real size in memory."""
    if not any(map(pa.types.is_dictionary, step.schema.types)):
        return step  # A new batch would copy the names of all columns.
    columns = [each.dictionary_decode() if pa.types.is_dictionary(each.type) else each for each in step.columns]
    return pa.RecordBatch.from_arrays(columns, step.schema.names)
