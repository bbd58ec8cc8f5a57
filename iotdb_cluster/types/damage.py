"""Reads stored files so that every kind of damage is a `Corruption`, and words the advice for it.

No advice may destroy the only copy of some data. So the advice never deletes a file, and the remedy for a single node
begins with a backup, or sets the damaged file aside.
"""

import re

from iotdb_cluster.errors import Corruption, StorageFailure
from iotdb_cluster.types.disk import Disk

DATA_FILE_SUFFIX = ".parquet"

REWRITE_ADVICE = (
    "stop the writers of the database, make a backup, and try 'iotdb-cluster restore BACKUP --database PATH --as "
    "NEW_PATH --skip-damaged', which writes new files"
)
"""The advice for a file that has right checksums over wrong content, if no replica can replace it."""


def read_stored(disk: Disk, path: str, offset: int = 0, length: int | None = None, *, uncached: bool = False) -> bytes:
    """Read a file that must exist. Raise `Corruption` if it is missing or has a bad sector."""
    try:
        if uncached:
            disk.uncache(path)
        return disk.read(path, offset, length)
    except (FileNotFoundError, StorageFailure) as error:
        _raise_if_damage(error, path, offset)
        raise


def stored_size(disk: Disk, path: str) -> int:
    """Return the size of a file that must exist. Raise `Corruption` if it is missing, or a bad sector hides it."""
    try:
        return disk.size(path)
    except (FileNotFoundError, StorageFailure) as error:
        _raise_if_damage(error, path, 0)
        raise


def _raise_if_damage(error: FileNotFoundError | StorageFailure, path: str, offset: int) -> None:
    if isinstance(error, FileNotFoundError):
        raise Corruption(path, 0, "the file is missing") from error
    if error.is_bad_sector:
        raise Corruption(path, offset, f"it cannot be read: {error}") from error


def may_exist(disk: Disk, path: str) -> bool:
    """Tell whether a path exists, or a bad sector prevents its look-up.

    Use it before `read_stored` for a file that may be absent. The read then reports the bad sector as `Corruption`.
    """
    try:
        return disk.exists(path)
    except StorageFailure as failure:
        if failure.is_bad_sector:
            return True
        raise


def is_known_to_exist(disk: Disk, path: str) -> bool:
    """Tell whether a path exists and can be looked up. Use it only for leftovers that the caller may safely skip."""
    try:
        return disk.exists(path)
    except StorageFailure:
        return False


def is_unreachable(disk: Disk, path: str) -> bool:
    """Tell whether a bad sector prevents even the look-up of a path. Such a file cannot be moved or replaced."""
    return may_exist(disk, path) and not is_known_to_exist(disk, path)


def rescue_advice(data_dir: str) -> str:
    """Return the advice for a node that cannot start because of damaged files.

    The advice covers nodes with and without replicas elsewhere, because the damaged files may not tell which applies.
    """
    return (
        "delete nothing. If two other nodes run with replicas of its data, run 'iotdb-cluster rejoin'. Otherwise run "
        f"'iotdb-cluster backup rescued --from-dir {shell_word(data_dir)}', which saves what the other files hold, "
        "and prints the next steps"
    )


def unreachable_advice(data_dir: str) -> str:
    """Return the advice for a node with a data file that `is_unreachable`."""
    return (
        f"{rescue_advice(data_dir)}. The file system cannot even look up a damaged file, so that file can be neither "
        "set aside nor repaired. Once the data is safe, replace the disk"
    )


def set_aside_advice(data_dir: str) -> str:
    """Return the advice for a stopped node whose damaged data file has no replica."""
    return (
        f"run 'iotdb-cluster check {shell_word(data_dir)} --set-aside'. It keeps the file in another directory, and "
        "says which points the node then lacks"
    )


def advice_after_setting_aside(data_dir: str) -> str:
    """Return the next steps after a damaged file was set aside.

    The results of continuous queries may be the last trace of the lost rows.
    """
    return (
        "next: start the node. Backups, published days and the centres of pipes keep their copy of these rows. "
        "If a backup has them, 'iotdb-cluster restore BACKUP --merge' adds them. If there is no copy, first run "
        f"'iotdb-cluster backup results --from-dir {shell_word(data_dir)}', because a continuous query may compute "
        "its results again without them"
    )


def with_advice(damage: Corruption, disk: Disk, data_dir: str) -> Corruption:
    """Return the error for damage that has prevented a start, extended by the command that helps."""
    advice = rescue_advice
    if damage.path.endswith(DATA_FILE_SUFFIX):
        advice = unreachable_advice if is_unreachable(disk, damage.path) else set_aside_advice
    return Corruption(damage.path, damage.offset, damage.what, advice(data_dir))


def shell_word(path: str) -> str:
    """Escape a path for a shell with backslashes. It adds no quotes, because messages quote the whole command."""
    return re.sub(r"[^\w@%+=:,./-]", r"\\\g<0>", path)
