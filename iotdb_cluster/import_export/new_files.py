"""Writes small files that are never seen half written: configurations, keys, certificates and states."""

import os
from pathlib import Path


def write_file(file: Path, content: bytes, mode: int = 0o666) -> str:
    """Replace a file in one step, because another process may read it at any time. Returns a line for the user."""
    file.parent.mkdir(parents=True, exist_ok=True)
    new = file.with_name(f"{file.name}.new")
    new.unlink(missing_ok=True)
    with open(new, "xb", opener=lambda path, flags: os.open(path, flags, mode)) as output:
        output.write(content)
    new.replace(file)
    return f"wrote {file}"
