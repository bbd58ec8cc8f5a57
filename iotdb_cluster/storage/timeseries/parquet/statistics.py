"""Writes and reads the statistics in a data file's footer, which exist for the large parts of the file.

A *part* is the rows of one device in one row group. Each series in it has a count, a first and last time, a sum, a
minimum, a maximum, and a first and last value.

In the footer they are words with spaces between them. The first is the number of rows from which a part has statistics.
If there is such a part, a table of 64-bit numbers follows for each column, compressed by zlib, in Base64. It has a row
for each of the eight statistics, and a column for each such part. Sums and decimal values are the bits of a double.
TEXT has no values here.
"""

import base64
import zlib
from collections.abc import Mapping, Sequence

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import PARTIALS, Positions, Runs, RunStatistics
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.types.schema import DataType

Table = NDArray[np.int64]

_NUMBER = np.dtype("<i8")
_ROWS = 3 + len(PARTIALS)


class StatisticsWriter:
    """Collects the statistics of each device that has at least `least_rows` rows in a row group.

    For fewer rows, statistics would take too much space.
    """

    def __init__(self, signature: Signature, least_rows: int) -> None:
        self._signature = signature
        self.least_rows = least_rows
        self._tables: list[Table] = []
        self.has_nan = False

    def add(self, rows: DeviceRows) -> None:
        is_large: Mask = rows.counts >= self.least_rows
        if not is_large.any():
            return
        ends = rows.ends[is_large].astype(np.int64)
        runs = Runs(ends - rows.counts[is_large], ends)
        tables = np.zeros((len(self._signature), _ROWS, len(ends)), _NUMBER)
        for key, table in zip(self._signature, tables, strict=True):
            column = rows.columns.get(key)
            if column is not None and (column.valid is None or column.valid.any()):
                found = runs.statistics(rows.times, column, () if key[1] is DataType.TEXT else PARTIALS)
                self.has_nan |= len(found.with_nan()) > 0
                numbers = [found.counts, found.first, found.last, *map(_as_numbers, found.partials.values())]
                table[: len(numbers), found.runs] = numbers
        self._tables.append(tables)

    def text(self) -> str:
        """The text for the footer."""
        tables = np.concatenate(self._tables, axis=2) if self._tables else ()
        words = [base64.b64encode(zlib.compress(table.tobytes(), 2)).decode() for table in tables]
        return " ".join([str(self.least_rows), *words])


def _as_numbers(values: NDArray[np.generic]) -> Table:
    return values.astype(np.float64).view(np.int64) if values.dtype.kind == "f" else values.astype(np.int64)


def read_table(words: Sequence[bytes], column: int, parts: int) -> Table:
    """Decode the statistics of the measurement at position `column` from the words of a footer.

    The table has a row for each statistic, and a column for each of the `parts` large parts (rows of one device in one
    row group). Raise `MalformedInput` if it is damaged.
    """
    try:
        stream = zlib.decompressobj()
        data = stream.decompress(base64.b64decode(words[1 + column]), 8 * _ROWS * parts + 1)
        if not stream.eof:  # The checksum is at the end.
            raise ValueError("a table has no end")
        return np.frombuffer(data, _NUMBER).reshape(_ROWS, parts)
    except (IndexError, ValueError, zlib.error) as error:
        raise MalformedInput(f"the statistics of a data file cannot be read: {error}") from error


def statistics_in(table: Table, places: Positions, data_type: DataType, names: Sequence[str]) -> RunStatistics:
    """Return the statistics in some columns (`places`) of a table from `read_table`, with the aggregates `names`.

    Places without points are left out.
    """
    (filled,) = table[0, places].nonzero()
    counts, first, last, *numbers = table[:, places[filled]]
    partials: Mapping[str, NDArray[np.generic]] = {
        name: _as_values(numbers[PARTIALS.index(name)], DataType.DOUBLE if name == "sum" else data_type)
        for name in names
    }
    return RunStatistics(filled, counts, first, last, partials)


def _as_values(numbers: Table, data_type: DataType) -> NDArray[np.generic]:
    native = NATIVE[data_type]
    return (numbers.view("<f8") if native.kind == "f" else numbers).astype(native, copy=False)
