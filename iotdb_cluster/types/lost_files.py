"""The record of data files that a database has lost (docs/internals/storage.md, "Lost files")."""

from typing import NamedTuple

from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.spans import MarkedSpan


class FileLoss(NamedTuple):
    """Damaged files without a replica, which were set aside together.

    An older copy, such as a backup, may now be the only one with their rows.
    """

    id: bytes
    """The digest of the first file, which identifies the loss."""
    spans: tuple[MarkedSpan, ...]
    """Time ranges that cover all lost rows."""


class DatabaseChanges(NamedTuple):
    """What a data group tells a pipe about a database: the changes made by its log, and the losses caused by damage."""

    backlog: Backlog
    losses: tuple[FileLoss, ...]
