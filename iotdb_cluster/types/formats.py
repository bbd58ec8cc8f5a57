"""The formats of stored data and of calls between nodes (docs/internals/formats.md).

One number covers all files, log entries and calls. A release reads every format up to its own.
"""

from iotdb_cluster.errors import ReleaseTooOld
from iotdb_cluster.version import VERSION

FORMAT_1 = 1
"""Its nodes cannot call those of later formats."""
FORMAT_2 = 2
"""The format of a cluster whose meta log names none."""
FORMAT_3 = 3
"""Adds FORMAT and BACKUP entries, and plans that name their format."""
FORMAT_4 = 4
"""Adds files by time partition, and continuous queries."""

NEWEST_FORMAT = FORMAT_4


def release_too_old(what: str, release: str | None = None) -> ReleaseTooOld:
    """The error for data of a later format. `release` is one that reads it, if the data says so."""
    needed = f"a release later than {VERSION}" if release is None else f"release {release} or later"
    return ReleaseTooOld(f"{what}, which release {VERSION} cannot read. Nothing is damaged: install {needed}")
