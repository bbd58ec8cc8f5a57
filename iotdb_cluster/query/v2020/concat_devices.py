"""GROUP BY DEVICE of 2020: concatenates the rows of the devices."""

from collections.abc import Callable

import numpy as np

from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import Rows, empty_column, empty_rows
from iotdb_cluster.query.selection import Selection
from iotdb_cluster.query.v2020.binder import BoundSelect
from iotdb_cluster.timeseries.frames import Column
from iotdb_cluster.timeseries.values import NATIVE
from iotdb_cluster.types.schema import DataType


class ConcatDevices:
    """Concatenates the rows of several devices and adds the device's name as the first column.

    A device's series are opened when the previous device has ended. Columns that a device does not have are null.
    """

    def __init__(self, bound: BoundSelect, begin: Callable[[Selection], RowStream]) -> None:
        self._selections = list(reversed(bound.selections))
        self._begin = begin
        self._now: tuple[Selection, RowStream] | None = None
        self.data_types = bound.data_types

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        while True:
            if self._now is None:
                if not self._selections:
                    return empty_rows(self.data_types)
                selection = self._selections.pop()
                self._now = selection, self._begin(selection)
            selection, stream = self._now
            rows = await stream.next_rows()
            if len(rows):
                return self._placed(rows, selection)
            stream.close()
            self._now = None

    def close(self) -> None:
        """Close the open stream. No other one is opened."""
        self._selections = []
        if self._now is not None:
            self._now[1].close()

    def _placed(self, rows: Rows, selection: Selection) -> Rows:
        assert selection.device is not None
        count = len(rows)
        name = np.empty(count, NATIVE[DataType.TEXT])
        name.fill(selection.device.encode())
        columns: list[Column | None] = [Column(name)] + [None] * (len(self.data_types) - 1)
        for place, column in zip(selection.places, rows.columns, strict=True):
            columns[place] = column
        return Rows(
            rows.times,
            tuple(
                [
                    empty_column(count, data_type) if column is None else column
                    for column, data_type in zip(columns, self.data_types, strict=True)
                ]
            ),
        )
