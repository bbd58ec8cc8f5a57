"""Reads the journal's segments and finds damage. Changes nothing."""

from dataclasses import dataclass, field

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.logstore.group_log import GroupLog, SegmentUse
from iotdb_cluster.storage.logstore.newest_segment import noted_newest
from iotdb_cluster.storage.logstore.records import decode_records
from iotdb_cluster.storage.logstore.replay import Replay
from iotdb_cluster.storage.logstore.segment import SegmentScan, read_segment, segment_name, sequence_of
from iotdb_cluster.types.damage import read_stored, stored_size
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import GroupId


@dataclass(slots=True)
class Recovered:
    """The state of the log that was read from all its segments.

    `older` maps the number of every segment but the newest to its size. `needed_from` is the oldest segment that is
    still needed. A crash may leave older ones, which are not replayed. `newest` is None for an empty directory.
    """

    groups: dict[GroupId, GroupLog] = field(default_factory=dict)
    use: SegmentUse = field(default_factory=SegmentUse)
    older: dict[int, int] = field(default_factory=dict)
    needed_from: int = 1
    newest: SegmentScan | None = None
    newest_data: bytes = b""


def read_journal(disk: Disk, directory: str) -> Recovered:
    """Read and replay all segments that are still needed.

    Only the newest may have a torn tail, which is left to the caller.

    Raise `Corruption` for a segment that is missing, damaged or not continued by the next one.
    """
    recovered = Recovered()
    sequences = segment_sequences(disk, directory)
    if (noted := noted_newest(disk, directory)) > max(sequences, default=0):
        raise Corruption(_path(directory, noted), 0, "the newest segment of the log is missing")
    if not sequences:
        return recovered
    newest = sequences[-1]
    newest_data = read_stored(disk, _path(directory, newest))
    newest_scan = read_segment(_path(directory, newest), newest_data, newest)
    recovered.newest, recovered.newest_data = newest_scan, newest_data
    recovered.needed_from = newest_scan.needed_from
    recovered.older = {sequence: stored_size(disk, _path(directory, sequence)) for sequence in sequences[:-1]}
    replay = Replay()
    previous: SegmentScan | None = None
    for sequence in range(recovered.needed_from, newest + 1):
        path = _path(directory, sequence)
        if sequence not in recovered.older and sequence != newest:
            raise Corruption(path, 0, f"the segment is missing, but the log needs all from {recovered.needed_from} on")
        data = newest_data if sequence == newest else read_stored(disk, path)
        scan = newest_scan if sequence == newest else read_segment(path, data, sequence)
        if previous is not None:
            check_end(_path(directory, sequence - 1), previous, scan)
        replay_segment(path, data, scan, replay)
        previous = scan
    try:
        recovered.groups = replay.finish(recovered.use)
    except MalformedInput as error:
        raise Corruption(_path(directory, newest), newest_scan.end.length, error.message) from error
    return recovered


def verify_segment(disk: Disk, directory: str, sequence: int, length: int) -> None:
    """Raise `Corruption` unless the first `length` bytes of a segment are undamaged batches."""
    path = _path(directory, sequence)
    scan = read_segment(path, read_stored(disk, path, 0, length, uncached=True), sequence)
    if scan.end.length < length:
        raise Corruption(path, scan.end.length, scan.torn or f"the segment is cut off; it had {length} bytes")


def segment_sequences(disk: Disk, directory: str) -> list[int]:
    found = (sequence_of(name) for name in disk.list_directory(directory))
    return sorted(sequence for sequence in found if sequence is not None)


def check_end(path: str, scan: SegmentScan, following: SegmentScan) -> None:
    """Raise `Corruption` unless the segment is complete and ends where the following one says."""
    if scan.torn is not None:
        raise Corruption(path, scan.end.length, f"{scan.torn}, although a later segment follows")
    if scan.end != following.header.previous:
        expected = following.header.previous.length
        raise Corruption(
            path,
            min(scan.end.length, expected),
            f"the segment ends at {scan.end.length} with checksum {scan.end.chain:08x}, the next one continues "
            f"{expected} with {following.header.previous.chain:08x}",
        )


def replay_segment(path: str, data: bytes, scan: SegmentScan, replay: Replay) -> None:
    for batch in scan.batches:
        try:
            replay.apply(decode_records(data, batch.start, batch.end), scan.header.sequence)
        except MalformedInput as error:
            raise Corruption(path, batch.position, error.message) from error


def _path(directory: str, sequence: int) -> str:
    return f"{directory}/{segment_name(sequence)}"
