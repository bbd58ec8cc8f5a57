"""The interface of input files: first a survey, then typed tables."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo
from typing import Any, Protocol, TypeAlias

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.files.columns import Columns
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

Place: TypeAlias = tuple[int, int]
"""Where a part of a file ends: for CSV a byte and a line, for Parquet a row and 0."""

BadRow: TypeAlias = Callable[[int, Sequence[str], str], None]
"""Gets a row that is left out: the number of its first line, its cells, and the reason."""

DEVICES_NAMED = 1_000
"""Maximum number of device names that the survey keeps."""


class UnreadableRow(ValueRefused):
    """A row that cannot be read; `heading` names the column if its type cannot hold a value."""

    def __init__(self, message: str, heading: str = "") -> None:
        super().__init__(message)
        self.heading = heading


@dataclass(frozen=True, slots=True)
class Part:
    """Some rows: a column `TIME`, a column of devices if the file has one, and typed measurements."""

    table: pa.Table
    end: Place
    done: int
    """How much of the file is read, in the unit of `InputFile.size`."""


@dataclass(slots=True)
class Survey:
    """The content of a file, in short."""

    rows: int = 0
    first: int | None = None
    """The earliest time."""
    last: int | None = None
    repeated: int = 0
    """Rows with the same time as the row before, in a file of one device. Only the last of them is kept."""
    devices: dict[str, None] = field(default_factory=dict)
    """The names in the column of devices, in file order."""
    types: dict[str, DataType | None] = field(default_factory=dict)
    """The narrowest type for each column, by heading; None for a column without values."""
    fits_double: set[str] = field(default_factory=set)
    """The headings of texts that are whole numbers in this file. The next file may have 20.5 there."""
    odd: dict[str, tuple[int, str]] = field(default_factory=dict)
    """By heading: line and text of the first value that is not a number, if nearly all values of the column are."""
    _begin: int | None = None
    _end: int | None = None

    @property
    def ascending(self) -> bool:
        """True if the file ends with a later time than it begins with."""
        return self._begin is not None and self._end is not None and self._begin < self._end

    def take(self, times: NDArray[np.int64], devices: pa.Array | None) -> None:
        """Count more rows."""
        if not len(times):
            return
        self.rows += len(times)
        low, high = int(times.min()), int(times.max())
        self.first = low if self.first is None else min(low, self.first)
        self.last = high if self.last is None else max(high, self.last)
        if devices is None:
            self.repeated += int(np.count_nonzero(times[1:] == times[:-1])) + int(times[0] == self._end)
        elif len(self.devices) < DEVICES_NAMED:
            self.devices.update(dict.fromkeys(devices.unique().to_pylist()))
        self._begin = int(times[0]) if self._begin is None else self._begin
        self._end = int(times[-1])


class InputFile(Protocol):
    """A file of time series."""

    columns: Columns
    zone: tzinfo
    precision: Precision
    """The unit of the times."""
    types: dict[str, DataType]
    """The type of each column, by heading; to be set after the survey."""

    @property
    def size(self) -> int:
        """How much there is to read, in any unit."""

    @property
    def form(self) -> str:
        """A description of the detected form of the file; empty if it is the usual one."""

    def survey(self, told: Callable[[int], None], *, skip_bad: bool) -> Survey:
        """Check the whole file. Raises `ValueRefused` for a row that cannot be read, unless `skip_bad`."""

    def parts(self, begin: Place | None, on_bad: BadRow | None) -> Iterator[Part]:
        """The rows in file order, from the beginning or from the end of an earlier part.

        A row that cannot be read goes to `on_bad`, or raises `ValueRefused` with line, column and value.
        """

    def memory(self) -> dict[str, Any]:
        """The state that a later run needs to continue without a survey, besides `types`. It can be written as JSON."""

    def remember(self, memory: Mapping[str, Any]) -> None:
        """The counterpart of `memory`."""
