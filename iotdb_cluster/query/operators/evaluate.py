"""Operators that evaluate expressions: conditions, and the selected columns."""

from collections.abc import Sequence

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.query.functions.evaluation import Batch, Layout
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import DataTypes, Rows, empty_column, empty_rows
from iotdb_cluster.sql.expressions import Expression

Output = int | bytes | Expression | None
"""The source of a column: a column of the input, a label such as the device, an expression, or no values."""


class FilterRows:
    """The rows at which a condition is true, for WHERE and HAVING."""

    def __init__(self, stream: RowStream, layout: Layout, condition: Expression) -> None:
        self.data_types = stream.data_types
        self._stream = stream
        self._layout = layout
        self._condition = condition

    async def next_rows(self) -> Rows:
        """The next remaining rows; none at the end."""
        while len(rows := await self._stream.next_rows()):
            rows = rows.where(Batch(rows, self._layout).mask(self._condition))
            if len(rows):
                break
        return rows

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class Evaluate:
    """Computes columns. With `needed`, a row is left out unless it has a value at one of these places."""

    def __init__(
        self,
        stream: RowStream,
        layout: Layout,
        outputs: Sequence[Output],
        data_types: DataTypes,
        needed: Sequence[int] | None = None,
    ) -> None:
        self.data_types = data_types
        self._stream = stream
        self._layout = layout
        self._outputs = outputs
        self._needed = needed

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        while len(rows := await self._stream.next_rows()):
            rows = Rows(rows.times, self._columns(rows))
            if self._needed is not None:
                rows = rows.where(rows.select(self._needed).has_value())
            if len(rows):
                return rows
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()

    def _columns(self, rows: Rows) -> tuple[Column, ...]:
        batch: Batch | None = None
        columns: list[Column] = []
        for output, data_type in zip(self._outputs, self.data_types, strict=True):
            if isinstance(output, int):
                columns.append(rows.columns[output])
            elif isinstance(output, bytes):
                texts = np.empty(len(rows), object)
                texts.fill(output)
                columns.append(Column(texts))
            elif output is None:
                columns.append(empty_column(len(rows), data_type))
            else:
                batch = batch or Batch(rows, self._layout)
                columns.append(batch.column(output, data_type))
        return tuple(columns)
