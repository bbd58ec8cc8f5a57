"""The operators that turn the rows or aggregates of a scope into rows of the result.

The same chain serves a plain query, whose rows come in many batches, and a batch of devices of ALIGN BY DEVICE, whose
rows have borders (`Rows.ends`). Only a batch of devices passes a `budget`, which all its classes share.
"""

from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.operators.evaluate import Evaluated, filter_rows
from iotdb_cluster.server.query.operators.fill import fill_gaps
from iotdb_cluster.server.query.operators.sort import SortColumn, materialize
from iotdb_cluster.server.query.operators.streams import RowStream
from iotdb_cluster.server.query.plan.row_order import RowOrder
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.rows import DataTypes


class ResultChain:
    """Applies HAVING, the selected expressions, FILL and ORDER BY, in this order.

    `types` has the types of the labels, the outputs and the keys of ORDER BY. The result needs only the first
    `needed_rows`, or all with None.
    """

    def __init__(
        self, bound: BoundQuery, order: RowOrder, types: DataTypes, guard: Guard, needed_rows: int | None
    ) -> None:
        self.order = order
        self.types = types
        self._bound = bound
        self._guard = guard
        self._needed_rows = needed_rows

    def result(self, scope: Scope, stream: RowStream, budget: ValueBudget | None = None) -> RowStream:
        """Run the whole chain on a stream with the columns of `Scope.result_layout`, in order of time."""
        # FILL needs the order of time. A sort over all scopes orders the rows of each one, too.
        stream = self.filled(scope, self.outputs(scope, stream, budget))
        return self.sorted(stream, [] if self.order.across_scopes else self.order.within_scope)

    def outputs(self, scope: Scope, stream: RowStream, budget: ValueBudget | None = None) -> RowStream:
        """Apply HAVING, and compute the columns of the result."""
        if scope.needs_all_rows:
            stream = materialize(stream, self._guard)
        if scope.having is not None:
            stream = filter_rows(stream, scope.result_layout, scope.having, self._guard, budget)
        drops_empty_rows = self._bound.drops_empty_rows(scope) and self._bound.query.fill_at is None
        if not drops_empty_rows and scope.projection == list(range(len(stream.data_types))):
            return stream
        needed = range(len(scope.labels), len(scope.labels) + len(scope.outputs)) if drops_empty_rows else None
        # A batch gets its labels when its classes are joined. Until then, any column holds their place.
        sources = scope.projection if budget is None else [0, *scope.projection[1:]]
        return Evaluated(stream, scope.result_layout, sources, self.types, self._guard, needed, budget)

    def filled(self, scope: Scope, stream: RowStream) -> RowStream:
        fill = self._bound.query.fill
        return stream if fill is None else fill_gaps(stream, fill, self._bound.filled_columns(scope), self._guard)

    def sorted(self, stream: RowStream, keys: list[SortColumn]) -> RowStream:
        return materialize(stream, self._guard, keys, self._needed_rows) if keys else stream
