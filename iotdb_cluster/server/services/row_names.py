"""Decodes the devices and measurements with which `insertRecords` and `insertRowInBatch` begin.

Collectors send the same devices and the same few lists of measurements again and again, but in any selection and
order. So each device and each list is looked up by its bytes, and decoded only once. A client that repeats even the
selection and the order gets the layout of its earlier request: that saves a third of the time.
If the rows have many different lists, their names are numbered by array operations instead.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.wire.binary_readers import NotCanonical, read_strings
from iotdb_cluster.protocol.wire.idl import Kind
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.server.requests.ingest.layout import Positions, RowLayout, RowNames, stored_device
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.name_caches import with_names

DEVICES_MAX_BYTES = 32 << 20
"""The size limit of the cache of device names. It holds about 100,000 devices."""
LISTS_MAX_BYTES = 8 << 20
LAYOUTS_MAX_BYTES = 24 << 20
"""The size limit of the cache of layouts, which say where each value of a request belongs in its blocks.

It holds about 70 requests of 10,000 values.
"""
_FEW_LISTS = 32
"""The most distinct measurement lists in a request that are looked up one by one in the cache.

With more, all lists of the request are decoded by array operations.
"""
_KEY_BYTES = 4_096
_ENTRY_BYTES = 200
_NAME_BYTES = 64
"""The estimated memory of a cache entry, and of a name in a list, without their characters."""

_HEAD = struct.Struct(">BhBhq")
"""The Thrift field headers with which a request begins, followed by the session id."""
LIST_HEAD = struct.Struct(">BhBi")
"""The head of a list in a struct: type and id of the field, type and number of the elements."""
_INNER_HEAD = struct.Struct(">Bi")
_INNER_BEGIN = _INNER_HEAD.pack(Kind.STRING, 0)[:3]
_SHORT = bytes(3)
"""The three zero bytes with which a Thrift length below 256 begins."""


class _Earlier(NamedTuple):
    written: bytes
    names: RowNames
    types: object
    layout: RowLayout


class RequestHead(NamedTuple):
    """The decoded beginning of an insert request: its session id, devices and measurements.

    The values begin at `end`.
    """

    session_id: int
    names: RowNames
    written: bytes
    """The encoded devices and measurements, and the header of the list of values, as they were received."""
    key: bytes
    end: int


class RowNamesReader:
    """Decodes the devices and measurements of insert requests, and caches them.

    Each of the two client interfaces has one reader, which its connections share.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._devices: BoundedCache[bytes, str] = with_names(BoundedCache(DEVICES_MAX_BYTES))
        """A cache of the device paths that were found valid, spelled as the database stores them.

        The key is the last byte of the encoded length, followed by the name.
        """
        self._lists: BoundedCache[bytes, tuple[str, ...]] = BoundedCache(LISTS_MAX_BYTES)
        self._earlier: BoundedCache[bytes, _Earlier] = with_names(BoundedCache(LAYOUTS_MAX_BYTES))
        """The names and layouts of earlier requests, keyed by the first bytes of their encoded names."""

    def read(self, data: bytes, at: int, values: Kind) -> RequestHead:
        """Decode the session id, devices and measurements of an insert request that begins at the offset `at`.

        `values` is the Thrift type in which the values of one row are sent. For an unusual request, it raises one of
        the errors in `GAVE_UP`, and the general Thrift codec takes over.
        """
        *head, session_id = _HEAD.unpack_from(data, at)
        *list_head, rows = LIST_HEAD.unpack_from(data, at + _HEAD.size)
        if head != [Kind.STRUCT, 1, Kind.I64, 1] or list_head != [Kind.LIST, 2, Kind.STRING]:
            raise NotCanonical
        if not 0 < 4 * rows <= self._limits.elements:
            raise NotCanonical
        begin, values_head = at + _HEAD.size, LIST_HEAD.pack(Kind.LIST, 4, values, rows)
        # Hashing all names would take longer than comparing them.
        key = data[begin : begin + _KEY_BYTES].partition(values_head)[0]
        earlier = self._earlier.get(key)
        if earlier is not None and data.startswith(earlier.written, begin):
            return RequestHead(session_id, earlier.names, earlier.written, key, begin + len(earlier.written))
        following = LIST_HEAD.pack(Kind.LIST, 3, Kind.LIST, rows)
        devices, are_checked, at = self._read_devices(data, begin + LIST_HEAD.size, rows, following)
        if not data.startswith(following, at):
            raise NotCanonical
        lists, list_of, at = self._read_lists(data, at + LIST_HEAD.size, rows, values_head)
        if not data.startswith(values_head, at):
            raise NotCanonical
        end = at + LIST_HEAD.size
        return RequestHead(session_id, RowNames(devices, lists, list_of, are_checked), data[begin:end], key, end)

    def layout(self, head: RequestHead, types: object, arrange: Callable[[], RowLayout]) -> RowLayout:
        """Return the layout of a request, which says where each of its values belongs in the blocks of rows.

        The layout of an earlier request with the same devices, measurements and `types` is reused if it is cached.
        Otherwise `arrange` computes it.
        """
        earlier = self._earlier.get(head.key)
        if earlier is not None and earlier.names is head.names and earlier.types == types:
            return earlier.layout
        layout = arrange()
        if not layout.refusals:
            names = len(head.names.devices) + len(head.names.lists.numbers)
            size = 2 * len(head.written) + _NAME_BYTES * names + layout.size_bytes
            if size <= LAYOUTS_MAX_BYTES:
                self._earlier.put(head.key, _Earlier(head.written, head.names, types, layout), size)
        return layout

    def _read_devices(self, data: bytes, at: int, rows: int, following: bytes) -> tuple[list[str], bool, int]:
        # The end and the cuts are guesses. They are right if all pieces are known, because each has its own length.
        end = max(at, data.find(following, at))
        before, *pieces = data[at:end].split(_SHORT, rows)
        known = list(filter(None, map(self._devices.get, pieces)))
        if not before and len(known) == rows:
            return known, True, end
        names, end = self._read_names(data, at, rows)
        with suppress(RequestError):  # `layout_of` refuses the rows of such a device
            return list(map(self._device, names)), True, end
        return names, False, end

    def _device(self, name: str) -> str:
        written = name.encode()
        if len(written) > 255:
            return stored_device(name)
        key = len(written).to_bytes() + written
        return self._devices.get(key) or self._devices.put(key, stored_device(name), _ENTRY_BYTES + 5 * len(key))

    def _read_lists(self, data: bytes, at: int, rows: int, following: bytes) -> tuple[Shapes[str], Positions, int]:
        guess = data[at : data.find(_INNER_BEGIN, at + _INNER_HEAD.size)]
        key, names = self._list_at(data, at, self._limits.elements, guess)
        if len(key) * rows <= len(data) and data.startswith(key * rows, at):
            return Shapes.of([names]), np.zeros(rows, np.int64), at + len(key) * rows
        numbers: dict[bytes, int] = {}
        lists: list[tuple[str, ...]] = []
        list_of: list[int] = []
        allowed = self._limits.elements
        begin = at
        for _ in range(rows):
            # A guess again. It is right if these bytes were a whole list before.
            key = data[at : data.find(_INNER_BEGIN, at + _INNER_HEAD.size)]
            number = numbers.get(key)
            if number is None:
                key, names = self._list_at(data, at, allowed, key)
                number = numbers.setdefault(key, len(lists))
                if number == len(lists):
                    lists.append(names)
                    if number == _FEW_LISTS:
                        end = max(begin, data.find(following, begin))
                        if (found := self._numbered_lists(data[begin:end], rows)) is not None:
                            return found, np.arange(rows), end
                allowed -= len(names)
            list_of.append(number)
            at += len(key)
        return Shapes.of(lists), np.array(list_of, np.int64), at

    def _numbered_lists(self, data: bytes, rows: int) -> Shapes[str] | None:
        """Decode the measurement lists of all rows with array operations.

        Return None unless `data` has exactly one list per row, each with 1 to 255 names of 1 to 255 bytes.

        Such counts and lengths begin with three zero bytes, so the data is cut there. Each piece must then be a count,
        or a length with a name of that size. The type of the next list's elements follows the last name of a list.
        """
        element_type = bytes((Kind.STRING,))
        before, *pieces = (data + element_type).split(_SHORT, self._limits.elements)
        distinct = list(dict.fromkeys(pieces))
        if before != element_type or not pieces or not all(distinct):
            return None
        places = {piece: place for place, piece in enumerate(distinct)}
        piece_of = np.fromiter(map(places.__getitem__, pieces), np.intp, len(pieces))
        stated = np.array([piece[0] for piece in distinct])
        sizes = np.array(list(map(len, distinct))) - 1
        is_last = np.array([piece.endswith(element_type) for piece in distinct]) & (sizes == stated + 1)
        is_count = sizes == 0
        if not ((is_count | is_last | (sizes == stated)) & (stated > 0)).all():
            return None
        firsts, lasts = np.flatnonzero(is_count[piece_of]), np.flatnonzero(is_last[piece_of])
        counts = stated[piece_of[firsts]]
        ends = (counts + 1).cumsum()
        are_lists = len(firsts) == rows and ends[-1] == len(pieces) and np.array_equal(firsts, ends - counts - 1)
        if not are_lists or not np.array_equal(lasts, ends - 1) or stated[~is_count].max() > self._limits.string_bytes:
            return None
        number_of: dict[bytes, int] = {}
        numbers = [number_of.setdefault(each[1 : 1 + each[0]], len(number_of)) if each[1:] else 0 for each in distinct]
        name_of = np.array(numbers)[piece_of[~is_count[piece_of]]]
        return Shapes(list(map(bytes.decode, number_of)), name_of, np.append(0, counts.cumsum()))

    def _list_at(self, data: bytes, at: int, allowed: int, guess: bytes) -> tuple[bytes, tuple[str, ...]]:
        """Decode the list of measurements at an offset, and return its bytes and its names.

        A list that the cache does not have under `guess` may have at most `allowed` measurements.
        """
        names = self._lists.get(guess)
        if names is not None:
            return guess, names
        kind, count = _INNER_HEAD.unpack_from(data, at)
        if kind != Kind.STRING or not 0 <= count <= allowed:
            raise NotCanonical
        found, end = self._read_names(data, at + _INNER_HEAD.size, count)
        key = data[at:end]
        return key, self._lists.put(key, tuple(found), _ENTRY_BYTES + 5 * len(key) + _NAME_BYTES * count)

    def _read_names(self, data: bytes, at: int, count: int) -> tuple[list[str], int]:
        names, end = read_strings(data, at, count, self._limits.string_bytes)
        return [name.decode() for name in names], end
