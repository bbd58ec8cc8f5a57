"""Evaluates expressions for any number of rows, in parts whose computed values fit into the query's memory."""

from collections.abc import Callable, Iterator
from contextlib import closing

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import text_bytes_of
from iotdb_cluster.server.query.context import BatchTooLarge, Guard
from iotdb_cluster.server.query.functions.evaluation import Batch, Layout
from iotdb_cluster.server.query.functions.value_memory import RowBudget, ValueBudget
from iotdb_cluster.server.query.rows import CELL_BYTES, Rows, concat_columns
from iotdb_cluster.sql.expressions import Call, Expression

_SIZE_FACTOR = 4
"""The factor by which a part shrinks if it does not fit, and the most by which it grows from one part to the next."""
_PLANNED_SHARE = 0.9
"""How much of its budget a part is planned to use. If it needs more, its rows are computed again."""


class PartSize:
    """The number of rows to compute at once, which follows from the memory that the last rows have needed."""

    def __init__(self) -> None:
        self.count = 1 << 40

    def note(self, row_count: int, share: float) -> None:
        """Adjust `count`, given that `row_count` rows have used `share` of their budget."""
        if share:
            self.count = max(1, min(self.count * _SIZE_FACTOR, int(row_count * _PLANNED_SHARE / share)))

    def shrink(self, row_count: int) -> None:
        """Lower `count`, because `row_count` rows did not fit."""
        self.count = -(-row_count // _SIZE_FACTOR)


class Evaluator:
    """Evaluates expressions for some rows, and divides the rows as far as the memory requires.

    The results do not depend on the division: a function that needs other rows, such as `diff`, still sees all rows.
    Its results count towards the query's memory until `close`. The evaluators of one stream should share a `size`.

    A batch of whole devices is never divided, because it can be read again with fewer devices. Its `size` is the
    budget of the whole batch, which raises `BatchTooLarge`.
    """

    def __init__(self, rows: Rows, layout: Layout, guard: Guard, size: PartSize | ValueBudget | None = None) -> None:
        self._rows = rows
        self._layout = layout
        self._guard = guard
        self._size = size or PartSize()
        self._across_rows: dict[Call, Column] = {}
        self._across_rows_bytes = 0

    def parts[T](self, compute: Callable[[Batch], T]) -> Iterator[T]:
        """Yield the results of `compute` for consecutive parts of the rows. There is at least one part.

        `compute` must have no effect, because it is called again with fewer rows if its values do not fit. Raises
        `QueryTooLarge` if those of a single row do not fit.
        """
        if isinstance(self._size, ValueBudget):
            yield compute(Batch(self._rows, self._layout, self._size))
            return
        low = 0
        while True:
            high = min(len(self._rows), low + self._size.count)
            budget = (ValueBudget if high - low > 1 else RowBudget)(self._guard)
            try:
                result = compute(_Part(self, low, high, budget))
            except BatchTooLarge:
                self._size.shrink(high - low)
                continue
            self._size.note(high - low, budget.share)
            yield result
            if high == len(self._rows):
                return
            del result  # The next part can then take its memory.
            low = high
            self._guard.check()

    def column(self, expression: Expression) -> Column:
        """Evaluate an expression for all rows. Raises `QueryTooLarge` if the result exceeds the query's memory."""
        return self.joined(lambda batch: batch.column(expression))

    def joined(self, compute: Callable[[Batch], Column]) -> Column:
        """Join the columns that `compute` gives for the `parts`. Raises `QueryTooLarge` if they exceed the memory."""
        pieces: list[Column] = []
        size_bytes = 0
        try:
            for piece in self.parts(compute):
                pieces.append(piece)
                if len(piece.values) < len(self._rows):
                    size_bytes += piece.values.nbytes + text_bytes_of(piece.values)
                    self._guard.track_memory(pieces, size_bytes)
        finally:
            self._guard.track_memory(pieces, 0)
        return concat_columns(pieces)

    def close(self) -> None:
        """Free the results of the functions that need other rows."""
        self._across_rows.clear()
        self._guard.track_memory(self, 0)

    def _of_all_rows(self, call: Call) -> Column:
        """Return the results of a function that needs other rows, for all rows."""
        if call not in self._across_rows:
            batch, (first, *_) = Batch(self._rows, self._layout, ValueBudget(self._guard)), call.arguments
            argument = batch.given_column(first)
            if argument is None:
                with closing(Evaluator(self._rows, self._layout, self._guard)) as own:
                    argument = own.column(first)
                # A function that returns strings only chooses among those of its argument.
                self._across_rows_bytes += text_bytes_of(argument.values)
            self._across_rows_bytes += CELL_BYTES * len(self._rows)
            self._guard.track_memory(self, self._across_rows_bytes)
            self._across_rows[call] = batch.across_rows(call, argument)
        return self._across_rows[call]


class _Part(Batch):
    """The rows of an `Evaluator` from `low` up to but not including `high`."""

    def __init__(self, evaluator: Evaluator, low: int, high: int, budget: ValueBudget) -> None:
        super().__init__(evaluator._rows.slice(low, high), evaluator._layout, budget)
        self._evaluator = evaluator
        self._range = low, high

    def _whole(self, call: Call) -> Column:
        return self._evaluator._of_all_rows(call).slice(*self._range)
