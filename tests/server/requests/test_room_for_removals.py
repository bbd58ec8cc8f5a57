"""Only the removal of a living node is refused for lack of room."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import ChangeRunning, DiskNearlyFull, Unreachable
from iotdb_cluster.pending import drive
from iotdb_cluster.server.requests.removal_room import check_room
from iotdb_cluster.settings import Settings
from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.membership import Membership
from tests.topology.rosters import ids, node

RESERVE_MB = 8
ALIVE = SimpleNamespace(node=node(4))


def refusal(free_mb, response, stalled=(), moves=(), successor=None):
    """Node 1 must copy 100 MB when node 4 is removed. `response` is what `hello` gets at the address of node 4."""
    table = PartitionTable.initial(map(node, (1, 2, 3, 4)), replica_num=3, slot_count=SLOT_COUNT)
    name = next(name for name in map("root.hall{}".format, range(99)) if table.header_of(slot_of(name)) == 2)
    state = MetaState(roster=Roster.bootstrapped(table), placement=Placement(sizes={name: {slot_of(name): 100 * MIB}}))
    for source, target in moves:
        state = replace(state, moves=state.moves.plan(source, target, table.slots_of(source)[:1]))
    context = Mock(settings=Settings(disk_reserve_mb=RESERVE_MB), stalled_nodes=frozenset(stalled))
    context.peers.introduce = AsyncMock(side_effect=[response])
    spare = {identifier: (mb - 2 * RESERVE_MB) * MIB for identifier, mb in free_mb.items()}
    after_takeover = None
    if successor is not None:
        learning = Membership(table.identifiers, ids(successor))
        joined = state.roster.after_adding(node(successor)).after_membership(learning, 5)
        after_takeover = joined.after_takeover(successor, ids(4), 6, is_urgent=True)
    try:
        work = check_room(context, Mock(spare_bytes=lambda *_: spare), state, node(4), after_takeover)
        drive(work, MonotonicClock())
    except DiskNearlyFull as error:
        return error.message
    return None


def test_the_successor_of_a_living_node_needs_room_for_its_data():
    assert "10.0.0.1:9005 lacks 88 MB" in refusal({5: 20}, ALIVE, successor=5)
    assert None is refusal({5: 20 + 88}, ALIVE, successor=5)


def test_the_refusal_names_only_the_node_that_needs_room():
    assert "other nodes: 10.0.0.1:9001 lacks 88 MB. Make" in refusal({1: 20, 2: 0}, ALIVE)


@pytest.mark.parametrize(
    ("free_mb", "response"),
    [
        pytest.param({1: 100}, ALIVE, id="it may just fit"),
        pytest.param({}, ALIVE, id="the free disk is unknown"),
        pytest.param({1: 20}, Unreachable("nobody there"), id="the node is dead"),
        pytest.param({1: 20}, SimpleNamespace(node=node(9, 9004)), id="a new node has its address"),
    ],
)
def test_a_removal_passes_if(free_mb, response):
    assert None is refusal(free_mb, response)


def test_the_only_stalled_node_does_not_wait_for_a_move_but_needs_room_without_one():
    assert None is refusal({1: 20}, ALIVE, stalled=[4], moves=[(1, 3)])
    assert "lacks 88 MB" in refusal({1: 20}, ALIVE, stalled=[4])


@pytest.mark.parametrize("stalled", [[], [1], [1, 4]])
def test_any_other_removal_that_may_not_fit_waits_for_a_move(stalled):
    with pytest.raises(ChangeRunning):
        refusal({1: 20}, ALIVE, stalled, moves=[(1, 3)])
