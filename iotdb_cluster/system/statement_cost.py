"""What a statement costs, as far as its earlier and its present runs tell."""

from dataclasses import dataclass

COSTLY_CPU_S = 0.5
"""Two such statements at once take twice as long each, which can be more than their clients wait."""

LONG_CPU_S = 10.0
"""A statement that needs more is long. Others cannot wait for its end, so they run beside it."""

SLOWDOWN = 4
"""On a busy machine, a statement may take so many times its CPU time."""


@dataclass(slots=True, eq=False)
class StatementCost:
    """All runs of a statement share this object. So those that wait learn from the one that runs."""

    cpu_s: float = 0.0
    """That of the last run that finished, or more if a later run has used more."""

    @property
    def is_costly(self) -> bool:
        """True if the statement should not run beside another costly one of its user."""
        return COSTLY_CPU_S <= self.cpu_s < LONG_CPU_S

    def lacking_s(self, left_s: float) -> float:
        """How much more time a run would need to finish for certain. 0 if it has enough."""
        return max(0.0, SLOWDOWN * self.cpu_s - left_s) if self.is_costly else 0.0
