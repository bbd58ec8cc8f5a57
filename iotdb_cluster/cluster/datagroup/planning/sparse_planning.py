"""Prepares a sparse block, which lists its values one by one, for the log. The rules are those of `block_planning`.

Python code runs only for each new series, each refusal, and each large integer that a conversion may round. A loop over
the measurements would cost as much as one over the values, because such a block often has about as many of each.
"""

from dataclasses import replace

import numpy as np

from iotdb_cluster.cluster.datagroup.planning.block_planning import (
    BasePlanner,
    PreparedBlock,
    SeriesLookup,
    is_date,
    takes_values,
)
from iotdb_cluster.columns.block_rows import devices_of_rows
from iotdb_cluster.columns.blocks import ENDS, Positions
from iotdb_cluster.columns.cell_lists import CellArrays, bits_of
from iotdb_cluster.columns.frames import Mask, last_of_equal
from iotdb_cluster.columns.values import DECIMALS, NATIVE, TIME, rounding_error
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.timeseries.schema.shapes import NO_SERIES, types_of_series, wrong_type
from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds
from iotdb_cluster.types.block import Block, CellList
from iotdb_cluster.types.paths import are_plain_names
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType, Measurement


class SparsePlanner(BasePlanner):
    """Prepares one sparse block of inserted rows for the log. A *cell* is a position in the block's list of values."""

    def __init__(
        self,
        plan: BlockPlan,
        known: DeviceKinds,
        find_series: SeriesLookup = lambda _: None,
        *,
        auto_create: bool,
    ) -> None:
        super().__init__(plan, find_series, auto_create=auto_create)
        assert isinstance(plan.block.columns, CellList)
        self._cells = cells = CellArrays.of(plan.block.columns)
        self._device_of = cells.device_of(plan.block.row_ends)
        self._series_of = self._device_of * len(cells.names) + cells.name_of
        self._series_types = types_of_series(known, cells, self._device_of)
        self._is_kept = np.ones(len(cells.bits), np.bool_)
        """False for the values that are refused."""

    def prepare(self) -> PreparedBlock:
        """Return the typed block and the missing series. A row that cannot be written is refused alone."""
        # The first value decides the type of a new series.
        new_cells = np.flatnonzero(self._series_types == NO_SERIES)
        _, firsts, new_series_of = np.unique(self._series_of[new_cells], return_index=True, return_inverse=True)
        firsts = new_cells[firsts]
        self._series_types[new_cells] = self._cells.types[firsts][new_series_of]
        typed = self._typed()
        self._refuse_impossible_series(firsts, new_cells, new_series_of)
        kept: Positions | None = None
        if self._refusals:
            self._is_kept &= self._unrefused_rows()[typed.rows]
            counts = np.bincount(typed.rows[self._is_kept], minlength=self._block.rows)
            kept = np.flatnonzero(counts)
            if not len(kept):
                return PreparedBlock(None, True, (), kept, tuple(self._refusals))
            typed = typed.chosen(np.flatnonzero(self._is_kept), counts[kept])
            firsts = firsts[np.unique(new_series_of[self._is_kept[new_cells]])]
        is_changed = typed is not self._cells or self._block.has_sparse_texts
        plan = BlockPlan(self._database, self._block_of(typed, kept) if is_changed else self._block)
        return PreparedBlock(plan, is_changed, self._creations_for(firsts), kept, tuple(self._refusals))

    def _block_of(self, cells: CellArrays, kept: Positions | None) -> Block:
        block = self._block
        if kept is None:
            return replace(block, columns=cells.packed(), rules=self._logged_rules)
        devices, ends = devices_of_rows(block, kept)
        times = np.frombuffer(block.times, TIME)[kept].tobytes()
        return Block(devices, ends.astype(ENDS).tobytes(), times, cells.packed(), self._logged_rules)

    def _typed(self) -> CellArrays:
        """Convert all values to the types of their series. Refused values stay as they are."""
        cells = self._cells
        others = np.flatnonzero(cells.types != self._series_types)
        if not len(others):
            return cells
        bits, kind_of = cells.bits.copy(), cells.kind_of.copy()
        pairs = cells.types[others] * len(DataType) + self._series_types[others]
        for pair in np.unique(pairs).tolist():
            given, series_type = map(DataType, divmod(pair, len(DataType)))
            own = others[pairs == pair]
            values = cells.numbers(own, given)
            fits = np.broadcast_to(takes_values(series_type, values, given, self._block.rules), len(own))
            self._refuse_type(own[~fits], given, series_type)
            if given is DataType.INT32 and cells.special_kinds:
                self._refuse_dates(own[fits])
            if given is DataType.INT64 and series_type in DECIMALS:
                is_large: Mask = (values >= EXACT_IN_DOUBLE) | (values <= -EXACT_IN_DOUBLE)
                self._refuse_rounded(own[fits & is_large], series_type)
            if (is_taken := self._is_kept[own]).any():
                bits[own[is_taken]] = bits_of(values[is_taken].astype(NATIVE[series_type]), series_type)
                kind_of[own[is_taken]] = series_type  # The number of a plain kind is that of its type.
        return replace(cells, bits=bits, kind_of=kind_of)

    def _refuse_type(self, refused: Positions, given: DataType, series_type: DataType) -> None:
        if len(refused):
            refused = refused[np.argsort(self._series_of[refused], kind="stable")]
            ends = np.flatnonzero(last_of_equal(self._series_of[refused])) + 1
            for own in np.split(refused, ends[:-1]):
                self._refuse(own, wrong_type(*self._series_at(own[0]), series_type, given))

    def _refuse_dates(self, converted: Positions) -> None:
        """Among values that get another data type, refuse the dates whose series cannot take them."""
        are_dates = np.array([is_date(props) for _, props in self._cells.kinds])
        for cell in converted[are_dates[self._cells.kind_of[converted]]]:
            if error := self._date_refusal(*self._series_at(cell)):
                self._refuse(np.array([cell]), error)

    def _refuse_rounded(self, large: Positions, series_type: DataType) -> None:
        for cell in large:
            if error := rounding_error(str(self._cells.bits[cell]), series_type, self._series_at(cell)[1]):
                self._refuse(np.array([cell]), error)

    def _refuse_impossible_series(self, firsts: Positions, new_cells: Positions, new_series_of: Positions) -> None:
        """Refuse the values of new series that cannot be created.

        `firsts` has one cell of each new series, and `new_series_of` has a position in `firsts` for each of
        `new_cells`.
        """
        devices = list(map(self._block.devices.__getitem__, self._device_of[firsts].tolist()))
        names = list(map(self._cells.names.__getitem__, self._cells.name_of[firsts].tolist()))
        if are_plain_names(names) and not any(self._refusal_of(device, names[0]) for device in set(devices)):
            return
        errors = list(map(self._refusal_of, devices, names, strict=False))
        if any(errors):
            by_series = new_cells[np.argsort(new_series_of, kind="stable")]
            for error, own in zip(errors, np.split(by_series, np.bincount(new_series_of).cumsum()[:-1]), strict=True):
                if error is not None:
                    self._refuse(own[self._is_kept[own]], error)

    def _refuse(self, cells: Positions, error: RequestError) -> None:
        self._is_kept[cells] = False
        self._refusals.append((error, self._cells.rows[cells]))

    def _series_at(self, cell: int) -> tuple[str, str]:
        """The device and the measurement of a value."""
        return self._block.devices[self._device_of[cell]], self._cells.names[self._cells.name_of[cell]]

    def _creations_for(self, firsts: Positions) -> tuple[CreateSeriesPlan, ...]:
        """Return the plans that create the new series.

        `firsts` has the first value of each, sorted by device and name.
        """
        cells, rules = self._cells, self._block.rules
        fields = list(zip(cells.name_of[firsts].tolist(), cells.kind_of[firsts].tolist(), strict=True))
        places = self._device_of[firsts]
        devices_with: dict[tuple[tuple[int, int], ...], list[str]] = {}
        low = 0
        for high in (np.flatnonzero(last_of_equal(places)) + 1).tolist():
            devices_with.setdefault(tuple(fields[low:high]), []).append(self._block.devices[places[low]])
            low = high
        kinds = cells.kinds
        series: dict[tuple[int, int], Measurement] = {
            (name, kind): rules.new_series(cells.names[name], *kinds[kind]) for name, kind in dict.fromkeys(fields)
        }
        return self._creations(
            [(tuple(map(series.__getitem__, own)), devices) for own, devices in devices_with.items()]
        )
