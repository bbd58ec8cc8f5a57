"""Starts the process that reads an upload, forwards its events, and explains why it exited if it gave no outcome."""

import json
import os
import selectors
import signal
import subprocess
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import IO

import structlog

from iotdb_cluster.apps.gateway.console.import_task import OUT_OF_MEMORY, Event, ImportTask
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.system.machine_memory import read_memory
from iotdb_cluster.system.temporary_files import temporary_directory
from iotdb_cluster.types.processes.child_environment import child_environment

log = structlog.get_logger()

COMMAND = command_for("iotdb_cluster.apps.gateway.console.import_worker")
PROGRESS_S = 0.25
"""The longest interval in seconds between two progress lines of an import to the HTTP client.

Between two lines, the gateway notices whether the client has disconnected.
"""
EVENT_MAX_BYTES = 16 * 1024 * 1024
READ_BYTES = 64 * 1024

LEAN_LIBRARIES = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "ARROW_DEFAULT_MEMORY_POOL": "system"}
"""Environment variables that keep the numeric libraries small.

Without them, the libraries reserve memory for each CPU of the machine, which counts against the memory limit of the
process.
"""
_REMEDY = "split the file, or run iotdb-cluster import"


def events_of(task: ImportTask) -> Generator[Event]:
    """Run an import in a new process, and yield its progress events and then its outcome.

    Closing the generator kills the process.
    """
    with (
        temporary_directory("iotdb-import-") as directory,
        subprocess.Popen(
            [*COMMAND, directory],
            env={**child_environment(os.environ), **LEAN_LIBRARIES, "TMPDIR": directory},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        ) as process,
    ):
        try:
            outcome = yield from _progress_of(process, task)
        finally:
            process.kill()
    # The client may end the request when it has the outcome. By then, the process and its files are gone.
    yield outcome


def _progress_of(process: subprocess.Popen[bytes], task: ImportTask) -> Generator[Event, None, Event]:
    """Send the task to the process, yield its progress events, and return its outcome."""
    assert process.stdin is not None and process.stdout is not None
    # If the process has died already, its exit status tells why.
    with suppress(BrokenPipeError), open(process.stdin.fileno(), "wb", closefd=False) as pipe:
        pipe.write(json.dumps(task).encode() + b"\n")
    latest: Event = {"step": "waiting"}
    for line in _lines_of(process.stdout):
        if len(line) > EVENT_MAX_BYTES:
            return _failure(f"{task.name}: its preview is larger than {EVENT_MAX_BYTES >> 20} MB: {_REMEDY}")
        if line:
            latest = json.loads(line)
        if "step" not in latest:
            return latest
        if (memory := read_memory()).spare_mb < 0:
            log.warning("import_lacks_memory", user=task.user, available_mb=memory.available_mb)
            return _failure(
                f"{task.name}: the node has only {memory.available_mb:,} of its {memory.total_mb:,} MB of memory left, "
                f"so the import has stopped: try again later, {_REMEDY}"
            )
        yield latest
    status = process.wait()
    log.warning("import_process_failed", user=task.user, status=status)
    return _failure(f"{task.name}: {_cause_of(status, task)}")


def _lines_of(pipe: IO[bytes]) -> Iterator[bytes]:
    """Yield the lines of a pipe until it closes, and an empty line whenever `PROGRESS_S` passes without data.

    A line that grows beyond `EVENT_MAX_BYTES` is yielded before it is complete.
    """
    pending = bytearray()
    with selectors.DefaultSelector() as selector:
        selector.register(pipe, selectors.EVENT_READ)
        while len(pending) <= EVENT_MAX_BYTES:
            if not selector.select(PROGRESS_S):
                yield b""
                continue
            data = os.read(pipe.fileno(), READ_BYTES)
            if not data:
                return
            pending += data
            if b"\n" in data:
                *lines, pending = pending.split(b"\n")
                yield from map(bytes, lines)
    yield bytes(pending)


def _cause_of(status: int, task: ImportTask) -> str:
    if status == -signal.SIGXCPU:
        return f"needs more than the {task.cpu_max_s:,} s of CPU time that an upload of its size gets: {_REMEDY}"
    if status == OUT_OF_MEMORY:
        return f"needs more than the {task.memory_max_mb:,} MB of memory that an upload gets: {_REMEDY}"
    # Compiled libraries may abort when they get no memory.
    return (
        f"its reader has stopped with status {status}, perhaps at the limit of {task.memory_max_mb:,} MB of memory. "
        f"The gateway's log may have details: {_REMEDY}"
    )


def _failure(text: str) -> Event:
    return {"layouts": [], "error": text}
