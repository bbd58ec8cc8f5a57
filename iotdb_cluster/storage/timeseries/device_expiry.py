"""Tracks how far the points of each device have expired, when the devices of a database have different TTLs.

A *rule* is a device, or a pattern for all devices below a path, that has a TTL of its own.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.ttl_rules import expired_for, rule_for


@dataclass(frozen=True, slots=True)
class DeviceExpiry:
    """The last expired timestamp for each device or pattern with its own TTL. The manifest stores these times."""

    times: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The timestamp up to which points are deleted, by rule: a device or pattern with its own TTL.

    It is empty if all devices follow the TTL of their database.
    """
    refused: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The timestamp up to which clients cannot write, by device or pattern with its own TTL.

    It applies even while the deletion of these points waits for continuous queries to read them.
    """
    number: int = 0
    """The highest number of an `ExpirePlan` so far."""

    def until(self, device: str, database_until: int) -> int:
        """Return the last timestamp that clients can no longer write to a device, given its database's expiry."""
        deleted = self.deleted_until(device, database_until)
        return max(deleted, expired_for(device, self.refused)) if self.refused else deleted

    def deleted_until(self, device: str, database_until: int) -> int:
        return expired_for(device, self.times) if self.times else database_until

    def latest(self, database_until: int) -> int:
        """Return the latest timestamp that clients can no longer write to some device."""
        return max([database_until, *self.times.values(), *self.refused.values()])

    def all_times(self, database_until: int) -> frozenset[int]:
        """The times up to which points have expired: that of the database, and those of devices with their own TTL."""
        return frozenset([database_until, *self.times.values()])

    def with_moved(self, moved: DeviceExpiry) -> DeviceExpiry:
        """Return this expiry combined with `moved`, that of a shard of the same database which has moved here.

        If the two have different times, only the time of the database counts until the next expiry.
        """
        newer = moved if moved.number > self.number else self
        return replace(newer, times=self.times if self.times == moved.times else {})

    def exceptions_to(self, rule: str) -> frozenset[str]:
        """Return the devices and patterns within the pattern `rule` whose points expire later than `rule` says."""
        below = rule.removesuffix(BELOW) + "."
        until = self.times[rule]
        return frozenset(other for other, time in self.times.items() if time < until and other.startswith(below))

    def reached_before(self, rule: str, before: DeviceExpiry) -> int:
        """Return the time up to which all devices that `rule` expires now had already expired in the state `before`.

        A rule is a device or pattern with its own TTL. `self` and `before` must have the same rules.
        """
        if not rule.endswith(BELOW):
            return before.times[rule]
        below = rule.removesuffix(BELOW) + "."
        until = self.times[rule]
        included = [other for other, time in self.times.items() if time >= until and other.startswith(below)]
        return min([before.times[each] for each in (rule, *included)])

    def expired_paths(self, rule: str, devices: Iterator[tuple[str, Sequence[str]]]) -> list[tuple[str, str]]:
        """Return the paths without wildcards that expire by the TTL of `rule`, each with its device.

        `devices` are the devices at and below the rule's path, with their measurements.
        """
        known = dict(devices)
        parents = {device[:at] for device in known for at, sign in enumerate(device) if sign == "."}
        found: list[tuple[str, str]] = []
        for device, names in known.items():
            if rule_for(device, self.times) == rule:
                # A deletion also affects all devices below its path, so a parent names each of its series.
                paths = [series_path(device, name) for name in names] if device in parents else [device]
                found += [(each, device) for each in paths]
        return found
