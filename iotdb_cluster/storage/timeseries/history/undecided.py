"""Keeps notes on replicas that differed, if one side's points may have been replaced before a person chose a side.

See docs/internals/storage.md, "Outvoted replicas".

The replicas may be equal afterwards, so no comparison tells of it any more. A note is a text file outside the store,
because it must outlast its replica. Only people read its content. `status` warns while a node has any.
"""

import re
import zlib
from collections.abc import Iterable
from threading import Lock

import structlog

from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.disputes import UNDECIDED_DIRECTORY
from iotdb_cluster.types.spans import MarkedSpan, overlapping

log = structlog.get_logger()

_NAME = re.compile(r"(?P<key>[0-9a-f]{8})_(?P<first>-?[0-9]+)_(?P<last>-?[0-9]+)\.txt")


class UndecidedNotes:
    """Writes and removes the notes that the store in `directory` may have lost points in which replicas differed.

    Any thread may use it, but not in a turn.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._lock = Lock()

    def add(self, database: str, spans: Iterable[MarkedSpan], event: str) -> None:
        """Write a text file for the operator about each time range in which replicas had different points.

        The file warns that one replica's points may have been replaced before anybody chose which ones to keep. `event`
        says how, and completes the sentence "Before anybody chose a side, ...".
        """
        for span in spans:
            name = f"{self._key_of(database)}_{span.first}_{span.last}.txt"
            text = (
                f"Replicas had different points of {database} between the timestamps {span.first} and {span.last}.\n"
                f"Before anybody chose a side, {event}.\n"
                f"Files of the other side may be in damaged/{self._directory} on any node that had a replica.\n"
                "Check the points of these times (docs/recovery.md), and then delete this file.\n"
            )
            with self._lock:
                self._disk.write_durably(f"{UNDECIDED_DIRECTORY}/{name}", text.encode())

    def remove(self, database: str, chosen: MarkedSpan) -> None:
        """Remove the notes that overlap a time range for which a person has chosen whose points are right."""
        with self._lock:
            for note in _notes_on(self._disk):
                span = MarkedSpan(int(note["first"]), int(note["last"]))
                if note["key"] == self._key_of(database) and overlapping([span], [chosen]):
                    self._disk.remove(f"{UNDECIDED_DIRECTORY}/{note.string}")

    def _key_of(self, database: str) -> str:
        """Return a short hash of the store and the database, whose name may be too long for a file name."""
        text = f"{self._directory} {database}"
        return f"{zlib.crc32(text.encode()):08x}"


def count_undecided(disk: Disk) -> int:
    """Count a node's notes that differing points may have been replaced without a choice; 0 if they are unreadable."""
    return len(_notes_on(disk))


def _notes_on(disk: Disk) -> list[re.Match[str]]:
    try:
        names = disk.list_directory(UNDECIDED_DIRECTORY)
    except StorageFailure as failure:
        # People work in this directory. Wrong rights there must not stop the node.
        log.warning("dispute_notes_unreadable", reason=str(failure))
        return []
    return list(filter(None, map(_NAME.fullmatch, names)))
