"""How many values of collectors have moved to free timestamps (docs/data-model.md, "Values that collide")."""

from dataclasses import dataclass

from iotdb_cluster.types.messages.wording import counted

FAR_MOVE_NS = 100_000_000
"""A longer move than this is a problem."""
FAR_MOVE_WARNING_S = 3_600


@dataclass(frozen=True, slots=True)
class MovedValues:
    """The moves of a request, or of all requests that were reported to some nodes since their start."""

    count: int = 0
    farthest_ns: int = 0
    refused: int = 0
    """The number of values that were refused, because their series is too fast for the cluster's unit."""

    def __add__(self, other: MovedValues) -> MovedValues:
        return MovedValues(
            self.count + other.count, max(self.farthest_ns, other.farthest_ns), self.refused + other.refused
        )

    def __bool__(self) -> bool:
        return bool(self.count or self.refused)

    @property
    def is_problem(self) -> bool:
        return self.farthest_ns > FAR_MOVE_NS or self.refused > 0

    def text(self) -> str:
        moved = f"{counted(self.count, 'value')} moved to free timestamps, by up to {self.farthest_ns / 10**6:,g} ms"
        return f"{moved}, and {self.refused:,} found none" if self.refused else moved


NO_MOVES = MovedValues()
