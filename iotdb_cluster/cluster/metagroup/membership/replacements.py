"""The entry that records and confirms automatic replacements (docs/internals/life-cycle.md, "One command")."""

from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.replacements import AutomaticReplacement


@dataclass(frozen=True)
class ReplacementStep:
    """The body of a REPLACEMENT entry, which records automatic replacements of nodes as begun or as confirmed."""

    begun: Annotated[tuple[AutomaticReplacement, ...], 1] = ()
    confirmed: Annotated[tuple[AutomaticReplacement, ...], 2] = ()
    """The replacements that a person has seen and confirmed. One that has begun meanwhile stays unconfirmed."""

    def payload(self) -> Payload:
        return Payload(EntryKind.REPLACEMENT, encode_record(self))
