"""A node makes the replicas that its applied meta log asks for."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.controllers.members import replicas
from iotdb_cluster.cluster.controllers.members.replicas import is_missing
from iotdb_cluster.cluster.metagroup.state import MetaState
from tests.topology.rosters import ids, node, promoted, roster_of, settled


def missing(roster, header, on, *, had_one=False):
    return is_missing(roster, roster.group(node(header).identifier), node(on).identifier, had_one=had_one)


@pytest.mark.parametrize(("on", "expected"), [(10, True), (20, True), (30, False)])
def test_a_replica_is_made_where_the_ring_wants_it(on, expected):
    assert expected is missing(roster_of(10, 20, 30, replica_num=2), 10, on)


def test_an_initial_member_that_leaves_makes_its_replica_until_a_successor_is_reported():
    """Two replicas: without the initial member that leaves, the new group would never have a majority."""
    roster = promoted(roster_of(10, 20, 30, replica_num=2), node(5)).after_removing(node(10), is_urgent=True)
    assert ids(5, 10) == roster.group(node(5).identifier).initial_members
    assert ids(5, 20) == roster.wanted_members(node(5).identifier)
    assert missing(roster, 5, on=10)
    assert missing(roster, 5, on=20)
    assert not missing(settled(roster), 5, on=10)


def test_a_dropped_replica_is_not_made_again():
    roster = promoted(roster_of(10, 20, 30, replica_num=2), node(5)).after_removing(node(10), is_urgent=True)
    assert not missing(roster, 5, on=10, had_one=True)


@pytest.mark.parametrize("is_receiving", [True, False])
def test_a_replica_is_dropped_only_when_no_files_are_pulled_into_its_directory(monkeypatch, is_receiving):
    dropped = []
    monkeypatch.setattr(replicas, "may_drop", lambda *_: True)
    monkeypatch.setattr(replicas.ReplicaCheck, "allows", lambda *_, has_ended: True)
    monkeypatch.setattr(replicas.ReplicaController, "_drop", lambda _, member: dropped.append(member))
    receiver = SimpleNamespace(is_receiving=lambda group: is_receiving)
    maker = SimpleNamespace(hooks=SimpleNamespace(receiver=receiver))
    context = SimpleNamespace(me=node(30))
    member = SimpleNamespace(
        group=node(10).identifier,
        raft=SimpleNamespace(is_leader=False),
        flushing=SimpleNamespace(is_busy=False),
        store=SimpleNamespace(ordering=SimpleNamespace(stop=lambda: True)),
    )
    controller = replicas.ReplicaController(context, SimpleNamespace(state=MetaState()), None, maker, None)
    assert controller._is_settled(roster_of(10, 20, 30, replica_num=2), member) is not is_receiving
    assert dropped == ([] if is_receiving else [member])
