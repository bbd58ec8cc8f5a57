"""The interface of all sources: named columns, read in batches as often as needed."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol, TypeAlias

import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.fates import Fates
from iotdb_cluster.errors import ValueRefused

BadRow: TypeAlias = Callable[[int, Sequence[str], str], None]
"""Gets a row that is left out: its number, its cells, and the reason."""

SAMPLE_ROWS = 2_000
SAMPLE_BYTES = 16 * 1024 * 1024
"""The size at which sampling stops, so that a sample of very long rows has fewer of them."""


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
        batches.append(batch.columns)
        rows += len(batch.columns[0])
        size += sum(column.nbytes for column in batch.columns)
        if rows >= SAMPLE_ROWS or size >= SAMPLE_BYTES:
            break
    return [pa.concat_arrays(parts)[:SAMPLE_ROWS] for parts in zip(*batches, strict=True)] if rows else []
