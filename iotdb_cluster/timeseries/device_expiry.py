"""How far the devices of a database have expired, if they differ in their time to live."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.types.paths import is_prefix, series_path
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.ttl_rules import expired_for, rule_for


@dataclass(frozen=True, slots=True)
class DeviceExpiry:
    """The last expired time by device or pattern. Needs `Feature.DEVICE_TTLS`.

    It is empty if all devices have the expired time of the database. The manifest stores it.
    """

    times: Mapping[str, int] = field(default_factory=dict, hash=False)

    def until(self, device: str, database_until: int) -> int:
        """The last expired time of a device, given that of its database."""
        return expired_for(device, self.times) if self.times else database_until

    def with_moved(self, moved: "DeviceExpiry") -> "DeviceExpiry":
        """If buckets with other times have moved here, only the time of the database counts until the next expiry."""
        return self if self == moved else DeviceExpiry()

    def expired_paths(self, rule: str, devices: Iterator[tuple[str, Sequence[str]]]) -> list[tuple[str, str]]:
        """The patterns of deletions for a rule, each with its device. `devices` are those at and below its path."""
        path, until = rule.removesuffix(BELOW), self.times[rule]
        if path != rule and all(time >= until for other, time in self.times.items() if is_prefix(path, other)):
            return [(f"{path}.*.*", path)]
        known = dict(devices)
        parents = {device[:at] for device in known for at, sign in enumerate(device) if sign == "."}
        found: list[tuple[str, str]] = []
        for device, names in known.items():
            if rule_for(device, self.times) == rule:
                # A deletion also affects all devices below its path, so a parent names each of its series.
                paths = [series_path(device, name) for name in names] if device in parents else [device]
                found += [(each, device) for each in paths]
        return found
