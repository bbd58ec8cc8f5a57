"""The interface of all sources: named columns, read in batches as often as needed."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.fates import Fates
from iotdb_cluster.errors import ValueRefused

type BadRow = Callable[[int, Sequence[str], str], None]
"""Gets a row that is left out: its number, its cells, and the reason."""

SAMPLE_ROWS = 2_000
SAMPLE_BYTES = 16 * 1024 * 1024
"""The size at which sampling stops, so that a sample of very long rows has fewer of them."""


type Positions = NDArray[np.intp] | slice
"""Selects some rows. A slice always selects all of them."""
ALL_ROWS = slice(None)
_NO_CELLS = np.zeros(0, np.intp), pa.array([], pa.string())
_SPARSE_FACTOR = 20
"""A column is sparse if it has this many times more rows than values."""


def spread(cells: pa.Array, positions: NDArray[np.intp], rows: int) -> pa.Array:
    """Make a column of this many rows that has `cells` at `positions`, and nulls elsewhere."""
    sources = np.full(rows, -1)
    sources[positions] = np.arange(len(positions))
    return cells.take(pa.array(sources, mask=sources < 0))


class SparseColumns(Sequence[pa.Array]):
    """Columns of strings that keep only their filled cells, so that an empty cell costs nothing.

    Indexing gives an ordinary column. Code that looks at every column must use `Batch.filled` instead.
    """

    def __init__(self, rows: int, width: int, filled: Mapping[int, tuple[NDArray[np.intp], pa.Array]]) -> None:
        """`filled` has the ascending positions and the cells of each column that is not empty."""
        self.filled = filled
        self._rows = rows
        self._width = width
        self._whole: dict[int, pa.Array] = {}
        self._empty = pa.nulls(rows, pa.string())

    def __len__(self) -> int:
        return self._width

    def __getitem__(self, place: Any) -> Any:
        if range(self._width)[place] not in self.filled:
            return self._empty
        if place not in self._whole:
            positions, cells = self.filled[place]
            self._whole[place] = spread(cells, positions, self._rows)
        return self._whole[place]

    def head(self, rows: int) -> SparseColumns:
        ends = {place: positions.searchsorted(rows) for place, (positions, _) in self.filled.items()}
        filled = {
            place: (at[: ends[place]], cells[: ends[place]])
            for place, (at, cells) in self.filled.items()
            if ends[place]
        }
        return SparseColumns(min(rows, self._rows), self._width, filled)


class UnreadableRow(ValueRefused):
    """A row that cannot be read, in an import that does not set such rows aside."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"{problem}. Nothing was written; --bad-rows FILE sets such rows aside")


@dataclass(frozen=True, slots=True)
class Batch:
    """Consecutive rows of a table, by column. An empty cell is null."""

    columns: Sequence[pa.Array]
    done: int
    """How much of the table is read, in the unit of `Table.size`."""
    record: Callable[[int], tuple[int, Sequence[str]]]
    """Returns the number in the file and the cells of the row at a position. It is slow, and meant for messages."""
    fates: Fates = field(default_factory=Counter)
    """The counts of the lines that begin no record: empty ones, and those inside a string."""
    with_empty_strings: Sequence[pa.Array] | None = None
    """The same columns with their empty strings, if the file tells those from gaps. Only values may be empty."""

    def filled(self, place: int) -> tuple[Positions, pa.Array]:
        """Return the cells of a column of values with their rows. Gaps are left out only if most cells are gaps."""
        columns = self.with_empty_strings or self.columns
        if isinstance(columns, SparseColumns):
            positions, cells = columns.filled.get(place, _NO_CELLS)
            if _SPARSE_FACTOR * len(cells) < len(columns[0]):
                return positions, cells
        return ALL_ROWS, columns[place]


class Table(Protocol):
    """A file of any format as named columns, which can be read any number of times."""

    size: int
    """How much there is to read, in any unit."""
    unit: str
    """What the number of a row counts: `line` or `row`."""
    declared: Mapping[int, str]
    """The types that the file itself gives to columns, by position. The other columns have strings."""

    def batches(self, on_bad: BadRow) -> Iterator[Batch]:
        """Yield all rows in file order. Rows that cannot be split into the columns go to `on_bad`."""


def ignore_row(number: int, cells: Sequence[str], reason: str) -> None:
    """Do nothing with a bad row. This is the `BadRow` for the passes before the one that reports such rows."""


def sample_of(table: Table) -> list[pa.Array]:
    """Read the first rows of a table, by column. Returns an empty list if there are no rows."""
    batches: list[Sequence[pa.Array]] = []
    rows = size = 0
    for batch in table.batches(ignore_row):
        columns = batch.columns.head(SAMPLE_ROWS) if isinstance(batch.columns, SparseColumns) else batch.columns
        batches.append(columns)
        rows += len(columns[0])
        size += sum(column.nbytes for column in columns) if rows < SAMPLE_ROWS else 0
        if rows >= SAMPLE_ROWS or size >= SAMPLE_BYTES:
            break
    whole = (parts[0] if len(parts) == 1 else pa.concat_arrays(parts) for parts in zip(*batches, strict=True))
    return [column[:SAMPLE_ROWS] for column in whole] if rows else []
