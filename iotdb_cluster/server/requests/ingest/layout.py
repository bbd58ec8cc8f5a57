"""Arranges the rows of a write request in blocks, and keeps each row's position in the request for its errors.

A *block* holds rows of many devices. A *shape* is the list of columns that a row has. A *layout* says where in the
blocks each value of a request belongs. It does not depend on the values, so it can be reused.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.arrangement import ShapedRows, arranged
from iotdb_cluster.columns.block_layouts import BlockLayout
from iotdb_cluster.columns.block_rows import divided_by_device, merged_blocks
from iotdb_cluster.columns.blocks import ENDS, Ends, counts_of
from iotdb_cluster.columns.buffer_parts import joined_parts
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.columns.values import PACKED, TIME, Times, Values, native
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.block import Block, Packed
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.paths import check_device, stored_nodes, stored_path
from iotdb_cluster.types.plans import InsertPlan
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX, field_count_error
from iotdb_cluster.types.write_rules import CURRENT_TEXT_WRITES, EXACT_TEXT_WRITES, V2020_WRITES, WriteRules

Positions = NDArray[np.int64]
Refusals = list[tuple[RequestError, Sequence[int]]]
"""A list of errors, each with the positions of the rows that it has refused."""
Refused = dict[int, RequestError]
"""Why rows were not written, by their position in the request."""


class RowColumn(NamedTuple):
    """The name, type and properties of one measurement in a row, like a `BlockColumn` without values."""

    name: str
    data_type: DataType | None = None
    props: tuple[tuple[str, str], ...] = ()


RowKind = Sequence[RowColumn] | RequestError
"""The columns of some rows in the order of their values, or the error that refuses them.

Rows without columns are skipped.
"""


@value
class PlacedBlock:
    """A block (rows of many devices), and the position of each of its rows in the client's write request.

    In a request of the current protocol with several tablets, each row has the position of its tablet instead.
    """

    block: Block
    rows: Positions
    received: bytes | None = None
    """The block's encoded form as a client sent it, if any. Copying it is faster than encoding the block again."""

    def rows_of_devices(self, low: int, high: int) -> tuple[Positions, Ends]:
        """Return the request positions of the rows of the block's devices `low` to `high` (exclusive), and their row
        counts.
        """
        ends = np.frombuffer(self.block.row_ends, ENDS)
        return self.rows[ends[low - 1] if low else 0 : ends[high - 1]], counts_of(ends[:high])[low:]

    def of_devices(self, places: Sequence[int]) -> PlacedBlock:
        """Return a block with only the rows of the devices at these ascending positions."""
        return self.divided([np.array(places, np.intp)])[0]

    def divided(self, shares: Sequence[Positions]) -> list[PlacedBlock]:
        """Split the block into one block per share.

        A share lists ascending positions of devices, and shares do not overlap.
        """
        if len(shares) == 1 and len(shares[0]) == len(self.block.devices):
            return [self]
        return [PlacedBlock(block, self.rows[rows]) for block, rows in divided_by_device(self.block, shares)]


@value
class RowBlocks:
    """The valid rows of a write request as blocks, and the errors of its rejected rows.

    The rows of a device keep their order, within a block and from block to block.
    """

    count: int
    blocks: Sequence[PlacedBlock]
    refusals: Refusals


def share_devices(blocks: Sequence[PlacedBlock]) -> bool:
    """True if a device has rows in several of these blocks. Only then does the order of the blocks matter."""
    if len(blocks) < 2:
        return False
    devices = list(chain.from_iterable([each.block.devices for each in blocks]))
    return len(set(devices)) < len(devices)


def merged(blocks: Sequence[PlacedBlock]) -> PlacedBlock:
    """Merge blocks that have the same write rules, and either have the same columns or are all sparse.

    The rows of a device keep the order of the blocks.
    """
    if len(blocks) == 1:
        return blocks[0]
    block, rows = merged_blocks([each.block for each in blocks])
    return PlacedBlock(block, np.concatenate([each.rows for each in blocks])[rows])


class _ReceivedValues(NamedTuple):
    """A `ValueSource` over received bytes: value i begins at `starts[i]` in `data`, and is encoded as on the wire."""

    data: NDArray[np.uint8]
    starts: Positions
    lengths: Positions

    def numbers(self, positions: Positions, data_type: DataType) -> Values:
        # A number may begin at any byte: this array has one for each.
        anywhere = np.ndarray((len(self.data) - WIDTH_BYTES[data_type] + 1,), PACKED[data_type], self.data, 0, (1,))
        return native(anywhere[self.starts.take(positions)], data_type)

    def texts(self, positions: Positions) -> tuple[Positions, Packed]:
        sizes = self.lengths[positions]
        ends, content = joined_parts(self.data, self.starts[positions], sizes)
        return sizes, content[: ends[-1]]


@dataclass(frozen=True, slots=True)
class RowLayout:
    """The arrangement of a write request's rows in blocks, which says where each value belongs."""

    blocks: Sequence[BlockLayout]
    refusals: Refusals
    rules: WriteRules

    @property
    def size_bytes(self) -> int:
        return sum([block.size_bytes for block in self.blocks])

    def filled(self, times: Times, data: NDArray[np.uint8], starts: Positions, lengths: Positions) -> RowBlocks:
        """Build the blocks from the rows' timestamps and values. Value i begins at `starts[i]` in `data`."""
        values = _ReceivedValues(data, starts, lengths)
        blocks = [PlacedBlock(each.filled(times, values, self.rules), each.rows) for each in self.blocks]
        return RowBlocks(len(times), blocks, self.refusals)

    def filled_with(self, times: Sequence[int], values: Sequence[bytes]) -> RowBlocks:
        """Build the blocks as `filled` does, from one list with the encoded values of all rows."""
        lengths = np.fromiter(map(len, values), np.int64, len(values))
        data = np.frombuffer(b"".join(values), np.uint8)
        return self.filled(np.array(times, TIME), data, np.cumsum(lengths) - lengths, lengths)


@dataclass(frozen=True)
class RowNames:
    """The devices and measurements of rows, as the client wrote them."""

    devices: Sequence[str]
    lists: Shapes[str]
    """The distinct lists of measurements that the rows use."""
    list_of: Positions
    """For each row, the position of its measurements in `lists`."""
    are_checked: bool = False
    """True if all device paths are valid, and already spelled as the database stores them."""

    @classmethod
    def of(cls, devices: Sequence[str], measurements: Sequence[Sequence[str]]) -> RowNames:
        lists: dict[tuple[str, ...], int] = {}
        list_of = [lists.setdefault(tuple(names), len(lists)) for names in measurements]
        return cls(devices, Shapes.of(list(lists)), np.array(list_of, np.int64))

    @cached_property
    def counts(self) -> Positions:
        return self.lists.lengths[self.list_of]

    def layout(
        self, shapes: Shapes[RowColumn], shape_of: Positions, errors: Mapping[int, RequestError], rules: WriteRules
    ) -> RowLayout:
        """Arrange the rows in blocks, assuming one value per measurement. Rows without values are left out.

        A shape is a list of columns. `shape_of` gives the shape of each row, and `errors` refuses rows by their shape.
        """
        return layout_of(self.devices, self.counts, shapes, shape_of, errors, rules, are_checked=self.are_checked)


def layout_of_texts(names: RowNames, *, allows_sparse: bool = False) -> RowLayout:
    """Arrange rows in blocks whose columns have no types yet, because the client has sent all values as strings.

    With `allows_sparse`, the blocks get `EXACT_TEXT_WRITES`, because only such rules can mark sparse texts.
    """
    shapes, errors = _shapes_of_texts(names)
    return names.layout(shapes, names.list_of, errors, EXACT_TEXT_WRITES if allows_sparse else V2020_WRITES)


def _shapes_of_texts(names: RowNames) -> tuple[Shapes[RowColumn], dict[int, RequestError]]:
    """Return the columns for each list of measurements, and an error for each empty list.

    If a row names a measurement twice, the last value counts.
    """
    lists = names.lists
    stored = stored_nodes(lists.fields)
    shapes = Shapes(list(map(RowColumn, stored)), lists.numbers, lists.bounds).with_last_of_each(stored)
    return shapes, {
        empty: MalformedInput("a row without values") for empty in np.flatnonzero(lists.lengths == 0).tolist()
    }


def stored_device(name: str) -> str:
    """Return a client's device path as the database stores it. Raises `PathIllegal` if the path is invalid."""
    device = stored_path(name)
    check_device(device)
    return device


def layout_of(
    devices: Sequence[str],
    counts: Positions,
    shapes: Shapes[RowColumn],
    shape_of: Positions,
    errors: Mapping[int, RequestError],
    rules: WriteRules,
    *,
    are_checked: bool = False,
) -> RowLayout:
    """Arrange the rows of a request in blocks. Row i has `counts[i]` values and the columns of shape `shape_of[i]`.

    A shape is a list of columns. `errors` has the numbers of the shapes whose rows are refused, each with its error.
    Rows with too many fields are refused, too.
    """
    if len(shapes.numbers) > ROW_FIELDS_MAX:
        widths = enumerate(shapes.lengths.tolist())
        errors = {**errors, **{shape: error for shape, width in widths if (error := field_count_error(width))}}
    rows: list[int] | None = None
    refusals: Refusals = []
    if errors or not (are_checked and counts.all()):
        devices, rows, refusals = _checked_rows(devices, counts.tolist(), list(map(errors.get, shape_of.tolist())))
    shaped = ShapedRows(devices, shapes, shape_of, counts.cumsum() - counts)
    return RowLayout(
        arranged(shaped, allows_sparse=True, allows_sparse_texts=not rules.rounds_texts, only=rows), refusals, rules
    )


def _checked_rows(
    names: Sequence[str], counts: Sequence[int], errors: Sequence[RequestError | None]
) -> tuple[list[str], list[int], Refusals]:
    """Validate rows, and return their devices in stored form, the positions of the rows to write, and the refusals."""
    devices, rows = list(names), list[int]()
    refusals: Refusals = []
    stored: dict[str, str] = {}
    for row, (name, count, error) in enumerate(zip(names, counts, errors, strict=True)):
        try:
            devices[row] = stored.get(name) or stored.setdefault(name, stored_device(name))
        except RequestError as refusal:
            refusals.append((refusal.detached(), [row]))
            continue
        if error is not None:
            refusals.append((error, [row]))
        elif count:
            rows.append(row)
    return devices, rows, refusals


def check_lengths(**lists: Sequence[object]) -> None:
    """Raise `MalformedInput` unless parallel lists have the same length."""
    if len({len(each) for each in lists.values()}) > 1:
        given = ", ".join(f"{len(each)} {name}" for name, each in lists.items())
        raise MalformedInput(f"lists of different lengths: {given}")


def blocks_of_rows(
    devices: Sequence[str],
    times: Sequence[int],
    measurements: Sequence[Sequence[str]],
    values: Sequence[Sequence[str]],
    *,
    allows_sparse: bool = False,
) -> RowBlocks:
    """Convert rows with text values to blocks. A row with too many or too few values is refused.

    The four lists must have the same length. `allows_sparse` is as in `layout_of_texts`.
    """
    names = RowNames.of(devices, measurements)
    shapes, errors = _shapes_of_texts(names)
    counts, shape_of = np.fromiter(map(len, values), np.int64, len(values)), names.list_of.copy()
    for row in np.flatnonzero(counts != names.counts).tolist():
        shape_of[row] = len(shapes) + row  # A refused row needs a number, but no shape.
        errors[len(shapes) + row] = MalformedInput(
            f"{len(measurements[row])} measurements and {len(values[row])} values"
        )
    layout = layout_of(devices, counts, shapes, shape_of, errors, EXACT_TEXT_WRITES if allows_sparse else V2020_WRITES)
    return layout.filled_with(times, [text.encode() for row in values for text in row])


def blocks_of_plans(rows: Sequence[InsertPlan]) -> RowBlocks:
    return blocks_of_rows(
        [str(row.device) for row in rows],
        [row.time for row in rows],
        [[str(name) for name in row.measurements] for row in rows],
        [[str(value) for value in row.values] for row in rows],
    )


def with_exact_texts(rows: RowBlocks, rules: Rules) -> RowBlocks:
    """Mark untyped blocks so that leaders refuse numbers with a `rounding_error`, if the dialect demands that.

    In the current dialect, their whole numbers also create DOUBLE series, as those of an INSERT do.
    """
    if rules.rounds_integers:
        return rows
    exact = EXACT_TEXT_WRITES if rules.inserts_texts else CURRENT_TEXT_WRITES
    blocks = [
        PlacedBlock(replace(each.block, rules=exact), each.rows)
        if each.block.has_sparse_texts or (each.block.untyped and len(each.block.untyped) == len(each.block.table))
        else each
        for each in rows.blocks
    ]
    return RowBlocks(rows.count, blocks, rows.refusals)
