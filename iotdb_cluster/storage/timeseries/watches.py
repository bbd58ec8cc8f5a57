"""Lets a change take effect only if the points that it depends on were not written since they were read.

Applying a log entry must not read a file, so a data group cannot compare points itself. Instead, a node logs the begin
of a *watch* on some series, reads them, and then logs a change that names the watch. Meanwhile, the group notes which
of the watched devices are written. It refuses the change if one of them was, and the node can then read again.

For example, a rename watches the old device, compares it with its copy, and deletes it. If a collector has written to
the old device after the watch began, the deletion has no effect.

Invariant: a watch that still exists knows every write to its series and times since it began. So a watch may be ended
at any time, because a change that names an unknown watch is refused. Only log entries change watches, so all replicas
agree (docs/internals/storage.md, "Watches").
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from os.path import commonprefix

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.types.paths import split_series

WATCHES_MAX = 32
"""The most watches of a database. The oldest one ends beyond that, so those of nodes that died cannot pile up."""
WRITTEN_MAX = 1_000
"""The most written devices that a watch lists. It ends beyond that."""


class WrittenMeanwhile(ChangeRunning):
    """The refusal of a change whose watch has seen a write. The points must be read again, under a new watch."""


class WatchEnded(WrittenMeanwhile):
    """The refusal of a change whose watch does not exist any more, so that anything may have been written."""


@dataclass(frozen=True)
class WatchedSeries:
    """The series at or below some paths without wildcards."""

    paths: tuple[str, ...]

    @cached_property
    def _names_by_parent(self) -> dict[str, set[str]]:
        names: dict[str, set[str]] = {}
        for parent, name in map(split_series, self.paths):
            names.setdefault(parent, set()).add(name)
        return names

    @cached_property
    def _starts(self) -> tuple[str, list[str]]:
        """The start that all paths share, and the few devices that may have a watched series without that start."""
        start = commonprefix(self.paths)
        return start, [parent for parent in self._names_by_parent if not parent.startswith(start)]

    def covers(self, path: str) -> bool:
        """Tell whether all series at and below a path are watched."""
        while path:
            path, name = split_series(path)
            if name in self._names_by_parent.get(path, ()):
                return True
        return False

    def has_any(self, device: str, names: Iterable[str]) -> bool:
        """Tell whether one of these measurements of a device is watched."""
        return self.covers(device) or not self._names_by_parent.get(device, frozenset()).isdisjoint(names)

    def overlaps(self, other: WatchedSeries) -> bool:
        return any(map(self.covers, other.paths)) or any(map(other.covers, self.paths))

    def devices_written_by(self, rows: DeviceRows, first: int, last: int) -> Iterator[str]:
        """Yield the devices for which `rows` has a value of a watched series, at a time from `first` to `last`."""
        in_range = (rows.times >= first) & (rows.times <= last)
        for place in self._candidates(rows.devices) if in_range.any() else ():
            device = rows.devices[place]
            if self.covers(device):
                masks: list[Mask | None] = [None]
            elif names := self._names_by_parent.get(device):
                masks = [rows.columns[key].valid for key in rows.columns if key[0] in names]
            else:
                continue
            own = slice(*rows.bounds(place))
            if any((in_range[own] if mask is None else in_range[own] & mask[own]).any() for mask in masks):
                yield device

    def _candidates(self, devices: Sequence[str]) -> Iterator[int]:
        """Yield the positions of the sorted `devices` that may have a watched series, without visiting the others."""
        start, parents = self._starts
        yield from (place for parent in parents if (place := bisect_left(devices, parent)) < len(devices))
        for place in range(bisect_left(devices, start), len(devices)):
            if not devices[place].startswith(start):
                return
            yield place


@dataclass(frozen=True, slots=True)
class Watch:
    """A watch on the points of some series from the time `first` to `last`."""

    token: str
    series: WatchedSeries
    first: int
    last: int
    written: frozenset[str] = frozenset()
    """The devices in which such a point was written, or a watched series was created or changed, since the begin."""


@dataclass(frozen=True, slots=True)
class Watches:
    """The watches of one database in a data group, oldest first. The manifest stores them."""

    running: tuple[Watch, ...] = ()
    sealed_by: str = ""
    """The token of the *seal*, if there is one: the database is empty, and takes no series until it is dropped.

    A database is dropped in the meta group, which knows nothing of writes. So a seal takes the place of a watch there.
    """

    def written(self, token: str) -> frozenset[str]:
        """Return the devices that were written since a watch began. Raise `WatchEnded` if that is not known."""
        for watch in self.running:
            if watch.token == token:
                return watch.written
        raise WatchEnded("the series were moved, or changed by another statement, while they were read")

    def check(self, token: str, devices: Collection[str] | None = None) -> None:
        """Raise `WrittenMeanwhile` if one of `devices`, or by default any watched device, may have been written."""
        written = self.written(token)
        if found := written if devices is None else written.intersection(devices):
            raise WrittenMeanwhile(f"{min(found)} was written while it was read")

    def check_unsealed(self, database: str) -> None:
        if self.sealed_by:
            raise ChangeRunning(
                f"{database} was renamed, and is about to be dropped: write to its new name. If the rename was "
                f"interrupted, repeat it, or run DROP DATABASE {database}"
            )

    def after_begin(self, new: Watch, *, is_exclusive: bool) -> Watches:
        """Return the watches with a new one. With `is_exclusive`, all others on any of its series end."""
        if any(watch.token == new.token for watch in self.running):
            return self  # During a move, a group can get the plan once for each of its sets of slots.
        kept = [watch for watch in self.running if not (is_exclusive and watch.series.overlaps(new.series))]
        return replace(self, running=(*kept, new)[-WATCHES_MAX:])

    def after_end(self, token: str) -> Watches:
        running = tuple([watch for watch in self.running if watch.token != token])
        return Watches(running, "" if self.sealed_by == token else self.sealed_by)

    def after_move(self, moved: Watches) -> Watches:
        """Return the watches after a move has brought devices, whose writes no watch of this group has seen."""
        return Watches((), self.sealed_by or moved.sealed_by)

    def after_rows(self, rows: DeviceRows) -> Watches:
        return self._noting(watch.series.devices_written_by(rows, watch.first, watch.last) for watch in self.running)

    def after_write(self, device: str, names: Collection[str], time: int | None = None) -> Watches:
        """Return the watches after a row of these measurements, or without a `time` after a change of their series."""

        def concerns(watch: Watch) -> bool:
            return (time is None or watch.first <= time <= watch.last) and watch.series.has_any(device, names)

        return self._noting([device] if concerns(watch) else () for watch in self.running)

    def _noting(self, written: Iterable[Iterable[str]]) -> Watches:
        """Return the watches with more written devices. `written` has an item for each watch."""
        new = [set(devices) - watch.written for watch, devices in zip(self.running, written, strict=True)]
        if not any(new):
            return self
        noted = [replace(watch, written=watch.written | own) for watch, own in zip(self.running, new, strict=True)]
        return replace(self, running=tuple([watch for watch in noted if len(watch.written) <= WRITTEN_MAX]))
