"""Reclaims the disk space of deleted points while the disk is low, and reports how much still waits, and why.

Usually compaction waits until much of a file is deleted, to save writes. On a nearly full disk, space matters more: a
user who deletes points and gains no space would delete more of them.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.disk import Wait, WaitingSpace

_COMPARED_FILES_MAX = 1_024
"""The most files that are compared for one choice, because the choice runs in the node's event loop."""


class Reclaim(NamedTuple):
    """The conditions under which a file may be written again without its deleted points."""

    least_share: float
    """The least deleted share of a file. Without it, a TTL would have the oldest file rewritten each minute."""
    most_bytes: int
    """The free space into which the new file must fit, because the old file is removed only afterwards."""


class Reclaimer:
    """Chooses the files to rewrite on a low disk, one at a time, because a single file needs the least free space.

    A finished rewrite usually frees space for a larger one.
    """

    def __init__(self) -> None:
        self._underestimated: dict[str, int] = {}
        """For each file whose rewrite ran out of disk space, the free bytes that the next attempt waits for."""

    def choose(self, files: Iterable[DataFile], reclaim: Reclaim) -> Choice | None:
        """Choose the file that frees the most space per written byte, among those whose rewrite fits on the disk.

        Only files with a deleted share of at least `reclaim.least_share` count, and only the first
        `_COMPARED_FILES_MAX` suitable files are compared.
        """
        ready = (file for file in files if self._wait_of(file, reclaim) is Wait.TURN)
        file = max(islice(ready, _COMPARED_FILES_MAX), key=lambda file: file.deleted_share, default=None)
        if file is None:
            return None
        return Choice(file.database, (file,))

    def note_stopped(self, choice: Choice) -> None:
        """Record that a rewrite did not fit on the disk, so that each further attempt waits for more free space.

        The estimate counts values, but the deleted ones may have taken few bytes. With widened series, the new file may
        even be larger than the old one.
        """
        for file in choice.files:
            tried_bytes = self._underestimated.get(file.directory_path, 0)
            self._underestimated[file.directory_path] = max(file.size, 2 * tried_bytes)

    def waiting(self, files: Iterable[DataFile], reclaim: Reclaim) -> Iterator[WaitingSpace]:
        """Yield the deleted bytes of each file, and why they have not been reclaimed yet. Any thread may call it."""
        for file in files:
            if size := file.deleted_bytes:
                wait = self._wait_of(file, reclaim)
                missing = self._needed_bytes(file) - reclaim.most_bytes if wait is Wait.ROOM else 0
                yield WaitingSpace(wait, size, missing)

    def _wait_of(self, file: DataFile, reclaim: Reclaim) -> Wait:
        if file.deleted_share < reclaim.least_share:
            return Wait.SCATTERED
        return Wait.TURN if self._needed_bytes(file) <= reclaim.most_bytes else Wait.ROOM

    def _needed_bytes(self, file: DataFile) -> int:
        return self._underestimated.get(file.directory_path, file.size - file.deleted_bytes)
