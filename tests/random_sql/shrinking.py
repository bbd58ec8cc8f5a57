"""From a scenario that fails to the shortest one that still does."""

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from tests.random_sql import queries
from tests.random_sql.select import simpler
from tests.random_sql.steps import Ask, Show, Step, Write
from tests.random_sql.weighted import WeightedQuery

Fails = Callable[[Sequence[Step]], bool]
"""Whether the last of some steps fails, when they are played from the beginning."""


def shortest(steps: Sequence[Step], fails: Fails, seconds: float) -> Sequence[Step]:
    """Leave out whatever the failure of the last step does not need, until nothing can go or the time is over."""
    ends_at = time.monotonic() + seconds

    def still_fails(fewer: Sequence[Step]) -> bool:
        return time.monotonic() < ends_at and fails(fewer)

    # Questions change nothing, and there are many of them.
    questions = Ask | Show | queries.Query | queries.Consistent | WeightedQuery
    changes = [step for step in steps[:-1] if not isinstance(step, questions)]
    if still_fails([*changes, steps[-1]]):
        steps = [*changes, steps[-1]]
    while True:
        shorter = next((fewer for fewer in _shorter(steps) if still_fails(fewer)), None)
        if shorter is None:
            return steps
        steps = shorter


def _shorter(steps: Sequence[Step]) -> Iterator[Sequence[Step]]:
    """Every way to make the steps a little shorter, the greatest steps first."""
    *before, last = steps
    size = len(before)
    while size := size // 2 if size > 1 else 0:
        for at in range(0, len(before), size):
            yield [*before[:at], *before[at + size :], last]
    if isinstance(last, queries.Query):
        yield from ([*before, query] for query in queries.simpler(last))
    if isinstance(last, Ask):
        for select in simpler(last.select):
            yield [*before, replace(last, select=select)]
    for at, step in enumerate(before):
        if isinstance(step, Write):
            for write in _smaller(step):
                yield [*before[:at], write, *before[at + 1 :], last]


def _smaller(write: Write) -> Iterator[Write]:
    rows, types = write.rows, write.types
    size = len(rows)
    while size := size // 2 if size > 1 else 0:
        for at in range(0, len(rows), size):
            yield replace(write, rows=rows[:at] + rows[at + size :])
    for at in range(len(types) if len(types) > 1 else 0):
        fewer = tuple((time, values[:at] + values[at + 1 :]) for time, values in rows)
        yield replace(write, types=types[:at] + types[at + 1 :], rows=fewer)
