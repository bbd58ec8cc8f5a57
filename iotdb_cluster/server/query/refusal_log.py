"""A log of the writes that one node has recently refused, kept in a bounded amount of memory."""

import re
import threading
from typing import NamedTuple

from iotdb_cluster.types.status.moved_values import MovedValues
from iotdb_cluster.types.status.refused_writes import CAUSE_MAX_CHARACTERS, RefusedWrite

ENTRIES_MAX_COUNT = 500
ENTRIES_OF_CLIENT_MAX_COUNT = 20
"""The limit of entries per client, so that one broken client cannot push out the entries of all others."""
FAILED_LOGINS_MAX_COUNT = 100
"""The limit of entries for failed logins.

Anybody can cause such entries, so they must not be able to push out all entries of real users.
"""

_UNPROVEN = b"?"
"""The identity that marks a failed login. No real user has it."""

_NUMBER = re.compile(r"(?<![\w.`-])-?[0-9][0-9.:TZ+-]*")
"""Matches a value, a timestamp or a line number in a message, but no part of a path."""


class Writer(NamedTuple):
    """The user who sent a write. `identity` distinguishes the user from a later one with the same name."""

    user: str
    identity: bytes

    @classmethod
    def unproven(cls, user: str) -> Writer:
        """Return the writer for a failed login. Its entries are visible only to users who may see all entries."""
        return cls(user, _UNPROVEN)


class _Key(NamedTuple):
    writer: Writer
    address: str
    cause_without_numbers: str


class RefusalLog:
    """The recently refused writes, counted by user, address and cause, and the values that had to move instead.

    Any thread may use the log. Causes that differ only in their numbers share an entry. The least recently used entry
    is evicted first. If a client or the failed logins have reached their own limit, one of their entries is evicted.
    """

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._entries: dict[_Key, RefusedWrite] = {}
        """The entries, in the order of their latest requests."""
        self.moved = MovedValues()
        """The values that collectors would have lost, and that have moved to free timestamps, since the start."""
        self._far_move_at_ms: int | None = None

    def add(self, writer: Writer, address: str, causes: list[str], now_ms: int) -> None:
        """Record one refused request. It counts once for each entry, however many of its rows had that cause."""
        shown = [cause[:CAUSE_MAX_CHARACTERS] for cause in causes]
        by_key = {_Key(writer, address, _NUMBER.sub("0", cause)): cause for cause in shown}
        with self._guard:
            for key, cause in by_key.items():
                known = self._entries.pop(key, None)
                if known is None:
                    self._make_room(writer, address)
                    known = RefusedWrite(writer.user, address, cause, 0, now_ms, now_ms)
                count = known.count + 1
                self._entries[key] = RefusedWrite(writer.user, address, cause, count, known.first_at_ms, now_ms)

    def entries(self, writer: Writer | None) -> list[RefusedWrite]:
        """Return the entries of one user, or all entries if `writer` is None."""
        with self._guard:
            return [entry for key, entry in self._entries.items() if writer in (None, key.writer)]

    def latest_age_s(self, now_ms: int) -> int | None:
        """Return the seconds since the latest refused request of any user, or None if there was none."""
        with self._guard:
            latest = next(reversed(self._entries.values()), None)
        # After the clock has gone back, a request must not count as new until the clock has caught up.
        return None if latest is None else abs(now_ms - latest.last_at_ms) // 1_000

    def add_moves(self, moved: MovedValues, now_ms: int) -> None:
        with self._guard:
            self.moved += moved
            if moved.is_problem:
                self._far_move_at_ms = now_ms

    def far_move_age_s(self, now_ms: int) -> int | None:
        """Return the seconds since values last moved too far or could not move, or None if that never happened."""
        return None if self._far_move_at_ms is None else abs(now_ms - self._far_move_at_ms) // 1_000

    def _make_room(self, writer: Writer, address: str) -> None:
        own = [key for key in self._entries if key.address == address and key.writer == writer]
        failed_logins = [key for key in self._entries if key.writer.identity == _UNPROVEN]
        if len(own) >= ENTRIES_OF_CLIENT_MAX_COUNT:
            del self._entries[own[0]]
        elif writer.identity == _UNPROVEN and len(failed_logins) >= FAILED_LOGINS_MAX_COUNT:
            del self._entries[failed_logins[0]]
        elif len(self._entries) >= ENTRIES_MAX_COUNT:
            del self._entries[next(iter(self._entries))]
