"""Gets the space of deleted points back while the disk is low, and says which of it still waits, and why.

Usually compaction waits until much of a file is deleted, to save writes. On a low disk, space matters more. A user who
deletes points and gains no room would delete more of them.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.jobs.choice import Choice
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import deleted_share
from iotdb_cluster.types.disk import Wait, WaitingSpace


class Reclaim(NamedTuple):
    """Which files may be written again without their deleted points."""

    least_share: float
    """So much of a file must be deleted. Otherwise a TTL would have the oldest file rewritten each minute."""
    most_bytes: int
    """The new file must fit into this, because the old one is removed only afterwards."""


class Reclaimer:
    """Chooses single files, since these need the least room. Each one that is done makes room for a larger one."""

    def __init__(self) -> None:
        self._underestimated: dict[str, int] = {}
        """For each file whose rewrite has stopped, the room that the next attempt waits for."""

    def choose(self, files: Iterable[Indexed], reclaim: Reclaim) -> Choice | None:
        """Of the files that fit, the one that frees most for each byte that is written."""
        ready = [source for source in files if self._wait_of(source, reclaim) is Wait.TURN]
        if not ready:
            return None
        file, index = max(ready, key=deleted_share)
        return Choice(file.database, ((file, index),), ((file.min_time, file.max_time),), 1)

    def note_stopped(self, choice: Choice) -> None:
        """The new file did not fit. The estimate counts values, but the deleted ones may have taken few bytes.

        With widened series, the new file may even be larger than the old one. So each further attempt needs more room.
        """
        for file, _ in choice.files:
            tried_bytes = self._underestimated.get(file.directory_path, 0)
            self._underestimated[file.directory_path] = max(file.size, 2 * tried_bytes)

    def waiting(self, files: Iterable[Indexed], reclaim: Reclaim) -> Iterator[WaitingSpace]:
        """For any thread."""
        for source in files:
            if size := deleted_bytes(source):
                wait = self._wait_of(source, reclaim)
                missing = self._needed_bytes(source) - reclaim.most_bytes if wait is Wait.ROOM else 0
                yield WaitingSpace(wait, size, missing)

    def _wait_of(self, source: Indexed, reclaim: Reclaim) -> Wait:
        if deleted_share(source) < reclaim.least_share:
            return Wait.SCATTERED
        return Wait.TURN if self._needed_bytes(source) <= reclaim.most_bytes else Wait.ROOM

    def _needed_bytes(self, source: Indexed) -> int:
        file, _ = source
        return self._underestimated.get(file.directory_path, file.size - deleted_bytes(source))


def deleted_bytes(source: Indexed) -> int:
    file, _ = source
    return round(file.size * deleted_share(source))
