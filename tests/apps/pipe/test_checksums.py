"""Checksums of points are equal exactly for equal points, however these are divided and stored."""

from dataclasses import replace
from hashlib import blake2b

import numpy as np
import pytest

from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.columns.checksums import digests_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.types.pipes import RangeDigest, add_digests
from iotdb_cluster.types.schema import DataType
from tests.apps.pipe.samples import ROWS

ALL_BITS = 2**64 - 1


def mixed(number):
    for shift, multiplier in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        number = (number ^ number >> shift) * multiplier & ALL_BITS
    return number ^ number >> 31


def digest(data):
    return int.from_bytes(blake2b(data, digest_size=8).digest(), "little")


def hash_of(name, data_type, time, value):
    """The definition, point by point. Clusters of different releases compare their checksums, so it never changes."""
    if data_type is DataType.TEXT:
        bits = digest(value)
    else:
        bits = int(value.view(f"u{value.itemsize}") if value.dtype.kind == "f" else value)
    return mixed(bits + (mixed(time & ALL_BITS) ^ digest(bytes([data_type]) + name.encode())) & ALL_BITS)


def total(parts, *, by_series):
    found = {}
    for part in parts:
        add_digests(found, list(digests_of(part, by_series=by_series)))
    return found


@pytest.mark.parametrize("by_series", [False, True])
@pytest.mark.parametrize("cut", [1, 2, 3])
def test_the_digests_of_any_parts_add_up_to_the_sum_of_the_hashes(by_series, cut):
    expected = {}
    devices, times = np.repeat(ROWS.devices, ROWS.counts).tolist(), ROWS.times.tolist()
    for (name, data_type), column in ROWS.columns.items():
        for row in range(len(ROWS)) if column.valid is None else np.flatnonzero(column.valid):
            checksum, time = hash_of(name, data_type, times[row], column.values[row]), times[row]
            add_digests(expected, [RangeDigest(devices[row], name * by_series, 1, checksum, time, time)])
    assert expected == total([ROWS.slice(0, cut), ROWS.slice(cut, len(ROWS))], by_series=by_series)


def test_the_byte_order_of_the_arrays_does_not_matter():
    def swapped(values):
        return values if values.dtype.hasobject else values.astype(values.dtype.newbyteorder(">"))

    columns = {key: Column(swapped(column.values), column.valid) for key, column in ROWS.columns.items()}
    other = replace(ROWS, times=swapped(ROWS.times), columns=columns)
    assert total([ROWS], by_series=True) == total([other], by_series=True)


def test_each_small_difference_changes_the_checksum():
    def checksum(values, times=(1, 2), name="v", data_type=DataType.DOUBLE):
        column = Column(np.array(values).view(np.int64 if data_type is DataType.INT64 else np.float64))
        rows = DeviceRows((".d",), np.array([2], ENDS), np.array(times), {(name, data_type): column})
        return next(digests_of(rows, by_series=False)).checksum

    checksums = [
        checksum([0.0, 1.0]),
        checksum([1.0, 0.0]),
        checksum([-0.0, 1.0]),
        checksum([0.0, np.nextafter(1, 2)]),
        checksum([0.0, 1.0], times=(0, 3)),
        checksum([0.0, 1.0], name="w"),
        checksum([0.0, 1.0], data_type=DataType.INT64),
    ]
    assert len(checksums) == len(set(checksums))
