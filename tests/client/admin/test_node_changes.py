"""What operators read, and which exit status they get, while a node leaves or arrives."""

from dataclasses import replace

import pytest

from iotdb_cluster.client.admin.changes.joining import JoinWatch, has_joined
from iotdb_cluster.client.admin.changes.removal import Removal, RemovalResult
from iotdb_cluster.client.admin.changes.start_progress import start_progress
from iotdb_cluster.errors import CommandRefused, DiskNearlyFull, NodeEnded, OutcomeUnknown, RemoteError, Unreachable
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.report import GroupReport, MoveReport, Report
from tests.client.changing_cluster import LEAVER, ME, OTHER, Clock, patch_meta_client, patch_reports, report

SEEDS = [("a", 1), ("b", 1)]
TARGET = ("c", 1)


def move(source, target):
    return MoveReport(1, source, target, 256, "copying", 4 * MIB, MIB, MIB // 2)


@pytest.fixture
def play(monkeypatch):
    """Runs a removal against nodes that answer as they are told; gives its outcome and what was said.

    The first of the `reports` holds until the removal is accepted. Each request for a report then gets the next one.
    """

    def run(answers, reports=(), *, wait=True, timeout_s=60.0, **more):
        calls, reports = iter(answers), iter(reports)
        last, is_accepted = next(reports, report([1, 2, 3])), False
        _, said = Clock(monkeypatch), []

        class Client:
            def __init__(self, address, *, timeout_ms):
                pass

            def __enter__(self):
                return self

            def __exit__(self, *_):
                pass

            def remove_node(self, ip, meta_port, identifier):
                nonlocal is_accepted
                answer = next(calls)
                is_accepted = answer == -1
                if isinstance(answer, Exception):
                    raise answer
                return answer

        def ask(address, *, timeout_ms):
            nonlocal last
            last = next(reports, last) if is_accepted else last
            return last

        patch_meta_client(monkeypatch, Client)
        patch_reports(monkeypatch, ask)
        asked = Removal(TARGET, SEEDS, said.append, **more)
        return asked.run(timeout_s, wait=wait), said

    return run


def test_a_removal_that_leaves_a_zone_with_a_majority_warns_and_goes_on(play):
    zones = dict(enumerate("abcabc", 1))
    outcome, said = play([-1], [report(list(zones), zones=zones, replica_num=3), report([1, 2, 4, 5, 6])])
    assert (RemovalResult.GONE, "removed") == (outcome, said[1])
    assert said[0].startswith("warning: the cluster will not survive the loss of the zone a or b. Add 1 node in the")


def test_a_removal_shows_the_share_that_has_moved_and_ends_with_0_when_the_node_is_gone(play, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.client.admin.changes.reports.SHARE_S", 0.0)
    leaving = {"states": {LEAVER: "leaving"}}
    copying = report([1, 3], bytes_to_move={LEAVER: 8 * MIB, ME: 4 * MIB}, moves=(move(LEAVER, ME),), **leaving)
    begun_again = replace(copying, moves=())
    stages = [report([1, 2, 3]), copying, begun_again, report([1, 3], **leaving), report([1, 2, 3]), report([1, 2])]
    outcome, said = play([-1], stages)
    assert 0 == outcome == RemovalResult.GONE
    assert [
        "leaving: 25% of its data has moved, 6.0 MB to go",
        "leaving: 25% of its data has moved, 8.0 MB to go",
        "leaving: 100% of its data has moved, but the change is not complete yet",
        "leaving",
        "removed",
    ] == said


def test_a_removal_names_who_else_does_not_answer(play):
    leaving = {"states": {LEAVER: "leaving"}, "slots": {LEAVER: 1}}
    led = {"groups": (group(None, (ME, OTHER, LEAVER), leader=ME),)}
    silent = report([1, 2, 3], silent_ms={OTHER: 9_000, LEAVER: 9_000}, **leaving, **led)
    # Who does not lead the meta group does not know, and names who does.
    asked = report([1, 2, 3], me=2, **leaving, **led)
    outcome, said = play([-1], [report([1, 2, 3]), asked, silent, report([1, 2], **led)])
    assert RemovalResult.GONE == outcome
    assert [
        "leaving: it hands over its work; no response from a:1:2#2, for which groups may wait",
        "removed",
    ] == said


def test_a_removal_waits_for_another_change_and_goes_on_to_the_next_node(play):
    outcome, said = play([-10, Unreachable("nobody there"), -10, -1], [report([1, 2, 3]), report([1, 2])])
    assert RemovalResult.GONE == outcome
    assert "the cluster is busy with another change; this one waits" in said
    assert "b:1: nobody there" in said


@pytest.mark.parametrize(("answer", "words"), [(-9, "no more nodes than it keeps replicas"), (-3, "does not know c:1")])
def test_what_the_cluster_refuses_ends_with_1_and_the_reason(play, answer, words):
    outcome, said = play([answer])
    assert 1 == outcome == RemovalResult.REFUSED
    assert words in said[-1]


def test_a_removal_that_does_not_fit_is_asked_for_only_once(play):
    assert (RemovalResult.REFUSED, ["not removed: a:1 lacks 20 MB"]) == play([DiskNearlyFull("a:1 lacks 20 MB")])


def test_an_unknown_address_is_refused_without_a_request(play):
    outcome, said = play([], [report([1, 2])])
    assert RemovalResult.REFUSED == outcome
    assert "not removed: the cluster has no node with this address; it has a:1:2#1, a:1:2#2" == said[-1]


def test_a_refusal_in_words_counts_when_it_stands(play):
    refusal = RemoteError("of the 3 members of the meta group too many do not answer", type=6)
    outcome, said = play([refusal] * 1_000)
    assert RemovalResult.REFUSED == outcome
    assert said[-1].startswith(f"not removed: {refusal.message}. a:1 (node 2) does not respond. ")
    # A group that finds a leader meanwhile refuses nothing.
    outcome, _ = play([refusal, refusal, -1], [report([1, 2, 3]), report([1, 2])])
    assert RemovalResult.GONE == outcome


def test_a_removal_that_no_node_answers_ends_at_once(play):
    outcome, said = play([Unreachable("nobody there")] * 1_000, [None] * 1_000)
    assert RemovalResult.REFUSED == outcome
    assert ["not removed: no node of a running cluster responds at a:1, b:1"] == said


def test_a_removal_that_is_not_waited_for_ends_with_3(play):
    assert (3, RemovalResult.LEAVING) == (play([-1], wait=False)[0], play([-1], wait=False)[0])
    outcome, said = play([-1], timeout_s=2.0)
    assert (RemovalResult.LEAVING, "timed out; the removal continues in the background") == (outcome, said[-1])


def test_of_two_nodes_with_one_address_the_named_one_is_waited_for(play):
    both = report([1, 2, 3])
    twin = Node("c", 1, NodeId(9), 2)
    with_twin = Report.from_json(both.to_json())
    object.__setattr__(with_twin, "members", (*both.members, twin))
    only_twin = Report.from_json(both.to_json())
    object.__setattr__(only_twin, "members", (*both.members[:2], twin))
    outcome, said = play([-1], [with_twin, with_twin, only_twin], identifier=LEAVER)
    assert RemovalResult.GONE == outcome
    assert ["leaving", "node 3 is gone, but the cluster still needs this machine for node 9"] == said[-2:]


@pytest.mark.parametrize("changes", [{"table_version": 4}, {"cluster_id": "ff"}])
def test_a_report_of_an_earlier_state_or_another_cluster_does_not_end_a_removal(play, changes):
    outcome, said = play([-1], [report([1, 2, 3]), replace(report([1, 2]), **changes)], timeout_s=2.0)
    assert (RemovalResult.LEAVING, False) == (outcome, "removed" in said)


def test_a_removal_whose_response_was_lost_is_not_reported_as_refused(monkeypatch):
    Clock(monkeypatch)
    requests = []

    def lose_response(address, *, timeout_ms):
        requests.append(address)
        raise OutcomeUnknown("no response")

    patch_meta_client(monkeypatch, lose_response)
    states = [{}, {LEAVER: "leaving"}]
    patch_reports(monkeypatch, lambda *_, **__: report([1, 2, 3], states=states[bool(requests)]))
    assert RemovalResult.LEAVING == Removal(TARGET, SEEDS, print).run(0.0, wait=False)


@pytest.mark.parametrize("slots", [{}, {ME: 0}], ids=["as a learner", "on the ring"])
def test_a_replacement_ends_with_the_obstacle_of_the_new_node(monkeypatch, slots):
    Clock(monkeypatch)
    states = {ME: "voter" if slots else "learner", LEAVER: "voter"}
    held_up = report([1, 2, 3], states=states, slots=slots, obstacle="too many do not answer")
    patch_reports(monkeypatch, lambda *_, **__: held_up)
    said = []
    outcome = Removal(TARGET, SEEDS, said.append, LEAVER).follow(JoinWatch(("a", 1), lambda: None, said.append), 60.0)
    assert RemovalResult.REFUSED == outcome
    assert "not removed: too many do not answer; the new node keeps asking" == said[-1]


def group(header, members, leader=None):
    return GroupReport(
        header=header, role="follower", leader=leader, term=1, commit_index=1, last_applied=1, last_index=1,
        members=members,
    )  # fmt: skip


MEMBERS = {ME: (ME, OTHER), OTHER: (ME, OTHER)}
STAGES = [
    (None, "the node starts"),
    (report([], states={}), "asks the seed nodes"),
    (report([1, 2], states={ME: "learner"}, slots={OTHER: 10}), "it copies the cluster's metadata"),
    (
        report([1, 2], states={ME: "voter"}, slots={ME: 0}, group_members=MEMBERS, groups=(group(ME, (ME, OTHER)),)),
        "joining: it takes over its part of the work",
    ),
    (
        report(
            [1, 2],
            states={ME: "voter"},
            slots={ME: 3},
            slots_to_move=2,
            bytes_to_move={ME: 4 * MIB},
            moves=(move(OTHER, ME),),
            group_members=MEMBERS,
            groups=(group(ME, (ME, OTHER)), group(OTHER, (ME, OTHER))),
        ),
        "joining: 25% of its data has moved, 3.0 MB to go",
    ),
    (
        report(
            [1, 2],
            states={ME: "voter"},
            slots={ME: 0},
            group_members=MEMBERS,
            groups=(group(ME, (ME, OTHER)), group(OTHER, (ME, OTHER))),
        ),
        None,
    ),
]


@pytest.mark.parametrize(("seen", "words"), STAGES)
def test_what_is_left_for_a_joining_node(seen, words):
    assert (words is None) == (seen is not None and has_joined(seen))
    assert words is None or words in JoinWatch(("a", 1), lambda: None, print).describe(seen)


def test_an_arrival_is_told_stage_by_stage(monkeypatch):
    reports = iter([seen for seen, _ in STAGES for _ in range(3)])
    patch_reports(monkeypatch, lambda address, *, timeout_ms: next(reports))
    _, said = Clock(monkeypatch), []
    arrived = JoinWatch(("a", 1), lambda: None, said.append).wait(60.0)
    assert ME == arrived.node.identifier
    assert len(STAGES) == len(said)
    assert "node 1 is in: it takes its part of all new data" == said[-1]


def test_a_new_node_that_ends_is_quoted_at_once(monkeypatch):
    patch_reports(monkeypatch, lambda address, *, timeout_ms: None)
    clock = Clock(monkeypatch)

    def ended():
        raise NodeEnded("replica_num is 2 there and 3 here", 2)

    with pytest.raises(CommandRefused, match="the node has exited: replica_num is 2 there and 3 here") as caught:
        JoinWatch(("a", 1), ended, print).wait(60.0)
    assert (0, 2) == (clock.now, caught.value.status)


LED, LEADERLESS = (group(None, (ME,), leader=ME),), (group(None, (ME,), leader=ME), group(OTHER, (ME, OTHER)))
ALL_LED = (*LED, group(OTHER, (ME, OTHER), leader=OTHER))


@pytest.mark.parametrize(
    ("seen", "words", "is_settled"),
    [
        (None, "it starts", False),
        (report([], blind=True), "it meets the other seed nodes", False),
        (
            report([], blind=True, waits_for={"b:1": "x", "c:1": "y"}, silent_seeds=("b:1", "c:1")),
            "it waits for b:1 and c:1, and serves",
            True,
        ),
        (
            report([], blind=True, waits_for={"b:1": "x", "c:1": "another cluster_secret"}, silent_seeds=("b:1",)),
            "it can't meet all seed nodes. c:1: another cluster_secret",
            True,
        ),
        (report([], blind=True, groups=LEADERLESS[1:]), "no majority of its cluster runs yet", False),
        (report([1, 2], groups=LEADERLESS), "no majority of its cluster runs yet", False),
        (report([], blind=True, groups=LED), "it starts its data groups", False),
        (report([1, 2], groups=LED, group_members={OTHER: (ME, OTHER)}), "it starts its data groups", False),
        (report([1, 2], groups=LED, group_members={OTHER: (OTHER,)}), "it serves clients at a:3", True),
        (report([1, 2], groups=ALL_LED, group_members={OTHER: (ME, OTHER)}), "it serves clients at a:3", True),
    ],
)
def test_what_is_said_of_a_node_that_starts(seen, words, is_settled):
    state = start_progress(seen)
    assert (True, is_settled) == (words in state.words, state.is_settled)
