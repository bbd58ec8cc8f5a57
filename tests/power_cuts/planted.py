"""Lets a node leave out one kind of sync.

The system calls are really missing, so the whole way from strace to the check of the points is tested.
"""

import os
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path


def skip_syncs(is_skipped: Callable[[Path], bool]) -> None:
    pwritev = os.pwritev

    def skips(descriptor):
        return is_skipped(Path(os.readlink(f"/proc/self/fd/{descriptor}")))

    def sync(real_sync, descriptor):
        if not skips(descriptor):
            real_sync(descriptor)

    def write(descriptor, buffers, offset, flags=0):
        if skips(descriptor):
            return os.pwrite(descriptor, b"".join(buffers), offset)
        return pwritev(descriptor, buffers, offset, flags)

    os.fsync, os.fdatasync, os.pwritev = partial(sync, os.fsync), partial(sync, os.fdatasync), write


def skip_log_syncs() -> None:
    """A new segment is still synced under its temporary name. Only the entries in it are not."""
    skip_syncs(lambda path: path.parent.name == "raft" and path.suffix == ".log")


def skip_data_file_syncs() -> None:
    skip_syncs(lambda path: ".parquet" in path.suffixes)


def skip_directory_syncs_after_renames() -> None:
    rename, thread = os.rename, threading.local()

    def noted_rename(source, target):
        rename(source, target)
        thread.renamed_in = Path(target).parent

    def follows_rename(path):
        return path == vars(thread).pop("renamed_in", None)

    os.rename = noted_rename
    skip_syncs(follows_rename)


MISSING_SYNCS = {
    "log": skip_log_syncs,
    "data-file": skip_data_file_syncs,
    "directory-after-rename": skip_directory_syncs_after_renames,
}
