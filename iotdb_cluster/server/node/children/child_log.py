"""Copies a child process's log into a file, and its warnings and errors to the node's standard error."""

import json
import logging
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import IO

from iotdb_cluster.server.node.host.logging import RotatingLog
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.journald import is_journal, with_priority

LINE_MAX_BYTES = 64 * 1024


class _ChildLog(RotatingLog):
    def handleError(self, record: logging.LogRecord) -> None:
        """Ignore an error in writing, as on a full disk.

        A traceback for each lost line would flood the node's own log.
        """


def collected_stream(settings: Settings) -> IO[str] | None:
    """Return standard error if it has the node's own log or is systemd's journal, and otherwise None.

    Users look for problems there, so the warnings of child processes are copied to it.
    """
    return sys.stderr if not settings.log_file or is_journal(sys.stderr) else None


def copy_log(pipe: IO[bytes], path: Path, settings: Settings, warnings: IO[str] | None, process: str) -> None:
    """Copy a child process's log from its pipe to a rotating file, and its warnings to `warnings`, until the pipe ends.

    Errors in writing are ignored, because a full disk must not stop the child process.
    """
    with suppress(OSError):
        path.parent.mkdir(parents=True, exist_ok=True)
    with pipe, suppress(OSError), closing(_ChildLog(path, settings, delay=True)) as file:
        while data := pipe.readline(LINE_MAX_BYTES):
            line = data.decode(errors="replace").rstrip("\n")
            file.emit(logging.makeLogRecord({"msg": line}))
            if warnings is not None:
                _copy_warning(line, warnings, process)


def _copy_warning(line: str, stream: IO[str], process: str) -> None:
    level, text = _entry(line, process)
    if level >= logging.WARNING:
        with suppress(OSError):
            stream.write((with_priority(text, level) if is_journal(stream) else text) + "\n")
            stream.flush()


def _entry(line: str, process: str) -> tuple[int, str]:
    """Return the log level of a child's line, and the line as JSON with the name of its process.

    A line that is not a JSON log event comes from a failure, and counts as an error.
    """
    try:
        event = json.loads(line)
        return logging.getLevelNamesMapping()[event["level"].upper()], json.dumps(event | {"process": process})
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return logging.ERROR, json.dumps({"output": line, "process": process})
