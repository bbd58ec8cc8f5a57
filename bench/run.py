"""One run of a workload: its systems, its options and its figures."""

import statistics
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from bench.systems.cluster import Cluster
from bench.systems.system import System

Result = dict[str, Any]
"""`about` the machine, the `scale` and `seconds` of the run, and its `figures`.

The result of several runs also has the number of `runs`, and the `ranges` of the figures.
"""


@dataclass(slots=True)
class Run:
    """A workload reads its options here, and adds its figures."""

    systems: Sequence[System]
    scale: float
    seconds: float
    only: str
    seed: int = 1
    minutes: float = 0
    """How long a search continues with new seeds. If it is 0, the search has one seed."""
    figures: dict[str, dict[str, float | None]] = field(default_factory=dict)
    """By case, whose name includes the unit, and by system. None means that the system refused the request."""

    @property
    def clusters(self) -> Iterator[Cluster]:
        """The systems that run this release or an earlier one, on any interpreter."""
        return (system for system in self.systems if isinstance(system, Cluster))

    def scaled(self, count: int, least: int = 1) -> int:
        return max(least, round(count * self.scale))

    def add(self, case: str, system: System, value: float | None) -> None:
        """Keep a figure in the column of a system, and show it at once."""
        self.keep(case, system.name, value)
        print(f"{system.name}: {case}: {self.figures[case][system.name]}", file=sys.stderr, flush=True)

    def keep(self, case: str, column: str, value: float | None) -> None:
        """Keep a figure with three significant digits."""
        self.figures.setdefault(case, {})[column] = None if value is None else _rounded(value)


def combined(results: Sequence[Result]) -> Result:
    """The median and the range of each figure in several runs. A refusal in any run counts for all."""
    if len(results) == 1:
        return results[0]
    figures: dict[str, dict[str, float | None]] = {}
    ranges: dict[str, dict[str, list[float]]] = {}
    for case, row in results[0]["figures"].items():
        figures[case] = dict.fromkeys(row)
        ranges[case] = {}
        for system in row:
            values = [
                result["figures"][case][system] for result in results if system in result["figures"].get(case, {})
            ]
            if None not in values:
                figures[case][system] = _rounded(statistics.median(values))
                ranges[case][system] = [min(values), max(values)]
    return results[-1] | {"runs": len(results), "figures": figures, "ranges": ranges}


def _rounded(value: float) -> float:
    return float(f"{value:.3g}")
