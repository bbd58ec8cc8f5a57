"""What a database records for continuous queries and for times to live of devices. Both need format 4."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.backlog import ALL_TIMES, Backlog, Span
from iotdb_cluster.types.paths import is_prefix, series_path
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.ttl_rules import rule_for

_NEAR = 1_000
"""Times within this distance share a span, so that most single rows change nothing."""
_GAPS_MAX = 16
"""A batch is split at its largest gaps. Otherwise one late row would mark all times up to the present."""


@dataclass(frozen=True, slots=True)
class Marks:
    """Marks are saved in the manifest, so they stay with the database through snapshots and moves."""

    changes: Backlog = field(default_factory=Backlog)
    """The changes that the meta group may not know yet. None are recorded in round 0."""
    expired: Mapping[str, int] = field(default_factory=dict, hash=False)
    """The last expired time by device or pattern, if the devices of the database differ in it."""

    def after_take(self, number: int) -> "Marks":
        """Forget the taken changes, and take the waiting ones. Before the first round, anything may have changed."""
        if number != self.changes.round:
            return self
        changes = self.changes if number else Backlog(waiting=(ALL_TIMES,))
        return replace(self, changes=changes.after_step(ALL_TIMES.last + 1, takes=True))

    def with_moved(self, moved: "Marks") -> "Marks":
        """After more buckets have come. Unless both parts record their changes, anything may have changed."""
        own, other = self.changes, moved.changes
        spans = [*other.taken, *other.waiting, *([] if own.round and other.round else [ALL_TIMES])]
        changes = own._replace(round=own.round or other.round).with_changes(spans) if own.round or other.round else own
        return Marks(changes, self.expired if self.expired == moved.expired else {})

    def after_change(self, *spans: Span) -> "Marks":
        return replace(self, changes=self.changes.with_changes(spans)) if self.changes.round else self

    def after_row(self, time: int) -> "Marks":
        if any(first <= time <= last and not deleted for first, last, deleted in reversed(self.changes.waiting)):
            return self
        return self.after_change(Span(time, min(time + _NEAR, ALL_TIMES.last)))

    def after_rows(self, times: Times) -> "Marks":
        first, last = int(times.min()), int(times.max())
        if last - first <= _NEAR:
            return self.after_change(Span(first, last))
        times = np.unique(times)
        cuts = np.sort(np.argsort(np.diff(times).view(np.uint64), kind="stable")[-_GAPS_MAX:])
        return self.after_change(*map(Span, [first, *times[cuts + 1].tolist()], [*times[cuts].tolist(), last]))

    def expired_paths(self, rule: str, devices: Iterator[tuple[str, Sequence[str]]]) -> list[tuple[str, str]]:
        """The patterns of deletions for a rule, each with its device. `devices` are those at and below its path."""
        path, until = rule.removesuffix(BELOW), self.expired[rule]
        if path != rule and all(time >= until for other, time in self.expired.items() if is_prefix(path, other)):
            return [(f"{path}.*.*", path)]
        # A deletion also affects all devices below its path.
        known, found = dict(devices), list[tuple[str, str]]()
        parents = {device[:at] for device in known for at, sign in enumerate(device) if sign == "."}
        for device, names in known.items():
            if rule_for(device, self.expired) == rule:
                paths = [series_path(device, name) for name in names] if device in parents else [device]
                found += [(each, device) for each in paths]
        return found
