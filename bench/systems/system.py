"""What workloads expect of every system."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from enum import Enum, auto
from pathlib import Path


class Protocol(Enum):
    """The ways in which systems take writes."""

    CURRENT = auto()
    V2020 = auto()
    LINES = auto()
    ETCD = auto()


class System(ABC):
    """A database that keeps its files in `directory`."""

    name: str
    protocols: frozenset[Protocol] = frozenset()

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._port = 0

    @abstractmethod
    def start(self) -> None:
        """Return when the system takes requests."""

    @abstractmethod
    def stop(self) -> None:
        """Stop whatever `start` has started, even if that failed."""

    def port(self, protocol: Protocol, database: str) -> int:
        """The port to which a client sends its writes for this database."""
        return self._port


def process_cpu_s(pid: int) -> float:
    """The CPU time of a process so far, by the clock that `clock_getcpuclockid` gives on Linux."""
    return time.clock_gettime((~pid << 3) | 2)


def wait_for[T](find: Callable[[], T | None], what: str, timeout_s: float = 120) -> T:
    """The first true result of `find`. A server that does not listen yet is asked again."""
    ends_at_s, failure = time.monotonic() + timeout_s, None
    while time.monotonic() < ends_at_s:
        try:
            if found := find():
                return found
        except OSError as error:
            failure = error
        time.sleep(0.1)
    raise RuntimeError(f"waited {timeout_s:.0f} s in vain until {what}") from failure
