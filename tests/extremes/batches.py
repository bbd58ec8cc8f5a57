"""Generated rows of any shape, independent of the entrance that gets them."""

import random
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np

from iotdb_cluster.types.schema import DataType

BEGIN_MS = 1_700_000_000_000
_DISTINCT_VALUES = 50
_CODES = {DataType.BOOLEAN: ">?", DataType.INT64: ">q", DataType.DOUBLE: ">d"}


@dataclass(frozen=True)
class Shape:
    """The size of a batch in each dimension."""

    databases: int = 1
    devices: int = 1
    """In each database."""
    rows: int = 1
    """Of each device."""
    columns: int = 1
    depth: int = 1
    """The levels of a device below its database. No two devices share one."""
    device_name_length: int = 0
    column_name_length: int = 0
    string_length: int = 0
    number_type: DataType | None = None
    """The type of the values if `string_length` is 0. By default, the seed chooses any type."""
    null_share: float = 0
    is_sparse: bool = False
    """If True, each row has only one value, and the rows take the columns in turn."""


class Row(NamedTuple):
    device: int
    time: int
    columns: list[int]
    values: list[int]
    """Positions in `Batch.values`."""


class Batch:
    """Rows of one shape. The seed chooses their type, their values, the gaps and the order of their timestamps."""

    def __init__(self, shape: Shape, database: str, seed: int) -> None:
        chance = random.Random(seed)
        self.shape = shape
        self.database = database
        databases = [database] if shape.databases == 1 else [f"{database}_{at}" for at in range(shape.databases)]
        inner = [f"l{level}" for level in range(1, shape.depth)]
        self.devices = [
            [name, f"d{number}".ljust(shape.device_name_length, "x"), *inner]
            for name in databases
            for number in range(shape.devices)
        ]
        """The levels of each device, beginning with its database."""
        self.paths = [".".join(["root", *levels]) for levels in self.devices]
        self.names = [f"s{number}".ljust(shape.column_name_length, "x") for number in range(shape.columns)]
        self.type = DataType.TEXT if shape.string_length else shape.number_type
        if self.type is None:
            self.type = chance.choice([*_CODES, DataType.DOUBLE, DataType.TEXT])
        count = min(_DISTINCT_VALUES, shape.rows * shape.columns)
        self.values = [_value(self.type, shape.string_length or 6, chance) for _ in range(count)]
        generator = np.random.default_rng(seed)
        self.times = BEGIN_MS + chance.choice([1, 1_000, 60_000]) * np.arange(shape.rows)
        if chance.random() < 0.3:
            generator.shuffle(self.times)
        self.cells = generator.integers(count, size=(shape.rows, 1 if shape.is_sparse else shape.columns), dtype="i1")
        """For each row and column of a device, a position in `values`, or -1 for a null. All devices have the same."""
        if shape.null_share:
            self.cells[:, 1:][generator.random((shape.rows, shape.columns - 1)) < shape.null_share] = -1

    def rows(self) -> Iterator[Row]:
        """Yield the rows of all devices, without their nulls."""
        if self.shape.is_sparse:
            filled = [([], cells) for cells in self.cells.tolist()]
        else:
            filled = [(np.flatnonzero(cells >= 0).tolist(), cells[cells >= 0].tolist()) for cells in self.cells]
        times = self.times.tolist()
        for device in range(len(self.devices)):
            for row, (columns, values) in enumerate(filled):
                own = columns or [(device * len(times) + row) % len(self.names)]
                yield Row(device, times[row], own, values)

    def encoded(self, encode: Callable[[Any], Any], null: Any = None) -> np.ndarray:
        """Return `cells` with each value in the form that `encode` gives it."""
        return np.array([*map(encode, self.values), null], object)[self.cells]

    def packed(self, value: Any) -> bytes:
        """Return a value as a tablet has it."""
        if self.type is DataType.TEXT:
            return struct.pack(">i", len(value)) + value.encode()
        return struct.pack(_CODES[self.type], value)


def _value(data_type: DataType, string_length: int, chance: random.Random) -> Any:
    match data_type:
        case DataType.BOOLEAN:
            return chance.random() < 0.5
        case DataType.INT64:
            return chance.randrange(1_000)
        case DataType.DOUBLE:
            return chance.randrange(1_000) + 0.5
    return ("w" + chance.randbytes(string_length // 2).hex())[:string_length]
