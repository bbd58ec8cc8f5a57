"""The rows of a request that a user with some grants may write."""

import numpy as np
import pytest

from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks, blocks_of_rows
from iotdb_cluster.server.requests.permissions import Permissions, permitted_rows
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from tests.counting import calls_in
from tests.storage.timeseries.timeseries_model import block, rows_in, sparse_block


class Granted(Permissions):
    """A user who may write at and below some paths."""

    is_unlimited = False

    def __init__(self, *paths):
        self._paths = frozenset(paths)
        self._user = "collector"
        self._has_current_names = False

    def places(self, privilege):
        return self._paths


def rows_of(devices):
    return blocks_of_rows(devices, [1] * len(devices), [["s"]] * len(devices), [["1"]] * len(devices))


@pytest.mark.parametrize(
    ("devices", "grants", "refused"),
    [
        (["root.a.x", "root.a", "root.a.y"], ["root.a"], []),
        (["root.a.x", "root.ab.x", "root.a.y"], ["root.a"], [1]),
        (["root.a", "root.a0", "root.a.y"], ["root.a"], [1]),
        (["root.a.x", "root.b.x", "root.c.x"], ["root.a", "root.c"], [1]),
        (["root.a.x", "root.a.y"], ["root.a.x.s"], [1]),
        (["root.a.x"], [], [0]),
    ],
)
def test_only_rows_outside_all_grants_are_refused(devices, grants, refused):
    permitted = permitted_rows(rows_of(devices), Granted(*grants))
    assert refused == [row for _, rows in permitted.refusals for row in rows]
    kept = sorted(row for each in permitted.blocks for row in each.rows.tolist())
    assert [row for row in range(len(devices)) if row not in refused] == kept


@pytest.mark.parametrize("make", [block, sparse_block])
def test_a_row_needs_a_grant_for_each_of_its_own_values(make):
    mine, other = {("s", DataType.DOUBLE): 0.5}, {("t", DataType.TEXT): b"x"}
    rows = [("root.a.x", 1, other), ("root.a.x", 2, mine), ("root.a.x", 3, mine | other), ("root.a.y", 4, other)]
    given = RowBlocks(4, [PlacedBlock(make("root.a", rows).block, np.arange(4))], [])
    permitted = permitted_rows(given, Granted("root.a.x.s", "root.a.y"))
    assert [0, 2] == [row for _, own in permitted.refusals for row in own]
    assert [[rows[1], rows[3]]] == [rows_in(BlockPlan("root.a", each.block)) for each in permitted.blocks]


def test_a_grant_that_covers_all_devices_is_not_checked_for_each():
    def calls_for(count):
        rows = rows_of([f"root.a.d{number}" for number in range(count)])
        return calls_in(lambda: permitted_rows(rows, Granted("root.a")))

    assert calls_for(2) == calls_for(1_000)
