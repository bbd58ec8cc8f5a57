"""Copies the log of a process beside the node into its file, and its warnings and errors into systemd's journal."""

import json
import logging
from contextlib import suppress
from pathlib import Path
from typing import IO

from iotdb_cluster.system.journald import with_priority

LINE_MAX_BYTES = 64 * 1024


def copy_log(pipe: IO[bytes], file: Path, journal: IO[str], process: str) -> None:
    """Run until the pipe ends. A full disk loses lines, but must not stop the process that writes them."""
    with pipe:
        while line := pipe.readline(LINE_MAX_BYTES):
            with suppress(OSError), file.open("ab") as output:
                output.write(line)
            level, text = _entry(line.decode(errors="replace").rstrip("\n"), process)
            if level >= logging.WARNING:
                with suppress(OSError):
                    journal.write(with_priority(text, level) + "\n")
                    journal.flush()


def _entry(line: str, process: str) -> tuple[int, str]:
    """The level of a line, and the line with the name of its process. What is no event comes from a failure."""
    try:
        event = json.loads(line)
        return logging.getLevelNamesMapping()[event["level"].upper()], json.dumps(event | {"process": process})
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        return logging.ERROR, json.dumps({"output": line, "process": process})
