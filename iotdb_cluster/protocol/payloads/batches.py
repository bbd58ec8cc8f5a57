"""Batches of time-value pairs, as `fetchSingleSeries` answers them.

`i32 n | u8 dataType | n x (i64 time | value)`
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from iotdb_cluster.columns.values import NATIVE, PACKED, Times
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, i32, i64
from iotdb_cluster.types.schema import DataType

NO_MORE = b""
"""The answer of `fetchSingleSeries` at the end of the data."""

Values = npt.NDArray[Any] | Sequence[bytes]
"""A numpy column, or byte strings for TEXT."""


def encode_batch(data_type: DataType, times: Times, values: Values) -> bytes:
    if len(times) != len(values):
        raise ValueError(f"{len(times)} times and {len(values)} values")
    head = i32(len(times)) + data_type.to_bytes()
    if data_type is DataType.TEXT:
        return head + b"".join(
            part for time, value in zip(times.tolist(), values, strict=True) for part in (i64(time), blob(value))
        )
    pairs = np.empty(len(times), dtype=_pair(data_type))
    pairs["time"] = times
    pairs["value"] = values
    if data_type in (DataType.FLOAT, DataType.DOUBLE):
        pairs["value"][np.isnan(pairs["value"])] = np.nan  # IoTDB 0.10 has only one form of NaN
    return head + pairs.tobytes()


def decode_batch(data: bytes) -> tuple[DataType, Times, Values]:
    """Decode a batch into its type, times and values. TEXT values are a list of bytes."""
    reader = PayloadReader(data, "batch")
    count = reader.i32()
    data_type = reader.ordinal(DataType, reader.u8())
    if data_type is DataType.TEXT:
        return data_type, *_read_texts(reader, count)
    pair = _pair(data_type)
    if count < 0 or count * pair.itemsize != reader.left:
        raise MalformedInput(f"batch: {count} pairs of type {data_type.name} in {reader.left} bytes")
    pairs = np.frombuffer(data, dtype=pair, count=count, offset=reader.at)
    values = pairs["value"] == 1 if data_type is DataType.BOOLEAN else pairs["value"]
    return data_type, pairs["time"].astype(np.int64), values.astype(NATIVE[data_type])


def _pair(data_type: DataType) -> np.dtype[Any]:
    return np.dtype([("time", ">i8"), ("value", PACKED[data_type])])


def _read_texts(reader: PayloadReader, count: int) -> tuple[Times, list[bytes]]:
    if count < 0 or count * 12 > reader.left:
        raise MalformedInput(f"batch: {count} pairs of type TEXT in {reader.left} bytes")
    times = np.empty(count, dtype=np.int64)
    values = []
    for position in range(count):
        times[position] = reader.i64()
        values.append(reader.blob())
    reader.expect_end()
    return times, values
