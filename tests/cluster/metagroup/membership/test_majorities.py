"""A change is logged only if every group that it concerns has a live majority before and after it."""

import pytest

from iotdb_cluster.cluster.metagroup.membership.majorities import MajorityMissing, checked_change
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.protocol.payloads.roster import remove_node_payload, replicas_payload
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.types.identity import GroupId
from tests.topology.rosters import ids, node, promoted, roster_of, settled

NO_MOVES = MoveBook()


@pytest.mark.parametrize(
    ("before", "after", "live", "group"),
    [
        (1, 3, [1, 2, 3, 4], None),
        (3, 1, [1, 2, 3, 4], None),
        (3, 4, [1, 2, 3], None),  # the groups wait for node 4, and serve
        (3, 3, [1], None),  # asked again: nothing changes
        (1, 3, [1, 2, 3], 4),  # nobody else has the data of node 4
        (3, 1, [1, 2, 3], 4),  # its group would be on node 4 alone, which could never be removed
        (3, 2, [1, 2, 3], 3),
    ],
)
def test_a_number_of_replicas_needs_live_majorities(before, after, live, group):
    roster = roster_of(1, 2, 3, 4, replica_num=before)
    payload = replicas_payload(after)
    if group is None:
        assert payload == checked_change(payload, roster, NO_MOVES, ids(*live))
        return
    expected = f"{after} replicas are not possible now: .* header {group} too many do not answer .*#4"
    with pytest.raises(MajorityMissing, match=expected):
        checked_change(payload, roster, NO_MOVES, ids(*live))


def test_groups_that_stay_as_they_are_need_no_majority():
    # Node 3 has died with the only copy of its data, while the others get more replicas.
    raised = roster_of(1, 2, 3, replica_num=1).after_replicas(3, 7)
    assert checked_change(replicas_payload(1), raised, NO_MOVES, ids(1, 2))


def test_what_the_meta_log_would_refuse_is_refused_at_once():
    with pytest.raises(MetadataRefused, match="5 replicas are not possible: a cluster of 3 nodes"):
        checked_change(replicas_payload(5), roster_of(1, 2, 3), NO_MOVES, ids(1, 2, 3))


def test_a_node_is_not_removed_if_a_group_would_lack_a_majority():
    roster = roster_of(1, 2, 3, 4)
    logged = checked_change(remove_node_payload(node(1)), roster, NO_MOVES, ids(2, 3, 4))
    assert remove_node_payload(node(1), is_urgent=True) == logged
    with pytest.raises(MajorityMissing, match="can't be removed now"):
        checked_change(remove_node_payload(node(1)), roster, NO_MOVES, ids(3, 4))


@pytest.mark.parametrize(("live", "is_urgent"), [([1, 2, 3, 4], False), ([2, 3, 4], True)], ids=["alive", "dead"])
def test_the_removal_of_a_dead_node_is_urgent_whatever_the_leader_has_applied(live, is_urgent):
    """A move may begin between this check and the entry."""
    logged = checked_change(remove_node_payload(node(1)), roster_of(1, 2, 3, 4), NO_MOVES, ids(*live))
    assert remove_node_payload(node(1), is_urgent=is_urgent) == logged


def test_a_group_without_slots_needs_a_majority_only_to_finish_its_moves():
    roster, removal = settled(promoted(roster_of(1, 2, 3, replica_num=1), node(4))), remove_node_payload(node(4))
    assert checked_change(removal, roster, NO_MOVES, ids(1, 2, 3))
    with pytest.raises(MajorityMissing, match="header 4 too many do not answer"):
        checked_change(removal, roster, NO_MOVES.plan(GroupId(1), GroupId(4), [0]), ids(1, 2, 3))


@pytest.mark.parametrize(("stalled", "is_urgent"), [(1, True), (2, False)])
def test_only_the_removal_of_the_stalled_node_itself_overtakes(stalled, is_urgent):
    request = remove_node_payload(node(1))
    logged = checked_change(request, roster_of(1, 2, 3, 4), NO_MOVES, ids(1, 2, 3, 4), ids(stalled))
    assert remove_node_payload(node(1), is_urgent=is_urgent) == logged


def test_the_removal_of_a_stalled_node_needs_live_majorities_like_any_other():
    with pytest.raises(MajorityMissing):
        checked_change(remove_node_payload(node(1)), roster_of(1, 2, 3, 4), NO_MOVES, ids(1, 4), ids(1))
