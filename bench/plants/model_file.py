"""Copies a data file to other times, a thousand times faster than writing its rows again.

A copy is a valid data file. Parquet stores only the first time of each page in full, and then differences. So few
bytes change: these times, those in Parquet's statistics, the heads of the hourly statistics, and the footer's texts.

A hole before the footer can give a copy the size that it would have with real values. It takes no room on the disk.
"""

import base64
import hashlib
import json
import re
import zlib
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import numpy as np
import pyarrow.parquet as pq
from numpy.typing import NDArray
from zlib_ng import zlib_ng

from iotdb_cluster.columns.arrow_arrays import TICKS_FIELD
from iotdb_cluster.storage.timeseries.parquet.format import (
    FIXED_COLUMNS,
    HOURS_KEY,
    ORIGIN_KEY,
    PARTS_KEY,
    STATISTICS_KEY,
    read_index,
)
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, DataFile
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums, FilePlan, SortedRows, write_data_file
from iotdb_cluster.storage.timeseries.read.deleted_rows import surveyed
from iotdb_cluster.types.disk import Disk

Bytes = NDArray[np.uint8]

_END_BYTES = 8
"""A Parquet file ends with the length of its footer and `_MAGIC`."""
_MAGIC = b"PAR1"
_CHECKSUM_BYTES = 4
_ZEROS = memoryview(bytes(CHECK_BLOCK_BYTES))
_ZEROS_CHECK = zlib.crc32(_ZEROS)

_VARINT_SHIFTS = 7 * np.arange(6)
"""Every time from 1971 to 2039 takes six bytes as a variable-length integer."""
_VARINT_FLAGS = np.array([0x80] * 5 + [0])
_PAGE_TIME = re.compile(rb"\x80[\x01\x02]\x04[\x80-\xff]{0,2}[\x00-\x7f]([\x80-\xff]{5}[\x00-\x7f])")
"""The head of a page of differences: the size and the parts of its blocks, its number of values, and the first one."""


def write_model(disk: Disk, plan: FilePlan, rows: SortedRows, *, has_random_times: bool) -> DataFile:
    """Write a file with the node's own code. Its pages get no checksums, which a copy would have to compute again.

    The first time of each page must be found in the file's bytes. So ticks always have the unit 1, regular times get
    LZ4 instead of zstd, and random times are not compressed, which would save little.
    """
    writer = pq.ParquetWriter

    def for_copies(*arguments: object, **options: Any) -> pq.ParquetWriter:
        options["write_page_checksum"] = False
        codecs = options["compression"]
        if isinstance(codecs, str):
            codecs = dict.fromkeys([*options["column_encoding"], *options["use_dictionary"]], codecs)
        time_column = f"time.{TICKS_FIELD}" if f"time.{TICKS_FIELD}" in codecs else "time"
        options["compression"] = codecs | {time_column: "none" if has_random_times else "lz4"}
        return writer(*arguments, **options)

    with (
        patch.object(pq, "ParquetWriter", for_copies),
        patch("iotdb_cluster.storage.timeseries.parquet.writer.to_ticks", lambda times, _precision: (times, 1)),
    ):
        written = write_data_file(disk, plan, rows)
    assert written is not None, "a model has rows"
    return written[0]


def times_in(path: Path) -> NDArray[np.int64]:
    """Read the timestamp of each row of a model file, or of one of its copies."""
    times: NDArray[np.int64] = pq.ParquetFile(path).read(["time"]).flatten().column(0).cast("int64").to_numpy()
    return times


class ModelFile:
    """A file from `write_model`, and the places of its times. Its copies have at least `least_size` bytes."""

    def __init__(self, path: Path, file: DataFile, least_size: int) -> None:
        content = path.read_bytes()
        metadata = pq.read_metadata(path)
        self.file = surveyed(file, read_index(metadata, file.size))
        self._least_size = least_size
        texts = {key.decode(): text for key, text in metadata.metadata.items()}
        self._footer_start = len(content) - _END_BYTES - metadata.serialized_size
        self._bytes = np.frombuffer(content, np.uint8)[:-_END_BYTES]
        self._text_places = sorted(
            (content.rindex(_string(texts[key])), len(_string(texts[key])), key)
            for key in (PARTS_KEY, ORIGIN_KEY, STATISTICS_KEY)
        )
        segments = json.loads(texts.get(HOURS_KEY, '{"segments": []}'))["segments"]
        self._hour_blocks = [offsets[:2] for *_, offsets in segments]
        column_blocks = [(offsets[1], offsets[-1]) for *_, offsets in segments]
        self._plain_places, self._plain_times = self._find_plain_times(path, column_blocks)
        self._varint_places, self._varint_times = self._find_page_times(metadata)
        self._origin = json.loads(texts[ORIGIN_KEY])
        self._parts_text = _PartsText(texts[PARTS_KEY])
        self._statistics_text = _StatisticsText(texts[STATISTICS_KEY])

    def _find_plain_times(
        self, path: Path, column_blocks: list[tuple[int, int]]
    ) -> tuple[NDArray[np.intp], NDArray[np.int64]]:
        """The places of the eight bytes of each time that is stored as it is, and these times.

        The hourly statistics of the columns have no time, but sums that may look like one. Other bytes may, too, so
        only the times of rows count.
        """
        numbers = np.ndarray(len(self._bytes) - 7, "<i8", self._bytes, strides=(1,))
        is_time = self._is_time(numbers)
        for start, end in column_blocks:
            is_time[start:end] = False
        starts = np.flatnonzero(is_time)
        row_times = np.unique(times_in(path))
        starts = starts[np.isin(numbers[starts], row_times)]
        return starts[:, None] + np.arange(8), numbers[starts]

    def _find_page_times(self, metadata: pq.FileMetaData) -> tuple[NDArray[np.intp], NDArray[np.int64]]:
        """The same for the first time of each page. Compression keeps it as it is, because nothing precedes it."""
        chunks = [metadata.row_group(at).column(FIXED_COLUMNS.index("time")) for at in range(metadata.num_row_groups)]
        spans = [(chunk.data_page_offset, chunk.data_page_offset + chunk.total_compressed_size) for chunk in chunks]
        starts = np.array([head.start(1) for span in spans for head in _PAGE_TIME.finditer(self._bytes.data, *span)])
        places = starts[:, None] + np.arange(len(_VARINT_SHIFTS))
        windows = self._bytes[places].astype(np.int64)
        zigzags = ((windows & 0x7F) << _VARINT_SHIFTS).sum(axis=1)
        is_time = self._is_time(zigzags >> 1)
        assert is_time.sum() >= len(chunks), "each row group has a page of times"
        return places[is_time], zigzags[is_time] >> 1

    def _is_time(self, numbers: NDArray[np.int64]) -> NDArray[np.bool_]:
        return (self.file.min_time <= numbers) & (numbers <= self.file.max_time)

    def entry(self, name: str, shift: int, version: int) -> DataFile:
        """What a catalog would say about a copy, apart from its checksums. The size may differ by some bytes."""
        return replace(
            self.file,
            name=name,
            version=version,
            min_time=self.file.min_time + shift,
            max_time=self.file.max_time + shift,
            size=max(self._least_size, self.file.size),
        )

    def copy(self, path: Path, shift: int, version: int) -> DataFile:
        """Write a copy whose rows are later by `shift`, which must be whole hours."""
        shifted = self._shifted(shift)
        body = shifted[: self._footer_start]
        footer = self._footer(shifted, shift, version)
        size = max(self._least_size, len(body) + len(footer))
        with path.open("wb") as file:
            file.write(body)
            file.seek(size - len(footer))
            file.write(footer)
        checks = _block_checks(body, size - len(body) - len(footer), footer)
        return replace(
            self.entry(path.name, shift, version),
            size=size,
            digest=hashlib.md5(repr((version, checks)).encode(), usedforsecurity=False).digest(),
            block_checks=checks,
        )

    def _shifted(self, shift: int) -> memoryview:
        """All bytes, with all times changed but those in our texts."""
        content = self._bytes.copy()
        content[self._plain_places] = (self._plain_times + shift).astype("<i8").view(np.uint8).reshape(-1, 8)
        zigzags = (self._varint_times + shift) << 1
        content[self._varint_places] = (zigzags[:, None] >> _VARINT_SHIFTS) & 0x7F | _VARINT_FLAGS
        shifted = content.data
        for start, end in self._hour_blocks:
            check = zlib.crc32(shifted[start + _CHECKSUM_BYTES : end])
            shifted[start : start + _CHECKSUM_BYTES] = check.to_bytes(_CHECKSUM_BYTES, "little")
        return shifted

    def _footer(self, shifted: memoryview, shift: int, version: int) -> bytes:
        texts = {
            PARTS_KEY: self._parts_text.shifted(shift),
            ORIGIN_KEY: json.dumps(self._origin | {"version": version}).encode(),
            STATISTICS_KEY: self._statistics_text.shifted(shift),
        }
        pieces: list[bytes | memoryview] = []
        done = self._footer_start
        for start, length, key in self._text_places:
            pieces += [shifted[done:start], _string(texts[key])]
            done = start + length
        footer = b"".join([*pieces, shifted[done:]])
        return footer + len(footer).to_bytes(4, "little") + _MAGIC


class _PartsText:
    """The parts of a file, whose fourth and fifth number are times."""

    def __init__(self, text: bytes) -> None:
        found = json.loads(text)
        parts = found.pop("parts")
        self._times = np.array(parts)[:, 3:5].ravel()
        rows = ", ".join(f"[{group}, {device}, {count}, %d, %d, {fill}]" for group, device, count, _, _, fill in parts)
        self._pattern = f'{json.dumps(found)[:-1]}, "parts": [{rows}]}}'.encode()

    def shifted(self, shift: int) -> bytes:
        return self._pattern % tuple((self._times + shift).tolist())


class _StatisticsText:
    """A table of statistics for each column, whose second and third row are times."""

    def __init__(self, text: bytes) -> None:
        self._least_rows, *words = text.split()
        tables = [np.frombuffer(zlib.decompress(base64.b64decode(word)), "<i8") for word in words]
        self._tables = np.stack(tables).reshape(len(words), 8, -1) if words else None

    def shifted(self, shift: int) -> bytes:
        if self._tables is None:
            return self._least_rows
        tables = self._tables.copy()
        tables[:, 1:3] += shift
        # The window covers one table, because preparing a larger one takes longer than compressing a small table.
        window_bits = min(max(9, tables[0].nbytes.bit_length()), zlib.MAX_WBITS)
        compress = partial(zlib_ng.compress, level=1, wbits=window_bits)
        return b" ".join([self._least_rows, *(base64.b64encode(compress(table)) for table in tables)])


def _string(text: bytes) -> bytes:
    """A string in Thrift's compact protocol: its length in groups of seven bits, and then its bytes."""
    head = bytearray()
    length = len(text)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + text


def _block_checks(body: memoryview, hole_bytes: int, footer: bytes) -> tuple[int, ...]:
    """The checksums of a file. Those of the blocks within its hole are known."""
    checksums = Checksums()
    checksums.add(body)
    filling = min(hole_bytes, -len(body) % CHECK_BLOCK_BYTES)
    checksums.add(_ZEROS[:filling])
    before_hole = len(checksums.blocks)
    empty_blocks, rest = divmod(hole_bytes - filling, CHECK_BLOCK_BYTES)
    checksums.add(_ZEROS[:rest])
    checksums.add(footer)
    return (*checksums.blocks[:before_hole], *[_ZEROS_CHECK] * empty_blocks, *checksums.blocks[before_hole:])
