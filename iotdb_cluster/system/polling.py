"""The one way in which a command waits for something that it can only poll."""

import time
from collections.abc import Iterator


class Timeout:
    """A time limit that begins now. Several waits that follow each other may share it."""

    def __init__(self, seconds: float) -> None:
        self._ends_at_s = time.monotonic() + seconds

    @property
    def left_s(self) -> float:
        """The remaining seconds, at least 0."""
        return max(0.0, self._ends_at_s - time.monotonic())

    @property
    def has_passed(self) -> bool:
        return not self.left_s

    def polls(self, pause_s: float) -> Iterator[None]:
        """Yield at once, and then after each pause, until the time is up.

        The body of the loop polls, and leaves the loop when it succeeds. So the code after the loop handles the
        timeout. The body runs at least once, even if no time is left.
        """
        yield
        while not self.has_passed:
            time.sleep(pause_s)
            yield
