"""Shows the narrow columns of a data file in the types to which their series were widened since."""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.runs import Positions, RunStatistics
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.values import native
from iotdb_cluster.columns.widening import WideKeys
from iotdb_cluster.storage.timeseries.parquet.format import FIXED_COLUMNS, FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FileSource
from iotdb_cluster.storage.timeseries.read.database import DatabaseView
from iotdb_cluster.types.schema import DataType


class WideningReader(FileReader):
    """Reads some columns as if they had been written in wider types. The caches keep them as they are stored."""

    def __init__(self, access: FileAccess, file: DataFile, index: FileIndex, keys: WideKeys) -> None:
        columns = {**index.columns, **{name: (index.columns[name][0], data_type) for name, data_type in keys}}
        shown = list(index.keys)
        for key in keys:
            shown[columns[key[0]][0] - len(FIXED_COLUMNS)] = key
        types = tuple([data_type for _, data_type in shown])
        super().__init__(access, file, replace(index, columns=columns, keys=tuple(shown), types=types))
        self._stored = FileReader(access, file, index)
        self._wide_types = dict(keys)

    def times(self, row_group: int) -> Column:
        return self._stored.times(row_group)

    def whole_columns(self, row_group: int, keys: Sequence[ColumnKey | None], *, keep: bool) -> list[Column]:
        stored_keys = [None if key is None else self._stored_key(key) for key in keys]
        stored = zip(keys, self._stored.whole_columns(row_group, stored_keys, keep=keep), strict=True)
        return [column if key is None else self._wide_column(column, key[0]) for key, column in stored]

    def statistics(self, parts: Positions, column: ColumnKey, names: Sequence[str]) -> RunStatistics:
        return _converted(self._stored.statistics(parts, self._stored_key(column), names), column[1])

    def hour_statistics(
        self, segment: int, column: ColumnKey, names: Sequence[str], *, keep: bool
    ) -> RunStatistics | None:
        if self.index.position_of(column) is None:
            return None
        stored = self._stored.hour_statistics(segment, self._stored_key(column), names, keep=keep)
        return None if stored is None else _converted(stored, column[1])

    def _stored_key(self, key: ColumnKey) -> ColumnKey:
        return key[0], self._stored.index.columns[key[0]][1]

    def _wide_column(self, column: Column, measurement: str) -> Column:
        data_type = self._wide_types.get(measurement)
        return column if data_type is None else Column(native(column.values, data_type), column.valid)


def _converted(runs: RunStatistics, data_type: DataType) -> RunStatistics:
    """Convert the statistics of a column to a wider data type.

    They stay valid, because a widening keeps the order of values, and a sum is a DOUBLE for each type.
    """
    partials = {name: own if name == "sum" else native(own, data_type) for name, own in runs.partials.items()}
    return runs._replace(partials=partials)


class _DevicesOfFile(FileSource):
    """A data file as a source of only some devices' rows, whose columns all need the same type conversions."""

    def __init__(
        self, access: FileAccess, file: DataFile, index: FileIndex, devices: frozenset[str], keys: WideKeys
    ) -> None:
        super().__init__(access, file)
        self._opened = WideningReader(access, file, index, keys)
        self._devices = devices
        self._keys = keys
        self._is_doubled = len(index.columns) < len(index.keys)

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        parts = super().parts_of(devices)
        is_own = np.fromiter(map(self._devices.__contains__, devices), np.bool_, len(devices))
        own: Positions = parts[is_own[parts[:, DEVICE]]]
        return own

    def sparse_columns(self, chunk: int) -> SparseColumns | None:
        """Return None, because types are converted column by column."""
        return None

    def key_of(self, chunk: int) -> Hashable:
        """Return a cache key that includes the conversions, so that results from before the widening are not found."""
        return super().key_of(chunk), self._keys, self._devices if self._is_doubled else None


def file_sources(view: DatabaseView, files: Iterable[DataFile], access: FileAccess) -> Iterator[FileSource]:
    """Yield the `FileSource` objects through which a view reads these files in the present types of its series.

    A file gets several if its devices need different type conversions.
    """
    if not view.widened:
        yield from (FileSource(access, file) for file in files)
        return
    columns = None
    classes: dict[WideKeys, frozenset[str]] = {}
    for file in files:
        index = access.index_of(file)
        if index.doubled:
            yield from _sources_by_device(view, access, file, index)
            continue
        if index.columns is not columns:  # Most files of a database share this object.
            columns = index.columns
            classes = _classes_of(view, index)
        if classes:
            yield from (_DevicesOfFile(access, file, index, devices, keys) for keys, devices in classes.items())
        else:
            yield FileSource(access, file)


def _sources_by_device(
    view: DatabaseView, access: FileAccess, file: DataFile, index: FileIndex
) -> Iterator[FileSource]:
    """Yield one source per device for a file that has a measurement in two types.

    In such a file, it depends on the device which column must be converted.
    """
    for device in sorted(set(view.devices).intersection(index.devices)):
        own = index.for_device(device)
        stored = {(name, data_type) for name, (_, data_type) in own.columns.items()}
        wide = frozenset([view.widened.present_key(device, key) for key in stored]) - stored
        yield _DevicesOfFile(access, file, own, frozenset({device}), wide)


def _classes_of(view: DatabaseView, index: FileIndex) -> dict[WideKeys, frozenset[str]]:
    """Group the devices of a view by the type conversions that they need. The result is empty if none needs any."""
    wanted = frozenset(view.devices)
    of_store = view.widened.classes_in(index.keys)
    classes = {keys: devices for keys, devices in of_store.items() if not devices.isdisjoint(wanted)}
    if classes and (others := wanted.difference(*classes.values())):
        classes[frozenset()] = others
    return classes
