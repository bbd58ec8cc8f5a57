"""Presents the input of each write method in one form, for the checks and the memory of a `Session`.

The memory gets only the latest row of each series, and a copy of it, because callers reuse their lists and arrays.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cached_property, partial
from typing import Any, Protocol

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.tables.blocks import TableRows, values_in
from iotdb_cluster.client.tables.containers import decoded
from iotdb_cluster.client.tables.given_times import GivenTimes
from iotdb_cluster.client.tables.single_rows import RowValues, values_by_name
from iotdb_cluster.client.tables.typed_columns import TypedColumns
from iotdb_cluster.client.tables.write_checks import CheckedRows, Rows
from iotdb_cluster.collisions.sent_values import RowsWrite, RowWrite, SentValues, Write
from iotdb_cluster.columns.numbering import hashes_of
from iotdb_cluster.types.paths import stored_nodes, stored_path

_VIEWS = frozenset({pa.string_view(), pa.binary_view()})
_VALUE_BYTES = 40
"""The estimated memory of a Python value, without the characters of a string."""

_Groups = Mapping[tuple[str, ...], Rows]
"""Lists of measurements as the caller wrote them, each with the rows that have a value for all of them."""


class GivenRows(Protocol):
    """The rows of one call of a write method."""

    @property
    def checked(self) -> CheckedRows: ...

    def latest(self, refused: Collection[int]) -> Write | None:
        """Return the latest value of each series outside of the `refused` rows, or None if there is none."""


class ChosenRows(RowsWrite):
    """A write of some rows of a call. The arguments of `values_in` are positions among these rows."""

    __slots__ = ("_groups", "_values_in")

    def __init__(
        self,
        checked: CheckedRows,
        rows: Rows,
        values_in: Callable[[Rows], SentValues],
        groups: Callable[[], _Groups],
        value_bytes: int,
    ) -> None:
        """Neither function may keep the whole call in memory."""
        places = np.zeros(len(rows), np.intp) if checked.device_of is None else checked.device_of[rows]
        is_each_once = len(rows) == len(checked.devices) and (places[1:] > places[:-1]).all()
        devices = checked.devices if is_each_once else list(map(checked.devices.__getitem__, places.tolist()))
        rests_ns = checked.times.rests_ns
        rests_ns = np.zeros(len(rows), np.int64) if rests_ns is None else rests_ns[rows]
        super().__init__(devices, checked.times.values[rows], rests_ns, value_bytes)
        self._values_in, self._groups = values_in, groups

    def values_in(self, rows: Rows) -> SentValues:
        return self._values_in(rows)

    def name_keys(self) -> Rows:
        keys = np.zeros(len(self.times), np.int64)
        for names, rows in self._groups().items():
            keys[rows] += hash(names)
        return keys

    def cells(self, rows: Rows) -> tuple[Rows, Rows]:
        is_wanted = np.zeros(len(self.times), np.bool_)
        is_wanted[rows] = True
        groups = [(hashes_of(stored_nodes(names)), own[is_wanted[own]]) for names, own in self._groups().items()]
        row_of = np.concatenate([own.repeat(len(hashes)) for hashes, own in groups])
        return row_of, np.concatenate([np.tile(hashes, len(own)) for hashes, own in groups])


class ListedRows:
    """The rows of `insert_rows`."""

    def __init__(self, checked: CheckedRows, cells: Sequence[RowValues]) -> None:
        self.checked = checked
        self._cells = cells

    def latest(self, refused: Collection[int]) -> Write | None:
        rows = self._latest_rows(refused)
        if not len(rows):
            return None
        kept = self._cells if len(rows) == len(self._cells) else [self._cells[row] for row in rows.tolist()]
        names, _, texts, _ = zip(*kept, strict=True)
        value_bytes = 2 * (sum(map(len, map("".join, texts))) + _VALUE_BYTES * sum(map(len, names)))
        return ChosenRows(self.checked, rows, partial(_values_in, kept), partial(_groups_of, names), value_bytes)

    def _latest_rows(self, refused: Collection[int]) -> Rows:
        """Return the newest stored row of each device and list of measurements, in ascending order."""
        cells, checked = self._cells, self.checked
        if len(checked.devices) == len(cells) and not refused:
            return np.arange(len(cells))
        assert checked.device_of is not None
        places, order = checked.device_of.tolist(), checked.times.values.argsort(kind="stable").tolist()
        latest = {(places[row], cells[row].names): row for row in order if row not in refused}
        return np.array(sorted(latest.values()), np.intp)


def _values_in(cells: Sequence[RowValues], rows: Rows) -> SentValues:
    return SentValues.of_rows(rows, [values_by_name(cells[row]) for row in rows.tolist()])


def _groups_of(names: Sequence[tuple[str, ...]]) -> _Groups:
    if names.count(names[0]) == len(names):
        return {names[0]: np.arange(len(names))}
    by_names: dict[tuple[str, ...], list[int]] = {}
    for row, own in enumerate(names):
        by_names.setdefault(own, []).append(row)
    return {own: np.array(rows) for own, rows in by_names.items()}


class TabletRows:
    """The rows of `insert_tablet` with stated types and without gaps."""

    def __init__(self, typed: TypedColumns) -> None:
        self._typed = typed

    @cached_property
    def checked(self) -> CheckedRows:
        return self._typed.checked()

    def _names(self) -> Sequence[str]:
        return stored_nodes(self._typed.measurements)

    def latest(self, refused: Collection[int]) -> Write | None:
        row = _newest_row(self._typed.times)
        values = [column[row] for column in self._typed.values]
        return _row_write(stored_path(self._typed.device), self._typed.times, row, self._names(), values)


def _newest_row(times: GivenTimes) -> int:
    """Return the last of the rows that have the greatest timestamp."""
    return len(times.values) - 1 - int(times.values[::-1].argmax())


def _row_write(device: str, times: GivenTimes, row: int, names: Sequence[str], values: Sequence[object]) -> RowWrite:
    rest_ns = 0 if times.rests_ns is None else int(times.rests_ns[row])
    return RowWrite(device, int(times.values[row]), rest_ns, names, values)


class TableValues:
    """The rows of a table."""

    def __init__(self, rows: TableRows) -> None:
        self._rows = rows

    @cached_property
    def checked(self) -> CheckedRows:
        return self._rows.checked()

    def _names(self) -> Sequence[str]:
        return stored_nodes(list(self._rows.kinds))

    def latest(self, refused: Collection[int]) -> Write | None:
        table, kinds = self._rows.arrow, self._rows.kinds
        if not kinds or len(refused) == len(table):
            return None
        devices, times = self._rows.devices, self._rows.times
        columns = dict(zip(table.column_names, table.columns, strict=True))
        if len(devices) == 1 and not refused:
            row = _newest_row(times)
            if None not in (values := [columns[name][row].as_py() for name in kinds]):
                return _row_write(devices[0], times, row, self._names(), values)
        order = _in_order_of_time(times, self._rows.device_of, len(devices))
        if refused:
            order = order[~np.isin(order, list(refused))]
        with_gaps = dict.fromkeys([name for name in kinds if columns[name].null_count])
        latest = {tuple([name for name in kinds if name not in with_gaps]): self._last_of_devices(order)}
        for name in with_gaps:
            latest[(name,)] = self._last_of_devices(order[columns[name].is_valid().to_numpy()[order]])
        rows = np.unique(np.concatenate(list(latest.values()))) if with_gaps else next(iter(latest.values()))
        places = {names: rows.searchsorted(own) if with_gaps else np.arange(len(rows)) for names, own in latest.items()}
        kept = _copy_of(table, rows)
        return ChosenRows(
            self.checked, rows, partial(values_in, kept, kinds), places.copy, kept.get_total_buffer_size()
        )

    def _last_of_devices(self, rows: Rows) -> Rows:
        """Return the last of some rows for each device that has any."""
        if len(self._rows.devices) == len(self._rows.device_of):
            return rows
        if len(self._rows.devices) == 1:
            return rows[-1:]
        last: Rows = np.full(len(self._rows.devices), -1)
        last[self._rows.device_of[rows]] = rows
        return last[last >= 0]


def _copy_of(table: pa.Table, rows: Rows) -> pa.Table:
    """Copy some rows of a table. Arrow cannot take rows from views of strings, so these are decoded first."""
    if not _VIEWS.isdisjoint(table.schema.types):
        table, rows = table[rows.min() : rows.max() + 1], rows - rows.min()
        columns = [decoded(each) if each.type in _VIEWS else each for each in table.columns]
        table = pa.Table.from_arrays(columns, table.column_names)
    return table.take(pa.array(rows))


def _in_order_of_time(times: GivenTimes, device_of: NDArray[Any], device_count: int) -> Rows:
    """Return the positions of all rows, in an order in which the newest row of each device is its last one."""
    rows = np.arange(len(device_of))
    if device_count == len(rows):
        return rows
    if device_count == 1:
        is_in_order = times.values[-1] == times.values.max()
    else:
        last = np.empty(device_count, np.int64)
        last[device_of] = times.values
        is_in_order = (times.values <= last.take(device_of)).all()
    return rows if is_in_order else times.values.argsort(kind="stable")
