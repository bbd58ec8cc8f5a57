"""The entries with which a successor joins and takes the place of its predecessors."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.metagroup.membership.arrivals import Arrival
from iotdb_cluster.cluster.metagroup.membership.majorities import MajorityMissing, checked_takeover
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import ChangeRunning, MetadataRefused, Unsupported
from iotdb_cluster.protocol.payloads.roster import remove_node_payload, replicas_payload
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.formats import FORMAT_10, FORMAT_11
from iotdb_cluster.types.membership import Membership
from tests.topology.rosters import ids, node, roster_of

NEW = 11
TAKEOVER = Takeover(NEW).payload()


def applied(state, payload):
    return state.apply(Entry(1, state.applied + 1, payload.kind, payload.body))


def after(state, payload):
    state, refusal = applied(state, payload)
    assert refusal is None
    return state


def addition(state, *replaced, takes_over=True):
    return Arrival("", ids(*replaced), state.roster.table.identifiers, takes_over).payload(node(NEW))


def joined(*replaced, members=(10, 20, 30), takes_over=True, is_learner=True):
    """The state in which the new node has joined in order to replace some members."""
    state = MetaState(roster=roster_of(*members), format=FORMAT_11)
    state = after(state, addition(state, *replaced, takes_over=takes_over))
    learning = Payload(EntryKind.MEMBERSHIP, Membership(ids(*members), ids(NEW)).encode())
    return after(state, learning) if is_learner else state


def checked(state, live, stalled=()):
    return checked_takeover(Takeover(NEW), state.replacements, state.roster, state.moves, ids(*live), ids(*stalled))


def test_one_entry_swaps_the_two_nodes_in_every_data_group():
    state = after(joined(30), TAKEOVER)
    roster = state.roster
    assert (ids(30), (10, NEW, 20)) == (roster.leaving, roster.staying)
    assert {ids(10, NEW, 20)} == {roster.wanted_members(header) for header in roster.table.headers}
    assert ids(10, NEW, 20) == roster.group(NEW).initial_members
    assert roster == after(state, TAKEOVER).roster


@pytest.mark.parametrize(
    ("state", "error", "words"),
    [
        (joined(10, takes_over=False), MetadataRefused, "not waiting to replace"),
        (after(joined(10), remove_node_payload(node(NEW))), MetadataRefused, "not waiting to replace"),
        (joined(10, is_learner=False), ChangeRunning, "not a learner yet"),
        (joined(10, 20), MetadataRefused, "2 nodes are too few for 3 replicas"),
        (replace(joined(10), format=FORMAT_10), Unsupported, "0.11.0"),
    ],
    ids=["a plain addition", "cancelled", "too early", "too few would stay", "an earlier format"],
)
def test_a_refused_takeover_removes_nobody(state, error, words):
    unchanged, refusal = applied(state, TAKEOVER)
    assert isinstance(refusal, error)
    assert words in refusal.message
    assert state.roster == unchanged.roster


def test_one_node_replaces_two_after_the_number_of_replicas_was_lowered():
    state = after(joined(10, 20), replicas_payload(2))
    assert (NEW, 30) == after(state, Takeover(NEW, is_urgent=True).payload()).roster.staying


def test_a_node_is_replaced_in_a_cluster_that_has_fewer_nodes_than_replicas():
    assert (NEW, 20) == after(joined(10, members=(10, 20)), TAKEOVER).roster.staying


def test_a_cluster_of_an_earlier_format_records_no_successor():
    state = MetaState(roster=roster_of(10, 20, 30), format=FORMAT_10)
    assert isinstance(applied(state, addition(state, 10))[1], Unsupported)


def test_a_repeated_addition_records_the_successor_once():
    state = joined(10)
    assert state.replacements == after(state, addition(state, 20)).replacements


@pytest.mark.parametrize(("live", "stalled"), [((NEW, 20, 30, 40, 50), ()), ((NEW, 10, 20, 30, 40, 50), (10,))])
def test_only_the_takeover_of_a_dead_or_stalled_node_overtakes_another_change(live, stalled):
    state = after(joined(10, members=(10, 20, 30, 40, 50)), remove_node_payload(node(40)))
    assert isinstance(applied(state, TAKEOVER)[1], ChangeRunning)
    assert ids(10, 40) == after(state, checked(state, live, stalled).payload()).roster.leaving


@pytest.mark.parametrize(
    ("members", "replaced", "live", "words"),
    [
        ((10, 20, 30), 10, (20, 30), "does not answer the meta leader"),
        ((10, 20, 30), 10, (10, NEW, 20), "members of the meta group"),
        ((10, 20, 30, 40, 50), 10, (NEW, 30, 40, 50), "data group of header 10"),
        ((10, 20, 30, 40, 50, 60, 70), 60, (10, NEW, 40, 50, 60, 70), f"data group of header {NEW}"),
    ],
    ids=["the successor", "the meta group", "a group of the predecessor", "the new group"],
)
def test_a_takeover_needs_live_majorities(members, replaced, live, words):
    with pytest.raises(MajorityMissing, match=words):
        checked(joined(replaced, members=members), live)
