"""The fields of rows that differ from each other.

A *shape* is the list of fields of a row. A request may have as many shapes as rows, but it usually has far fewer
different fields than values. So the fields are listed once, and the shapes are only arrays of their numbers.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import accumulate, chain
from typing import Any, overload

import numpy as np

from iotdb_cluster.columns.frames import last_of_equal, ranges
from iotdb_cluster.columns.numbering import Coded, numbered
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.types.block import ColumnHead
from iotdb_cluster.types.schema import DataType, Properties

SKIPPED = -1
"""The field number that marks a value of a row which is not to be written."""


class CodedFields[H: ColumnHead](Sequence[H]):
    """A list of fields as two coded columns, so that thousands of fields need no object each.

    The values of `names` are sorted and distinct. A *kind* is a data type with series properties. Neither column has a
    value that no field uses. The objects are only created if somebody reads this as a list.
    """

    def __init__(
        self, names: Coded[str], kinds: Coded[tuple[DataType | None, Properties]], new_field: Callable[..., H]
    ) -> None:
        self.names, self.kinds, self._new_field = names, kinds, new_field

    @staticmethod
    def of(fields: Sequence[ColumnHead]) -> CodedFields[ColumnHead]:
        if isinstance(fields, CodedFields):
            return fields
        names = Coded.of([field[0] for field in fields]).in_order()
        return CodedFields[Any](names, Coded(*numbered([field[1:] for field in fields])), lambda *parts: parts)

    def take(self, positions: Positions) -> CodedFields[H]:
        return CodedFields(self.names.take(positions), self.kinds.take(positions), self._new_field)

    @cached_property
    def _listed(self) -> list[H]:
        return [self._new_field(name, *kind) for name, kind in zip(self.names, self.kinds, strict=True)]

    def __len__(self) -> int:
        return len(self.names)

    @overload
    def __getitem__(self, at: int) -> H: ...

    @overload
    def __getitem__(self, at: slice) -> list[H]: ...

    def __getitem__(self, at: int | slice) -> H | list[H]:
        return self._listed[at]

    def __iter__(self) -> Iterator[H]:
        return iter(self._listed)


def names_of_fields(fields: Sequence[ColumnHead]) -> Sequence[str]:
    """Return the name of each field, as a coded list if the fields are coded."""
    return fields.names if isinstance(fields, CodedFields) else [field[0] for field in fields]


@dataclass(frozen=True)
class Shapes[F: Hashable]:
    """Many lists of fields (*shapes*), stored as one array of field numbers.

    Shape i has the numbers from `bounds[i]` up to `bounds[i + 1]` of `numbers`.
    """

    fields: Sequence[F]
    numbers: Positions
    """Positions in `fields`, or `SKIPPED`."""
    bounds: Positions

    @staticmethod
    def of[G: Hashable](shapes: Sequence[Sequence[G | None]]) -> Shapes[G]:
        """Create the shapes from lists of fields. None in a list marks a value that is not to be written."""
        listed = list(chain.from_iterable(shapes))
        fields = [each for each in dict.fromkeys(listed) if each is not None]
        number_of = dict[G | None, int](zip(fields, range(len(fields)), strict=True))
        number_of[None] = SKIPPED
        numbers = np.array(list(map(number_of.__getitem__, listed)), np.intp)
        return Shapes(fields, numbers, np.array(list(accumulate(map(len, shapes), initial=0)), np.intp))

    def __len__(self) -> int:
        return len(self.bounds) - 1

    def __getitem__(self, shape: int | np.intp) -> tuple[F | None, ...]:
        numbers = self.numbers[self.bounds[shape] : self.bounds[shape + 1]].tolist()
        return tuple([None if number == SKIPPED else self.fields[number] for number in numbers])

    @property
    def lengths(self) -> Positions:
        """The number of values of each shape, with the skipped ones."""
        return self.bounds[1:] - self.bounds[:-1]

    @cached_property
    def widths(self) -> Positions:
        """The number of values that each shape writes."""
        is_written = self.numbers != SKIPPED
        return self.lengths if is_written.all() else self.sums(is_written)

    def sums(self, amounts: np.ndarray) -> Positions:
        """Add up `amounts`, which has an item for each of `numbers`, within each shape. Sums may wrap around."""
        totals = np.zeros(len(amounts) + 1, np.intp)
        np.cumsum(amounts, out=totals[1:])
        at_bounds = totals[self.bounds]
        return at_bounds[1:] - at_bounds[:-1]

    def cells(self, shape_of: Positions, starts: Positions) -> tuple[Positions, Positions, Positions]:
        """For each written value of some rows: its row, the number of its field, and its position among all values.

        Row i has the shape `shape_of[i]`, and its values begin at `starts[i]`.
        """
        begins = self.bounds[shape_of]
        lengths = self.bounds[shape_of + 1] - begins
        listed = ranges(begins, lengths)
        rows, numbers = np.arange(len(shape_of)).repeat(lengths), self.numbers[listed]
        positions = listed + (starts - begins).repeat(lengths)
        is_written = numbers != SKIPPED
        if is_written.all():
            return rows, numbers, positions
        return rows[is_written], numbers[is_written], positions[is_written]

    def repeated(self, names: Iterable[str]) -> Positions:
        """Find the positions in `numbers` whose name comes again later in the same shape.

        `names` are those of `fields`.
        """
        if self.lengths.max(initial=0) < 2:
            return self.numbers[:0]
        places: dict[str, int] = {}
        name_of = [places.setdefault(name, len(places)) for name in names]
        if len(places) == len(name_of) and len(set(self.numbers[: len(places) + 1].tolist())) == len(self.numbers):
            return self.numbers[:0]  # No name comes twice in all shapes together.
        written = np.flatnonzero(self.numbers != SKIPPED)
        firsts_of_shapes = (np.arange(len(self)) * len(places)).repeat(self.lengths)
        keys = firsts_of_shapes[written] + np.array(name_of, np.intp)[self.numbers[written]]
        # Names hardly ever repeat, and sorting is much faster than finding the order.
        if last_of_equal(np.sort(keys)).all():
            return written[:0]
        order = np.argsort(keys, kind="stable")
        return written[order[~last_of_equal(keys[order])]]

    def with_last_of_each(self, names: Iterable[str]) -> Shapes[F]:
        """Return shapes that skip each value whose name comes again later in its shape.

        `names` are those of `fields`.
        """
        repeated = self.repeated(names)
        if not len(repeated):
            return self
        numbers = self.numbers.copy()
        numbers[repeated] = SKIPPED
        return Shapes(self.fields, numbers, self.bounds)
