"""Finds the end of messages that come without frames.

Some clients (Session, JDBC) write messages one after the other. The scanner continues where the last bytes ended, so
each message is scanned once, in however many pieces it arrives.
"""

from collections.abc import Iterator

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire.codec import walk_of
from iotdb_cluster.protocol.wire.idl import Kind
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.protocol.wire.walk import Truncated, Walk


class MessageScanner:
    """Finds the end of each message. It knows only the structure of messages, not their methods."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._begun: tuple[Walk, Iterator[Truncated]] | None = None

    def scan(self, buffer: bytes | bytearray) -> int | None:
        """Return the length of the message at the start of `buffer`, or None if its end has not arrived.

        In that case call it again with more bytes after the same ones. Raise `MalformedInput` as early as possible.
        """
        if not buffer:
            return None
        if self._begun is None:
            walk = walk_of(buffer, self._limits)
            self._begun = walk, _skip_message(walk)
        walk, steps = self._begun
        walk.data = buffer
        if (cut := next(steps, None)) is None:
            self._begun = None
            return walk.at
        if max(cut.end, len(buffer) + 1) > self._limits.frame_bytes:
            raise MalformedInput(f"a message above the limit of {self._limits.frame_bytes} bytes")
        return None


def _skip_message(walk: Walk) -> Iterator[Truncated]:
    yield from walk.retried(walk.message_header)
    yield from walk.skip(Kind.STRUCT, walk.limits.depth + 1)
