"""Limits how many CPU-heavy statements run at once (docs/internals/overload.md, "Heavy statements")."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext

from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.system.admission import Admission
from iotdb_cluster.system.statement_cost import StatementCost
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache

LIGHT_VALUES_MAX_COUNT = 2_000
"""The most values of a statement that is parsed without a permit. Larger ones need one, because parsing cannot pause.
"""
VALUES_PER_STATEMENT = 10
"""The cost of parsing the rest of a statement, as a number of values."""

REMEMBERED_CPU_S = 0.1
"""The CPU time above which a query counts as heavy from its start the next time that it runs."""
REMEMBERED_MAX_COUNT = 1_000

_TIMESTAMP = re.compile(r"\d{10,}|\d{4}-\d\d-\d\d[T ][\d:.]+")
"""Matches the timestamps in a query's text. Dashboards repeat their queries with other times, at about the same cost.
"""


def value_count_of(text: str) -> int:
    """Estimate what a statement costs to parse, as a number of values."""
    return text.count(",") + VALUES_PER_STATEMENT


class HeavyStatements:
    """Makes CPU-heavy statements wait for a permit, and remembers which queries were heavy.

    Any thread may call it. Its methods raise `Overloaded`.
    """

    def __init__(self, admission: Admission) -> None:
        self._admission = admission
        self._costs: BoundedCache[int, StatementCost] = BoundedCache(REMEMBERED_MAX_COUNT)

    def before_parsing(self, texts: Sequence[str], user: str) -> None:
        """Wait for a permit if these statements take long to parse."""
        value_count = sum(map(value_count_of, texts))
        if value_count > LIGHT_VALUES_MAX_COUNT and (ticket := self._admission.ticket):
            ticket.take_permit(user)

    def before_next_part(self, user: str) -> None:
        """Wait for a permit again, after a large batch has written a part. The batch can no longer be refused then."""
        if ticket := self._admission.ticket:
            ticket.take_permit(user, has_begun=True)

    @contextmanager
    def first_call(self, context: QueryContext, text: str, user: str) -> Iterator[None]:
        """A context manager for the first call of a query, which measures its cost.

        From then on, the query waits for a permit whenever it is heavy.
        """
        key = hash((user, _TIMESTAMP.sub("", text)))
        cost = self._costs.get(key) or self._costs.put(key, StatementCost())
        ticket = self._admission.ticket
        with nullcontext() if ticket is None else ticket.measuring(cost):
            context.take_turns(self._admission, user, is_heavy=cost.cpu_s > REMEMBERED_CPU_S)
            yield
