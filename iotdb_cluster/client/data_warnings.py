"""Issues the client's Python warnings, at the line of the user's program that has made the call."""

import sys
import warnings
from collections.abc import Iterable
from typing import Any

from iotdb_cluster.errors import WARNING, DataWarning

_REMEMBERED_MAX = 1_000


def as_warning_lines(messages: Iterable[str]) -> str | None:
    """Return messages in the form of `Session.warning`: a line for each, or None without any."""
    return "\n".join([WARNING + message for message in messages]) or None


class WarningIssuer:
    """Issues the `DataWarning`s of one session.

    Python remembers each warning that it has shown, so as to show it only once. Our messages name rows, so a program
    that runs for months would collect them without limit. This class keeps that memory itself, and bounds it.
    """

    def __init__(self) -> None:
        self._shown: dict[Any, Any] = {}

    def issue(self, message: str) -> None:
        """Show a warning, or raise it if the program has turned the category into an error."""
        frame = sys._getframe()
        while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("iotdb_cluster."):
            frame = frame.f_back
        if len(self._shown) > _REMEMBERED_MAX:
            self._shown.clear()
        module = frame.f_globals.get("__name__", "<string>")
        warnings.warn_explicit(message, DataWarning, frame.f_code.co_filename, frame.f_lineno, module, self._shown)
