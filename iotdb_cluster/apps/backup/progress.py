"""How long work tells the person at the terminal what it does."""

from typing import Protocol


class Progress(Protocol):
    def begin(self, what: str, total: int) -> None:
        """A step of `total` units begins, and the one before it is over."""

    def advance(self, count: int) -> None: ...

    def say(self, text: str) -> None: ...
