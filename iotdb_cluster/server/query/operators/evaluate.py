"""Operators that evaluate expressions: conditions, and the selected columns."""

from collections.abc import Iterator, Sequence
from contextlib import closing

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.mixed_numbers import IntegerRounded, in_common_type
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.evaluation import Batch, Layout
from iotdb_cluster.server.query.functions.evaluator import Evaluator, PartSize
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import stored_type
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.operators.streams import Mapped, RowStream
from iotdb_cluster.server.query.rows import CELL_BYTES, DataTypes, Rows, empty_rows
from iotdb_cluster.sql.expressions import Expression, text_of
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType


@value
class InCommonType:
    """An expression whose numbers are converted to a common type, because their column also has other numeric types."""

    expression: Expression


Output = int | bytes | Expression | InCommonType | None
"""The source of a column: a column of the input, a label such as the device, an expression, or no values."""


def filter_rows(
    stream: RowStream, layout: Layout, condition: Expression, guard: Guard, budget: ValueBudget | None = None
) -> RowStream:
    """Return a stream of the rows for which a condition is true, for WHERE and HAVING.

    The rows get additional columns for the calls in `layout.carried`. No batch is divided, so rows that were in one
    batch can still be passed to a function such as `diff`. Only a batch of whole devices has a `budget`.
    """
    size = budget or PartSize()

    def of_batch(rows: Rows) -> Rows:
        with closing(Evaluator(rows, layout, guard, size)) as evaluator:
            mask = evaluator.joined(lambda batch: Column(batch.mask(condition))).values
            return rows.with_columns((*rows.columns, *map(evaluator.column, layout.carried))).where(mask)

    return Mapped(stream, (*stream.data_types, *[stored_type(call, layout.kinds) for call in layout.carried]), of_batch)


class Evaluated:
    """A stream with the computed `outputs` as its columns. Wide rows and long strings come in smaller batches.

    If `needed` is given, a row is left out unless it has a value in one of these columns. Only a batch of whole
    devices has a `budget` (see `Evaluator`).
    """

    def __init__(
        self,
        stream: RowStream,
        layout: Layout,
        outputs: Sequence[Output],
        data_types: DataTypes,
        guard: Guard,
        needed: range | None = None,
        budget: ValueBudget | None = None,
    ) -> None:
        self.data_types = data_types
        self._stream = stream
        self._layout = layout
        self._outputs = outputs
        self._guard = guard
        self._needed = needed
        self._size = budget or PartSize()
        self._evaluator: Evaluator | None = None
        self._parts: Iterator[tuple[Rows, int]] = iter(())

    async def next_rows(self) -> Rows:
        """Return the next rows, or an empty batch at the end. They count as memory until the next call."""
        while True:
            self._guard.track_memory(self, 0)
            for rows, size_bytes in self._parts:
                if len(rows):
                    self._guard.track_memory(self, size_bytes)
                    return rows
            self._end_batch()
            if not len(rows := await self._stream.next_rows()):
                return empty_rows(self.data_types)
            self._evaluator = Evaluator(rows, self._layout, self._guard, self._size)
            self._parts = self._evaluator.parts(self._computed)

    def close(self) -> None:
        """Free everything."""
        self._end_batch()
        self._guard.track_memory(self, 0)
        self._stream.close()

    def _computed(self, batch: Batch) -> tuple[Rows, int]:
        rows = _evaluated(batch, self._layout, self._outputs, self.data_types)
        if self._needed is not None:
            rows = rows.where(rows.select(self._needed).has_value())
        return rows, batch.budget.used_bytes

    def _end_batch(self) -> None:
        self._parts = iter(())
        if self._evaluator is not None:
            self._evaluator.close()
            self._evaluator = None


def _evaluated(batch: Batch, layout: Layout, outputs: Sequence[Output], data_types: DataTypes) -> Rows:
    """Compute the columns of one batch."""
    columns: list[Column] = []
    for output, data_type in zip(outputs, data_types, strict=True):
        if isinstance(output, int):
            columns.append(batch.rows.columns[output])
        elif isinstance(output, bytes):
            texts = np.empty(len(batch.times), object)
            texts.fill(output)
            columns.append(Column(texts))
        elif output is None:
            columns.append(batch.nulls(data_type))
        elif isinstance(output, InCommonType):
            batch.budget.take(CELL_BYTES * len(batch.times))
            columns.append(_in_common_type(batch, layout, output.expression, data_type))
        else:
            columns.append(batch.column(output, data_type))
    return batch.rows.with_columns(columns)


def _in_common_type(batch: Batch, layout: Layout, expression: Expression, common: DataType) -> Column:
    own = stored_type(expression, layout.kinds)
    try:
        return in_common_type(batch.column(expression), own, common, text_of(expression)[:200])
    except IntegerRounded as rounded:
        raise ExpressionRefused(
            f"{rounded}. Select the INT64 series in a query of their own, or write CAST(... AS DOUBLE) to round them"
        ) from None
