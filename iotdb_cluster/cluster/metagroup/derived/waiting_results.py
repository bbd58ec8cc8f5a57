"""The results of a continuous query that wait because of the limit on series (`Feature.WAITING_RESULTS`)."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.types.ttl_rules import covering_rules, rule_for

WAITING_RULES_MAX = 256
"""The most devices that a record lists. More are covered by patterns, because each needs a rule in every expiry."""


@dataclass(frozen=True)
class WaitingResults:
    """The record of a query's results that wait, because the limit on series kept their targets from being created.

    The query goes on without them, so their windows are no longer in its backlog. This record takes its place for
    their sources: expiry holds their points, and the query tries again from `first` on
    (docs/internals/retention.md, "Results that wait for room").
    """

    devices: Annotated[tuple[str, ...], 1]
    """The devices of the sources, as rules of a time to live. They may include too many, but never too few."""
    first: Annotated[int, 2]
    """The earliest time at which a result may be waiting."""
    reason: Annotated[str, 3] = ""
    """A text for display, with some of the sources and the error."""

    @classmethod
    def of(cls, devices: Iterable[str], first: int, reason: str) -> "WaitingResults":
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
