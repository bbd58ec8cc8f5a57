"""Infers the types of series and the times of writes from the entries of a log, for when the schema is lost."""

from collections.abc import Iterable, Iterator
from itertools import compress

import numpy as np

from iotdb_cluster.cluster.datagroup.entries import Change, RoutedPlan, decode_entry
from iotdb_cluster.columns.blocks import ENDS, counts_of, present_of
from iotdb_cluster.columns.rearrangement import as_tables
from iotdb_cluster.columns.values import CONVERTERS
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.plans import (
    BlockListPlan,
    BlockPlan,
    InsertPlan,
    TabletPlan,
    WatchedBlockPlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import wider_types

_TYPES_OF_TEXTS = (DataType.INT64, DataType.DOUBLE, DataType.BOOLEAN, DataType.TEXT)

SeriesKey = tuple[str | None, str | None]
"""A device and a measurement."""


def plan_in(entry: Entry) -> Change:
    """Decode the change in a log entry, without the slots and database incarnations that were added for routing.

    A block that names a watch is returned as a plain block.
    """
    change = decode_entry(entry)
    plan = change.plan if isinstance(change, RoutedPlan) else change
    return plan.unwatched if isinstance(plan, WatchedBlockPlan) else plan


def tables_in(plan: BlockPlan | BlockListPlan) -> list[Block]:
    """Return the rows of a write as dense blocks, with one column per measurement. Sparse blocks are converted.

    The rows of each device keep their order.
    """
    return [table for block in plan.blocks for table, _ in as_tables(block)]


def filled_columns(block: Block) -> Iterator[tuple[str, BlockColumn]]:
    """Yield each pair of a device and a column of a dense block in which that device has at least one value."""
    ends = np.frombuffer(block.row_ends, ENDS)
    for column in block.table:
        devices: Iterable[str] = block.devices
        if (present := present_of(column, block.rows)) is not None:
            devices = compress(devices, np.logical_or.reduceat(present, ends - counts_of(ends)))
        yield from ((device, column) for device in devices)


def last_types(entries: Iterable[Entry]) -> dict[SeriesKey, DataType | None]:
    """Return the type of each series in the last block that writes to it, or in a later widening."""
    types: dict[SeriesKey, DataType | None] = {}
    for plan in map(plan_in, entries):
        if isinstance(plan, BlockPlan | BlockListPlan):
            for block in tables_in(plan):
                types |= {(device, column.name): column.data_type for device, column in filled_columns(block)}
        elif isinstance(plan, WidenPlan) and plan.step is WidenStep.FINISH:
            types[split_series(plan.path)] = plan.data_type
    return types


def fitting_types(entries: Iterable[Entry]) -> dict[SeriesKey, DataType]:
    """Return for each series the first of INT64, DOUBLE, BOOLEAN and TEXT that fits all its logged text values.

    Only the single-row inserts of IoTDB 0.10 count, which send their values as text.
    """
    fitting: dict[SeriesKey, list[DataType]] = {}
    for row in (plan for plan in map(plan_in, entries) if isinstance(plan, InsertPlan)):
        for name, text in zip(row.measurements, row.values, strict=False):
            types = fitting.get((row.device, name), _TYPES_OF_TEXTS)
            fitting[row.device, name] = [each for each in types if text is None or _fits(text, each)]
    return {key: types[0] for key, types in fitting.items() if types}


def wider_type_for(text: str | None, data_type: DataType) -> DataType | None:
    """Return the wider type that a series of `data_type` needs to hold the value `text`.

    Returns None if `data_type` can hold the value, or if no wider type can.
    """
    if text is None or _fits(text, data_type):
        return None
    return next((wider for wider in wider_types(data_type) if _fits(text, wider)), None)


def _fits(text: str, data_type: DataType) -> bool:
    try:
        CONVERTERS[data_type](text)
    except ValueError:
        return False
    return True


def written_times(entries: Iterable[Entry]) -> Iterator[int]:
    """Yield the greatest timestamp of each write among the entries. Only old logs have tablets, which may be empty."""
    for plan in map(plan_in, entries):
        if isinstance(plan, InsertPlan):
            yield plan.time
        elif isinstance(plan, TabletPlan) and plan.rows:
            yield int(np.frombuffer(plan.times, ">i8").max())
        elif isinstance(plan, BlockPlan | BlockListPlan):
            yield max(int(np.frombuffer(block.times, "<i8").max()) for block in plan.blocks)
