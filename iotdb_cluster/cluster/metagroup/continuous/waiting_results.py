"""The results of a continuous query that cannot be stored yet, because the limit on series refuses their series."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.types.ttl_rules import covering_rules, rule_for

WAITING_RULES_MAX = 256
"""The most devices that a `WaitingResults` record lists. More devices are covered by patterns.

The limit exists because each listed device needs a rule of its own in every log entry that allows expiry.
"""


@dataclass(frozen=True)
class WaitingResults:
    """The record of a continuous query's results that wait, because the limit on series has refused their series.

    The query goes on without these results, so its backlog no longer has their windows. This record does the backlog's
    work for their source series: expired points of `devices` are kept, and the query tries again from `first` on
    (docs/internals/retention.md, "Results that wait for room").
    """

    devices: Annotated[tuple[str, ...], 1]
    """The source devices, as paths or patterns like those of TTL rules. They may match too many, never too few."""
    first: Annotated[int, 2]
    """The earliest time at which a result may be waiting."""
    reason: Annotated[str, 3] = ""
    """A text for display, with some of the sources and the error."""

    @classmethod
    def of(cls, devices: Iterable[str], first: int, reason: str) -> WaitingResults:
        return cls(covering_rules(devices, WAITING_RULES_MAX), first, reason)

    def includes(self, device: str) -> bool:
        return bool(rule_for(device, self.devices))


def joined_waiting(known: WaitingResults | None, new: WaitingResults | None) -> WaitingResults | None:
    if known is None or new is None:
        return known or new
    return WaitingResults.of([*known.devices, *new.devices], min(known.first, new.first), new.reason)


@dataclass(frozen=True)
class WaitingQuery:
    """The waiting results of one continuous query, as stored in the snapshot section `waiting results`."""

    name: Annotated[str, 1]
    waiting: Annotated[WaitingResults, 2]
