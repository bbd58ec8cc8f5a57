"""The results of a continuous query that wait for room for their series (`Feature.WAITING_RESULTS`)."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.types.ttl_rules import covering_rules, rule_for

WAITING_RULES_MAX = 256
"""More devices are named by the patterns above them. Each one needs a rule of its own in every expiry."""


@dataclass(frozen=True)
class WaitingResults:
    """Some targets of a query could not be created, because of the limit on series.

    The query goes on without them, so their windows are no longer in its backlog. This record takes its place for
    their sources: expiry holds their points, and the query tries again from `first` on
    (docs/internals/retention.md, "Results that wait for room").
    """

    devices: Annotated[tuple[str, ...], 1]
    """The devices of the sources, as rules of a time to live. They may include too many, but never too few."""
    first: Annotated[int, 2]
    """No result before this time waits."""
    reason: Annotated[str, 3] = ""
    """For people: some of the sources, and the refusal."""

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
    """An element of the section `waiting results` of a snapshot."""

    name: Annotated[str, 1]
    waiting: Annotated[WaitingResults, 2]
