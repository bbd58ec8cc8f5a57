"""Converts and copies many substrings (parts) of a text at once, without a Python object for each of them."""

from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

Offsets = NDArray[np.intp]
Text = bytes | NDArray[np.uint8]

_EVERY_SECOND = 0b10101010


def numbers_between(text: Text, starts: Offsets, ends: Offsets, kind: pa.DataType) -> NDArray[np.int64] | None:
    """Parse the substrings from `starts` to `ends` as numbers of the Arrow type `kind`.

    The offsets must ascend. The result has the 64 bits of each number as an integer, even for doubles. Returns None if
    any substring is not a number.
    """
    is_wanted = np.full(len(starts) // 4 + 1, _EVERY_SECOND, np.uint8)
    try:
        numbers = _with_gaps(text, starts, ends, pa.py_buffer(is_wanted)).cast(kind)
    except pa.ArrowInvalid:
        return None
    return np.frombuffer(numbers.buffers()[1], np.int64, len(numbers))[1::2]


def joined_between(text: Text, starts: Offsets, ends: Offsets) -> tuple[memoryview, NDArray[np.int32]]:
    """Concatenate the substrings from `starts` to `ends`, whose offsets must ascend.

    Also returns the offset at which each substring begins in the result, followed by the end of the last one.
    """
    wanted = np.arange(1, 2 * len(starts), 2, dtype=np.int32)
    positions = pa.Array.from_buffers(pa.int32(), len(wanted), [None, pa.py_buffer(wanted)])
    _, offsets, joined = _with_gaps(text, starts, ends, None).take(positions).buffers()
    bounds = np.frombuffer(offsets, np.int32, len(starts) + 1)
    return memoryview(joined)[: bounds[-1]], bounds


def distinct_parts(text: memoryview, bounds: NDArray[np.int32]) -> tuple[list[bytes], Offsets]:
    """Return the distinct substrings between consecutive `bounds`, in the order of their first appearance.

    Also returns, for each substring, its index among the distinct ones.
    """
    distinct, numbers = _numbered(text, bounds)
    return distinct.to_pylist(), numbers


def first_of_equal_parts(text: memoryview, bounds: NDArray[np.int32]) -> tuple[Offsets, Offsets]:
    """Return the index of the first occurrence of each distinct substring between consecutive `bounds`.

    Also returns, for each substring, its index among the distinct ones.
    """
    distinct, numbers = _numbered(text, bounds)
    # Parts are numbered in the order in which they first come.
    return np.maximum.accumulate(numbers).searchsorted(np.arange(len(distinct))), numbers


def _numbered(text: memoryview, bounds: NDArray[np.int32]) -> tuple[Any, Offsets]:
    count = len(bounds) - 1
    parts = pa.Array.from_buffers(pa.binary(), count, [None, pa.py_buffer(bounds), pa.py_buffer(text)])
    encoded = parts.dictionary_encode()
    return encoded.dictionary, np.frombuffer(encoded.indices.buffers()[1], np.int32, count).astype(np.intp)


def _with_gaps(text: Text, starts: Offsets, ends: Offsets, validity: Any) -> Any:
    """Make an Arrow array in which every second item is one of the substrings from `starts` to `ends`.

    The array shares the memory of the text. Arrow allows no gaps between strings, so the characters before each
    substring become an item, too.
    """
    offsets = np.zeros(2 * len(starts) + 1, np.int32)
    offsets[1::2], offsets[2::2] = starts, ends
    return pa.Array.from_buffers(pa.binary(), 2 * len(starts), [validity, pa.py_buffer(offsets), pa.py_buffer(text)])
