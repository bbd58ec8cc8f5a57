"""The problems of names, refused members, clones, and learners."""

from functools import partial
from io import StringIO

import pytest
from rich.console import Console

from iotdb_cluster.cli.status_overview import show_overview
from iotdb_cluster.health.advice import advice_for
from iotdb_cluster.health.steps import Action
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.status.report import MoveReport, Report, SnapshotReport
from tests.client.admin.test_problems import STRANGER, THIRD, assert_only, over_time, problems
from tests.client.reports import HEADERS, NODES, at, blind, group, healthy, merge_reports, report

LEARNING = {"members": (1, 2), "learners": (3,)}
NO_NAME = ("the look-up of db2 has failed",)


def test_a_refused_member_is_a_fault_although_its_groups_work():
    found = problems(healthy(1, refused_members={3: "an old copy"}), healthy(2), healthy(3))
    assert_only(found, "node_refused", THIRD, "is refused by 127.0.0.1:9001: an old copy.")


def test_a_silent_member_that_still_calls_is_not_given_up():
    found = problems(healthy(1, refused_members={3: "it calls from elsewhere"}), healthy(2))
    assert_only(found, "node_silent", THIRD, "it calls from elsewhere")
    assert "lost for good" not in found[0].message


def test_a_clone_is_named_once_with_its_address():
    found = problems(*(healthy(me, clones={3: "10.0.0.9"}) for me in (1, 2)), healthy(3))
    assert_only(found, "node_cloned", THIRD, "from 10.0.0.9 within")


def test_nodes_that_cannot_be_looked_up_are_not_given_up():
    quorum, names = over_time(lambda _: [blind(1, group(None, None, 1), name_troubles=NO_NAME)], 5)
    assert ("no_quorum", "name_lookup_failing") == (quorum.kind, names.kind)
    assert "lost for good" not in quorum.message
    assert NO_NAME[0] in names.message


@pytest.mark.parametrize(
    ("snapshot", "leader", "kind", "words"),
    [
        (None, 1, "change_waiting", "it has applied 7 of 50 entries of data 2"),
        (None, None, "change_waiting", "it hears no leader of data 2"),
        (SnapshotReport(90 * MIB, 30 * MIB), 1, "change_waiting", "it has copied 30 of 90 MB of data 2"),
        (SnapshotReport(90 * MIB, has_failed=True), 1, "change_waiting", "in the log of 127.0.0.1:9001"),
        (SnapshotReport(90 * MIB, has_failed=True, lacks_room=True), 1, "change_stuck", "lacks 78 MB"),
    ],
)
def test_a_change_says_why_it_waits_for_a_learner(snapshot, leader, kind, words):
    disk = {"disk_free_bytes": 20 * MIB, "disk_reserve_bytes": 8 * MIB}
    learner = healthy(3, group(2, leader, 3, **LEARNING, **at(7)), snapshots={2: snapshot} if snapshot else {}, **disk)
    voters = [healthy(me, group(2, 1, me, **LEARNING)) for me in (1, 2)]
    assert_only(problems(*voters, Report.from_json(learner.to_json())), kind, THIRD, words)


DISK = {"disk_free_bytes": 20 * MIB, "disk_reserve_bytes": 8 * MIB}
WAITS_FOR_ROOM = SnapshotReport(90 * MIB, 10 * MIB, has_failed=True, lacks_room=True)


@pytest.mark.parametrize(
    ("snapshot", "free_mb", "words"),
    [
        (None, 20, "it has applied 7 of 50 entries of data 2. After a start, wait."),
        (None, 3, "cannot catch up: it lacks 5 MB or more of free space for data 2. Make room"),
        (SnapshotReport(90 * MIB, 30 * MIB), 20, "it has copied 30 of 90 MB of data 2"),
        (WAITS_FOR_ROOM, 20, "cannot catch up: it lacks 68 MB or more of free space for data 2. Make room"),
    ],
)
def test_a_voter_that_is_behind_shows_its_progress_or_the_room_that_it_lacks(snapshot, free_mb, words):
    disk = {**DISK, "disk_free_bytes": free_mb * MIB}
    behind = healthy(3, group(2, 1, 3, **at(7)), snapshots={2: snapshot} if snapshot else {}, **disk)
    found = over_time(lambda _: [healthy(1, group(2, 1, 1)), healthy(2, group(2, 1, 2)), behind], 6)
    assert_only([each for each in found if each.kind != "disk_full"], "replica_behind", THIRD, words)


def test_a_repair_names_the_room_that_it_lacks():
    damaged = healthy(3, damaged_groups=(2,), snapshots={2: WAITS_FOR_ROOM}, **DISK)
    assert_only(problems(healthy(1), healthy(2), damaged), "file_damaged", THIRD, "lacks 68 MB or more to fetch")


def test_the_missing_room_includes_what_a_waiting_expiry_needs():
    damaged = healthy(3, damaged_groups=(2,), snapshots={2: WAITS_FOR_ROOM}, copy_floor_bytes=20 * MIB, **DISK)
    assert_only(problems(healthy(1), healthy(2), damaged), "file_damaged", THIRD, "lacks 80 MB or more to fetch")


def test_status_lists_each_copy_with_its_progress_or_its_missing_room():
    move = MoveReport(4, 1, 2, 9, "copying", total_bytes=50 * MIB, lacks_room=True)
    waiting = healthy(3, snapshots={2: WAITS_FOR_ROOM}, moves=(move,), **DISK)
    copying = healthy(2, snapshots={1: SnapshotReport(90 * MIB, 30 * MIB)}, moves=(move,))
    status = merge_reports([waiting, copying])
    assert [(2, 1, "copying", 0), (3, 2, "waiting for room", 68 * MIB)] == [
        (each["node"], each["header"], each["state"], each["missing_bytes"])
        for each in status.as_json()["replica_copies"]
    ]
    console = Console(width=200, record=True, file=StringIO())
    show_overview(status, console)
    shown = console.export_text()
    assert "30.0 of 90.0 MB" in shown
    assert "10.0 of 90.0 MB; lacks 68 MB of free space" in shown
    assert "MB left); lacks 38 MB of free space" in shown


def test_a_change_names_a_learner_that_does_not_respond():
    _, waiting = problems(*(healthy(me, group(2, 1, me, **LEARNING)) for me in (1, 2)))
    assert_only([waiting], "change_waiting", THIRD, "it is to join data 2, but does not respond")


# -- a node and its successor

SUCCEEDED = {"members": (*NODES, STRANGER), "successors": {3: 77}}


def silence_of(node, found):
    (message,) = [
        each.message for each in found if each.kind == "node_silent" and f"(node {node}) does" in each.message
    ]
    return message


def test_an_address_with_two_dead_members_is_named_once_and_waiting_is_not_advised():
    lacking = {"members": (2, 3, 77)}
    states = {3: "leaving", 77: "voter"}
    found = problems(
        healthy(1, group(2, None, 1, **lacking), states=states, **SUCCEEDED),
        healthy(2, group(2, None, 2, **lacking), states=states, **SUCCEEDED),
    )
    assert "responds. Start 127.0.0.1:9003. If that is not possible, see" in found[0].message
    assert "cannot finish while the group 'data 2' has no majority. Start 127.0.0.1:9003. " in silence_of(3, found)
    assert "wait" not in silence_of(3, found) + silence_of(77, found)


def test_a_member_whose_address_a_new_one_has_taken_is_not_to_be_started():
    lacking = {"members": (1, 2, 3)}
    found = problems(
        healthy(1, group(2, None, 1, **lacking), **SUCCEEDED),
        report(3, group(None, 1, 77), node=STRANGER, **SUCCEEDED),
    )
    assert "Start 127.0.0.1:9002. " in found[0].message


def test_a_group_in_a_joint_change_needs_a_majority_of_its_outgoing_voters_too():
    joint = {"members": (1, 2, 77), "outgoing": (1, 2, 3)}
    successor = report(3, group(None, 1, 77), group(2, None, 77, **joint), node=STRANGER, **SUCCEEDED)
    stalled, *_ = problems(healthy(1, group(2, None, 1, **joint), **SUCCEEDED), successor)
    assert_only([stalled], "group_not_committing", "group data 2", "Start 127.0.0.1:9002. ")


def test_a_dead_successor_that_is_on_the_ring_without_a_vote_is_to_be_replaced():
    changes = {"states": {3: "leaving", 77: "learner"}, "slots": {1: 1, 2: 1, 3: 1, 77: 0}, **SUCCEEDED}
    found = problems(healthy(1, **changes), healthy(2, **changes))
    assert "run 'iotdb-cluster replace 77'" in silence_of(77, found)
    assert "may not finish without 127.0.0.1:9003 (node 77)" in silence_of(3, found)


def test_the_obstacle_of_a_successor_is_shown_for_both_nodes():
    changes = {"states": {77: "learner"}, **SUCCEEDED}
    successor = report(3, group(None, 1, 77), node=STRANGER, obstacle="confirm it", awaits_confirmation=True, **changes)
    found = problems(healthy(1, **changes), healthy(2, **changes), successor)
    assert ["node_silent", "node_joining_or_leaving"] == [each.kind for each in found]
    assert all("held up: confirm it." in each.message for each in found)


@pytest.mark.parametrize(("running", "command"), [((1, 2), "rejoin"), ((1,), "replace 77")])
def test_a_leaving_node_is_told_to_rejoin_only_if_no_group_needs_it(running, command):
    changes = {"states": {3: "leaving", 77: "learner"}, "slots": {1: 1, 2: 1, 3: 1, 77: 0}, **SUCCEEDED}
    found = problems(*(healthy(me, **changes) for me in (*running, 3)))
    assert f"'iotdb-cluster {command}'" in silence_of(77, found)


def test_a_leaving_node_is_not_told_to_rejoin_before_another_member_knows_the_cluster():
    changes = {"states": {3: "leaving", 77: "learner"}, "slots": {1: 1, 2: 1, 3: 1, 77: 0}, **SUCCEEDED}
    starting = [blind(me, *(group(header, None, me) for header in HEADERS)) for me in (1, 2)]
    found = problems(*starting, healthy(3, **changes))
    assert "Wait until the other nodes have elected a leader" in silence_of(77, found)
    assert not any("rejoin" in each.message for each in found)


@pytest.mark.parametrize(("lost", "state"), [(4, "voter"), (5, "leaving")])
@pytest.mark.parametrize("is_moving", [False, True])
def test_a_group_without_slots_needs_a_majority_only_until_its_moves_are_over(lost, state, is_moving):
    members = tuple(Node("127.0.0.1", 9000 + number, number, 40_000 + number) for number in range(1, 8))
    changes = {
        "members": members,
        "states": {4: state},
        "slots": {1: 1, 2: 1, 3: 1, 4: 0},
        "moves": (MoveReport(9, 1, 4, 100, "given up"),) * is_moving,
    }
    meta = partial(group, None, 1, members=tuple(range(1, 8)))
    reports = [healthy(me, meta(me), **changes) for me in (2, 3)]
    reports += [report(1, meta(me), node=members[me - 1], **changes) for me in (6, 7)]
    survey = HealthSurvey([healthy(1, meta(1), group(4, None, 1, members=(1, 4, 5)), **changes), *reports])
    assert (Action.RESCUE if is_moving else Action.REMOVE) is advice_for(survey, members[lost - 1]).if_lost.action


def test_a_voter_whose_request_for_a_removal_is_refused_is_shown():
    found = problems(healthy(1), healthy(2), healthy(3, obstacle="too few nodes"))
    assert_only(found, "node_joining_or_leaving", THIRD, "asks for the removal of another member", "too few nodes")


def test_a_successor_of_too_many_nodes_is_to_be_removed():
    changes = {"members": (*NODES, STRANGER), "states": {77: "learner"}, "successors": {2: 77, 3: 77}}
    successor = report(3, group(None, 1, 77), node=STRANGER, **changes)
    *_, joining = problems(healthy(1, **changes), healthy(2, **changes), successor)
    assert joining.message.endswith("must be cancelled. Run 'iotdb-cluster remove 127.0.0.1:9003 --identifier 77'.")


def test_a_removal_that_lacks_disk_space_does_not_ask_for_patience():
    learning = {"members": (1, 3), "learners": (2,)}
    leaving = {"states": {3: "leaving"}}
    full = healthy(2, group(2, 1, 2, **learning, **at(7)), snapshots={2: WAITS_FOR_ROOM}, **DISK, **leaving)
    silent, stuck = problems(healthy(1, group(2, 1, 1, **learning), **leaving), full)
    assert f"until you have solved the problem '{stuck.kind}'" in silent.message
