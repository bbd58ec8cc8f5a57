"""The interface through which a long operation reports its progress to the user at the terminal."""

from typing import Protocol


class Progress(Protocol):
    def begin(self, what: str, total: int) -> None:
        """End the previous step, and begin one that has `total` units of work."""

    def advance(self, count: int) -> None: ...

    def say(self, text: str) -> None: ...
