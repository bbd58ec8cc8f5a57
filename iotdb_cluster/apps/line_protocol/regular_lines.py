"""Finds the parts of regular lines by array operations, without a Python step for each line.

A line is *regular* if it has a head (measurement and tags), fields and a timestamp, separated by single spaces, and has
no string, escape or control character. Most collectors of numbers send only such lines. This module refuses nothing: it
leaves all other text to `parser`.
"""

from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.line_protocol.text_parts import joined_between, numbers_between
from iotdb_cluster.apps.line_protocol.values import FieldOffsets

_SPACE, _COMMA, _EQUALS = b" ,="
_PART_ENDS = b"  \n"
"""The characters that end the three parts of a line: measurement and tags, fields, and timestamp."""
_IS_FIELDS = bytes((False, True, False))
_FIRST_OF_HEAD, _FIRST_OF_TIME = b"$~", b"19"
"""The ranges of the characters with which a line and its timestamp may begin on the fast path.

Other characters may begin a comment, or a number that only Arrow accepts, such as 0x10.
"""


class RegularLines(NamedTuple):
    """The three parts of lines that have a timestamp and no strings or escapes: tags, fields and timestamps."""

    heads: list[str]
    """The measurement and tags of each line, as written. They are not checked yet."""
    fields: FieldOffsets
    times: NDArray[np.int64]
    """The timestamp of each line. It is positive, and in the sender's unit."""


def regular_lines(text: bytes) -> RegularLines | None:
    """Split line protocol into tags, fields and timestamps. Each line must end with a line feed.

    Returns None unless every line has all three parts, separated by single spaces, and has no string, escape or control
    character.
    """
    if b'"' in text or b"\\" in text or not _is_utf8(text):
        return None
    data = np.frombuffer(text, np.uint8)
    marks = ((data <= _SPACE) | (data == _COMMA) | (data == _EQUALS)).nonzero()[0]
    signs = data.take(marks)
    last_marks = (signs <= _SPACE).nonzero()[0]
    count = len(last_marks) // len(_PART_ENDS)
    if signs.take(last_marks).tobytes() != _PART_ENDS * count:
        return None
    head_ends, field_ends, line_ends = marks.take(last_marks).reshape(count, -1).T
    line_starts, time_starts = np.append(0, line_ends[:-1] + 1), field_ends + 1
    if not (
        _are_within(data.take(line_starts), *_FIRST_OF_HEAD) and _are_within(data.take(time_starts), *_FIRST_OF_TIME)
    ):
        return None
    marks_by_part = last_marks - np.append(-1, last_marks[:-1])
    is_of_fields = np.frombuffer(_IS_FIELDS * count, np.bool_).repeat(marks_by_part)
    fields = FieldOffsets.of(text, marks[is_of_fields], head_ends)
    times = numbers_between(text, time_starts, line_ends, pa.int64())
    if fields is None or times is None:
        return None
    heads, _ = joined_between(text, line_starts, head_ends + 1)
    return RegularLines(str(heads[:-1], "utf-8").split(" "), fields, times)


def _are_within(characters: NDArray[np.uint8], least: int, greatest: int) -> bool:
    return bool(least <= characters.min() and characters.max() <= greatest)


def _is_utf8(text: bytes) -> bool:
    return text.isascii() or text.decode(errors="ignore").encode() == text
