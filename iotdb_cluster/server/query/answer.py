"""The result of a query: its columns, and its rows in pages."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import TIME, array_of
from iotdb_cluster.server.query.operators.streams import Pages, in_memory
from iotdb_cluster.server.query.rows import Rows, scattered
from iotdb_cluster.server.query.selection import OutputColumn
from iotdb_cluster.types.schema import DataType

Cell = str | int | float | None
"""The value of one cell in the rows that `table_answer` takes."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of a query: its columns as the client sees them, and its rows.

    `pages` has one stream for all distinct columns. If the answer is not `aligned`, it has one for each of them.
    """

    columns: tuple[OutputColumn, ...]
    operation: str
    pages: tuple[Pages, ...]
    has_time: bool = True
    aligned: bool = True
    warnings: Sequence[str] = ()
    """Warnings for the user about the query. Reading a later page may add more."""

    def close(self) -> None:
        """Free all memory."""
        for pages in self.pages:
            pages.close()


def table_answer(
    columns: Sequence[tuple[str, DataType]],
    rows: Iterable[Sequence[Cell]],
    operation: str = "SHOW",
    *,
    times: Sequence[int] | None = None,
) -> Answer:
    """Build a result from rows in memory, as for SHOW or the counts of SELECT INTO. Most results have no `times`."""
    known = list(rows)
    data_types = tuple([data_type for _, data_type in columns])
    made = Rows(
        np.zeros(len(known), TIME) if times is None else np.array(times, TIME),
        tuple([column_of_cells([row[at] for row in known], data_type) for at, data_type in enumerate(data_types)]),
    )
    return rows_answer(columns, made, operation, has_time=times is not None)


def rows_answer(
    columns: Sequence[tuple[str, DataType]], rows: Rows, operation: str = "SHOW", *, has_time: bool = False
) -> Answer:
    """Build a result like `table_answer`, from rows that are already arranged in columns."""
    output = tuple([OutputColumn(label, data_type) for label, data_type in columns])
    stream = in_memory(rows, tuple([data_type for _, data_type in columns]))
    return Answer(output, operation, (Pages(stream),), has_time=has_time)


def column_of_cells(cells: Sequence[Cell], data_type: DataType) -> Column:
    valid = np.array([cell is not None for cell in cells], np.bool_)
    is_text = data_type is DataType.TEXT
    known = [str(cell).encode("utf-8", "surrogateescape") if is_text else cell for cell in cells if cell is not None]
    column = Column(array_of(known, data_type))
    return column if valid.all() else scattered(column, valid, len(cells), data_type)
