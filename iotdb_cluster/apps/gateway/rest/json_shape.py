"""Limits the number of lists, objects and values in a JSON body before it is parsed.

Python needs 64 bytes or more for each `[],` or `{},`. So 30 kB of gzip could become a gigabyte of objects.
"""

from http import HTTPStatus

import numpy as np

from iotdb_cluster.apps.gateway.requests import HttpRefused
from iotdb_cluster.types.helpers.sizes import MIB

DEPTH_MAX = 32
VALUES_MAX_COUNT = 4_000_000
LISTS_MAX_COUNT = 1_000_000
"""The maximum number of JSON lists in a request body. Each record of `insertRecords` has three."""
OBJECTS_MAX_COUNT = 100_000
COUNTS_FOR_BYTES = 32 * MIB
"""The body size limit for which the maximum numbers of values, lists and objects are chosen.

A gateway that accepts larger bodies raises these numbers in proportion.
"""

_PIECE_BYTES = 1 * MIB
_QUOTE = ord('"')
_NO_STRUCTURE = bytes(set(range(256)) - set(b'"[]{},:'))
_DEPTH_CHANGES = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
"""A translation table from opening brackets to +1 and from closing brackets to -1, as signed bytes."""


def check_shape(body: bytes, body_max_bytes: int) -> None:
    """Raise `HttpRefused` 413 if a body has too many elements, or 400 if they are nested too deeply.

    The body need not be valid JSON.
    """
    signs = _signs_outside_strings(body)
    for name, count, usual_limit in (
        ("lists", signs.count(b"["), LISTS_MAX_COUNT),
        ("objects and keys", signs.count(b"{") + signs.count(b":"), OBJECTS_MAX_COUNT),
        ("values", signs.count(b",") + 1, VALUES_MAX_COUNT),
    ):
        limit = max(usual_limit, usual_limit * body_max_bytes // COUNTS_FOR_BYTES)
        if count > limit:
            text = f"the body has {count:,} {name}, the limit is {limit:,}: send smaller batches"
            raise HttpRefused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, text)
    if _is_too_deep(signs):
        raise HttpRefused(
            HTTPStatus.BAD_REQUEST, f"the body has more than {DEPTH_MAX} lists or objects inside each other"
        )


def _signs_outside_strings(body: bytes) -> bytes:
    """Return the brackets, braces, commas and colons that are outside strings, and so give the body its structure."""
    if b"\\" in body:
        body = body.replace(b"\\\\", b"").replace(b'\\"', b"")
    # Two quotes side by side do not change whether a later sign is in a string. Most bodies have no others left.
    signs = body.translate(None, _NO_STRUCTURE).replace(b'""', b"")
    if _QUOTE not in signs:
        return signs
    pieces, begins_in_string = [], False
    for at in range(0, len(signs), _PIECE_BYTES):
        piece = np.frombuffer(signs[at : at + _PIECE_BYTES], np.uint8)
        is_quote = piece == _QUOTE
        is_in_string = np.logical_xor.accumulate(is_quote) ^ begins_in_string
        pieces.append(piece[~(is_in_string | is_quote)].tobytes())
        begins_in_string = bool(is_in_string[-1])
    return b"".join(pieces)


def _is_too_deep(signs: bytes) -> bool:
    changes = signs.translate(_DEPTH_CHANGES, b",:")
    if len(changes) <= DEPTH_MAX:
        return False
    # One byte is enough: the sum passes the limit before it overflows, and the parser stops where it gets negative.
    return bool(np.cumsum(np.frombuffer(changes, np.int8), dtype=np.int8).max() > DEPTH_MAX)
