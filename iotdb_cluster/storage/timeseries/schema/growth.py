"""Predicts how much memory changes of the schema will take, before they are logged.

The cost of a series depends on what exists. A new device also needs the levels of its path that are missing. And a
device that shares its template (its set of measurements) with others needs a copy of the whole template when it alone
gets another series or tag.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.schema.sizes import (
    branch_bytes,
    device_bytes,
    grown_device_bytes,
    measurement_bytes,
    template_bytes,
)
from iotdb_cluster.storage.timeseries.schema.templates import NO_MEASUREMENTS, Template, key_of
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import Measurement, Properties


class _Kind(NamedTuple):
    """The set of measurements that a device will have: those of a template, with some added or replaced."""

    base: Template
    changed: Mapping[str, Measurement]
    key: int
    length: int
    content_bytes: int

    @property
    def size_bytes(self) -> int:
        return template_bytes(self.length) + self.content_bytes if self.length else 0

    def get(self, name: str) -> Measurement | None:
        return self.changed.get(name) or self.base.measurements.get(name)

    def after(self, added: Sequence[Measurement], replaced: Sequence[Measurement] = ()) -> _Kind:
        return _Kind(
            self.base,
            {**self.changed, **{each.name: each for each in added}},
            self.key + key_of(added) - key_of(replaced),
            self.length + len(added) - len(replaced),
            self.content_bytes + measurement_bytes(added) - measurement_bytes(replaced),
        )


class DeviceChange(NamedTuple):
    """A change of one device, and the bytes that the schema gains by it. They are negative if it frees memory."""

    device: str
    size_bytes: int
    before: _Kind
    after: _Kind
    branches: Sequence[str]


class SchemaGrowth:
    """A schema as it will be after the changes that `add` has got. The schema itself is only read, without its lock."""

    def __init__(self, schema: SchemaTree) -> None:
        self._schema = schema
        self._kinds: dict[str, _Kind] = {}
        self._branches: set[str] = set()
        self._more_users: dict[int, int] = {}
        """How many devices each template has gained or lost, by its key."""
        self._measurements: Sequence[Measurement] = ()
        self._next_kinds: dict[int, _Kind | None] = {}
        """What `_measurements` make of each kind, by its key. Thousands of devices often get the same series."""

    def of_new_series(self, device: str, measurements: Sequence[Measurement]) -> DeviceChange | None:
        """Return the change by which a device gets those of `measurements` that it lacks, or None if it has all."""
        before = self._kind_of(device)
        after = self._with_series(before, measurements)
        return None if after is None else self._change(device, before, after)

    def lacks_series(self, device: str, measurements: Sequence[Measurement]) -> bool:
        return self._with_series(self._kind_of(device), measurements) is not None

    def of_properties(self, path: str, props: Properties) -> DeviceChange | None:
        """Return the change by which a series gets other properties, or None if the series does not exist."""
        device, name = split_series(path)
        before = self._kind_of(device)
        if (old := before.get(name)) is None:
            return None
        return self._change(device, before, before.after([replace(old, props=props)], [old]))

    def add(self, change: DeviceChange) -> None:
        """Take the latest predicted change as made."""
        self._kinds[change.device] = change.after
        self._branches.update(change.branches)
        users = self._more_users
        users[change.before.key] = users.get(change.before.key, 0) - 1
        users[change.after.key] = users.get(change.after.key, 0) + 1

    def _kind_of(self, device: str) -> _Kind:
        if (kind := self._kinds.get(device)) is not None:
            return kind
        here = self._schema.devices.get(device)
        return _NO_SERIES if here is None else _kind_with(here.template)

    def _with_series(self, kind: _Kind, measurements: Sequence[Measurement]) -> _Kind | None:
        if measurements is not self._measurements:
            self._measurements, self._next_kinds = measurements, {}
        if kind.key not in self._next_kinds:
            new = [each for each in measurements if not kind.get(each.name)] if kind.length else measurements
            self._next_kinds[kind.key] = kind.after(new) if new else None
        return self._next_kinds[kind.key]

    def _change(self, device: str, before: _Kind, after: _Kind) -> DeviceChange:
        size_bytes = 0 if self._count_users(after) else after.size_bytes
        if not before.length:
            branches = self._missing_branches(device)
            size_bytes += device_bytes(device, range(after.length)) + sum(map(branch_bytes, branches))
            return DeviceChange(device, size_bytes, before, after, branches)
        if after.key != before.key and self._count_users(before) == 1:
            size_bytes -= before.size_bytes
        if after.length > before.length:
            here = self._schema.devices.get(device)
            created = here.created if here is not None and device not in self._kinds else range(before.length)
            size_bytes += grown_device_bytes(device, after.length) - device_bytes(device, created)
        return DeviceChange(device, size_bytes, before, after, ())

    def _count_users(self, kind: _Kind) -> int:
        return self._schema.count_template_users(kind.key) + self._more_users.get(kind.key, 0)

    def _missing_branches(self, path: str) -> list[str]:
        missing: list[str] = []
        while (path := split_series(path)[0]) and path not in self._branches and path not in self._schema.branches:
            missing.append(path)
        return missing


def _kind_with(template: Template) -> _Kind:
    return _Kind(template, {}, template.key, len(template.measurements), template.content_bytes)


_NO_SERIES = _kind_with(NO_MEASUREMENTS)
