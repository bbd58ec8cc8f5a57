"""Ends the process when it cannot do its work any more. The node starts a new one for the next connection."""

import os
from collections.abc import Callable
from enum import IntEnum
from typing import NoReturn

import structlog

log = structlog.get_logger()


class Exit(IntEnum):
    """The exit status, which the node logs."""

    OUT_OF_MEMORY = 3
    WATCHDOG_FAILS = 4
    LOGINS_FAIL = 5
    QUERIES_DO_NOT_STOP = 6


ExitProcess = Callable[[Exit], None]


def exit_process(status: Exit) -> NoReturn:
    # Queries only read, so there is nothing to finish.
    os._exit(status)


class FailureRun:
    """Counts consecutive failures, and exits the process when there are `limit` of them."""

    def __init__(self, status: Exit, limit: int, exit_process: ExitProcess) -> None:
        self._status = status
        self._limit = limit
        self._exit_process = exit_process
        self.count = 0

    def note_success(self) -> None:
        self.count = 0

    def note_failure(self) -> None:
        self.count += 1
        if self.count >= self._limit:
            log.error("standard_sql_gives_up", why=self._status.name.lower(), failures=self.count)
            self._exit_process(self._status)
