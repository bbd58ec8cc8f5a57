"""Finds the directory for temporary files. A container with a read-only root may have none."""

import errno
import tempfile

NO_DIRECTORY = "there is no writable directory for temporary files: set TMPDIR to one"


def temporary_root() -> str:
    """Return the directory for temporary files. Raises `FileNotFoundError`, whose `strerror` names the remedy."""
    try:
        return tempfile.gettempdir()
    except FileNotFoundError:
        raise FileNotFoundError(errno.ENOENT, NO_DIRECTORY) from None


def temporary_directory(prefix: str) -> tempfile.TemporaryDirectory[str]:
    """Create a new directory that only this user can read. Raises like `temporary_root`."""
    return tempfile.TemporaryDirectory(prefix=prefix, dir=temporary_root())
