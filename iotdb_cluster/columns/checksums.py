"""Checksums of points. Clusters and replicas compare them, so the results must never change.

The checksum of some points is the sum of a 64-bit hash of each one's measurement, type, time and value. So it does
not depend on their order, nor on the files and pages in which they lie. A pipe has a checksum for each device or
series. Replicas have one for all devices, so their hashes cover the device, too.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from hashlib import blake2b

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.sparse_rows import series_of_points
from iotdb_cluster.columns.values import DECIMALS, Times, Values, native
from iotdb_cluster.types.helpers.name_caches import cache_of_names
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.pipes import WHOLE_DEVICE, RangeDigest
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

Hashes = NDArray[np.uint64]

_MULTIPLIERS = (np.uint64(0xBF58476D1CE4E5B9), np.uint64(0x94D049BB133111EB))
"""The multipliers of the generator SplitMix64, whose last step makes each bit depend on all others."""


def digests_of(rows: DeviceRows, *, by_series: bool) -> Iterator[RangeDigest]:
    """Yield a digest for each device, or for each series that has points.

    Each row must have a value, and the times of each device must ascend.
    """
    if not len(rows):
        return
    starts = rows.ends - rows.counts
    mixed_times = _mixed(rows.times.astype(np.uint64))
    if isinstance(rows.columns, SparseColumns):
        yield from _sparse_digests(rows, rows.columns, mixed_times, by_series=by_series)
        return
    totals = np.zeros(len(starts), np.int64), np.zeros(len(starts), np.uint64)
    for key, column in rows.columns.items():
        hashes = _hashes(mixed_times, key, column)
        counts = rows.counts if column.valid is None else np.add.reduceat(column.valid, starts, dtype=np.int64)
        sums = np.add.reduceat(hashes, starts)
        if by_series:
            has_value = True if column.valid is None else column.valid
            firsts = np.minimum.reduceat(np.where(has_value, rows.times, GREATEST_TIME), starts)
            lasts = np.maximum.reduceat(np.where(has_value, rows.times, LEAST_TIME), starts)
            yield from _digests(rows.devices, key[0], (counts, sums, firsts, lasts))
        else:
            totals = totals[0] + counts, totals[1] + sums
    if not by_series:
        yield from _digests(rows.devices, WHOLE_DEVICE, (*totals, rows.times[starts], rows.times[rows.ends - 1]))


def _sparse_digests(
    rows: DeviceRows, columns: SparseColumns, mixed_times: Hashes, *, by_series: bool
) -> Iterator[RangeDigest]:
    """Yield the same digests as `digests_of`, without a cell for each row and column."""
    device_counts, device_sums = np.zeros(len(rows.devices), np.int64), np.zeros(len(rows.devices), np.uint64)
    for cells, hashes in zip(columns.cells.values(), _sparse_hashes(mixed_times, columns), strict=True):
        if not by_series:
            devices = rows.ends.searchsorted(cells.rows, "right")
            np.add.at(device_counts, devices, 1)
            np.add.at(device_sums, devices, hashes)
            continue
        places, names, series_of = series_of_points(rows.ends, cells)
        sums = np.zeros(len(names), np.uint64)
        firsts, lasts = np.full(len(names), GREATEST_TIME), np.full(len(names), LEAST_TIME)
        np.add.at(sums, series_of, hashes)
        np.minimum.at(firsts, series_of, rows.times[cells.rows])
        np.maximum.at(lasts, series_of, rows.times[cells.rows])
        numbers = [each.tolist() for each in (np.bincount(series_of), sums, firsts, lasts)]
        yield from map(RangeDigest, map(rows.devices.__getitem__, places), names, *numbers, strict=False)
    if not by_series:
        times = rows.times[rows.ends - rows.counts], rows.times[rows.ends - 1]
        yield from _digests(rows.devices, WHOLE_DEVICE, (device_counts, device_sums, *times))


def checksum_of(rows: DeviceRows) -> Checksum:
    """The checksum of all points of some rows, with their devices. No device may have two rows with one time."""
    if not len(rows):
        return Checksum()
    of_rows = row_hashes(device_hashes(rows.devices).repeat(rows.counts), rows.times)
    if isinstance(rows.columns, SparseColumns):
        hashes = _sparse_hashes(of_rows, rows.columns)
    else:
        hashes = (_hashes(of_rows, key, column) for key, column in rows.columns.items())
    return sum((Checksum(0, int(each.sum(dtype=np.uint64))) for each in hashes), Checksum(rows.points))


def with_hashed_texts(rows: DeviceRows) -> DeviceRows:
    """Replace each text by its hash of 8 bytes. The result has the same checksum, and serves only to compute it."""
    if isinstance(rows.columns, SparseColumns):
        cells = dict(rows.columns.cells)
        if (texts := cells.get(DataType.TEXT)) is not None:
            cells[DataType.TEXT] = replace(texts, values=bits_of_values(texts.values, DataType.TEXT))
        return replace(rows, columns=SparseColumns(len(rows), cells))
    columns = {
        key: Column(bits_of_values(column.values, DataType.TEXT), column.valid) if key[1] is DataType.TEXT else column
        for key, column in rows.columns.items()
    }
    return replace(rows, columns=columns)


def device_hashes(devices: Sequence[str]) -> Hashes:
    return np.frombuffer(b"".join([_digest(device.encode()) for device in devices]), "<u8")


def row_hashes(of_devices: Hashes, times: Times) -> Hashes:
    """A hash of the device and the time of each row."""
    return _mixed(_mixed(times.astype(np.uint64)) + of_devices)


def salts_of(keys: Sequence[ColumnKey]) -> Hashes:
    """Return the salt of each column: a hash of its measurement and type, which goes into the hashes of its points."""
    return np.frombuffer(b"".join(map(_salt, keys)), "<u8")


def point_hashes(of_rows: Hashes, salts: Hashes | np.uint64, values: Values, data_type: DataType) -> Hashes:
    """Return the hash of each point, made of its value, the hash of its row and the salt of its column.

    `salts` may be one number, which then applies to all values.
    """
    hashes = bits_of_values(values, data_type)
    hashes += of_rows ^ salts
    return _mixed(hashes)


def _sparse_hashes(of_rows: Hashes, columns: SparseColumns) -> Iterator[Hashes]:
    """The same hashes as those of `_hashes`, without a cell for each row and column."""
    for data_type, cells in columns.cells.items():
        salts = np.zeros(len(cells.names), np.uint64)
        used = cells.used
        salts[used] = salts_of([(cells.names[at], data_type) for at in used])
        yield point_hashes(of_rows[cells.rows], salts[cells.columns], cells.values, data_type)


def bits_of_values(values: Values, data_type: DataType) -> Hashes:
    """Return 64 bits for each value, which are the same for equal values. A text is represented by its hash.

    Two NaNs are equal only if they have the same bits, and -0.0 differs from 0.0.

    Texts may be hashes already, as after `with_hashed_texts`.
    """
    if data_type is DataType.TEXT and not values.dtype.hasobject:
        return values.copy()
    if data_type is DataType.TEXT:
        texts = values.tolist()
        digests = {text: _digest(text or b"") for text in set(texts)}
        return np.frombuffer(b"".join(map(digests.__getitem__, texts)), "<u8").astype(np.uint64)
    values = native(values, data_type)
    bits: Hashes = (values.view(f"u{values.itemsize}") if data_type in DECIMALS else values).astype(np.uint64)
    return bits


def _digests(devices: Sequence[str], name: str, numbers: Sequence[NDArray[np.integer]]) -> Iterator[RangeDigest]:
    places = np.flatnonzero(numbers[0])
    for place, *own in zip(places.tolist(), *(each[places].tolist() for each in numbers), strict=True):
        yield RangeDigest(devices[place], name, *own)


def _hashes(mixed_times: Hashes, key: ColumnKey, column: Column) -> Hashes:
    """Return the hash of the point in each row of a column, and 0 for a row without a value."""
    hashes = point_hashes(mixed_times, salts_of([key])[0], column.values, key[1])
    if column.valid is not None:
        hashes *= column.valid
    return hashes


def _mixed(numbers: Hashes) -> Hashes:
    """Scramble the bits of each number in place, and return the array."""
    numbers ^= numbers >> np.uint64(30)
    numbers *= _MULTIPLIERS[0]
    numbers ^= numbers >> np.uint64(27)
    numbers *= _MULTIPLIERS[1]
    numbers ^= numbers >> np.uint64(31)
    return numbers


@cache_of_names(16_384)
def _salt(key: ColumnKey) -> bytes:
    return _digest(bytes((key[1],)) + key[0].encode())


def _digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=8).digest()
