"""The one comparison of points, and the groups through which code treats dense and sparse rows alike."""

import itertools
import random
import struct
from dataclasses import replace

import numpy as np
import pytest

from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.columns.comparison import PointComparison, compare_series, same_values
from iotdb_cluster.columns.frames import Column, Points
from iotdb_cluster.columns.point_groups import counts_by_series, point_groups, points_by_series, rows_with
from iotdb_cluster.columns.sparse import SparseColumns, cells_of
from iotdb_cluster.columns.values import NATIVE, blank
from iotdb_cluster.types.schema import DataType

OTHER_NAN = struct.unpack(">d", bytes.fromhex("7ff8000000000001"))[0]
VALUES = {
    DataType.DOUBLE: [0.0, -0.0, 1.0, float("nan"), OTHER_NAN],
    DataType.INT64: [0, 1],
    DataType.BOOLEAN: [False, True],
    DataType.TEXT: [b"", b"a"],
}


def rows_from(points, is_sparse):
    """Return rows with the points of a mapping from device, time and measurement to type and value."""
    places = sorted({key[:2] for key in points})
    columns = {}
    for (device, time, name), (data_type, value) in points.items():
        empty = Column(blank(len(places), data_type), np.zeros(len(places), np.bool_))
        column, row = columns.setdefault((name, data_type), empty), places.index((device, time))
        column.values[row], column.valid[row] = value, True
    devices = tuple(sorted({device for device, _ in places}))
    ends = np.array([sum(own <= device for own, _ in places) for device in devices], ENDS)
    rows = DeviceRows(devices, ends, np.array([time for _, time in places], np.int64), columns)
    return replace(rows, columns=SparseColumns.of(len(rows), cells_of(columns, len(rows)))) if is_sparse else rows


def keys_in(rows):
    return {(device, time, name) for (device, name), _, points in points_by_series(rows) for time in points.times}


def bits(value):
    return struct.pack(">d", value) if isinstance(value, float) else value


@pytest.mark.parametrize(("is_sparse", "is_stored_sparse"), list(itertools.product([False, True], repeat=2)))
def test_the_comparison_agrees_with_a_dictionary(is_sparse, is_stored_sparse):
    for seed in range(40):
        chance = random.Random(seed)
        types = {series: chance.choice(list(VALUES)) for series in itertools.product("abc", "xy")}
        own, stored = (
            {
                (device, time, name): (data_type, chance.choice(VALUES[data_type]))
                for (device, name), data_type in types.items()
                for time in range(4)
                if device != absent and chance.random() < share
            }
            for share, absent in zip(chance.choices([0.2, 0.7, 1], k=2), chance.choices("abcd", k=2), strict=True)
        )
        pages = [{key: point for key, point in stored.items() if key[1] // 2 == page} for page in (0, 1)]
        comparison = PointComparison(rows_from(own, is_sparse), [rows_from(page, is_stored_sparse) for page in pages])

        different = {key for key in own.keys() & stored.keys() if bits(own[key][1]) != bits(stored[key][1])}
        assert (own.keys() - stored.keys(), different) == (keys_in(comparison.missing), keys_in(comparison.different))
        for device, time, name in different:
            assert bits(stored[device, time, name][1]) == bits(comparison.other_value((device, name), time))


@pytest.mark.parametrize(
    ("value", "data_type", "stored", "stored_type", "is_same"),
    [
        (0.0, DataType.DOUBLE, -0.0, DataType.DOUBLE, False),
        (np.nan, DataType.DOUBLE, np.nan, DataType.DOUBLE, True),
        (np.nan, DataType.DOUBLE, OTHER_NAN, DataType.DOUBLE, False),
        (20.1, DataType.FLOAT, 20.100000381469727, DataType.DOUBLE, True),
        (20.1, DataType.FLOAT, 20.1, DataType.DOUBLE, False),
        (7, DataType.INT32, 7.0, DataType.DOUBLE, True),
        (1.5, DataType.DOUBLE, 1, DataType.INT64, False),
        (2**32 + 1, DataType.INT64, 1, DataType.INT32, False),
        (b"1", DataType.TEXT, 1.0, DataType.DOUBLE, False),
    ],
)
def test_values_are_compared_by_their_bits_in_the_stored_type(value, data_type, stored, stored_type, is_same):
    assert [is_same] == same_values(
        np.array([value], NATIVE[data_type]), np.array([stored], NATIVE[stored_type])
    ).tolist()


def test_the_byte_order_of_the_wire_makes_no_difference():
    assert same_values(np.array([1.5], ">f8"), np.array([1.5], "<f8")).all()
    assert same_values(np.array([1.5], "<f4"), np.array([1.5], ">f4")).all()


def test_the_points_of_one_series_may_come_in_any_order():
    points = Points(np.array([9, 2, 1, 0]), np.array([1.0, -0.0, 5.0, 1.0]))
    is_stored, is_same = compare_series(points, Points(np.array([1, 2, 3]), np.array([5.0, 0.0, 1.0])))
    assert ([False, True, True, False], [False, False, True, False]) == (is_stored.tolist(), is_same.tolist())


@pytest.mark.parametrize("is_sparse", [False, True])
def test_each_device_may_get_another_name_for_a_measurement(is_sparse):
    points = {(device, time, "v"): (DataType.INT64, time) for device in "ab" for time in range(3)}
    rows = rows_from(points, is_sparse)
    groups = [group.renamed([f"of_{device}" for device, _ in group.series]) for group in point_groups(rows)]
    assert {("a", "of_a"): 3, ("b", "of_b"): 3} == counts_by_series(rows_with(rows, groups))
