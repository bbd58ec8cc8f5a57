"""Converts tablets of current clients to blocks. A tablet has rows of one device, with their values by column."""

from collections.abc import Sequence
from contextlib import suppress

import numpy as np

from iotdb_cluster.columns.arrangement import OWN_TABLE_VALUES
from iotdb_cluster.columns.block_rows import chosen_rows, kind_of, rows_with_values
from iotdb_cluster.columns.rearrangement import rearranged
from iotdb_cluster.columns.tablets import Tablet, block_values, number_block, split_columns
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.server.requests.ingest.layout import (
    PlacedBlock,
    Refusals,
    RowBlocks,
    merged,
    stored_device,
)
from iotdb_cluster.server.requests.ingest.records import TYPES, columns_of
from iotdb_cluster.server.requests.permissions import INSERT_TIMESERIES, Permissions
from iotdb_cluster.types.block import WIDE_NUMBERS, Block, BlockColumn
from iotdb_cluster.types.paths import series_path, stored_nodes
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_rules import CURRENT_WRITES


def blocks_of_tablets(tablets: Sequence[Tablet], *, is_aligned: bool) -> RowBlocks:
    """Convert the tablets of a request to blocks.

    Errors are reported per tablet. So all rows of a tablet get the tablet's position as their position in the request.
    """
    refusals: Refusals = []
    found: list[PlacedBlock] = []
    for position, tablet in enumerate(tablets):
        try:
            block = _read(tablet, is_aligned=is_aligned)
        except RequestError as refusal:
            refusals.append((refusal.detached(), [position]))
            continue
        if block.rows and block.columns:
            found.append(PlacedBlock(block, np.frombuffer(position.to_bytes(8, "little") * block.rows, "<i8")))
    return RowBlocks(len(tablets), _joined(found) if len(found) > 1 else found, refusals)


def check_privilege(tablet: Tablet, permissions: Permissions) -> None:
    """Raise `NotPermitted` if the user may write to none of the tablet's series. This needs only the names.

    If the user may write only some of the series, the permitted rows depend on which cells are empty. That is checked
    later, after the tablet is decoded.
    """
    if permissions.is_unlimited:
        return
    device, may = stored_device(tablet.device), permissions.on_paths(INSERT_TIMESERIES)
    if may(device):
        return
    paths = [series_path(device, name) for name in stored_nodes(tablet.measurements)]
    if not any(map(may, paths)):
        raise permissions.refusal(INSERT_TIMESERIES, paths or [device])


def _read(tablet: Tablet, *, is_aligned: bool) -> Block:
    """Decode a tablet, without rows that have no value; raises `RequestError` if it is invalid."""
    device = stored_device(tablet.device)
    tablet.check_counts()
    rows, names, data = tablet.rows, tablet.measurements, tablet.values
    kind = columns_of(names, tablet.types, is_aligned=is_aligned)
    if isinstance(kind, RequestError):
        raise kind
    data_types = [TYPES[each][0] for each in tablet.types]
    if names and WIDE_NUMBERS.issuperset(data_types) and len(data) == 8 * rows * len(names):
        return number_block(device, tuple(kind), tablet.times, (data,), CURRENT_WRITES)
    values, end = split_columns(data, 0, names, data_types, rows)
    bits = _present(names, rows, data[end:]) if end < len(data) else [None] * len(values)
    columns = [
        BlockColumn(name, data_type, block_values(own, data_type, rows), present, props)
        for (name, _, props), data_type, own, present in zip(kind, data_types, values, bits, strict=True)
    ]
    times = block_values(tablet.times, DataType.INT64, rows)
    block = Block((device,), rows.to_bytes(4, "little"), times, tuple(columns), CURRENT_WRITES)
    if rows and columns and (filled := rows_with_values(block)) is not None:
        block = chosen_rows(block, filled)
    return block


def _present(measurements: Sequence[str], rows: int, data: bytes) -> list[bytes | None]:
    """Convert a tablet's bitmaps of empty cells to a `BlockColumn.present` for each column. Surplus bits are ignored.

    If the rows fill whole bytes, most clients add a spare byte to each bitmap, but Apache's client for Node.js does
    not. The shorter form is tried first, because the longer one never passes for it: a spare byte is 0x00, which
    would be the flag of one column too many, or 0xff, which is no flag.
    """
    if rows % 8 == 0:
        with suppress(MalformedInput):
            return _masks(measurements, rows, data, width=rows // 8)
    return _masks(measurements, rows, data, width=rows // 8 + 1)


def _masks(measurements: Sequence[str], rows: int, data: bytes, *, width: int) -> list[bytes | None]:
    """Read a flag for each column, and a bitmap of `width` bytes behind each flag that is set."""
    masks: list[bytes | None] = []
    at = 0
    for measurement in measurements:
        has_empty_cells = data[at : at + 1]
        at += 1
        if has_empty_cells == b"\x00":
            masks.append(None)
            continue
        if has_empty_cells != b"\x01" or at + width > len(data):
            raise MalformedInput(f"the bitmap of the empty cells of {measurement} is cut off")
        bits = np.unpackbits(np.frombuffer(data, np.uint8, width, at), count=rows, bitorder="little")
        masks.append(np.packbits(bits == 0, bitorder="little").tobytes())
        at += width
    if at != len(data):
        raise MalformedInput(f"{len(data) - at} bytes behind the tablet")
    return masks


def _joined(tablets: Sequence[PlacedBlock]) -> list[PlacedBlock]:
    """Join the blocks of several tablets into a few larger blocks. All rows of a device stay in one, in their order."""
    kinds: dict[object, int] = {}
    numbers = [kinds.setdefault(kind_of(each.block), len(kinds)) for each in tablets]
    if len(kinds) == 1:
        return [merged(tablets)]
    number_of_device: dict[str, int | None] = {}
    value_bytes = [0] * len(kinds)
    for each, number in zip(tablets, numbers, strict=True):
        value_bytes[number] += each.block.value_bytes
        if number_of_device.setdefault(each.block.devices[0], number) != number:
            number_of_device[each.block.devices[0]] = None
    # Tables of one kind are only copied. All others are listed value by value, which costs more for large ones.
    alike: dict[int | None, list[PlacedBlock]] = {}
    for each in tablets:
        common = number_of_device[each.block.devices[0]]
        is_large = common is not None and value_bytes[common] >= 8 * OWN_TABLE_VALUES
        alike.setdefault(common if is_large else None, []).append(each)
    others = alike.pop(None, [])
    found = list(map(merged, alike.values()))
    if others:
        rows = np.concatenate([each.rows for each in others])
        selections = rearranged([each.block for each in others], allows_sparse=True)
        found += [PlacedBlock(block, rows[own]) for block, own in selections]
    return found
