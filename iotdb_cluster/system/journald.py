"""Gives the lines of standard error their priority in systemd's journal.

The journal takes a line's priority from a prefix such as `<4>`, and removes that prefix. Only then does
`journalctl -p warning` find the warnings.
"""

import logging
import os
import sys
from typing import IO, Any

from iotdb_cluster.system.manual import with_manual_paths
from iotdb_cluster.system.terminal import escaped_text

_PRIORITIES = ((logging.CRITICAL, 2), (logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6))
_DEBUG_PRIORITY = 7


def is_journal(stream: IO[Any]) -> bool:
    """Tell whether systemd has connected this stream to its journal.

    `JOURNAL_STREAM` must match the stream, because a process may have inherited the variable.
    """
    if not (expected := os.environ.get("JOURNAL_STREAM")):
        return False
    try:
        status = os.fstat(stream.fileno())
    except OSError, ValueError:  # The stream is no file, or is closed.
        return False
    return expected == f"{status.st_dev}:{status.st_ino}"


def with_priority(text: str, level: int) -> str:
    """Begin each line with the priority for a level of `logging`."""
    priority = next((priority for least, priority in _PRIORITIES if level >= least), _DEBUG_PRIORITY)
    return "\n".join(f"<{priority}>{line}" for line in text.split("\n"))


def print_error(text: str) -> None:
    """Print a message on standard error, which the journal takes as an error. Control characters are escaped."""
    text = escaped_text(with_manual_paths(text))
    lines = with_priority(text, logging.ERROR) if is_journal(sys.stderr) else text
    print(lines, file=sys.stderr, flush=True)  # noqa: T201


class LogHandler(logging.StreamHandler[IO[str]]):
    """Writes a log to a stream, with priorities if that stream is the journal."""

    def __init__(self, stream: IO[str]) -> None:
        super().__init__(stream)
        self._is_journal = is_journal(stream)

    def format(self, record: logging.LogRecord) -> str:
        text = super().format(record)
        return with_priority(text, record.levelno) if self._is_journal else text
