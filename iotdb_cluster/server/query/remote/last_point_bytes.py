"""Encodes tables of series and their last points for other nodes."""

import numpy as np

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.devices import decode_page, encode_page
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, read_all, text
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.types.schema import DataType

_SERIES_BYTES = 64
"""The maximum size of one series in a response, apart from the content of a string."""


def encode_series(series: SeriesTable) -> bytes:
    """Encode a table of series.

    The layout is
    `str devices | i32 n | n x (str name | i32 type) | i32 m | m x position of device | m x position of key`.

    The devices are joined by line feeds. The positions are little-endian i32.
    """
    keys = each(series.keys, lambda key: text(key[0]) + i32(key[1]))
    positions = np.array([series.device_of, series.key_of], ENDS).tobytes()
    return text("\n".join(series.devices)) + keys + i32(len(series)) + positions


def decode_series(data: bytes) -> SeriesTable:
    def read(reader: PayloadReader) -> SeriesTable:
        devices = reader.text().split("\n")
        keys = reader.each(lambda: (reader.text(), reader.ordinal(DataType, reader.i32())), 8)
        count = reader.count(2 * ENDS.itemsize)
        positions = np.frombuffer(reader.take(2 * ENDS.itemsize * count), ENDS).astype(np.int64)
        device_of, key_of = positions.reshape(2, count)
        if not count or positions.min() < 0 or device_of.max() >= len(devices) or key_of.max() >= len(keys):
            raise MalformedInput(f"{reader.what}: no series, or one without its device or key")
        if len(set(devices)) < len(devices) or len(set(keys)) < len(keys) or not all(name for name, _ in keys):
            raise MalformedInput(f"{reader.what}: a device or key comes twice, or a name is empty")
        return SeriesTable(devices, keys, device_of, key_of)

    return read_all(read, "table of series", data)


def encode_last_points(points: LastPoints, max_bytes: int) -> bytes:
    """Encode the last points of as many leading series as fit into `max_bytes`, but of at least one series.

    The encoding is that of a `DevicePage`, in which each series takes the place of a device and has one row or none.
    Each data type has a column. The size of a series is overestimated, so the result may be well below `max_bytes`.
    """
    sizes = np.full(len(points.series), _SERIES_BYTES)
    if DataType.TEXT in points.values:
        sizes += np.fromiter(map(len, points.values[DataType.TEXT]), np.int64, len(sizes))
    is_found = points.is_found[: max(1, int(sizes.cumsum().searchsorted(max_bytes, "right")))]
    found = np.flatnonzero(is_found)
    columns = {("", data_type): Column(values[found]) for data_type, values in points.values.items()}
    return encode_page(DevicePage(is_found.astype(ENDS), points.times[found], columns))


def decode_last_points(data: bytes, series: SeriesTable) -> LastPoints:
    """Decode the last points in a response, which may cover only the first few of `series`."""
    page = decode_page(data)
    if len(page.counts) > len(series) or page.counts.max() > 1:
        raise MalformedInput(f"last points: more than one for each of {len(series)} series")
    points = LastPoints(series.take(np.arange(len(page.counts))))
    points.is_found = page.counts > 0
    points.times[points.is_found] = page.times
    for data_type, values in points.values.items():
        if ("", data_type) not in page.columns:
            raise MalformedInput(f"last points: no values of the type {data_type.name}")
        values[points.is_found] = page.columns["", data_type].values
    return points
