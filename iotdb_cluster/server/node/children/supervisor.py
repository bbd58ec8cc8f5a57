"""Runs a process beside the node, and starts it again when it exits."""

import os
import shutil
import subprocess
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from iotdb_cluster.pending import doubling_pause
from iotdb_cluster.server.node.children.child_log import collected_stream, copy_log
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.temporary_files import temporary_root
from iotdb_cluster.types.processes.child_environment import child_environment
from iotdb_cluster.types.processes.gateway_proof import GATEWAY_KEY_VARIABLE
from iotdb_cluster.types.status.report import ProcessReport

LAST_LINES_S = 0.2
"""How long to wait for the end of a log after its process has exited. A child of that process may keep it open."""
FIRST_PAUSE_S = 1.0
LONGEST_PAUSE_S = 30.0

FAILING_EXITS = 3
FAILING_WINDOW_S = 600.0
"""The time within which `FAILING_EXITS` exits mean that a process keeps failing."""


class Launch(NamedTuple):
    """How to start the process."""

    command: Sequence[str]
    variables: Mapping[str, str] = {}
    descriptors: Sequence[int] = ()
    """The file descriptors that the process inherits."""
    inherited_names: Sequence[str] = ()
    """Variables of the node that the process needs, beyond those that every child inherits."""


class _Exit(NamedTuple):
    at_s: float
    status: int
    has_served: bool


class ExitHistory:
    """The recent exits of a process. One thread notes them, and any thread may read."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._exits: list[_Exit] = []
        """The recent exits. The list is replaced, never changed."""

    def note_exit(self, status: int, now_s: float, *, has_served: bool) -> None:
        self._exits = [*self._recent(now_s), _Exit(now_s, status, has_served)]

    def note_serving(self) -> None:
        """Record that the process serves, which clears its failed starts.

        Exits after a successful start still count.
        """
        self._exits = [each for each in self._exits if each.has_served]

    def failure(self, now_s: float) -> ProcessReport | None:
        """Return a report if the process keeps failing, and otherwise None."""
        exits = self._recent(now_s)
        if len(exits) < FAILING_EXITS:
            return None
        return ProcessReport(self._name, len(exits), exits[-1].status, exits[-1].has_served)

    def _recent(self, now_s: float) -> list[_Exit]:
        return [each for each in self._exits if now_s - each.at_s < FAILING_WINDOW_S]


class Supervisor(ABC):
    """Runs one child process, and restarts it when it exits. The process must follow two rules.

    It prints one line when it serves. It exits when its standard input closes, so it never outlives the node.
    """

    def __init__(self, name: str, settings: Settings, log_file: str) -> None:
        self._name = name
        self._settings = settings
        self._log_path = Path(settings.data_dir, log_file)
        self._log_copier: threading.Thread | None = None
        self._end = threading.Event()
        self._process: subprocess.Popen[bytes] | None = None
        self._guard = threading.Lock()
        self._history = ExitHistory(name)
        self.is_serving = False
        """True from when the process prints its first line, which says that it serves, until it exits."""

    @property
    def failure(self) -> ProcessReport | None:
        """A report if the process keeps failing, and otherwise None."""
        return self._history.failure(time.monotonic())

    def start(self, key: str) -> None:
        """Start the thread that runs the process.

        The process gets the secret `key`. The node trusts a caller with that key to state the address of the client for
        which it calls.
        """
        threading.Thread(target=self._keep_running, args=(key,), name=self._name, daemon=True).start()

    def stop(self, timeout_s: float) -> None:
        """Ask the process to finish its requests and exit. Kill it if that takes longer than `timeout_s`."""
        self._end.set()
        with self._guard:
            process = self._process
        if process is None or process.poll() is not None:
            return
        process.terminate()
        try:
            process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        self._wait_for_last_lines()

    @abstractmethod
    def _next_launch(self) -> Launch | None:
        """Wait until the process is needed, and return how to start it. Return None if it will never be needed."""

    @abstractmethod
    def _on_serving(self, line: str) -> None:
        """Called when the process has printed the line which says that it serves."""

    @abstractmethod
    def _on_exit(self, status: int, *, has_served: bool) -> None:
        """Called when the process has exited, unless the node is stopping."""

    def _is_idle_exit(self, status: int, *, has_served: bool) -> bool:
        """Tell whether the process has exited because it had nothing to do. Such an exit is no failure."""
        return False

    def _keep_running(self, key: str) -> None:
        attempt = 0
        while (launch := self._next_launch()) is not None:
            if self._run(launch, key):
                attempt = 0
            if self._end.wait(doubling_pause(attempt, FIRST_PAUSE_S, LONGEST_PAUSE_S)):
                return
            attempt += 1

    def _run(self, launch: Launch, key: str) -> bool:
        """Run the process until it exits. True if it has served."""
        inherited = child_environment(os.environ, also=launch.inherited_names) | self._temporary_place()
        with self._guard:
            if self._end.is_set():
                return False
            # A separate session keeps Ctrl-C away from the process: the node stops it in order.
            process = self._process = subprocess.Popen(
                launch.command,
                env={**inherited, **launch.variables, GATEWAY_KEY_VARIABLE: key},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                pass_fds=launch.descriptors,
                start_new_session=True,
            )
            arguments = (process.stderr, self._log_path, self._settings, collected_stream(self._settings), self._name)
            self._log_copier = threading.Thread(target=copy_log, args=arguments, name=f"{self._name}_log", daemon=True)
            self._log_copier.start()
        assert process.stdin is not None and process.stdout is not None
        with process.stdin, process.stdout:
            line = process.stdout.readline().decode().strip()
            if line:
                self._history.note_serving()
                self.is_serving = True
                self._on_serving(line)
            status = process.wait()
            self.is_serving = False
        self._wait_for_last_lines()
        if not self._end.is_set():
            if not self._is_idle_exit(status, has_served=bool(line)):
                self._history.note_exit(status, time.monotonic(), has_served=bool(line))
            self._on_exit(status, has_served=bool(line))
        return bool(line)

    def _temporary_place(self) -> dict[str, str]:
        """Return a `TMPDIR` variable for the process if the machine has no temporary directory, or else nothing.

        The variable names a new, empty directory inside the data directory.
        """
        with suppress(FileNotFoundError):
            temporary_root()
            return {}
        directory = Path(self._settings.data_dir, f"{self._name}.tmp")
        shutil.rmtree(directory, ignore_errors=True)
        with suppress(OSError):  # The process reports the lack when it needs the directory.
            directory.mkdir(mode=0o700)
        return {"TMPDIR": str(directory)}

    def _wait_for_last_lines(self) -> None:
        if self._log_copier is not None:
            self._log_copier.join(LAST_LINES_S)
