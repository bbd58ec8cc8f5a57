"""How much disk a removal needs on the nodes that stay."""

import itertools

import pytest

from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.placement import ALL_GROUPS, Placement
from iotdb_cluster.topology.removal_room import bytes_needed
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.helpers.sizes import MIB
from tests.topology.rosters import node


def table_of(replica_num):
    return PartitionTable.initial(map(node, (1, 2, 3, 4)), replica_num=replica_num, slot_count=SLOT_COUNT)


def mb_to_remove_the_fourth(table, placement):
    needed = bytes_needed(Roster.bootstrapped(table), placement, MoveBook(), 4)
    return [needed[staying] // MIB for staying in (1, 2, 3)]


@pytest.mark.parametrize(
    ("replica_num", "mb_by_header", "expected"),
    [
        pytest.param(3, {}, [0, 0, 0], id="no data"),
        pytest.param(3, {1: 100}, [0, 0, 0], id="a group without the node"),
        pytest.param(3, {2: 100}, [100, 0, 0], id="the next node of the ring takes its place"),
        pytest.param(3, {4: 100}, [0, 0, 100], id="a database that moves is linked"),
        pytest.param(1, {1: 100, 2: 100, 4: 30}, [30, 0, 30], id="it passes the next node on its way to the emptiest"),
    ],
)
def test_the_room_for_whole_databases(replica_num, mb_by_header, expected):
    table = table_of(replica_num)
    names = (f"root.hall{number}" for number in itertools.count())
    sizes = {}
    for header, mb in mb_by_header.items():
        name = next(name for name in names if table.header_of(slot_of(name)) == header)
        sizes[name] = {slot_of(name): mb * MIB}
    assert expected == mb_to_remove_the_fourth(table, Placement(sizes=sizes))


def test_a_spread_database_needs_room_only_for_the_missing_quarter():
    table = table_of(3).with_spread("root.plant", [1, 2, 3, 4])
    sizes = {"root.plant": dict.fromkeys(table.slot_map.slots_of("root.plant"), MIB)}
    placement = Placement({"root.plant": ALL_GROUPS}, sizes)
    assert [BUCKETS // 4] * 3 == mb_to_remove_the_fourth(table, placement)
