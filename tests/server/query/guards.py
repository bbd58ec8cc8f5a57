"""A query context without limits."""


class Unguarded:
    """A guard that lets everything pass, and notes what was held."""

    spare_bytes = 1 << 40

    def __init__(self) -> None:
        self.most_bytes = 0

    def check(self) -> None:
        pass

    def track_memory(self, owner: object, size_bytes: int) -> None:
        self.most_bytes = max(self.most_bytes, size_bytes)

    def count_strings(self, size_bytes: int) -> None:
        pass
