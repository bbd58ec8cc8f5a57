"""How a node divides the rows of a plant into files and row groups."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import starmap

import numpy as np

from bench.plants.plant import END_MS, LINE, Plant
from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.storage.timeseries.ordering.layout import DeviceLoad, groups_per_device, tile_shapes
from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.storage.timeseries.parquet.merging import regrouped
from iotdb_cluster.storage.timeseries.parquet.writer import row_groups
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType

_CELLS_PER_SPARSE_POINT = 4
"""As a node estimates it for its tiles."""


@dataclass(frozen=True, slots=True)
class FileShape:
    """The series and the times of one file."""

    plant: Plant
    devices: range
    fields: range
    begin_ms: int
    end_ms: int
    tile_group_rows: int | None = None
    """The length of the row groups, if the file is a tile."""

    @property
    def signature(self) -> Signature:
        names = self.plant.field_names(self.devices[0])
        return tuple((names[field], DataType.DOUBLE) for field in self.fields)

    @property
    def points(self) -> int:
        return len(self.devices) * len(self.fields) * (self.end_ms - self.begin_ms) // self.plant.step_ms

    def row_groups(self) -> Iterator[DeviceRows]:
        """The rows, divided as the job that writes such a file does it."""
        rows = self._sparse_rows() if self.plant.reports_by_exception else self._dense_rows()
        if self.tile_group_rows is not None:
            return regrouped([rows], self.tile_group_rows)
        return starmap(rows.slice, row_groups(rows.ends, StoreSettings().rows_per_row_group_with(len(self.fields))))

    @property
    def _paths(self) -> tuple[str, ...]:
        return tuple(f"{LINE}.{self.plant.device_name(device)}" for device in self.devices)

    def _dense_rows(self) -> DeviceRows:
        plant = self.plant
        times = np.arange(self.begin_ms, self.end_ms, plant.step_ms)
        columns = {}
        for field, key in zip(self.fields, self.signature, strict=True):
            series = [plant.series_values(device, field, self.begin_ms, self.end_ms) for device in self.devices]
            columns[key] = Column(np.concatenate(series))
        ends = len(times) * np.arange(1, len(self.devices) + 1, dtype=ENDS)
        return DeviceRows(self._paths, ends, np.tile(times, len(self.devices)), columns)

    def _sparse_rows(self) -> DeviceRows:
        (device,) = self.devices
        series = [self.plant.points(device, field, self.begin_ms, self.end_ms) for field in self.fields]
        point_times, values = map(np.concatenate, zip(*series, strict=True))
        times, rows = np.unique(point_times, return_inverse=True)
        fields = np.arange(len(series), dtype=np.int32).repeat(len(values) // len(series))
        cells = Cells([name for name, _ in self.signature], rows, fields, values)
        columns = SparseColumns.of(len(times), [(DataType.DOUBLE, cells)])
        return DeviceRows(self._paths, np.array([len(times)], ENDS), times, columns)


def by_time(plant: Plant) -> list[FileShape]:
    """The files of one period from `END_MS` on, as flushes and merges leave them. Up to format 9, they stay so."""
    return [
        FileShape(plant, devices, range(plant.fields), END_MS + begin_ms, END_MS + end_ms)
        for begin_ms, end_ms in plant.file_spans
        for devices in plant.kinds()
    ]


def by_series(plant: Plant, length_ms: int) -> list[FileShape]:
    """The tiles of a span from `END_MS` on, as the node's own rule cuts them."""
    points = plant.fields * length_ms // plant.step_ms
    cells = points * (_CELLS_PER_SPARSE_POINT if plant.reports_by_exception else 1)
    fill = 1 / plant.fields if plant.reports_by_exception else 1
    group_count = groups_per_device(cells * plant.devices, length_ms, StoreSettings())
    shapes = []
    for devices in plant.kinds():
        whole = FileShape(plant, devices, range(plant.fields), END_MS, END_MS + length_ms)
        loads = [DeviceLoad(plant.device_name(device), cells, points, fill) for device in devices]
        names = [load.device for load in loads]
        for tile in tile_shapes(whole.signature, loads, points * plant.devices, StoreSettings(), group_count):
            assert tile.slices == 1, "no device of these plants is too large for a tile"
            own = devices[names.index(tile.loads[0].device) :][: len(tile.loads)]
            fields = whole.fields[whole.signature.index(tile.signature[0]) :][: len(tile.signature)]
            shapes.append(replace(whole, devices=own, fields=fields, tile_group_rows=tile.group_rows))
    return shapes
