"""Copies many byte ranges of a buffer at once."""

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from pyarrow.compute import TakeOptions, call_function

from iotdb_cluster.types.block import Packed

_SMALL_BYTES = 20_000
"""The size of a copy from which Arrow is used. It copies faster than numpy, but each call takes 0.05 ms."""
_UNCHECKED = TakeOptions(boundscheck=False)


def joined_parts(
    data: NDArray[np.uint8], starts: NDArray[np.intp], sizes: NDArray[np.intp]
) -> tuple[NDArray[np.int32], Packed]:
    """Concatenate the byte ranges of `data` with these starts and sizes. Return the end of each, and the bytes."""
    ends = np.cumsum(sizes, dtype=np.int32)
    if ends[-1] < _SMALL_BYTES:
        # For each byte of the copy, its position in `data`.
        return ends, data[np.arange(ends[-1]) + np.repeat(starts - (ends - sizes), sizes)].data
    # In an array of Arrow, each element begins where the one before ends. So the array has the parts and the gaps
    # between them in turn, and every second element is taken.
    offsets = np.zeros(2 * len(starts) + 2, np.int32)
    offsets[1:-1:2] = starts
    offsets[2:-1:2] = starts + sizes
    offsets[-1] = len(data)
    parts = pa.Array.from_buffers(pa.binary(), len(offsets) - 1, [None, pa.py_buffer(offsets), pa.py_buffer(data)])
    wanted = pa.Array.from_buffers(pa.int64(), len(starts), [None, pa.py_buffer(np.arange(1, len(offsets) - 1, 2))])
    return ends, memoryview(call_function("array_take", [parts, wanted], _UNCHECKED).buffers()[2])
