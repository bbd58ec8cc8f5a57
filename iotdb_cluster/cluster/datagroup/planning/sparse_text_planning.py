"""Prepares a sparse block whose values are texts without a type. The rules are those of `block_planning`."""

from dataclasses import replace

import numpy as np

from iotdb_cluster.cluster.datagroup.planning.block_planning import PreparedBlock, type_shown_by
from iotdb_cluster.cluster.datagroup.planning.sparse_planning import SparsePlanner
from iotdb_cluster.columns.blocks import ENDS, Positions
from iotdb_cluster.columns.cell_lists import bits_of
from iotdb_cluster.columns.runs import equal_numbers
from iotdb_cluster.columns.texts import Texts
from iotdb_cluster.columns.values import DECIMALS, Values, refused, rounding_error
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.timeseries.schema.shapes import NO_SERIES
from iotdb_cluster.types.block import BlockColumn
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType


class SparseTextPlanner(SparsePlanner):
    """Converts the texts of a sparse block to the types of their series, with one call for each type.

    The block is then planned like any sparse one. A refused text keeps a meaningless value until its row is removed.
    """

    def prepare(self) -> PreparedBlock:
        types = self._cell_types()
        bits = np.zeros(len(types), np.int64)
        content = b""
        for number, own in equal_numbers(types):
            data_type = DataType(number)
            values = self._converted(own, data_type)
            if data_type is DataType.TEXT:
                bits[own], content = list(map(len, values)), b"".join(values)
            else:
                bits[own] = bits_of(values, data_type)
        self._cells = replace(self._cells, kind_of=types.astype(np.uint8), bits=bits, content=content)
        return super().prepare()

    def _texts(self, cells: Positions) -> Texts:
        sizes, content = self._cells.texts(cells)
        return Texts(BlockColumn("", None, sizes.cumsum(dtype=ENDS).tobytes() + content), len(cells))

    def _cell_types(self) -> Positions:
        """Return the type of each value's series. For a new series, the first text that shows a type decides."""
        types = self._series_types.astype(np.int64)
        (new_cells,) = (types == NO_SERIES).nonzero()
        if not len(new_cells):
            return types
        texts, new_series = self._texts(new_cells), self._series_of[new_cells].tolist()
        chosen: dict[int, DataType] = {}
        for place, series in enumerate(new_series):
            if series not in chosen:
                device, name = self._series_at(int(new_cells[place]))
                try:
                    chosen[series] = type_shown_by(texts.at(place), name, self._block.rules)
                except RequestError as refusal:
                    self._refuse(new_cells[[place]], self._refusal_of(device, name) or refusal)
        types[new_cells] = [chosen.get(series, DataType.TEXT) for series in new_series]
        return types

    def _converted(self, cells: Positions, data_type: DataType) -> Values:
        """Convert some texts to one type, and refuse those that do not fit it."""
        texts = self._texts(cells)
        column, errors = texts.converted(data_type, self._is_kept[cells])
        for place in errors:
            self._refuse(cells[[place]], refused(texts.at(place), data_type, self._series_at(cells[place])[1]))
        if data_type in DECIMALS:
            for place in np.flatnonzero((np.abs(column.values) >= EXACT_IN_DOUBLE) & self._is_kept[cells]).tolist():
                if error := rounding_error(texts.at(place), data_type, self._series_at(cells[place])[1]):
                    self._refuse(cells[[place]], error)
        return column.values
