"""Writes sorted rows of devices to a sealed file, which is a durable Parquet file."""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from zlib_ng.zlib_ng import crc32

from iotdb_cluster.columns.arrow_arrays import NotUtf8, column_to_arrow, devices_to_arrow, times_to_arrow
from iotdb_cluster.columns.blocks import DeviceRows, Ends
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import TIME, Times, blank
from iotdb_cluster.timeseries.parquet.format import (
    STATISTICS_KEY,
    FileIndex,
    Fill,
    Signature,
    arrow_schema,
    footer_texts,
    make_index,
    parquet_writer,
)
from iotdb_cluster.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, SealedFile
from iotdb_cluster.timeseries.parquet.statistics import StatisticsWriter
from iotdb_cluster.timeseries.settings import StoreSettings
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import FORMAT_2, FORMAT_4
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

TEMPORARY_SUFFIX = ".tmp"
_GROUP_MAX_BYTES = 64 * 1024 * 1024
_BUFFER_BYTES = 1024 * 1024


@dataclass(frozen=True, slots=True)
class FilePlan:
    """The name, version and columns of a file to be written."""

    folder: str
    storage_group: str
    name: str
    version: int
    clean: int
    signature: Signature
    precision: Precision
    origin: Mapping[str, object]
    format: int = FORMAT_2
    """The format of the cluster. The file has nothing of a later one."""
    statistics_rows: int = StoreSettings().statistics_rows

    @property
    def path(self) -> str:
        return f"{self.folder}/{self.storage_group}/{self.name}"


SortedRows = Callable[[], Iterable[DeviceRows]]
"""Returns rows sorted by device and time, each time once. Each piece becomes a row group. May be called twice."""


class _BinaryNeeded(Exception):
    def __init__(self, measurement: str) -> None:
        super().__init__(measurement)
        self.measurement = measurement


class Checksums:
    """The size of a file and the CRC-32 of each of its blocks, computed piece by piece."""

    def __init__(self) -> None:
        self._blocks: list[int] = []
        self.size = 0

    def add(self, data: bytes | memoryview) -> None:
        view = memoryview(data)
        while view:
            filled = self.size % CHECK_BLOCK_BYTES
            piece = view[: CHECK_BLOCK_BYTES - filled]
            if filled:
                self._blocks[-1] = crc32(piece, self._blocks[-1])
            else:
                self._blocks.append(crc32(piece))
            self.size += len(piece)
            view = view[len(piece) :]

    @property
    def blocks(self) -> tuple[int, ...]:
        return tuple(self._blocks)


def row_groups(ends: Ends, row_target: int) -> Iterator[tuple[int, int]]:
    """Divide rows into row groups. `ends` holds the end of each device's rows.

    Small devices share a row group, and large ones are split. A device that would cross a border begins in the next row
    group, unless the current one would be nearly empty.
    """
    low, total = 0, int(ends[-1]) if len(ends) else 0
    while low < total:
        high = min(low + row_target, total)
        if high < total:
            whole = int(np.searchsorted(ends, high, "right"))
            border = int(ends[whole - 1]) if whole else 0
            if border - low >= max(1, row_target // 4):
                high = border
        yield low, high
        low = high


def write_sealed(disk: Disk, plan: FilePlan, rows: SortedRows) -> tuple[SealedFile, FileIndex] | None:
    """Write a file and make it durable. Without rows, write no file and return None.

    If the disk fails, raise `StorageFailure`. The incomplete file keeps its temporary name.
    """
    binary: frozenset[str] = frozenset()
    while True:
        try:
            return _Writer(disk, plan, binary).run(rows())
        except _BinaryNeeded as error:
            binary |= {error.measurement}


class _Sink:
    """The file object for pyarrow. It collects the bytes of one row group."""

    closed = False

    def __init__(self) -> None:
        self._pieces: list[bytes] = []
        self._written = 0

    def write(self, data: bytes) -> int:
        self._pieces.append(bytes(data))
        self._written += len(data)
        return len(data)

    def tell(self) -> int:
        return self._written

    def flush(self) -> None:
        """Do nothing: `taken` returns all bytes."""

    def close(self) -> None:
        """Do nothing: the bytes stay here for `taken`."""

    def taken(self) -> list[bytes]:
        pieces, self._pieces = self._pieces, []
        return pieces


class _Writer:
    """One attempt to write a file."""

    def __init__(self, disk: Disk, plan: FilePlan, binary: frozenset[str]) -> None:
        self._disk = disk
        self._plan = plan
        self._binary = binary
        self._schema = arrow_schema(plan.signature, binary, plan.precision)
        self._sink = _Sink()
        # pyarrow writes hundreds of small pieces. Without a buffer, it would wait for the interpreter lock for each.
        self._buffer = pa.BufferedOutputStream(pa.PythonFile(self._sink, "w"), _BUFFER_BYTES)
        self._parquet: Any = None
        self._file: Any = None
        self._checks = Checksums()
        self._devices: list[str] = []
        self._parts: list[Times] = []
        self._fills: dict[str, int] = {}
        self._groups: list[int] = []
        self._statistics = StatisticsWriter(plan.signature, plan.statistics_rows)

    def run(self, pieces: Iterable[DeviceRows]) -> tuple[SealedFile, FileIndex] | None:
        try:
            for piece in pieces:
                most = self._most_rows(piece)
                for low in range(0, len(piece), most):
                    self._write(piece.slice(low, min(low + most, len(piece))))
                del piece  # frees its rows before the next ones are read
            return None if self._parquet is None else self._finish()
        finally:
            if self._file is not None:
                self._file.close()

    @staticmethod
    def _most_rows(piece: DeviceRows) -> int:
        """The greatest number of rows in one row group. Long texts reduce it."""
        widest = 0
        for (_, data_type), column in piece.columns.items():
            if data_type is DataType.TEXT:
                widest += max(map(len, column.values), default=0)
        return max(1, _GROUP_MAX_BYTES // max(1, widest))

    def _write(self, rows: DeviceRows) -> None:
        """Write one row group."""
        if self._parquet is None:
            path = self._plan.path + TEMPORARY_SUFFIX
            self._file = self._disk.append(path, truncate_to=0) if self._disk.exists(path) else self._disk.append(path)
            repeating = frozenset(name for name, data_type in rows.columns if _repeats(data_type, rows, name))
            self._parquet = parquet_writer(self._buffer, self._schema, self._plan.signature, repeating)
        if self._devices and self._devices[-1] == rows.devices[0]:
            self._devices.pop()
        first = len(self._devices)
        self._devices += rows.devices
        columns = [rows.columns.get(key) for key in self._plan.signature]
        self._parts.append(self._parts_of(rows, first, columns))
        self._groups.append(len(rows))
        self._statistics.add(rows)
        self._parquet.write_table(self._table(rows, columns), row_group_size=len(rows))
        self._drain()

    def _parts_of(self, rows: DeviceRows, first: int, columns: list[Column | None]) -> Times:
        """One part for each device: row group, device, rows, first time, last time, fill."""
        ends, counts = rows.ends, rows.counts
        begins = ends - counts
        parts = np.empty((len(ends), 6), TIME)
        parts[:, 0] = len(self._groups)
        parts[:, 1] = np.arange(first, first + len(ends))
        parts[:, 2] = counts
        parts[:, 3], parts[:, 4] = rows.times[begins], rows.times[ends - 1]
        parts[:, 5] = self._fill_of(columns, begins, counts)
        return parts

    def _fill_of(self, columns: list[Column | None], begins: Ends, counts: Ends) -> "int | NDArray[np.int64]":
        """The position of each device's fill pattern."""
        if all(column is not None and column.valid is None for column in columns):
            return self._fills.setdefault(Fill.ALL * len(columns), len(self._fills))
        fills = np.full((len(begins), len(columns)), ord(Fill.ALL), np.uint8)
        for at, column in enumerate(columns):
            if column is None:
                fills[:, at] = ord(Fill.NONE)
            elif column.valid is not None:
                present = np.add.reduceat(column.valid, begins, dtype=np.int64)
                fills[present < counts, at] = ord(Fill.SOME)
                fills[present == 0, at] = ord(Fill.NONE)
        different, which = np.unique(fills, axis=0, return_inverse=True)
        numbers = [self._fills.setdefault(row.tobytes().decode(), len(self._fills)) for row in different]
        return np.array(numbers)[which.reshape(-1)]

    def _table(self, rows: DeviceRows, columns: list[Column | None]) -> Any:
        at = np.repeat(np.arange(len(rows.devices), dtype=np.int32), rows.counts)
        arrays = [devices_to_arrow(rows.devices, at), times_to_arrow(rows.times, self._plan.precision)]
        for (measurement, data_type), column in zip(self._plan.signature, columns, strict=True):
            if column is None:
                column = Column(blank(len(rows), data_type), np.zeros(len(rows), np.bool_))
            try:
                arrays.append(column_to_arrow(column, data_type, binary=measurement in self._binary))
            except NotUtf8:
                raise _BinaryNeeded(measurement) from None
        return pa.Table.from_arrays(arrays, schema=self._schema)

    def _drain(self) -> None:
        self._buffer.flush()
        for data in self._sink.taken():
            self._checks.add(data)
            self._file.write(data)

    def _finish(self) -> tuple[SealedFile, FileIndex]:
        plan = self._plan
        parts, fills = np.concatenate(self._parts), tuple(self._fills)
        self._parquet.add_key_value_metadata(footer_texts(plan.signature, self._devices, parts, fills, plan.origin))
        index = make_index(self._devices, plan.signature, parts, self._groups, fills)
        if plan.format >= FORMAT_4:
            self._parquet.add_key_value_metadata({STATISTICS_KEY: self._statistics.text()})
            index = replace(index, statistics_rows=self._statistics.least_rows)
        self._parquet.close()
        self._drain()
        self._file.sync()
        self._file.close()
        self._disk.rename(plan.path + TEMPORARY_SUFFIX, plan.path)
        rows, first, last = sum(self._groups), int(parts[:, 3].min()), int(parts[:, 4].max())
        checks = self._checks
        # A hash of the whole file would take half as long as the rest of its sealing.
        content = repr((rows, first, last, checks.size, checks.blocks)).encode()
        sealed = SealedFile(
            name=plan.name,
            storage_group=plan.storage_group,
            version=plan.version,
            clean=plan.clean,
            rows=rows,
            min_time=first,
            max_time=last,
            size=checks.size,
            digest=hashlib.md5(content, usedforsecurity=False).digest(),
            block_checks=checks.blocks,
        )
        return sealed, index


def _repeats(data_type: DataType, rows: DeviceRows, name: str) -> bool:
    """True for decimal numbers with few different values, such as those of simple sensors.

    A dictionary then needs less than half the space, and is faster to read.
    """
    if data_type not in (DataType.FLOAT, DataType.DOUBLE):
        return False
    values = rows.columns[name, data_type].values
    # Faster than `np.unique`, which hashes the values.
    sample = np.sort(values[:: len(values) // _SAMPLE_VALUES + 1])
    return 4 * (1 + int(np.count_nonzero(sample[1:] != sample[:-1]))) < len(sample)


_SAMPLE_VALUES = 16_384
