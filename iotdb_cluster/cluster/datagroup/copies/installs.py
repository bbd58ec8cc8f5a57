"""The install entries in the log of a data group member. An *install* adds the files of a slot move to the target
group.

A follower accepts an install only with its files. It pulls them from its leader once the source of the move no longer
has them. If the leader could not serve them, nothing after that entry would be committed. So every member keeps this
invariant: it can serve the files of each install in its log. Three rules protect it:

- The entry says which files are served: those that it names, or else the sealed ones. The staging record may name
  others, and the meta log may not know the move.
- No files are merged while the log holds an install.
- The log drops an install as soon as the data files cover it, because the store may delete its files from then on.
  A follower without the entry then gets a snapshot. Raft always keeps the log's last entry, though, and those that it
  has not committed again since the start.
"""

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.moves import GroupStep, install_in, read_step
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId, LogIndex


def digest_of(install: GroupStep) -> bytes:
    """Return a digest that tells apart the install entries of one slot move.

    They can differ, because each replica of the move's source has the same points in different files.
    """
    return hashlib.sha256(install.content).digest()


@dataclass(frozen=True, slots=True)
class LoggedInstall:
    id: EntryId
    step: GroupStep


class LoggedInstalls:
    """The entries in a replica's log that install the files of slot moves. Turns keep it up to date, and any thread may
    read it.
    """

    def __init__(self, log: RaftLog) -> None:
        self._log = log
        self._installs: tuple[LoggedInstall, ...] = ()
        self.add(log.entries(log.first_index, log.last_index))

    def __bool__(self) -> bool:
        return bool(self._installs)

    def add(self, entries: Iterable[Entry]) -> None:
        """Note the installs among entries that were appended to the log."""
        for entry in entries:
            if install_in(entry.kind, entry.body):
                # An unreadable entry may never be committed. Applying it reports the error.
                with suppress(MalformedInput):
                    self._installs += (LoggedInstall(entry.id, read_step(entry.body)),)

    def forget_dropped(self) -> None:
        """Forget the installs that a truncation or a compaction has taken from the log."""
        if self._installs:
            log = self._log
            self._installs = tuple(
                each for each in self._installs if each.id.index >= log.first_index and log.contains(each.id)
            )

    def has_move(self, move: int) -> bool:
        return any(each.step.move == move for each in self._installs)

    def last_up_to(self, index: LogIndex) -> LogIndex:
        """The index of the last install at or before `index`; 0 if there is none."""
        return max((each.id.index for each in self._installs if each.id.index <= index), default=0)

    def find(self, move: int, digest: bytes | None) -> GroupStep | None:
        """Return the install entry of a move whose files a node asks for, or None if the log does not hold it.

        Any install of the move suits a caller that names no digest.
        """
        steps = (each.step for each in self._installs if each.step.move == move)
        return next((step for step in steps if digest is None or digest_of(step) == digest), None)


def last_install(entries: Iterable[Entry]) -> LogIndex:
    """The index of the last install among these entries; 0 if there is none."""
    return max((entry.index for entry in entries if install_in(entry.kind, entry.body)), default=0)
