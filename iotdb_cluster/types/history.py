"""The history of a log: where each term begins, and which leader began it.

Raft compares logs by term and index, and only where they still have entries. That is enough while no disk forgets
anything. But an old copy of a disk can help to elect a leader that lacks committed entries, even in a term that had
another leader before. Comparing histories reveals both the missing entries and the second leader, also for entries that
the logs have compacted.
"""

import struct
from bisect import bisect_right
from itertools import pairwise

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import EntryId, LogIndex, Term

HISTORY_MAX_TERMS = 256
"""How many terms are stored and sent. Older ones cannot be compared."""

NONCE_BYTES = 7
NO_NONCE = 0
"""The nonce (the leader's random number) of a term that began before the cluster had format 5."""
UNKNOWN_NONCE = -1
"""The nonce (the leader's random number) of a term whose first entry the log has never seen.

Such a term may begin before its `TermStart.index`.
"""

_TERM_START = struct.Struct(">qqq")
TERM_START_BYTES = _TERM_START.size


@value
class TermStart:
    """The first entry of a term. `nonce` is a random number that its leader drew."""

    term: Term
    index: LogIndex
    nonce: int


History = tuple[TermStart, ...]
"""The starts of a log's terms, oldest first. The oldest terms may be missing, but none between two that are listed."""


@value
class CommittedHistory:
    """The history of a replica's log (where each term begins), and the last entry that the replica knows to be
    committed.
    """

    history: History
    commit_index: LogIndex

    def contradicts(self, other: CommittedHistory) -> bool:
        return contradict(self.history, other.history, min(self.commit_index, other.commit_index))

    def proves(self, history: History, index: LogIndex) -> bool:
        """Tell whether this committed history proves that another log, with `history`, has only committed entries up to
        `index`.

        This follows from Raft's log matching property.
        """
        term = _term_at(self.history, index)
        is_same_entry = term is not None and term == _term_at(history, index)
        return index <= self.commit_index and is_same_entry and not contradict(self.history, history, index)


def contradict(one: History, other: History, index: LogIndex) -> bool:
    """Tell whether two logs' histories show different terms at `index`, or different leaders for the same term."""
    terms = {_term_at(one, index), _term_at(other, index)} - {None}
    if len(terms) > 1:
        return True
    nonces = {start.term: start.nonce for start in other if start.nonce != UNKNOWN_NONCE}
    return any(nonces.get(start.term, start.nonce) != start.nonce for start in one if start.nonce != UNKNOWN_NONCE)


def start_of(entry: Entry) -> TermStart:
    """Return the `TermStart` for the first entry of a term."""
    nonce = int.from_bytes(entry.body[:NONCE_BYTES]) if entry.kind == EntryKind.TERM_START else NO_NONCE
    return TermStart(entry.term, entry.index, nonce)


def history_up_to(history: History, index: LogIndex) -> History:
    return history[: bisect_right(history, index, key=lambda start: start.index)]


def history_of_snapshot(known: History, last: EntryId) -> History:
    """Return the starts of the terms for a snapshot that ends at the entry `last`.

    The `known` history is used only if it has the term of `last` at that index. Otherwise the result has only that
    term, with an unknown nonce.
    """
    if last.index == 0:
        return ()
    if _term_at(known, last.index) == last.term:
        return history_up_to(known, last.index)
    return (TermStart(last.term, last.index, UNKNOWN_NONCE),)


def _term_at(history: History, index: LogIndex) -> Term | None:
    before = history_up_to(history, index)
    return before[-1].term if before else None


def encode_history(history: History) -> bytes:
    return b"".join(_TERM_START.pack(start.term, start.index, start.nonce) for start in history[-HISTORY_MAX_TERMS:])


def decode_history(data: bytes) -> History:
    """Decode the bytes of `encode_history`. Raises `MalformedInput`."""
    if len(data) % TERM_START_BYTES or len(data) > HISTORY_MAX_TERMS * TERM_START_BYTES:
        raise MalformedInput(f"a history of terms cannot have {len(data)} bytes")
    history = tuple(TermStart(*fields) for fields in _TERM_START.iter_unpack(data))
    for earlier, later in pairwise(history):
        if earlier.term >= later.term or earlier.index >= later.index:
            raise MalformedInput(f"in a history of terms, {later} follows {earlier}")
    return history
