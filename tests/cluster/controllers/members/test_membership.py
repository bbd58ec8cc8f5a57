"""The next membership, repeated until nothing is due: every path ends at the members that the ring wants."""

import pytest

from iotdb_cluster.cluster.controllers.members.membership import next_group_membership, next_meta_membership
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.replacements import Replacements
from tests.topology.rosters import ids, node, roster_of, settled

NOBODY = frozenset()


def of(voters, learners=()):
    return Membership(ids(*voters), ids(*learners))


@pytest.mark.parametrize(
    ("current", "wanted", "level", "expected"),
    [
        (of([1, 2, 3]), [1, 2, 3], [], None),
        (of([1, 2, 3]), [1, 2, 4], [], of([1, 2, 3], [4])),
        (of([1, 2, 3], [4]), [1, 2, 4], [], None),
        (of([1, 2, 3], [4]), [1, 2, 4], [1, 4], of([1, 2, 4])),
        (of([1, 2, 3], [4]), [1, 4, 5], [4], of([1, 2, 3], [4, 5])),
        (of([1, 2, 3], [4, 5]), [1, 4, 5], [4], None),
        (of([1, 2, 3], [4, 5]), [1, 4, 5], [4, 5], of([1, 4, 5])),
        (of([1, 2, 3], [4]), [1, 2, 5], [4], of([1, 2, 3], [5])),
        (of([1, 2, 3], [4]), [1, 2, 3], [4], of([1, 2, 3])),
        (of([1, 2, 3]), [1, 2], [1, 2], of([1, 2])),
        (of([1]), [1, 2, 3], [1], of([1], [2, 3])),
        (of([1], [2, 3]), [1, 2, 3], [1, 2], None),
        (of([1], [2, 3]), [1, 2, 3], [1, 2, 3], of([1, 2, 3])),
        (of([1, 2, 3]), [1], [1, 2], of([1])),
        # 2 leads, and the only node that would be left does not answer or lags.
        (of([1, 2, 3]), [1], [2, 3], None),
        (of([1, 2, 3]), [1, 2], [2, 3], None),
        (of([1]), [1, 2], [], of([1], [2])),
        (of([1, 2, 3], [4]), None, [4], None),
    ],
)
def test_a_data_group_follows_the_ring(current, wanted, level, expected):
    found = next_group_membership(current, None if wanted is None else ids(*wanted), ids(*level))
    assert expected == found


class Meta:
    """The meta group of a roster, whose leader does what is due until nothing is; everybody catches up at once."""

    def __init__(self, roster):
        self.roster = roster
        self.index = 10
        self.entered = []

    def run(self, level=None):
        """Enter what is due, with all learners level unless told otherwise; the memberships that were entered."""
        self.entered = []
        while True:
            current = self.roster.membership
            due = next_meta_membership(self.roster, current, current.learners if level is None else ids(*level), NOBODY)
            if due is None:
                return self.entered
            changed = due.voters ^ current.voters
            assert len(changed) <= 1, "one voter at a time"
            self.entered.append(due)
            self.index += 1
            self.roster = self.roster.after_membership(due, self.index)
            assert len(self.entered) < 20


def test_a_node_joins_as_learner_and_becomes_a_voter_when_it_is_level():
    meta = Meta(roster_of(1, 2, 3).after_adding(node(4)))
    assert [of([1, 2, 3], [4])] == meta.run(level=[])
    assert [of([1, 2, 3, 4])] == meta.run()
    assert ids(1, 2, 3, 4) == meta.roster.table.identifiers


def test_several_nodes_join_one_after_the_other_even_if_one_of_them_is_dead():
    roster = roster_of(1, 2, 3)
    for new in (9, 5, 7):
        roster = roster.after_adding(node(new))
    meta = Meta(roster)
    assert [of([1, 2, 3], [5, 7, 9]), of([1, 2, 3, 5], [7, 9])] == meta.run(level=[5, 7])
    assert [] == meta.run(level=[7])  # the groups have yet to follow
    meta.roster = settled(meta.roster)
    assert [of([1, 2, 3, 5, 7], [9])] == meta.run(level=[7])


def test_a_node_leaves_as_learner_and_goes_when_nothing_needs_it():
    joined = Meta(roster_of(1, 2, 3).after_adding(node(4)))
    joined.run()
    meta = Meta(settled(joined.roster).after_removing(node(4), is_urgent=False))
    assert [of([1, 2, 3], [4])] == meta.run()
    meta.roster = settled(meta.roster)
    assert [of([1, 2, 3])] == meta.run()
    assert (ids(4), None) == (meta.roster.tombstones, meta.roster.change_under_way)


def test_while_slots_move_no_node_leaves_or_becomes_a_voter():
    joined = Meta(roster_of(1, 2, 3).after_adding(node(4)))
    joined.run()
    roster = settled(settled(joined.roster).after_removing(node(4), is_urgent=False))
    demoted = roster.after_membership(of([1, 2, 3], [4]), 50)
    assert None is next_meta_membership(demoted, demoted.membership, NOBODY, ids(4))
    coming = roster_of(1, 2, 3).after_adding(node(5)).after_membership(of([1, 2, 3], [5]), 50)
    assert None is next_meta_membership(coming, coming.membership, ids(5), ids(1))


@pytest.mark.parametrize(
    ("ring", "silent", "is_promoted"),
    [
        ([1, 2, 3, 4], [2], True),
        ([1, 2, 3, 4], [], False),
        ([1, 2, 3, 4], [1], False),  # only the node that leaves is dead
        ([1, 2, 3, 4], [1, 2], False),  # 9 would bootstrap its group with these two
        ([1, 2, 3, 4, 5], [2], False),  # enough nodes stay to remove the dead one
    ],
)
def test_a_node_joins_during_a_removal_only_if_a_dead_node_cannot_be_removed_without_it(ring, silent, is_promoted):
    roster = roster_of(*ring).after_removing(node(1), is_urgent=False).after_adding(node(9))
    roster = roster.after_membership(of(ring[1:], [1, 9]), 50)
    expected = of([*ring[1:], 9], [1]) if is_promoted else None
    assert expected == next_meta_membership(roster, roster.membership, ids(9), ids(1), ids(*silent))


def test_an_addition_that_is_undone_leaves_no_learner():
    roster = roster_of(1, 2, 3).after_adding(node(4)).after_membership(of([1, 2, 3], [4]), 5)
    meta = Meta(roster.after_removing(node(4), is_urgent=False))
    assert [of([1, 2, 3])] == meta.run()
    # The learner's entry may cross the removal: the node is a stranger by the time it is applied.
    crossed = roster_of(1, 2, 3).after_adding(node(4)).after_removing(node(4), is_urgent=False)
    meta = Meta(crossed.after_membership(of([1, 2, 3], [4]), 6))
    assert [of([1, 2, 3])] == meta.run()


def test_the_last_voter_stays_one():
    roster = roster_of(1, replica_num=1).after_adding(node(2)).after_membership(of([1], [2]), 5)
    assert [of([1, 2])] == Meta(roster).run()
    left = roster_of(1, 2, replica_num=1).after_removing(node(1), is_urgent=False).after_membership(of([1]), 6)
    assert None is next_meta_membership(left, left.membership, NOBODY, NOBODY)


def test_a_node_that_is_not_admitted_becomes_neither_a_learner_nor_a_voter():
    assert None is next_group_membership(of([1, 2, 3]), ids(1, 2, 4), ids(1, 2, 3, 4), admits=lambda node: False)


def test_a_stalled_node_does_not_hold_up_the_successor_of_a_dead_one():
    roster = roster_of(1, 2, 3, 4).after_removing(node(1), is_urgent=False).after_adding(node(9))
    roster = roster.after_membership(of([2, 3, 4], [1, 9]), 50)
    due = next_meta_membership(roster, roster.membership, ids(9), ids(1), silent=ids(2), stalled=ids(1))
    assert of([2, 3, 4, 9], [1]) == due


def after_takeover(nodes, predecessors):
    """The roster and the records of a cluster in which the learner 9 has taken over from `predecessors`."""
    roster = roster_of(*nodes).after_adding(node(9)).after_membership(of(nodes, [9]), 5)
    taken_over = roster.after_takeover(9, ids(*predecessors), 6, is_urgent=True)
    return taken_over, Replacements().after_arrival(9, ids(*predecessors), takes_over=True)


def due_in_format_12(roster, replacements, caught_up):
    return next_meta_membership(roster, roster.membership, ids(*caught_up), NOBODY, replacements=replacements)


@pytest.mark.parametrize(
    ("nodes", "predecessors", "caught_up", "expected"),
    [
        ([1, 2, 3], [3], [1, 9], of([1, 2, 9], [3])),
        ([1, 2, 3], [3], [1, 2, 3], None),
        ([1], [1], [1, 9], of([9], [1])),
        ([1, 2, 3, 4, 5], [4, 5], [1, 2, 4, 9], of([1, 2, 3, 9], [4, 5])),
        # The present voters have a quorum, but the next ones would have none.
        ([1, 2, 3, 4, 5], [4, 5], [1, 4, 5, 9], None),
    ],
)
def test_predecessors_keep_their_votes_until_their_successor_gets_one(nodes, predecessors, caught_up, expected):
    assert expected == due_in_format_12(*after_takeover(nodes, predecessors), caught_up)


def test_a_predecessor_loses_its_vote_alone_once_its_successor_is_removed():
    roster, replacements = after_takeover([1, 2, 3, 4], [4])
    roster = roster.after_removing(node(9), is_urgent=True)
    assert of([1, 2, 3], [4, 9]) == due_in_format_12(
        roster, replacements.limited_to(roster.identifiers, roster.leaving), [1, 2, 3]
    )


def test_a_node_that_is_removed_before_the_takeover_does_not_wait_for_its_successor():
    """The takeover waits for that removal."""
    roster = roster_of(1, 2, 3, 4).after_adding(node(9)).after_membership(of([1, 2, 3, 4], [9]), 5)
    roster = roster.after_removing(node(4), is_urgent=False)
    assert of([1, 2, 3], [4, 9]) == due_in_format_12(
        roster, Replacements().after_arrival(9, ids(4), takes_over=True), [1, 2, 3, 9]
    )
