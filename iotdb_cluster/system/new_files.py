"""Writes the files and directories that are not part of a node's store, so that they survive a power cut.

A file survives only if it is synced, and if each new directory on its path is synced into its parent.
"""

import errno
import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

_CANNOT_SYNC = (errno.EINVAL, errno.ENOTSUP, errno.EBADF, errno.EACCES)
"""The errors that mean that a directory cannot be synced.

Some network file systems cannot sync a directory. Neither can a user who may write to it, but not list it.
"""


def write_file(file: Path, content: bytes, mode: int = 0o666, *, is_durable: bool = True) -> str:
    """Replace a small file in one step, because another process may read it at any time. Returns a line for the user.

    Unless it `is_durable`, the file may hold any bytes after a power cut.
    """
    make_directories(file.parent)
    with _replacement(file, mode, is_durable=is_durable) as output:
        output.write(content)
    return f"wrote {file}"


def rewrite_file(file: Path, content: bytes) -> None:
    """Replace the content of a file in one step. Its owner, its permissions and the symbolic links to it stay."""
    file = file.resolve()
    before = file.stat()
    with _replacement(file, 0o600, is_durable=True) as output:
        os.fchown(output.fileno(), before.st_uid, before.st_gid)
        shutil.copystat(file, output.name)
        output.write(content)


@contextmanager
def _replacement(file: Path, mode: int, *, is_durable: bool) -> Iterator[IO[bytes]]:
    """Open a new file, which takes the place of `file` once it is written."""
    new = file.with_name(f"{file.name}.new")
    new.unlink(missing_ok=True)
    try:
        with open(new, "xb", opener=lambda path, flags: os.open(path, flags, mode)) as output:
            yield output
            if is_durable:
                sync_file(output)
        new.replace(file)
    except FileExistsError:
        raise  # The new file is that of another process.
    except OSError:
        new.unlink(missing_ok=True)
        raise
    if is_durable:
        sync_directory(file.parent)


@contextmanager
def synced[File: IO[Any]](output: File) -> Iterator[File]:
    """Sync and close a file that was opened by its path, after it is written. A pipe or a device is only closed."""
    with output:
        yield output
        if stat.S_ISREG(os.fstat(output.fileno()).st_mode):
            sync_file(output)
            sync_directory(Path(output.name).resolve().parent)


def make_directories(directory: Path) -> None:
    """Create a directory and its missing parents, each synced into its own parent."""
    for level in reversed([directory, *directory.parents]):
        if not level.is_dir():
            level.mkdir(exist_ok=True)
            sync_directory(level.parent)


def make_private_directory(directory: Path) -> None:
    """Create a directory that only its owner may enter, unless it exists. Missing parents get the usual mode."""
    if not directory.is_dir():
        make_directories(directory.parent)
        directory.mkdir(mode=0o700, exist_ok=True)
        sync_directory(directory.parent)


def close_to_others(directory: Path) -> None:
    """Take all rights on a directory from users who are neither its owner nor in its group. Raises `OSError`.

    A directory with the sticky bit, such as /tmp, is meant for all users, and stays as it is.
    """
    mode = stat.S_IMODE(directory.stat().st_mode)
    if mode & stat.S_ISVTX and mode & stat.S_IRWXO:
        raise PermissionError(f"{directory} is shared by all users, so the node needs a directory of its own")
    if mode & stat.S_IRWXO:
        directory.chmod(mode & ~stat.S_IRWXO)


def sync_file(output: IO[Any]) -> None:
    output.flush()
    os.fsync(output.fileno())


def sync_directory(directory: Path) -> None:
    """Make the names in a directory durable, where the system allows that."""
    if os.name == "nt":
        return  # Windows cannot open a directory
    try:
        descriptor = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno not in _CANNOT_SYNC:
            raise
