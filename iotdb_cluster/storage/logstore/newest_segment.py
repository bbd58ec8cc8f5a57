"""An empty file beside the segments, whose name says which segment is the newest.

Each segment names the one before it, but nothing in the log shows that its newest segment is gone. The file is renamed
only after a new segment is durable. So it may lag behind or be missing, but it is never ahead of a whole log.
"""

from iotdb_cluster.storage.logstore.segment import segment_name, sequence_of
from iotdb_cluster.types.disk import Disk

_SUFFIX = ".newest"


def noted_newest(disk: Disk, directory: str) -> int:
    """Return the number of the segment that was last recorded as the newest, or 0 if none was."""
    names = [name.removesuffix(_SUFFIX) for name in disk.list_directory(directory) if name.endswith(_SUFFIX)]
    return max(filter(None, map(sequence_of, names)), default=0)


def note_newest(disk: Disk, directory: str, sequence: int) -> None:
    """Record that the segment `sequence` is the newest one."""
    noted = noted_newest(disk, directory)
    if not noted:
        disk.append(_path(directory, sequence)).close()
    elif noted != sequence:
        disk.rename(_path(directory, noted), _path(directory, sequence))


def _path(directory: str, sequence: int) -> str:
    return f"{directory}/{segment_name(sequence)}{_SUFFIX}"
