"""The rows of a table that a scan reads, and what all scans have in common."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, Protocol

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.times import BoundsUnion, TimeBounds
from iotdb_cluster.types.devices import Condition, DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.paths import name_of

Positions = NDArray[np.int64]
"""Ascending positions in `Table.devices`."""

_SYMBOLS = {
    CompareOp.EQ: "=",
    CompareOp.NEQ: "<>",
    CompareOp.GT: ">",
    CompareOp.GTEQ: ">=",
    CompareOp.LT: "<",
    CompareOp.LTEQ: "<=",
}


class ScanRange(NamedTuple):
    """A range of time, and the devices that are needed in it."""

    times: TimeBounds
    devices: Positions


@dataclass(frozen=True, slots=True)
class Selection:
    """The rows that a scan reads: those of some devices, in a time range, whose values meet a condition."""

    table: Table
    devices: Positions
    times: TimeBounds
    condition: Condition = ()
    pieces: tuple[ScanRange, ...] = ()
    """Pairs of a time range and devices. If there are any, only the rows in one of these pairs are selected. The time
    ranges ascend, and do not overlap."""

    @classmethod
    def of_all(cls, table: Table) -> Selection:
        return cls(table, np.arange(len(table.devices)), TimeBounds())

    def within(self, times: TimeBounds) -> Selection:
        return replace(self, times=self.times & times)

    def within_any(self, ranges: BoundsUnion) -> Selection:
        if len(ranges) == 1:
            return self.within(ranges[0])
        return self.in_pieces([ScanRange(times, self.devices) for times in ranges])

    def in_pieces(self, pieces: Sequence[ScanRange]) -> Selection:
        """Return the selection narrowed to the rows that also lie in one of these pieces, each of which is a time range
        with a set of devices."""
        parts = [part._in(piece) for part in self.parts() for piece in pieces]
        kept = tuple(ScanRange(part.times, part.devices) for part in parts if not part.is_empty)
        if not kept:
            return replace(self, times=TimeBounds(1, 0), pieces=())
        devices = np.unique(np.concatenate([piece.devices for piece in kept]))
        times = TimeBounds(kept[0].times.first, kept[-1].times.last)
        return replace(self, devices=devices, times=times, pieces=kept if len(kept) > 1 else ())

    def parts(self) -> list[Selection]:
        """Split the selection into one selection for each of its separate time ranges (`pieces`). A scan reads them one
        after the other."""
        return [self._in(piece) for piece in self.pieces] or [self]

    def _in(self, piece: ScanRange) -> Selection:
        devices = np.intersect1d(self.devices, piece.devices, assume_unique=True)
        return replace(self, devices=devices, times=self.times & piece.times, pieces=())

    @property
    def is_empty(self) -> bool:
        return not len(self.devices) or self.times.is_empty

    def request(self, measurements: frozenset[str] = frozenset()) -> DeviceScan:
        """Return the request that reads these measurements of the selected rows. It ignores `pieces`, so call it on
        each of the `parts`.

        A row exists if any series of its device has a value, even a series that is not among `measurements`.
        """
        times = self.times
        return DeviceScan(self._paths(), measurements, times.first, times.last, RowChoice.ALL, condition=self.condition)

    def describe(self) -> str:
        table = self.table
        devices = f"{len(self.devices)} of {len(table.devices)}"
        text = f"{table.schema_name}.{table.name}; devices: {devices}; times: {self.times.describe()}"
        if self.pieces:
            text += f" in {len(self.pieces)} ranges"
        if self.condition:
            text += "; values: " + ", ".join(" or ".join(map(_described, tests)) for tests in self.condition)
        return text

    def _paths(self) -> Sequence[str]:
        paths = self.table.paths
        return paths if len(self.devices) == len(paths) else [paths[position] for position in self.devices.tolist()]


class Scan(Protocol):
    """A source of rows from the nodes, which DuckDB reads in place of a table, possibly several times."""

    @property
    def selection(self) -> Selection: ...

    @property
    def schema(self) -> pa.Schema: ...

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]: ...

    def describe(self) -> str:
        """Return the line that describes the scan in EXPLAIN."""


def _described(test: MeasurementTest) -> str:
    name = name_of(test.measurement)
    if test.op is None:
        return f"{name} is not null"
    constant = f"'{test.constant.decode()}'" if isinstance(test.constant, bytes) else str(test.constant).lower()
    return f"{name} {_SYMBOLS[test.op]} {constant}"
