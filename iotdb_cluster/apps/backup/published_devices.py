"""Tracks which days of a published copy depend on which device.

A device determines the tags of its rows, and the columns into which its widened series go. If these change, only the
days with rows of that device can differ. A new device changes a day only by its points, unless it changes the
columns of the database.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from iotdb_cluster.apps.backup.device_tags import DeviceTags
from iotdb_cluster.apps.backup.parts import BackupPart
from iotdb_cluster.types.spans import Span


class PublishedDevice(NamedTuple):
    """What `publish` remembers of a device, to find the days that must be written again when the device changes.

    It has a digest of the device's tags and of its series with a widened type, and a range of days that has all its
    published rows.
    """

    digest: str
    first_day: int
    last_day: int


class PublishedDevices:
    """Tracks during one run of `publish` on which days each device has rows, and whether its tags or types changed."""

    def __init__(self, before: Mapping[str, PublishedDevice], tags: DeviceTags, parts: Sequence[BackupPart]) -> None:
        self._before = before
        self._days: dict[str, Span] = {device: (each.first_day, each.last_day) for device, each in before.items()}
        widened = {device: sorted(keys) for part in parts for device, keys in part.widened_series().of_device.items()}
        self._digests = {device: _digest(tags.of(device), widened.get(device)) for device in tags.of_series}
        """A digest of the tags and widened series of each existing device."""

    def outdated_days(self) -> list[Span]:
        """Return the ranges of days of the devices whose tags or widened series have changed.

        Deleted devices are left out, because their deletions already mark their days as changed.
        """
        return [
            (before.first_day, before.last_day)
            for device, before in self._before.items()
            if self._digests.get(device, before.digest) != before.digest
        ]

    def assume_all_in(self, days: Span) -> None:
        """Assume that every device has rows on all these days.

        This is for an old record that does not list the devices.
        """
        self._days = dict.fromkeys(self._digests, days)

    def noting(self, day: int, tables: Iterable[Any]) -> Iterator[Any]:
        """Yield the tables of a day unchanged, and record that their devices have rows on that day."""
        for table in tables:
            for device in table["device"].unique().to_pylist():
                first, last = self._days.get(device, (day, day))
                self._days[device] = min(first, day), max(last, day)
            yield table

    def to_record(self, *, keeps_deleted: bool) -> dict[str, PublishedDevice]:
        """Return the digest and the range of days of each device, to be saved for the next run of `publish`.

        With `keeps_deleted`, deleted devices are included. A copy that keeps expired rows needs them, because such a
        device can return with other tags.
        """
        found = {}
        for device, days in self._days.items():
            if device in self._digests or keeps_deleted:
                digest_before = self._before[device].digest if device in self._before else ""
                found[device] = PublishedDevice(self._digests.get(device, digest_before), *days)
        return found


def _digest(tags: Mapping[str, str], widened: object) -> str:
    return hashlib.sha256(repr((sorted(tags.items()), widened)).encode()).hexdigest()[:16]
