"""Operators that evaluate expressions: conditions, and the selected columns."""

from collections.abc import Sequence

import numpy as np

from iotdb_cluster.server.query.functions.evaluation import Batch, Layout
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import stored_type
from iotdb_cluster.server.query.operators.streams import Mapped, RowStream
from iotdb_cluster.server.query.rows import DataTypes, Rows, RowsByDevice, empty_column
from iotdb_cluster.sql.expressions import Expression, text_of
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.mixed_numbers import IntegerRounded, in_common_type
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType


@value
class InCommonType:
    """An expression whose numbers are converted to a common type, because their column also has other numeric types."""

    expression: Expression


Output = int | bytes | Expression | InCommonType | None
"""The source of a column: a column of the input, a label such as the device, an expression, or no values."""


def filter_rows(stream: RowStream, layout: Layout, condition: Expression) -> RowStream:
    """Return a stream of the rows for which a condition is true, for WHERE and HAVING.

    The rows get additional columns for the calls in `layout.carried`.
    """

    def of_batch(rows: Rows) -> Rows:
        batch = Batch(rows, layout)
        return _with_carried(rows, batch, layout).where(batch.mask(condition))

    return Mapped(stream, (*stream.data_types, *[stored_type(call, layout.kinds) for call in layout.carried]), of_batch)


def filter_devices(rows: RowsByDevice, layout: Layout, condition: Expression) -> RowsByDevice:
    """Apply a condition to the rows of several devices, as `filter_rows` does for a stream."""
    batch = Batch(rows.rows, layout, rows.ends)
    return RowsByDevice(_with_carried(rows.rows, batch, layout), rows.ends).where(batch.mask(condition))


def _with_carried(rows: Rows, batch: Batch, layout: Layout) -> Rows:
    return Rows(rows.times, (*rows.columns, *map(batch.column, layout.carried))) if layout.carried else rows


def evaluate(
    stream: RowStream, layout: Layout, outputs: Sequence[Output], data_types: DataTypes, needed: range | None = None
) -> RowStream:
    """Return a stream with the computed `outputs` as its columns.

    If `needed` is given, a row is left out unless it has a value in one of these columns.
    """

    def of_batch(rows: Rows) -> Rows:
        rows = evaluated(rows, layout, outputs, data_types)
        return rows if needed is None else rows.where(rows.select(needed).has_value())

    return Mapped(stream, data_types, of_batch)


def evaluated(
    rows: Rows, layout: Layout, outputs: Sequence[Output], data_types: DataTypes, ends: Positions | None = None
) -> Rows:
    """Compute the columns of one batch. If it has several devices, `ends` says where each one ends."""
    batch: Batch | None = None
    columns: list[Column] = []
    for output, data_type in zip(outputs, data_types, strict=True):
        if isinstance(output, int):
            columns.append(rows.columns[output])
        elif isinstance(output, bytes):
            texts = np.empty(len(rows), object)
            texts.fill(output)
            columns.append(Column(texts))
        elif output is None:
            columns.append(empty_column(len(rows), data_type))
        elif isinstance(output, InCommonType):
            batch = batch or Batch(rows, layout, ends)
            columns.append(_in_common_type(batch, layout, output.expression, data_type))
        else:
            batch = batch or Batch(rows, layout, ends)
            columns.append(batch.column(output, data_type))
    return Rows(rows.times, tuple(columns))


def _in_common_type(batch: Batch, layout: Layout, expression: Expression, common: DataType) -> Column:
    own = stored_type(expression, layout.kinds)
    try:
        return in_common_type(batch.column(expression), own, common, text_of(expression)[:200])
    except IntegerRounded as rounded:
        raise ExpressionRefused(
            f"{rounded}. Select the INT64 series in a query of their own, or write CAST(... AS DOUBLE) to round them"
        ) from None
