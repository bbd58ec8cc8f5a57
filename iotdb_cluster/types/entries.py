"""Log entries: a position, a kind, and a body.

Most bodies are read only by the state machine. Raft itself reads those of MEMBERSHIP and TERM_START entries.
"""

from collections.abc import Iterable, Mapping
from enum import IntEnum

from iotdb_cluster.types.formats import (
    FORMAT_2,
    FORMAT_3,
    FORMAT_4,
    FORMAT_5,
    FORMAT_6,
    FORMAT_7,
    FORMAT_8,
    FORMAT_9,
    FORMAT_10,
    FORMAT_11,
    FORMAT_12,
    FORMAT_13,
    FORMAT_14,
)
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import EntryId, LogIndex, Term


class EntryKind(IntEnum):
    """The log type byte of the interface. Numbers from 16 on are our own."""

    ADD_NODE = 0
    PHYSICAL_PLAN = 1
    CLOSE_FILE = 2
    REMOVE_NODE = 3
    EMPTY_CONTENT = 4
    MEMBERSHIP = 16
    """Body: an encoded `Membership`, then data for the state machine (often none)."""
    NODE_STARTED = 17
    """Meta log. Body: i32 identifier, i64 count, i64 random. All members remember this start of the node's process."""
    MOVE_STEP = 18
    """Meta log or data group's log: one step of a slot move."""
    ACCOUNT = 20
    """Meta log: a change of users, roles or privileges."""
    GROUP_MEMBERS = 21
    """Meta log. Body: i32 header, i64 index, i32 count, i32 voters. The membership committed by a data group."""
    TAG_KEYS = 22
    """Meta log: the tag keys of the devices below a path."""
    REPLICAS = 23
    """Meta log. Body: i32. How many members each data group should have."""
    FORMAT = 24
    """Meta log: all nodes can read a newer format, so the cluster uses it from here on."""
    BACKUP = 25
    """Meta log: a backup was made, or a step of a restore."""
    TERM_START = 26
    """The first entry of a term, in place of EMPTY_CONTENT. Body: a random number (`types/history.py`)."""
    NODE_ZONE = 27
    """Meta log: the setting `zone` of a node has changed."""
    CONTINUOUS_QUERY = 30
    """Meta log: a step of continuous queries."""
    SPREAD = 31
    """Meta log: a database is spread over data groups, a report of sizes, or a plan for moves.

    In a data group's log: the group takes on its part of spread databases.
    """
    PURGE = 32
    """Meta log: a data group has deleted what it had of dropped databases."""
    UNKNOWN_DATABASES = 33
    """Meta log: a data group holds databases that this log does not know."""
    JOB = 40
    """Meta log: a job has reported, or is removed from the list."""
    PIPE = 41
    """Meta log: a step of a pipe, at its edge or at its centre."""
    TIME_BASE = 42
    """Meta log: the time by which points expire, and the jumps of the clock that expiry ignores."""
    REPLACEMENT = 43
    """Meta log: an empty node replaces a member by itself, or a person has confirmed that."""
    TAG_KEY_CHANGES = 44
    """Meta log: the tag keys of many paths are claimed or freed."""
    HISTORY_ORDER = 45
    """Meta log: a person has asked to rewrite the data files of earlier releases, sorted by series."""
    TAKEOVER = 46
    """Meta log: a new node takes its place on the ring, and the members that it replaces begin to leave."""
    RENAME = 47
    """Meta log: a step of a rename, or of a DELETE that meets one."""
    RELATION = 48
    """Meta log: a view or a piece of a table without time is stored, or one of them is dropped."""
    PLAN_3 = 67
    """Data group's log: a plan of format 3. The number of a plan's kind is 64 plus its format."""
    PLAN_4 = 68
    PLAN_5 = 69
    PLAN_6 = 70
    PLAN_7 = 71
    PLAN_8 = 72
    PLAN_9 = 73
    PLAN_10 = 74
    PLAN_11 = 75
    PLAN_12 = 76
    PLAN_13 = 77
    PLAN_14 = 78


PLAN_FORMATS: Mapping[int, int] = {
    EntryKind.PHYSICAL_PLAN: FORMAT_2,
    EntryKind.PLAN_3: FORMAT_3,
    EntryKind.PLAN_4: FORMAT_4,
    EntryKind.PLAN_5: FORMAT_5,
    EntryKind.PLAN_6: FORMAT_6,
    EntryKind.PLAN_7: FORMAT_7,
    EntryKind.PLAN_8: FORMAT_8,
    EntryKind.PLAN_9: FORMAT_9,
    EntryKind.PLAN_10: FORMAT_10,
    EntryKind.PLAN_11: FORMAT_11,
    EntryKind.PLAN_12: FORMAT_12,
    EntryKind.PLAN_13: FORMAT_13,
    EntryKind.PLAN_14: FORMAT_14,
}
"""The format whose rules apply to a plan (a logged change of data or schema), by the kind of its entry.

Format 1 wrote PHYSICAL_PLAN, too.
"""

PLAN_KINDS: Mapping[int, int] = {number: kind for kind, number in PLAN_FORMATS.items()}
"""The entry kind with which a cluster of each format logs its plans (changes of data or schema)."""

FIRST_FORMATS: Mapping[int, int] = {
    **PLAN_FORMATS,
    EntryKind.FORMAT: FORMAT_3,
    EntryKind.BACKUP: FORMAT_3,
    EntryKind.CONTINUOUS_QUERY: FORMAT_4,
    EntryKind.SPREAD: FORMAT_4,
    EntryKind.PURGE: FORMAT_5,
    EntryKind.TERM_START: FORMAT_5,
    EntryKind.UNKNOWN_DATABASES: FORMAT_6,
    EntryKind.JOB: FORMAT_6,
    EntryKind.NODE_ZONE: FORMAT_6,
    EntryKind.PIPE: FORMAT_6,
    EntryKind.TIME_BASE: FORMAT_7,
    EntryKind.REPLACEMENT: FORMAT_9,
    EntryKind.TAG_KEY_CHANGES: FORMAT_9,
    EntryKind.HISTORY_ORDER: FORMAT_10,
    EntryKind.TAKEOVER: FORMAT_11,
    EntryKind.RENAME: FORMAT_14,
    EntryKind.RELATION: FORMAT_14,
}
"""The first format that has each kind of entry. The kinds that are not listed exist from format 2 on."""


@value
class Entry:
    """One entry of a Raft log.

    `body` is what follows IoTDB 0.10's entry header of 33 bytes. It is stored and forwarded as it came, without being
    encoded again.
    """

    term: Term
    index: LogIndex
    kind: int
    body: bytes

    @property
    def id(self) -> EntryId:
        return EntryId(self.term, self.index)


def format_of(entries: Iterable[Entry]) -> int:
    """Return the oldest format, from format 2 on, that has the kinds of all these entries."""
    return max([FIRST_FORMATS.get(entry.kind, FORMAT_2) for entry in entries], default=FORMAT_2)


@value
class Payload:
    """The kind and body of a proposed log entry, which has no position in the log yet."""

    kind: int
    body: bytes


@value
class CloseFile:
    """The body of a CLOSE_FILE entry, which names a database and requests a flush of its whole data group.

    `is_sequence` only matters to IoTDB 0.10, which has two kinds of files.
    """

    database: str
    is_sequence: bool
