"""Reads what is left of a damaged Raft log, to rescue its data.

A node never runs on the result, because it may lack votes and entries.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.logstore.journal_reader import segment_sequences
from iotdb_cluster.storage.logstore.newest_segment import noted_newest
from iotdb_cluster.storage.logstore.records import EntriesRecord, Record, decode_records
from iotdb_cluster.storage.logstore.replay import Replay
from iotdb_cluster.storage.logstore.segment import SEGMENT_HEADER_BYTES, intact_batches, segment_name
from iotdb_cluster.types.damage import read_stored, stored_size
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, GroupId

_PAGE_BYTES = 4096


@dataclass(frozen=True, slots=True)
class SalvagedLog:
    """The entries of one group that could be read from a damaged log.

    The log had dropped at least the entries up to `snapshot`. The indexes of `entries` ascend, and may have gaps.
    """

    snapshot: EntryId = BEFORE_FIRST
    entries: Sequence[Entry] = ()
    may_lack_end: bool = True

    @property
    def last(self) -> EntryId:
        return max([self.snapshot, *(entry.id for entry in self.entries)])

    def after(self, covered: EntryId) -> list[Entry]:
        """Return the salvaged entries after `covered`.

        An entry with a lower term than the one before it is left out, because a lost record had replaced it.
        """
        following: list[Entry] = []
        for entry in self.entries:
            if entry.index > covered.index and entry.term >= (following[-1] if following else covered).term:
                following.append(entry)
        return following

    def lost_after(self, covered: EntryId) -> int:
        """Return how many entries after `covered` are known to be missing."""
        return max(0, self.last.index - covered.index - len(self.after(covered)))


def salvage_logs(disk: Disk, directory: str, damage: Corruption) -> dict[GroupId, SalvagedLog]:
    """Return what can be read of each group's log, by replaying every batch with a correct checksum.

    Groups whose replica was dropped are left out. `damage` is the reason why the log cannot be read as a whole.
    """
    replay = Replay()
    sequences = segment_sequences(disk, directory)
    # Any damage may have taken the last entries of a group, unless the group has appended others afterwards.
    continued: set[GroupId] = set()
    for sequence in sequences:
        path = f"{directory}/{segment_name(sequence)}"
        if sequence - 1 not in sequences:
            continued.clear()
        for records in _batches(_readable_bytes(disk, path), sequence):
            if records is not None and _is_replayed(replay, records, sequence):
                continued.update(record.group for record in records if isinstance(record, EntriesRecord))
            else:
                continued.clear()
        if path == damage.path and sequence != sequences[-1]:
            # It may have been cut between two batches.
            continued.clear()
    if damage.path == directory or noted_newest(disk, directory) > max(sequences, default=0):
        continued.clear()
    return {
        group: SalvagedLog(base.snapshot, entries, may_lack_end=group not in continued)
        for group, (base, entries) in replay.unfinished().items()
        if base.present
    }


def _batches(data: bytes, sequence: int) -> Iterator[list[Record] | None]:
    """The records of each intact batch, and None for each damaged part."""
    end = SEGMENT_HEADER_BYTES
    for batch in intact_batches(data, sequence):
        if batch.position != end:
            yield None
        try:
            yield list(decode_records(data, batch.start, batch.end))
        except MalformedInput:
            yield None
        end = batch.end
    if end != len(data):
        yield None


def _is_replayed(replay: Replay, records: Sequence[Record], sequence: int) -> bool:
    """Apply the records of a batch to `replay`, and return False if they contradict the records before them.

    That happens if a record in between, which had replaced the earlier entries, is lost.
    """
    try:
        replay.apply(iter(records), sequence)
    except MalformedInput:
        return False
    return True


def _readable_bytes(disk: Disk, path: str) -> bytes:
    """Return the content of a file, with zeros in place of bad sectors. It is empty if even the size is unreadable."""
    try:
        size = stored_size(disk, path)
    except Corruption:
        return b""

    def page(offset: int) -> bytes:
        try:
            return read_stored(disk, path, offset, _PAGE_BYTES)
        except Corruption:
            return bytes(_PAGE_BYTES)

    return b"".join(map(page, range(0, size, _PAGE_BYTES)))
