"""Sizes in bytes.

All text for people writes kB, MB and GB, and counts them in steps of 1,024. So a size compares with the settings, and
with the output of `df -h` and `free -h`.
"""

KIB = 1024
MIB = 1024 * KIB
"""The unit of the settings that end with `_mb`."""
GIB = 1024 * MIB

CALL_BYTES = 768 * 1024
"""The maximum size of the rows in one request of a restore, a merge or a pipe. It fits the smallest `frame_max_mb`."""


def size_text(size_bytes: int) -> str:
    """Write a size in the largest unit that it fills, such as `68.7 GB`. The console's `bytes` does the same."""
    if size_bytes < KIB:
        return "1 byte" if size_bytes == 1 else f"{size_bytes:,} bytes"
    size = size_bytes / KIB
    for unit in ("kB", "MB", "GB"):
        if round(size, 1) < KIB:
            return f"{size:,.1f} {unit}"
        size /= KIB
    return f"{size:,.1f} TB"
