"""What the checks, the loader and the comparison need from a file of any format.

They read its rows in *parts*, which are batches of a few megabytes.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from iotdb_cluster.apps.import_export.importer.comparing.points import Points, no_points
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times

type Expired = dict[str, tuple[int, int, int]]
"""The rows that a time to live has refused, by the reason: their number, the first and the last time."""
type TimeFilter = Callable[[Times], Mask]


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a pass over the files is. `done` and `total` have the same unit; `total` is 0 if it is unknown.

    `rows` and `points` are 0 until the import writes or compares.
    """

    done: int
    total: int
    rows: int = 0
    points: int = 0


@dataclass(frozen=True, slots=True)
class Written:
    """The result of writing one batch of rows: the number of stored points, and what the cluster has refused."""

    points: int
    refused_rows: int = 0
    """The number of rows that the plan has counted as stored, and that the cluster has refused wholly or in part."""
    refused_points: Points = field(default_factory=no_points)
    expired: Expired = field(default_factory=dict)


class SourcePart(Protocol):
    """A batch of consecutive rows, whose values already have the types of their series."""

    @property
    def row_count(self) -> int: ...

    @property
    def done(self) -> int:
        """How much of the file is read, in the unit of `Source.size`."""

    def points(self, wanted: TimeFilter | None = None) -> Points:
        """List the points, or only those whose timestamps `wanted` accepts.

        The points of one series are in file order.
        """

    def rows_of_points(self) -> Positions:
        """The position of the row of each of the `points`."""

    def shifted(self, shifts: Times) -> SourcePart:
        """The same rows, with a distance in the cluster's unit added to the timestamp of each."""

    def are_rounded(self) -> Mask:
        """True for each of the `points` whose value lacks digits that the file has."""

    def write(self, session: InternalSession, on_bad: BadRow) -> Written: ...


class Source(Protocol):
    """A file that can be read any number of times."""

    @property
    def size(self) -> int: ...

    def parts(self, on_bad: BadRow) -> Iterator[SourcePart]:
        """Yield the rows in batches, in file order. Rows that cannot be read or converted go to `on_bad`.

        Such rows are left out, except that a line of line protocol keeps the values that fit their series.
        """


def all_parts(sources: Sequence[Source], on_bad: BadRow) -> Iterator[tuple[SourcePart, int, int]]:
    """Yield the batches of rows of several files, each with the amount read so far and the total amount."""
    total = sum(source.size for source in sources)
    before = 0
    for source in sources:
        for part in source.parts(on_bad):
            yield part, before + part.done, total
        before += source.size
