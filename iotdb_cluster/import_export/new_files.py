"""Writes small files that are never seen half written: configurations, keys, certificates and states."""

import os
from pathlib import Path


def write_file(file: Path, content: bytes, mode: int = 0o666, *, is_durable: bool = False) -> str:
    """Replace a file in one step, because another process may read it at any time. Returns a line for the user.

    If it `is_durable`, the file and its new directories survive a power cut.
    """
    new_directories = [directory for directory in file.parents if not directory.exists()]
    file.parent.mkdir(parents=True, exist_ok=True)
    new = file.with_name(f"{file.name}.new")
    new.unlink(missing_ok=True)
    with open(new, "xb", opener=lambda path, flags: os.open(path, flags, mode)) as output:
        output.write(content)
        if is_durable:
            output.flush()
            os.fsync(output.fileno())
    new.replace(file)
    if is_durable:
        for created in (file, *new_directories):
            _sync_directory(created.parent)
    return f"wrote {file}"


def _sync_directory(directory: Path) -> None:
    if os.name == "nt":
        return  # Windows cannot open a directory
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
