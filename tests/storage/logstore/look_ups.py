"""Makes the system fail to look up a path, as it does if the inode is on a bad sector."""

import builtins
import errno
import os
from pathlib import Path

import pytest

from tests.thread_patches import patch_for_this_thread


def fail_look_ups(monkeypatch: pytest.MonkeyPatch, path: Path, code: int = errno.EIO) -> None:
    """Make `os.stat` and `open` fail in this thread, for a path and for everything below it."""
    for owner, name, original in ((os, "stat", os.stat), (builtins, "open", open)):

        def failing(target, *arguments, original=original, **options):
            if isinstance(target, str | Path) and Path(target).is_relative_to(path):
                raise OSError(code, os.strerror(code), str(target))
            return original(target, *arguments, **options)

        patch_for_this_thread(monkeypatch, owner, name, failing)
