"""Limits how many CPU-heavy statements run at once (docs/internals/overload.md, "Heavy statements")."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext

from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.system.budgets.statement_cost import StatementCost
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache

LIGHT_VALUES_MAX_COUNT = 2_000
"""The most values that a statement may have to be parsed at once, without waiting for a permit.

Permits limit how many CPU-heavy statements run at a time. A larger statement needs one beforehand, because parsing
cannot pause.
"""
VALUES_PER_STATEMENT = 10
"""The fixed cost of parsing a statement apart from its values, as the number of values that take as long."""

REMEMBERED_CPU_S = 0.1
"""The CPU time above which a query is remembered as heavy, so that its next execution needs a permit at once."""
REMEMBERED_MAX_COUNT = 1_000

_TIMESTAMP = re.compile(r"\d{10,}|\d{4}-\d\d-\d\d[T ][\d:.]+")
"""Matches the timestamps in a query's text, which are ignored when a query is recognized as a repetition.

Dashboards repeat their queries with other timestamps, at about the same cost.
"""


def value_count_of(text: str) -> int:
    """Estimate what a statement costs to parse, as a number of values."""
    return text.count(",") + VALUES_PER_STATEMENT


class HeavyStatements:
    """Makes CPU-heavy statements wait for a permit, and remembers which queries were heavy.

    The number of permits limits how many such statements run at once. Any thread may call this class. Its methods raise
    `Overloaded` if a statement is refused a permit.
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
        """Wait for a permit again, after a large batch of statements has written some of its INSERTs.

        The batch is not refused for overload any more, because it has already had an effect.
        """
        if ticket := self._admission.ticket:
            ticket.take_permit(user, has_begun=True)

    @contextmanager
    def first_call(self, context: QueryContext, text: str, user: str) -> Iterator[None]:
        """Return a context manager around the client call that starts a query, and measure that call's CPU time.

        From then on, the query waits for a permit whenever it uses much CPU time. If the same query of this user was
        heavy before, it waits from the start.
        """
        key = hash((user, _TIMESTAMP.sub("", text)))
        cost = self._costs.get(key) or self._costs.put(key, StatementCost())
        ticket = self._admission.ticket
        with nullcontext() if ticket is None else ticket.measuring(cost):
            context.take_turns(self._admission, user, is_heavy=cost.cpu_s > REMEMBERED_CPU_S)
            yield
