"""Compares the points of old series with those of their new ones, and writes the missing points.

A collector may write to a new series at any time, and its value must not be overwritten. So missing points are written
under a watch, after a second comparison (`apps/copying/watched_writes.py`).
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.copying.live_database import LiveDatabase
from iotdb_cluster.apps.copying.series_scans import partial_aggregates, scans_of
from iotdb_cluster.apps.copying.watched_writes import WrittenMeanwhile
from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.stages import SeriesPair
from iotdb_cluster.client.calls.device_calls import rows_in
from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, joined
from iotdb_cluster.columns.comparison import PointComparison
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.point_groups import (
    PointGroup,
    point_groups,
    points_by_series,
    points_where,
    rows_with,
)
from iotdb_cluster.columns.values import Value, python_value
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.types.devices import DeviceScan, PartialFunction, RowChoice
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import may_round


class _Target(NamedTuple):
    """The type of an old series, and the measurement and the type of its new one."""

    old_type: DataType
    new_name: str
    new_type: DataType


class _Batch(NamedTuple):
    """Old devices whose series each go to one new device of their own."""

    database: str
    """The database of the new devices."""
    new_devices: dict[str, str]
    """The new device for each old one, sorted by the new device."""
    targets: dict[str, dict[str, _Target]]
    """What becomes of each series, by its new device and its old measurement."""


class Difference(NamedTuple):
    """A point of an old series that its new series cannot take."""

    new_path: str
    time: int
    old_value: Value
    new_value: Value | None
    """The other value that the new series has. None if its type would round the old value."""


@dataclass
class Comparison:
    """What one pass over the points of old series has found."""

    different: int = 0
    example: Difference | None = None
    first_difference: int = GREATEST_TIME
    """The earliest time of a point that counts as `different`."""
    has_expired_points: bool = False
    """True if the new series have refused some missing points as expired."""


@dataclass
class PointCopier:
    """Reads the old series of some pairs page by page, and compares them with the new series."""

    calls: RenameCalls
    pairs: Sequence[SeriesPair]
    database_of: Callable[[str], str]
    advance: Callable[[int], None] = lambda points: None
    """Is called with the number of points of each page that is done."""
    replaced_before: Mapping[str, int] = field(default_factory=dict)
    """By new series: the time before which a different value counts as missing, so that the old value replaces it."""
    _found: Comparison = field(default_factory=Comparison)

    def count(self) -> int:
        """Return the number of points of the old series."""
        series: dict[str, set[ColumnKey]] = {}
        for pair in self.pairs:
            device, name = split_series(pair.old_path)
            series.setdefault(device, set()).add((name, pair.before.data_type))
        counts = partial_aggregates(self.calls.devices, PartialFunction.COUNT, series, LEAST_TIME, GREATEST_TIME)
        return sum(count for *_, count in counts)

    def compare(self) -> Comparison:
        """Compare all points, and write nothing. The new series must exist."""
        return self._pass(None)

    def copy(self, before_write: Callable[[], None]) -> Comparison:
        """Write the points that the new series lack. `before_write` is called between reading a page and writing it.

        Afterwards, each point that existed at the start is in its new series, has expired, or counts as `different`.
        """
        return self._pass(before_write)

    def _pass(self, before_write: Callable[[], None] | None) -> Comparison:
        self._found = Comparison()
        for batch in self._batches():
            database = self.calls.database(batch.database)
            missing_of = partial(self._missing, database=database)
            for rows in self._renamed_pages(batch):
                missing = missing_of(rows)
                if len(missing) and before_write is not None:
                    before_write()
                    self._found.has_expired_points |= bool(database.watched_writer(missing_of).write(missing))
                self.advance(rows.points)
        return self._found

    def _batches(self) -> Iterator[_Batch]:
        by_devices: dict[tuple[str, str], dict[str, _Target]] = {}
        for pair in self.pairs:
            (old_device, old_name), (new_device, new_name) = split_series(pair.old_path), split_series(pair.new_path)
            target = _Target(pair.before.data_type, new_name, pair.after.data_type)
            by_devices.setdefault((new_device, old_device), {})[old_name] = target
        # A device that is divided, or joined with others, has each of its counterparts in another batch.
        batches: dict[tuple[str, int], _Batch] = {}
        old_uses, new_uses = Counter[str](), Counter[str]()
        for (new, old), targets in sorted(by_devices.items()):
            database, number = self.database_of(new), max(old_uses[old], new_uses[new])
            old_uses[old] = new_uses[new] = number + 1
            batch = batches.setdefault((database, number), _Batch(database, {}, {}))
            batch.new_devices[old] = new
            batch.targets[new] = targets
        return iter(batches.values())

    def _renamed_pages(self, batch: _Batch) -> Iterator[DeviceRows]:
        """Yield the points of a batch with their new devices, names and types, except those that would be rounded."""
        series = (
            (old, [(name, target.old_type) for name, target in batch.targets[new].items()])
            for old, new in batch.new_devices.items()
        )
        for devices, keys in scans_of(series):
            names = frozenset(name for name, _ in keys)
            scan = DeviceScan(devices, names, LEAST_TIME, GREATEST_TIME, RowChoice.WITH_VALUES, takes_sparse_pages=True)
            for block in self.calls.devices.query(scan):
                rows = replace(rows_in(block), devices=tuple(map(batch.new_devices.__getitem__, block.devices)))
                yield rows_with(rows, [each for group in point_groups(rows) for each in self._renamed(group, batch)])

    def _renamed(self, group: PointGroup, batch: _Batch) -> Iterator[PointGroup]:
        """Yield the points of a group for each new type. Series that stay were scanned, too, and are skipped."""
        targets = [batch.targets[device].get(name) for device, name in group.series]
        for (_, name), target in zip(group.series, targets, strict=True):
            if target is not None and target.old_type is not group.data_type:
                raise WrittenMeanwhile(f"a series {name} got another type")
        for new_type in sorted({target.new_type for target in targets if target is not None}):
            has_type = np.array([target is not None and target.new_type is new_type for target in targets])
            own = group.where(has_type[group.series_of])
            own = own.renamed([batch.targets[device][name].new_name for device, name in own.series])
            if may_round(group.data_type, new_type):
                is_rounded = are_rounded(Column(own.values))
                self._note_differences(rows_with(own.rows, [own.where(is_rounded)]), None)
                own = own.where(~is_rounded)
            yield own.converted(new_type)

    def _missing(self, rows: DeviceRows, database: LiveDatabase) -> DeviceRows:
        """Return the points that their series lack, and count those for which the series have another value."""
        comparison = database.compare(rows)
        missing, different = comparison.missing, comparison.different
        if self.replaced_before and len(different):
            missing = joined([missing, points_where(different, self._are_replaced)])
            different = points_where(different, lambda group: ~self._are_replaced(group))
        self._note_differences(different, comparison)
        return missing

    def _are_replaced(self, group: PointGroup) -> Mask:
        """Tell for each point whether it replaces another value of its new series."""
        limits = [self.replaced_before.get(series_path(*series), LEAST_TIME) for series in group.series]
        return group.times < np.array(limits, np.int64)[group.series_of]

    def _note_differences(self, different: DeviceRows, comparison: PointComparison | None) -> None:
        """Count some points that their new series cannot take. Without a `comparison`, they would be rounded."""
        if not len(different):
            return
        self._found.different += different.points
        self._found.first_difference = min(self._found.first_difference, int(different.times.min()))
        if self._found.example is None:
            series, _, points = next(points_by_series(different))
            time = int(points.times[0])
            new_value = None if comparison is None else comparison.other_value(series, time)
            self._found.example = Difference(series_path(*series), time, python_value(points.values, 0), new_value)
