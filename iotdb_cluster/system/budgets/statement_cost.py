"""What a statement costs, as far as its earlier and its present runs tell."""

from dataclasses import dataclass

COSTLY_CPU_S = 0.5
"""The CPU time from which a statement counts as costly, until it reaches `LONG_CPU_S`.

Two such statements at once take twice as long each, which can be more than their clients wait.
"""

LONG_CPU_S = 10.0
"""The CPU time from which a statement counts as long. Other statements cannot wait for its end, so they run beside it.
"""

SLOWDOWN = 4
"""The factor by which a statement's duration may exceed its CPU time on a busy machine."""


@dataclass(slots=True, eq=False)
class StatementCost:
    """The measured CPU time of a statement.

    All its runs share this object, so the waiting runs get the measurement of the one that is running.
    """

    cpu_s: float = 0.0
    """The CPU time of the last run that finished, or more if a later run has used more."""

    @property
    def is_costly(self) -> bool:
        """True if the statement should not run beside another costly one of its user."""
        return COSTLY_CPU_S <= self.cpu_s < LONG_CPU_S

    def lacking_s(self, left_s: float) -> float:
        """Return how much more time than `left_s` a run would need on a busy machine.

        It is 0 if the time is enough, or if the statement is not costly.
        """
        return max(0.0, SLOWDOWN * self.cpu_s - left_s) if self.is_costly else 0.0
