"""Replaces aliases in inserted rows by the names of their series, before the leader prepares the rows for the log.

So a log entry never has an alias, and a write under an alias creates no second series. An alias belongs to one device:
in a block of several devices, the same column may be an alias in some, and a name in the others.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, Positions, counts_of, packed_texts, present_of, texts_of
from iotdb_cluster.columns.cell_lists import CellArrays
from iotdb_cluster.columns.frames import Mask, last_of_equal
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.block import Block, BlockColumn, CellList
from iotdb_cluster.types.messages.overwrites import given_with_alias
from iotdb_cluster.types.plans import InsertPlan, TabletPlan
from iotdb_cluster.types.schema import WIDTH_BYTES

AliasLookup = Callable[[Sequence[str]], Mapping[int, Mapping[str, str]]]
"""Returns the names of series by their aliases, for the position of each of some devices that has aliases."""


class RenamedBlock(NamedTuple):
    block: Block
    refusals: list[tuple[RequestError, Positions]]
    """The rows that have a value under both the name and the alias of a series."""


def plan_without_aliases[Plan: (InsertPlan, TabletPlan)](plan: Plan, aliases_of: AliasLookup) -> Plan:
    """Return a row or a tablet with the names of its series, or the same object if it has no alias.

    Raises `ValueRefused` if it has both the name and the alias of a series.
    """
    aliases = aliases_of((plan.device or "",)).get(0)
    if not aliases or aliases.keys().isdisjoint(plan.measurements):
        return plan
    for alias, name in aliases.items():
        if alias in plan.measurements and name in plan.measurements:
            raise given_with_alias(name)
    return replace(plan, measurements=tuple([name and aliases.get(name, name) for name in plan.measurements]))


def block_without_aliases(block: Block, aliases_of: AliasLookup) -> RenamedBlock | None:
    """Return a block with the same rows and the names of their series, or None if it has no alias."""
    if not (aliases := aliases_of(block.devices)):
        return None
    columns = block.columns
    given = set(columns.names if isinstance(columns, CellList) else [name for name, _, _ in block.heads])
    renamings = {
        place: {alias: own[alias] for alias in used} for place, own in aliases.items() if (used := own.keys() & given)
    }
    if not renamings:
        return None
    return _renamed_cells(block, columns, renamings) if isinstance(columns, CellList) else _renamed(block, renamings)


def _renamed(block: Block, renamings: Mapping[int, Mapping[str, str]]) -> RenamedBlock:
    """Move the values of a table to the columns of their series."""
    places: dict[str, dict[str, list[int]]] = {}
    for place, own in renamings.items():
        for alias, name in own.items():
            places.setdefault(alias, {}).setdefault(name, []).append(place)
    count = block.rows
    device_of = np.arange(len(block.devices)).repeat(counts_of(np.frombuffer(block.row_ends, ENDS)))
    pieces: dict[tuple[str, object], list[tuple[BlockColumn, Mask]]] = {}
    filled: dict[str, Mask] = {}
    refusals: list[tuple[RequestError, Positions]] = []
    for column in block.table:
        present = present_of(column, count)
        left = np.ones(count, np.bool_) if present is None else present
        targets = {name: left & np.isin(device_of, own) for name, own in places.get(column.name, {}).items()}
        targets[column.name] = left & ~np.logical_or.reduce([np.zeros(count, np.bool_), *targets.values()])
        for name, rows in targets.items():
            taken = filled.setdefault(name, np.zeros(count, np.bool_))
            if len(twice := np.flatnonzero(rows & taken)):
                refusals.append((given_with_alias(name), twice))
            if (own_rows := rows & ~taken).any():
                pieces.setdefault((name, column.data_type), []).append((column, own_rows))
            taken |= rows
    columns = tuple([_joined_column(name, own) for (name, _), own in pieces.items()])
    return RenamedBlock(replace(block, columns=columns), refusals)


def _joined_column(name: str, pieces: Sequence[tuple[BlockColumn, Mask]]) -> BlockColumn:
    """Build one column of some rows of each of several columns that have the same type."""
    first, present = pieces[0][0], np.logical_or.reduce([rows for _, rows in pieces])
    count = len(present)
    if first.data_type is None or (width := WIDTH_BYTES.get(first.data_type)) is None:
        texts = np.full(count, b"", object)
        for column, rows in pieces:
            texts[rows] = np.array(texts_of(column, count), object)[rows]
        values = packed_texts(texts.tolist())
    else:
        numbers = np.zeros(count, f"u{width}")
        for column, rows in pieces:
            numbers[rows] = np.frombuffer(column.values, numbers.dtype)[rows]
        values = numbers.tobytes()
    bitmap = None if present.all() else np.packbits(present, bitorder="little").tobytes()
    return BlockColumn(name, first.data_type, values, bitmap, first.props)


def _renamed_cells(block: Block, columns: CellList, renamings: Mapping[int, Mapping[str, str]]) -> RenamedBlock:
    """Give the values of a sparse block the names of their series, and sort each row by name again."""
    cells = CellArrays.of(columns)
    pairs = zip(cells.device_of(block.row_ends).tolist(), map(cells.names.__getitem__, cells.name_of), strict=True)
    of_cells = [renamings[place].get(name, name) if place in renamings else name for place, name in pairs]
    names = sorted(set(of_cells))
    numbers = {name: number for number, name in enumerate(names)}
    name_of = np.array(list(map(numbers.__getitem__, of_cells)), np.int32)
    keys = cells.rows * len(names) + name_of
    order = keys.argsort(kind="stable")
    is_last = last_of_equal(keys[order])
    refusals: list[tuple[RequestError, Positions]] = [
        (given_with_alias(of_cells[cell]), cells.rows[[cell]]) for cell in order[~is_last].tolist()
    ]
    kept = order[is_last]
    renamed = replace(cells, names=names, name_of=name_of).chosen(kept, np.bincount(cells.rows[kept]))
    return RenamedBlock(replace(block, columns=renamed.packed()), refusals)
