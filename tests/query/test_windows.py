"""Windows of months are aggregated run by run, and give what windows of equal length give."""

import asyncio
from datetime import timedelta, timezone
from zoneinfo import ZoneInfo

import numpy as np
import pytest

from iotdb_cluster.query.context import QueryTooLarge
from iotdb_cluster.query.functions.groups import runs_of_windows, window_groups
from iotdb_cluster.query.functions.partial_aggregates import Grid
from iotdb_cluster.query.operators.expressions import UnlessTooLarge, regular_windows
from iotdb_cluster.query.operators.streams import RowList
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.sql.tree import CalendarDuration, TimeGroups
from iotdb_cluster.types.precision import Precision

BEGIN, END = 1_704_063_600_000, 1_767_225_600_000
MONTH, DAY = CalendarDuration(1, 0), CalendarDuration(0, 86_400_000)


@pytest.mark.parametrize("left_open", [False, True])
@pytest.mark.parametrize("zone", [ZoneInfo("Europe/Berlin"), timezone(timedelta(hours=5))])
@pytest.mark.parametrize(("unit", "step"), [(MONTH, MONTH), (DAY, MONTH), (MONTH, CalendarDuration(2, 0)), (DAY, DAY)])
def test_runs_have_the_same_windows(unit: CalendarDuration, step: CalendarDuration, zone, left_open: bool) -> None:
    groups = TimeGroups(BEGIN, END, unit, step, left_open)
    expected = window_groups(groups, zone, Precision.MS)
    grids = [Grid.of(regular_windows(run)) for run in runs_of_windows(groups, zone, Precision.MS)]
    assert expected.first.tolist() == [time for grid in grids for time in grid.starts().tolist()]
    assert int(expected.last[-1]) == grids[-1].last
    assert len(grids) == (1 if step is DAY else len(expected))


def test_windows_that_overlap_are_no_runs() -> None:
    groups = TimeGroups(BEGIN, END, CalendarDuration(2, 0), MONTH)
    assert [] == runs_of_windows(groups, ZoneInfo("Europe/Berlin"), Precision.MS)


class TooLarge(RowList):
    is_closed = False

    async def next_rows(self) -> Rows:
        raise QueryTooLarge("300 MB")

    def close(self) -> None:
        self.is_closed = True


def test_rows_that_need_too_much_memory_come_from_another_stream() -> None:
    rows = Rows(np.array([1, 2]), ())
    first = TooLarge(rows, ())
    stream = UnlessTooLarge(first, RowList(rows, ()))
    assert [1, 2] == asyncio.run(stream.next_rows()).times.tolist()
    assert first.is_closed
    assert 0 == len(asyncio.run(stream.next_rows()))
    with pytest.raises(QueryTooLarge):
        asyncio.run(UnlessTooLarge(first, first).next_rows())
