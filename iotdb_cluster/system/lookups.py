"""Looks up files and directories, and raises `OSError` if that fails for any other reason than their absence.

`Path.exists`, `Path.is_file` and `Path.rglob` report a path as absent if the disk fails or permission is denied. Use
the functions here wherever "absent" leads to skipping, replacing or forgetting something.
"""

import os
import stat
from collections.abc import Callable
from pathlib import Path


def status_of(path: Path) -> os.stat_result | None:
    """Look up a path, and return None if nothing is there."""
    try:
        return os.stat(path)
    except FileNotFoundError, NotADirectoryError:
        return None


def exists(path: Path) -> bool:
    return status_of(path) is not None


def is_file(path: Path) -> bool:
    status = status_of(path)
    return status is not None and stat.S_ISREG(status.st_mode)


def files_below(
    directory: Path, *, follows_links: bool = False, skips: Callable[[str], bool] = lambda name: False
) -> list[Path]:
    """List the regular files at any depth below a directory, in sorted order. A missing directory has none.

    With `follows_links`, linked directories are searched, too, and a link that leads nowhere is an error. A file or
    subdirectory is not examined if `skips` accepts its name.
    """
    files: list[Path] = []
    for parent, subdirectories, names in directory.walk(on_error=_raise_unless_absent, follow_symlinks=follows_links):
        subdirectories[:] = [name for name in subdirectories if not skips(name)]
        for path in (parent / name for name in names if not skips(name)):
            status = path.stat() if follows_links else status_of(path)
            if status is not None and stat.S_ISREG(status.st_mode):
                files.append(path)
    return sorted(files)


def _raise_unless_absent(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError | NotADirectoryError):
        raise error
