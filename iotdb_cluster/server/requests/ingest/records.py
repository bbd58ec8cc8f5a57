"""Converts records of current clients to blocks. A record is a row in which a type byte precedes each value."""

from collections import Counter
from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import NamedTuple, cast

import numpy as np

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.columns.values import TIME
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.server.requests.ingest.layout import (
    PlacedBlock,
    Positions,
    RowBlocks,
    RowColumn,
    RowKind,
    RowLayout,
    RowNames,
    stored_device,
)
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.paths import stored_nodes
from iotdb_cluster.types.schema import ALIGNED, LOGICAL_TYPE, WIDTH_BYTES, DataType, LogicalType
from iotdb_cluster.types.write_limits import field_count_error
from iotdb_cluster.types.write_rules import CURRENT_WRITES

TYPES = {int(each): (each, ()) for each in DataType} | {
    int(each): (each.stored_as, ((LOGICAL_TYPE, each.name),)) for each in LogicalType
}
"""For each type number on the wire: the stored data type, and the properties of a series of that type."""

_TEXT = -1
_UNKNOWN = -2
_WIDTHS = [WIDTH_BYTES.get(TYPES[each][0], _TEXT) if each in TYPES else _UNKNOWN for each in range(256)]
"""The size of a value, by the number of its type."""

_VALUES_PER_STEP = 100
"""The cost of one vectorised step over all records, as the number of values that a Python loop handles in that time."""

_ONE_ROW = np.ones(1, ENDS).tobytes()

_KINDS: BoundedCache[object, Sequence[RowColumn]] = BoundedCache(8 * MIB)
"""A cache of the columns for each list of measurements and types. Its limit is in bytes.

Clients repeat the same lists in their records and tablets.
"""
_KIND_MAX_BYTES = MIB
_COLUMN_BYTES = 250
"""The memory of a cached column, without its name."""


class RecordValues(NamedTuple):
    """The types, offsets and lengths of the values of some records, one record after the other."""

    types: bytes
    starts: Sequence[int] | Positions
    lengths: Sequence[int] | Positions
    odd: frozenset[int]
    """The numbers of the malformed records. The positions of their values are meaningless."""


def find_values(data: bytes, begins: Sequence[int], ends: Sequence[int], counts: Sequence[int]) -> RecordValues:
    """Find the values of records in `data`. Record i is from `begins[i]` to `ends[i]`, with `counts[i]` values."""
    types, starts, lengths, odd = bytearray(), list[int](), list[int](), list[int]()
    total = 0
    for record, (at, end, count) in enumerate(zip(begins, ends, counts, strict=True)):
        total += count
        for _ in range(count):
            width = _WIDTHS[data[at]] if at < end else _UNKNOWN
            start = at + 1
            if width == _TEXT:
                start += 4
                width = int.from_bytes(data[at + 1 : start], "big", signed=True)
            if width < 0 or start + width > end:
                break
            types.append(data[at])
            starts.append(start)
            lengths.append(width)
            at = start + width
        missing = total - len(types)
        if missing or at != end:
            odd.append(record)
            types += bytes(missing)
            starts += [0] * missing
            lengths += [0] * missing
    return RecordValues(bytes(types), starts, lengths, frozenset(odd))


class TypedRecords(NamedTuple):
    """Decoded records, grouped by their measurements and types, with the positions of their values in the data."""

    kinds: Sequence[tuple[int, bytes | None]]
    """The distinct combinations of a measurement list (by its number) and value types (None if malformed)."""
    kind_of: Positions
    starts: Positions
    lengths: Positions
    """The length of each value. Only the lengths of texts are needed."""

    def layout(self, names: RowNames, is_aligned: bool) -> RowLayout:
        lists = names.lists
        list_of = np.array([number for number, _ in self.kinds], np.intp)
        lengths = lists.lengths[list_of]
        listed = zip(self.kinds, lengths.tolist(), strict=True)
        types = np.frombuffer(b"".join([types or bytes(length) for (_, types), length in listed]), np.uint8)
        name_of = lists.numbers[ranges(lists.bounds[list_of], lengths)]
        keys, numbers = np.unique(name_of * len(_WIDTHS) + types, return_inverse=True)
        stored = list(map(stored_nodes(lists.fields).__getitem__, (keys // len(_WIDTHS)).tolist()))
        columns = _columns(stored, (keys % len(_WIDTHS)).tolist(), is_aligned=is_aligned)
        shapes = Shapes(columns, numbers, np.append(0, lengths.cumsum()))
        odd = {kind for kind, (_, types) in enumerate(self.kinds) if types is None}
        odd.update((shapes.bounds.searchsorted(shapes.repeated(stored), "right") - 1).tolist())
        errors = {kind: self._error_of(kind, lists) for kind in odd}
        return names.layout(shapes, self.kind_of, errors, CURRENT_WRITES)

    def _error_of(self, kind: int, lists: Shapes[str]) -> RequestError:
        """Return the error that refuses the records whose measurements and types are `self.kinds[kind]`."""
        number, types = self.kinds[kind]
        error = columns_of(cast(tuple[str, ...], lists[number]), types, is_aligned=False)
        assert isinstance(error, RequestError)
        return error


def typed_records(data: bytes, begins: Positions, sizes: Positions, names: RowNames) -> TypedRecords:
    """Decode the records in `data`. Record i has `sizes[i]` bytes from `begins[i]` on."""
    return _alike(data, begins, sizes, names) or _different(data, begins, sizes, names)


def _alike(data: bytes, begins: Positions, sizes: Positions, names: RowNames) -> TypedRecords | None:
    """Decode records quickly if all records with the same measurements also have the same types.

    Only one record per list of measurements is decoded. The type bytes of the others are compared with it.

    Return None if the types differ, if a record is malformed, if there are texts, which vary in length, or if there are
    no records or too many lists.
    """
    if len(names.lists) > _VALUES_PER_STEP:
        return None
    list_of, counts, own_counts = names.list_of, names.counts, names.lists.lengths.tolist()
    samples = np.zeros(len(own_counts), np.int64)
    if len(samples) > 1:
        samples[list_of] = np.arange(len(list_of))
    if not len(list_of) or (sizes != sizes[samples][list_of]).any():
        return None
    own_begins = begins[samples]
    found = find_values(data, own_begins.tolist(), (own_begins + sizes[samples]).tolist(), own_counts)
    if found.odd or any(_WIDTHS[each] == _TEXT for each in set(found.types)):
        return None
    offsets = np.array(found.starts, np.int64) - 1 - own_begins.repeat(own_counts)
    bounds = list(accumulate(own_counts, initial=0))
    if len(samples) == 1:
        type_places, types = (begins[:, None] + offsets).ravel(), found.types * len(list_of)
    else:
        in_sample = (np.array(bounds[1:])[list_of] - np.cumsum(counts)).repeat(counts) + np.arange(counts.sum())
        type_places = begins.repeat(counts) + offsets[in_sample]
        types = np.frombuffer(found.types, np.uint8)[in_sample].tobytes()
    if np.frombuffer(data, np.uint8).take(type_places).tobytes() != types:
        return None
    starts = np.add(type_places, 1, out=type_places)
    kinds = [(number, found.types[low:high]) for number, (low, high) in enumerate(pairwise(bounds))]
    return TypedRecords(kinds, list_of, starts, starts[:0])


def _different(data: bytes, begins: Positions, sizes: Positions, names: RowNames) -> TypedRecords:
    ends = begins + sizes
    found = _in_step(data, begins, ends, names.counts)
    if found is None:
        found = find_values(data, begins.tolist(), ends.tolist(), names.counts.tolist())
    kinds: dict[tuple[int, bytes | None], int] = {}
    bounds = pairwise(accumulate(names.counts.tolist(), initial=0))
    kind_of = [
        kinds.setdefault((number, None if record in found.odd else found.types[low:high]), len(kinds))
        for record, (number, (low, high)) in enumerate(zip(names.list_of.tolist(), bounds, strict=True))
    ]
    starts, lengths = np.array(found.starts, np.int64), np.array(found.lengths, np.int64)
    return TypedRecords(list(kinds), np.array(kind_of, np.int64), starts, lengths)


def _in_step(data: bytes, begins: Positions, ends: Positions, counts: Positions) -> RecordValues | None:
    """Find the values of records like `find_values`, but with one array operation for the n-th value of all records.

    Return None if there are too few records to gain time, or if one is malformed.
    """
    most = int(counts.max(initial=0))
    if counts.sum() <= most * max(_VALUES_PER_STEP, len(counts) // 4) or len(data) < 4:
        return None
    content, widths = np.frombuffer(data, np.uint8), np.array(_WIDTHS)
    text_lengths = np.ndarray((len(data) - 3,), ">i4", data, 0, (1,))
    has_value = np.arange(most) < counts[:, None]
    types, starts, lengths = (np.empty(has_value.shape, dtype) for dtype in (np.uint8, np.int64, np.int64))
    at = begins
    for step in range(most):
        types[:, step] = content.take(at, mode="clip")
        width = widths[types[:, step]]
        is_text = width == _TEXT
        starts[:, step] = at + 1 + 4 * is_text
        lengths[:, step] = np.where(is_text, text_lengths[(at + 1).clip(0, len(text_lengths) - 1)], width)
        at = np.where(has_value[:, step], starts[:, step] + lengths[:, step], at)
    # Without negative lengths the offsets only grow. If the last one is the end of a record, all were inside it.
    if (at != ends).any() or (lengths[has_value] < 0).any():
        return None
    return RecordValues(types[has_value].tobytes(), starts[has_value], lengths[has_value], frozenset())


def columns_of(measurements: Sequence[str], types: Sequence[int] | None, *, is_aligned: bool) -> RowKind:
    """Return the columns for measurements with these value types, or the error that refuses them.

    `types` is None if the types could not be decoded.
    """
    if types is None:
        return MalformedInput(f"the bytes are not a type and a value for each of {len(measurements)} measurements")
    key = tuple(measurements), tuple(types), is_aligned
    columns = _KINDS.get(key)
    if columns is not None:
        return columns
    kind = _new_columns(measurements, types, is_aligned=is_aligned)
    size = sum([_COLUMN_BYTES + 2 * len(name) for name in measurements]) + _COLUMN_BYTES
    if not isinstance(kind, RequestError) and size <= _KIND_MAX_BYTES:
        _KINDS.put(key, kind, size)
    return kind


def _new_columns(measurements: Sequence[str], types: Sequence[int], *, is_aligned: bool) -> RowKind:
    if unknown := set(types) - TYPES.keys():
        return MalformedInput(f"unknown data type {min(unknown)}")
    names = stored_nodes(measurements)
    if repeated := repeated_measurement(names):
        return repeated
    return _columns(names, types, is_aligned=is_aligned)


def _columns(names: Sequence[str], types: Sequence[int], *, is_aligned: bool) -> list[RowColumn]:
    aligned = ((ALIGNED, "true"),) if is_aligned else ()
    return [RowColumn(name, TYPES[each][0], aligned + TYPES[each][1]) for name, each in zip(names, types, strict=True)]


def repeated_measurement(names: Sequence[str]) -> MalformedInput | None:
    """The error for a row that names a measurement twice, or None."""
    if len(set(names)) == len(names):
        return None
    first = next(name for name, count in Counter(names).items() if count > 1)
    return MalformedInput(f"the measurement {first} comes twice")


def blocks_of_records(
    devices: Sequence[str],
    times: Sequence[int],
    measurements: Sequence[Sequence[str]],
    values: Sequence[bytes],
    *,
    is_aligned: bool,
) -> RowBlocks:
    """Convert the typed records of a request to blocks. The four lists must have the same length."""
    sizes = np.fromiter(map(len, values), np.int64, len(values))
    names, begins = RowNames.of(devices, measurements), np.cumsum(sizes) - sizes
    data = b"".join(values)
    found = typed_records(data, begins, sizes, names)
    content = np.frombuffer(data, np.uint8)
    return found.layout(names, is_aligned).filled(np.array(times, TIME), content, found.starts, found.lengths)


def block_of_record(
    device: str, time: int, measurements: Sequence[str], values: bytes, *, is_aligned: bool
) -> RowBlocks:
    """Convert a single typed record to a block. This is ten times as fast as `blocks_of_records`."""
    if error := field_count_error(len(measurements)):
        return RowBlocks(1, (), [(error, (0,))])
    found = find_values(values, [0], [len(values)], [len(measurements)])
    kind = columns_of(measurements, None if found.odd else found.types, is_aligned=is_aligned)
    try:
        device = stored_device(device)
        if isinstance(kind, RequestError):
            raise kind
    except RequestError as refusal:
        return RowBlocks(1, (), [(refusal, (0,))])
    if not kind:
        return RowBlocks(1, (), [])
    columns: list[BlockColumn] = []
    for (name, data_type, props), start, length in zip(kind, found.starts, found.lengths, strict=True):
        value = values[start : start + length]
        # Numbers in a block are little-endian.
        own = length.to_bytes(4, "little") + value if data_type is DataType.TEXT else value[::-1]
        columns.append(BlockColumn(name, data_type, own, None, props))
    block = Block((device,), _ONE_ROW, time.to_bytes(8, "little", signed=True), tuple(columns), CURRENT_WRITES)
    return RowBlocks(1, [PlacedBlock(block, np.zeros(1, np.int64))], [])
