"""Keeps parsed lines in a compressed temporary file, because parsing costs more than all later passes."""

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import Times

_NUMBERS = pa.list_(pa.int64())
_SCHEMA = pa.schema(
    {
        "line_steps": _NUMBERS,
        "time_steps": _NUMBERS,
        "fields": _NUMBERS,
        "numbers": _NUMBERS,
        "texts": pa.list_(pa.binary()),
        "rest": pa.string(),
    }
)
"""The schema of the temporary file, in which one record holds a whole `Cells`.

Line numbers and times are stored as differences, which compress far better.
"""


class Origin(NamedTuple):
    """The range of bytes in the file that some lines come from, and the database that their points go to."""

    start: int
    end: int
    lines_before: int
    database: str


@dataclass(frozen=True, slots=True)
class Cells:
    """The values of consecutive lines. Each array has an item for each value."""

    origin: Origin
    lines: NDArray[np.int64]
    """Line numbers in the file."""
    times: Times
    fields: NDArray[np.int64]
    """Positions in `LineFields.all`."""
    numbers: NDArray[np.int64]
    """The values, encoded as integers as in `MixedRows.numbers`."""
    texts: Sequence[bytes]
    refused: dict[int, str]
    """Why a line, or a field of it, cannot be stored, by line number."""
    is_rounded: Mask | None = None
    """For each value, whether the conversion to the type of its series has rounded it.

    None if nothing was converted.
    """

    def where(self, is_kept: Mask) -> Cells:
        if is_kept.all():
            return self
        return replace(
            self,
            lines=self.lines[is_kept],
            times=self.times[is_kept],
            fields=self.fields[is_kept],
            numbers=self.numbers[is_kept],
            is_rounded=None if self.is_rounded is None else self.is_rounded[is_kept],
        )

    @property
    def line_starts(self) -> NDArray[np.intp]:
        """The position of the first value of each line."""
        return np.flatnonzero(np.diff(self.lines, prepend=0))


def write_cells(path: Path, batches: Iterable[Cells]) -> None:
    options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
    with path.open("wb") as file, pa.ipc.new_stream(file, _SCHEMA, options=options) as stream:
        for cells in batches:
            numbers = np.diff(cells.lines, prepend=0), np.diff(cells.times, prepend=0), cells.fields, cells.numbers
            arrays = [*(pa.array(each, pa.int64()) for each in numbers), pa.array(cells.texts, pa.binary())]
            lists = [pa.ListArray.from_arrays([0, len(array)], array) for array in arrays]
            rest = json.dumps([cells.origin, list(cells.refused.items())])
            stream.write_batch(pa.record_batch([*lists, pa.array([rest])], _SCHEMA))


def read_cells(path: Path) -> Iterator[Cells]:
    with path.open("rb") as file:
        for record in pa.ipc.open_stream(file, options=pa.ipc.IpcReadOptions(use_threads=False)):
            line_steps, time_steps, fields, numbers = (column.values.to_numpy() for column in record.columns[:4])
            texts = record["texts"].values.to_numpy(zero_copy_only=False).tolist()
            origin, refused = json.loads(record["rest"][0].as_py())
            yield Cells(
                Origin(*origin), line_steps.cumsum(), time_steps.cumsum(), fields, numbers, texts, dict(refused)
            )
