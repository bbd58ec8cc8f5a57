"""Stops a node on this machine: `iotdb-cluster stop` and `sbin/stop-node.sh`."""

import os
import signal
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.server.node.configuration.config import PID_FILE, load
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, is_in_use
from iotdb_cluster.system.polling import Timeout

STOP_TIMEOUT_S = 60.0
POLL_S = 0.05

STOP_OUTLOOK = (
    "if the node was told to stop, it still exits. The same command waits for that, or says that no node runs"
)
"""The message that a command prints if it is interrupted in `stop_node`."""


def stop_node(confs: Sequence[Path]) -> str:
    """Stop the first running node of these configurations, and wait for its exit. Raises `CommandRefused`."""
    directories = [Path(load(conf, to_start=False).settings.data_dir) for conf in confs]
    directory = next((each for each in directories if is_in_use(each / LOCK_FILE)), None)
    if directory is None:
        where = f"in {' or '.join(map(str, directories))}" if directories else "here"
        raise CommandRefused(f"no node runs {where}; pass -c CONF_DIR to stop another one")
    pid = running_pid(directory)
    if pid is None:
        raise CommandRefused(f"{directory}: the node is still starting, or is another user's; try again, or use sudo")
    os.kill(pid, signal.SIGTERM)
    if not any(has_exited(pid) for _ in Timeout(STOP_TIMEOUT_S).polls(POLL_S)):
        raise CommandRefused(
            f"process {pid} has not exited after {STOP_TIMEOUT_S:.0f} s; 'kill -KILL {pid}' loses no data"
        )
    return f"node stopped (process {pid})"


def running_pid(directory: Path) -> int | None:
    """Return the ID of the node process that serves from `directory`, or None.

    After a crash, the pid file may name an unrelated process. So the process must have the directory's lock file open.
    """
    pid = written_pid(directory)
    return pid if pid is not None and holds_directory(pid, directory) else None


def holds_directory(pid: int, directory: Path) -> bool:
    """Tell whether a process has the lock file of a data directory open.

    The result is also False if the open files of the process cannot be listed, as for another user's process.
    """
    lock = os.path.realpath(directory / LOCK_FILE)
    try:
        return any(file.path == lock for file in psutil.Process(pid).open_files())
    except psutil.Error, ValueError:  # A damaged pid file may hold a negative number.
        return False


def written_pid(directory: Path) -> int | None:
    """Return the process ID in the pid file, or None.

    A node writes the file once it has its directory and its ports.
    """
    with suppress(OSError, ValueError):
        return int((directory / PID_FILE).read_text(encoding="ascii"))
    return None


def has_exited(pid: int) -> bool:
    """Tell whether a process has exited. A zombie counts, because a container without an init process never reaps it.

    A process shows as a zombie as soon as its first thread has exited. But it holds its lock and ports until its last
    thread has exited, so the threads are counted, too.
    """
    try:
        process = psutil.Process(pid)
        return process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD) and process.num_threads() <= 1
    except psutil.NoSuchProcess:
        return True
