"""The time ranges whose data must not be copied from a replica (docs/internals/storage.md, "Unknown ranges")."""

from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated


class UnknownCause(IntEnum):
    DECAYED = 1
    """A file is missing, or its bytes differ from their checksums."""
    INVALID = 2
    """A file has right checksums over wrong content. Its bytes can still be copied."""
    OUTVOTED = 3
    """The points may be wrong or incomplete, although all files are usable. So their checksums prove nothing."""


@dataclass(frozen=True, slots=True, order=True)
class UnknownRange:
    """A time range of a database for whose points a replica cannot vouch, even if it has no file there."""

    database: Annotated[str, 1]
    first: Annotated[int, 2]
    last: Annotated[int, 3]
    cause: Annotated[UnknownCause, 4]
    digest: Annotated[bytes, 5] = b""
    """The digest of the damaged file.

    The replica's other files in this time range may still serve to rebuild a file that holds other series.
    """
