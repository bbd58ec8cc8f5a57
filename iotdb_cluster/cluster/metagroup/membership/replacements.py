"""The automatic replacements that nobody has confirmed yet (docs/internals/life-cycle.md, "One command").

One empty directory is most likely a lost disk. A second one soon after is more likely a wrong `data_dir` or a missing
volume that is being rolled out, and would leave all real directories to removed nodes. So it waits for a person.
All of this needs `Feature.CONFIRMED_REPLACEMENTS`.
"""

from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.types.entries import EntryKind, Payload


@dataclass(frozen=True)
class Replacement:
    """A node with an empty directory has taken the place of a member by itself."""

    address: Annotated[str, 1]
    """That of their meta port."""
    replaced: Annotated[int, 2]
    """The identifier of the member."""
    time_ms: Annotated[int, 3]
    """By the clock of the new node. It is only shown."""


@dataclass(frozen=True)
class ReplacementStep:
    """The body of a REPLACEMENT entry."""

    begun: Annotated[tuple[Replacement, ...], 1] = ()
    confirmed: Annotated[tuple[Replacement, ...], 2] = ()
    """Those that the person could see. One that has begun meanwhile stays unconfirmed."""

    def payload(self) -> Payload:
        return Payload(EntryKind.REPLACEMENT, encode_record(self))


def after_replacement_step(unconfirmed: tuple[Replacement, ...], step: ReplacementStep) -> tuple[Replacement, ...]:
    """Raises `ChangeRunning` if a replacement must wait. A machine that loses its directory again need not."""
    left = tuple(one for one in unconfirmed if one not in step.confirmed)
    for new in step.begun:
        if (reason := reason_to_wait([one.address for one in left], new.address)) is not None:
            raise ChangeRunning(reason)
        left = (new,)
    return left


def reason_to_wait(unconfirmed: list[str], address: str) -> str | None:
    """Why the member at an address must not be replaced automatically, given the addresses of those that were."""
    others = [other for other in unconfirmed if other != address]
    if not others:
        return None
    return (
        f"this data directory is empty, but the member at {others[0]} was replaced for the same reason, and nobody has "
        "confirmed that. Check data_dir on both machines, and that their volumes are mounted. If both directories are "
        "lost for good, run the statement ACCEPT REPLACEMENT. See 'A volume that was not mounted' in docs/recovery.md"
    )
