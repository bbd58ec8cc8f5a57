"""The free space of a file system, by what it grants rather than by what it reports.

`statvfs` ignores most quotas, and is only an estimate on btrfs. So its figure is trusted until the file system refuses
space that it has reported as free. From then on, only the space counts that this process has freed, or that a *probe*
has got. A probe allocates a file without a name, and closes it again. One that gets all it has asked for restores the
trust.
"""

import errno
import os
import tempfile
from pathlib import Path
from threading import Lock

NO_SPACE = (errno.ENOSPC, errno.EDQUOT)
CANNOT_ALLOCATE = (errno.EOPNOTSUPP, errno.EINVAL)

_LEAST_STEP_BYTES = 1 << 20
_PROBE_PRECISION = 16
"""The precision of a test allocation (`FreeSpace.probe`): the test ends when it knows the free space to one part in
this many, or to the smallest step.
"""


class FreeSpace:
    """The disk space that this process may still take in a directory. Any thread may use it."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._lock = Lock()
        self._granted_bytes: int | None = None
        """The free space that the file system really grants, or None while `statvfs` is trusted.

        It is the result of the last test allocation or refused write, adjusted by this process's changes since.
        """

    @property
    def is_overstated(self) -> bool:
        """True if a refusal or a probe has shown that the file system reports more free space than it grants."""
        return self._granted_bytes is not None

    def reported_bytes(self) -> int:
        """Return the bytes that an ordinary user may still write, as `df` shows them."""
        status = os.statvfs(self._root)
        return status.f_bavail * status.f_frsize

    def free_bytes(self) -> int:
        granted_bytes = self._granted_bytes
        return self.reported_bytes() if granted_bytes is None else granted_bytes

    def note_refusal(self, count: int) -> None:
        """Stop trusting the reported free space if it cannot explain a refused write of `count` bytes."""
        if self.is_overstated or self.reported_bytes() >= count:
            with self._lock:
                self._granted_bytes = 0

    def note_change(self, freed_bytes: int) -> None:
        """Record that this process has freed space, or has taken some if the number is negative."""
        with self._lock:
            if self._granted_bytes is not None:
                self._granted_bytes = max(0, self._granted_bytes + freed_bytes)

    def probe(self, most_bytes: int) -> None:
        """Find out whether `most_bytes` are free, and otherwise how many bytes are.

        It asks for at most half of the reported space. So it never fills a file system that reports the truth.
        """
        wanted_bytes = min(most_bytes, self.reported_bytes() // 2)
        granted_bytes = self._allocate_up_to(wanted_bytes)
        with self._lock:
            self._granted_bytes = None if granted_bytes == wanted_bytes else granted_bytes

    def _allocate_up_to(self, wanted_bytes: int) -> int:
        granted_bytes = 0
        step = wanted_bytes
        try:
            with tempfile.TemporaryFile(dir=self._root, buffering=0) as file:
                while step:
                    if _is_granted(file.fileno(), granted_bytes, step):
                        granted_bytes += step
                    is_precise = step <= max(_LEAST_STEP_BYTES, granted_bytes // _PROBE_PRECISION)
                    step = 0 if is_precise else min(step // 2, wanted_bytes - granted_bytes)
        except OSError as error:
            if error.errno in CANNOT_ALLOCATE:
                # Only the next write can tell whether this file system has room again.
                return wanted_bytes
            if error.errno not in NO_SPACE:
                raise
        return granted_bytes


def _is_granted(descriptor: int, offset: int, count: int) -> bool:
    try:
        os.posix_fallocate(descriptor, offset, count)
        # Without support by the file system, the C library writes zeros. A file server may refuse them only now.
        os.fdatasync(descriptor)
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        return False
    return True
