"""The frames of recorded messages."""

from typing import Any


def frame(message: Any) -> bytes:
    """A message without the length of its frame, which is right."""
    data = bytes.fromhex(message["hex"])
    assert len(data) - 4 == int.from_bytes(data[:4])
    return data[4:]
