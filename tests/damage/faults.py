"""What disks and people do to a file. `place` is a share of its content, from 0 up to 1."""

import os
from pathlib import Path

SECTOR_BYTES = 512


def _bits(path: Path, place: float) -> int:
    """A segment of the log may end with zeros that wait for the next writes."""
    return int(8 * len(path.read_bytes().rstrip(b"\0")) * place)


def _overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def flip(path: Path, place: float) -> None:
    offset, bit = divmod(_bits(path, place), 8)
    _overwrite(path, offset, bytes(byte ^ 1 << bit for byte in path.read_bytes()[offset : offset + 1]))


def zero_sector(path: Path, place: float) -> None:
    offset = _bits(path, place) // 8 // SECTOR_BYTES * SECTOR_BYTES
    _overwrite(path, offset, bytes(min(SECTOR_BYTES, path.stat().st_size - offset)))


def cut(path: Path, place: float) -> None:
    os.truncate(path, _bits(path, place) // 8)


def remove(path: Path, place: float = 0) -> None:
    path.unlink()
