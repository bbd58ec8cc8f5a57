"""The shapes. Each value follows from its series and its time, so every point can be compared without a copy."""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.types.helpers.sizes import MIB
from tests.client.internal import internal

DATABASE = "root.plant"
MINUTE_MS = 60_000
DAY_MS = 86_400_000
BEGIN_MS = 512 * 32 * DAY_MS
"""A time in 2014 at which partitions of all lengths begin."""

_SCANNED_MEASUREMENTS = 50
"""A scan gives a cell for each row and measurement. With all sparse tags at once, that is 5,000 for each point."""

Numbers = NDArray[np.int64]
_RECIPE = json.dumps({f"parameter_{n}": {"value": n * 1.5, "unit": "mm", "state": "ok"} for n in range(380)}).encode()


@dataclass(frozen=True)
class Shape:
    """Devices `DATABASE.name.dN` with the measurements `sN`. Each series has one point in each *step* of time."""

    name: str
    devices: int
    measurements: int
    step_ms: int
    usual_steps: int
    request_steps: int
    values: Callable[[Numbers], NDArray[Any]]
    """Gives the values of points, by a number that no other point of the shape has."""
    arrow_type: pa.DataType
    is_sparse: bool = False
    """True if each measurement has timestamps of its own."""
    point_cells: float = 1
    """About how many cells a point counts in a partition."""

    @property
    def path(self) -> str:
        return f"{DATABASE}.{self.name}"

    @property
    def series(self) -> int:
        return self.devices * self.measurements

    def time_of(self, step: int) -> int:
        return BEGIN_MS + step * self.step_ms

    def write(self, session: Session, steps: range) -> Iterator[None]:
        """Write these steps. Yields after each request."""
        for first in steps[:: self.request_steps]:
            own = np.arange(first, min(first + self.request_steps, steps.stop))
            if self.is_sparse:
                internal(session).insert_columns([self._tag(own, number) for number in range(self.measurements)])
            else:
                session.insert_table(self._table(own), prefix=self.path)
            yield

    def _table(self, steps: Numbers) -> pa.Table:
        devices = np.repeat(np.arange(self.devices), len(steps))
        steps = np.tile(steps, self.devices)
        names = pa.array([f"d{number}" for number in range(self.devices)])
        columns = {
            f"s{number}": pa.array(self.values(self._points(devices, number, steps)), self.arrow_type)
            for number in range(self.measurements)
        }
        return pa.table({"device": names.take(devices), "time": self._times(0, steps), **columns})

    def _tag(self, steps: Numbers, number: int) -> DeviceColumns:
        values = self.values(self._points(0, number, steps))
        return DeviceColumns([f"{self.path}.d0"] * len(steps), self._times(number, steps), {f"s{number}": values})

    def _times(self, measurement: int, steps: Numbers) -> Numbers:
        offset_ms = measurement * (self.step_ms // self.measurements) if self.is_sparse else 0
        return BEGIN_MS + steps * self.step_ms + offset_ms

    def _points(self, devices: Numbers | int, measurement: int, steps: Numbers) -> Numbers:
        return (steps * self.devices + devices) * self.measurements + measurement

    def check(self, session: Session, step_count: int) -> None:
        """Read all points. Each must have its time and its value, and come exactly once."""
        is_seen = np.zeros(step_count * self.series, np.bool_)
        count = 0
        for points in self._checked_points(session):
            is_seen[points] = True
            count += len(points)
        if count != len(is_seen) or not is_seen.all():
            raise AssertionError(f"{self.path} has {count:,} points, and {is_seen.sum():,} of its {len(is_seen):,}")

    def _blocks(self, session: Session) -> Iterator[DeviceBlock]:
        devices = [f"{self.path}.d{number}" for number in range(self.devices)]
        names = [f"s{number}" for number in range(self.measurements)]
        for first in range(0, len(names), _SCANNED_MEASUREMENTS):
            yield from session.scan(devices, names[first : first + _SCANNED_MEASUREMENTS])

    def _checked_points(self, session: Session) -> Iterator[Numbers]:
        for block in self._blocks(session):
            devices = np.repeat(block.positions, block.counts)
            all_rows = np.arange(len(block))
            for (name, _), column in block.columns.items():
                present = column.present(all_rows)
                rows = present.times
                measurement = int(name.removeprefix("s"))
                steps = (block.times[rows] - BEGIN_MS) // self.step_ms
                points = self._points(devices[rows], measurement, steps)
                has_times = np.array_equal(self._times(measurement, steps), block.times[rows])
                if not has_times or not np.array_equal(self.values(points), present.values):
                    raise AssertionError(f"{name} has a wrong point among the devices from {block.devices[0]} on")
                yield points


def _hashed(points: Numbers) -> Numbers:
    mixed = points * 0x1E3779B97F4A7C15
    return ((mixed ^ (mixed >> 31)) * 0x3F58476D1CE4E5B9 >> 33) & 0x3FFFFFFF


def _decimals(points: Numbers) -> NDArray[np.float64]:
    return (2_000 + (_hashed(points) & 255)) / 100


def _states(points: Numbers) -> NDArray[Any]:
    return np.array([b'{"cycle": %d, "recipe": %s}' % (point, _RECIPE) for point in points.tolist()], object)


def _noise(size: int, points: Numbers) -> NDArray[Any]:
    return np.array([np.random.SFC64(point).random_raw(size // 8).tobytes() for point in points.tolist()], object)


def _messages(points: Numbers) -> NDArray[Any]:
    """Short messages. After each 20,000 come 100 dumps of half a megabyte, so an average length misleads."""
    is_dump = points % 20_100 >= 20_000
    values = np.array([b"state %d" % number for number in range(64)], object)[_hashed(points) & 63]
    values[is_dump] = _states(points[is_dump]) * 21
    return values


SHAPES = (
    Shape("fleet", 2_000, 10, MINUTE_MS, 1_440, 30, _decimals, pa.float64()),
    Shape("machine", 1, 20, MINUTE_MS, 365 * 1_440, 28_800, _decimals, pa.float64()),
    Shape("sparse", 1, 5_000, 10 * MINUTE_MS, 144, 36, _decimals, pa.float64(), is_sparse=True, point_cells=0.3),
    Shape("json", 1, 1, MINUTE_MS, 4 * 1_440, 240, _states, pa.string(), point_cells=750),
    Shape("waveforms", 4, 1, MINUTE_MS, 1_800, 90, partial(_noise, 16_384), pa.binary(), point_cells=512),
    Shape("pictures", 4, 1, 60 * MINUTE_MS, 28, 1, partial(_noise, MIB), pa.binary(), point_cells=32_768),
    Shape("messages", 4, 1, 10_000, 10_050, 1_000, _messages, pa.string(), point_cells=80),
)
