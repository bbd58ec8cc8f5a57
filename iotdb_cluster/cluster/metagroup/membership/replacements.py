"""The automatic replacements of nodes that nobody has confirmed yet (docs/internals/life-cycle.md, "One command").

A node that starts with an empty data directory at a member's address can replace that member automatically.

One empty directory is most likely a lost disk. A second one soon after more likely means that a wrong `data_dir` or a
missing volume is being rolled out to all machines. If every node were replaced, all real directories would belong to
removed nodes. So a replacement at a second address waits until a person has confirmed the first. All of this needs
`Feature.CONFIRMED_REPLACEMENTS`.
"""

from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.types.entries import EntryKind, Payload


@dataclass(frozen=True)
class Replacement:
    """The record that a node with an empty directory has automatically taken the place of a member."""

    address: Annotated[str, 1]
    """The address of the meta port that the old and the new node share."""
    replaced: Annotated[int, 2]
    """The identifier of the replaced member."""
    time_ms: Annotated[int, 3]
    """The time of the replacement, by the clock of the new node. It is only for display."""


@dataclass(frozen=True)
class ReplacementStep:
    """The body of a REPLACEMENT entry, which records automatic replacements of nodes as begun or as confirmed."""

    begun: Annotated[tuple[Replacement, ...], 1] = ()
    confirmed: Annotated[tuple[Replacement, ...], 2] = ()
    """The replacements that a person has seen and confirmed. One that has begun meanwhile stays unconfirmed."""

    def payload(self) -> Payload:
        return Payload(EntryKind.REPLACEMENT, encode_record(self))


def after_replacement_step(unconfirmed: tuple[Replacement, ...], step: ReplacementStep) -> tuple[Replacement, ...]:
    """Return the unconfirmed replacements after a REPLACEMENT entry.

    Raises `ChangeRunning` if a new replacement must wait until a person has confirmed an earlier one. A machine that
    loses its own directory again need not wait.
    """
    left = tuple(one for one in unconfirmed if one not in step.confirmed)
    for new in step.begun:
        if (reason := reason_to_wait([one.address for one in left], new.address)) is not None:
            raise ChangeRunning(reason)
        left = (new,)
    return left


def reason_to_wait(unconfirmed: list[str], address: str) -> str | None:
    """Return why the member at an address must not be replaced automatically now, or None if it may.

    `unconfirmed` has the addresses of the automatic replacements that nobody has confirmed yet.
    """
    others = [other for other in unconfirmed if other != address]
    if not others:
        return None
    return (
        f"this data directory is empty, but the member at {others[0]} was replaced for the same reason, and nobody has "
        "confirmed that. Check data_dir on both machines, and that their volumes are mounted. If both directories are "
        "lost for good, run the statement ACCEPT REPLACEMENT. See 'A volume that was not mounted' in docs/recovery.md"
    )
