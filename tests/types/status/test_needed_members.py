"""When a cluster can do without a member."""

from dataclasses import replace

from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.status.needed_members import group_that_needs
from iotdb_cluster.types.status.report import GroupReport, Report

VOTERS = (1, 2, 3)


def report(node, headers=(None, 1)):
    return Report(
        *(Node(f"10.0.0.{node}", 9003, node, 40010), 55560, 0, False, "", "", "", 1),
        groups=tuple(GroupReport(header, "follower", None, 1, 5, 5, 5, VOTERS) for header in headers),
        slots={1: 100},
        states=dict.fromkeys(VOTERS, "voter"),
        group_members={1: VOTERS},
    )


def test_the_others_must_be_a_majority_of_each_of_its_groups():
    assert group_that_needs([1], report(2), [report(2), report(3)]) is None
    assert "meta" == group_that_needs([1], report(2), [report(1), report(2)])
    assert "meta" == group_that_needs([1, 3], report(2), [report(2)])
    assert group_that_needs([4], report(2), [report(2)]) is None


def test_a_member_counts_only_with_an_undamaged_replica():
    for third in (report(3, headers=[None]), replace(report(3), damaged_groups=(1,))):
        assert "data 1" == group_that_needs([1], report(2), [report(2), third])


def test_its_own_group_needs_no_majority_if_it_has_no_slots():
    newest = replace(report(2), slots={1: 0})
    assert group_that_needs([1], newest, [report(2), report(3, headers=[None])]) is None


def test_during_a_joint_change_the_others_must_be_a_majority_of_the_outgoing_voters_too():
    def joint(node):
        view = GroupReport(None, "follower", None, 1, 5, 5, 5, members=(2, 3, 4), outgoing=VOTERS)
        return replace(report(node), groups=(view,), slots={})

    assert "meta" == group_that_needs([1], joint(2), [joint(2), joint(4)])
