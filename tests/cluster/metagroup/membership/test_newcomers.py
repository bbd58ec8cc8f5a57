"""A new node counts as joining until it has its data, and no other node ever does."""

from dataclasses import replace

from iotdb_cluster.protocol.payloads.roster import add_node_payload, remove_node_payload, replicas_payload
from iotdb_cluster.topology.data_to_move import bytes_to_move
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.table import balanced
from iotdb_cluster.types.formats import FORMAT_14, NEWEST_FORMAT
from iotdb_cluster.types.membership import Membership
from tests.cluster.metagroup.story import Story, node

OLD, ALL = frozenset({1, 2, 3}), frozenset({1, 2, 3, 4})


def with_a_fourth_voter(format_number=NEWEST_FORMAT):
    story = Story(*OLD)
    story.state = replace(story.state, format=format_number)
    story.enter(add_node_payload(node(4)))
    assert {4} == story.state.joining
    story.members(Membership(OLD, frozenset({4})))
    assert {4} == story.state.joining
    story.members(Membership(ALL))
    return story


def change_roster(story, **changes):
    story.state = replace(story.state, roster=replace(story.state.roster, **changes))
    story.start(1, story.state.applied)  # Any entry will do.


def settle_groups(story):
    roster = story.state.roster
    groups = (replace(group, members=roster.wanted_members(group.header.identifier)) for group in roster.groups)
    change_roster(story, groups=tuple(groups))


def settle_slots(story):
    table = story.state.table
    change_roster(story, table=replace(table, owners=tuple(balanced(table.owners, sorted(ALL)))))


def joined():
    story = with_a_fourth_voter()
    settle_groups(story)
    settle_slots(story)
    return story


def test_a_new_voter_is_joining_while_it_lacks_replicas_or_slots():
    for settle in (settle_groups, settle_slots):
        story = with_a_fourth_voter()
        settle(story)
        assert {4} == story.state.joining
    assert set() == joined().state.joining


def test_nodes_that_receive_data_after_a_removal_or_for_more_replicas_are_not_joining():
    for payload in (remove_node_payload(node(2)), replicas_payload(4)):
        story = joined()
        assert 200 == story.enter(payload)
        assert story.state.roster.change_under_way
        assert set() == story.state.joining


def test_an_older_format_stores_no_newcomers():
    assert set() == with_a_fourth_voter(FORMAT_14 - 1).state.newcomers


def test_a_new_node_has_to_receive_its_final_share_and_a_leaving_one_to_hand_it_over():
    def to_move(story):
        sizes = Placement(sizes={"root.plant": dict.fromkeys(range(100), 10)})
        return bytes_to_move(story.state.roster, story.state.moves, sizes)

    assert 750 == to_move(with_a_fourth_voter())[4]
    story = joined()
    assert {} == to_move(story)
    story.enter(remove_node_payload(node(4)))
    left = to_move(story)
    assert 750 == left[4]
    assert all(left[old] >= 250 for old in OLD)
