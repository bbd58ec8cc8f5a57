"""When a leader gives its group away, and to whom."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.controllers.leaders.leadership import LeadershipController
from iotdb_cluster.cluster.controllers.leaders.next_leaders import Candidate, Fitness, Reason, choose_next_leader
from iotdb_cluster.cluster.controllers.leaders.pause import LeadingPause
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.raft.events import ContextChanged
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.status.links import Reluctance
from tests.cluster.replication.group_rig import Group

HEADER, LEADER, THIRD = 1, 2, 3
STEADY, PAUSED, CUT_OFF = Fitness
WILLING, AVOIDS_LEADING, SLOW_DISK, BAD_LINK = Reluctance


@pytest.mark.parametrize(
    ("fitness", "reluctance", "reasons"),
    [
        (STEADY, WILLING, set(Reason)),
        (PAUSED, WILLING, {Reason.CUT_OFF, Reason.FULL_DISK, Reason.OUTVOTED, Reason.SLOW_DISK}),
        (STEADY, AVOIDS_LEADING, {Reason.CUT_OFF, Reason.FULL_DISK, Reason.OUTVOTED, Reason.SLOW_DISK}),
        (PAUSED, SLOW_DISK, {Reason.CUT_OFF, Reason.FULL_DISK, Reason.OUTVOTED}),
        (CUT_OFF, WILLING, set()),
    ],
)
def test_the_reasons_for_which_a_member_gets_the_group(fitness, reluctance, reasons):
    assert reasons == {reason for reason in Reason if choose_next_leader(reason, [Candidate(fitness, reluctance, 7)])}


def test_a_steady_member_comes_first_and_then_a_willing_one():
    candidates = [Candidate(PAUSED, WILLING, 1), Candidate(STEADY, AVOIDS_LEADING, 2), Candidate(STEADY, WILLING, 3)]
    assert [3, 2, 1] == [choose_next_leader(Reason.CUT_OFF, candidates[:count]) for count in (3, 2, 1)]


class Member(DataGroupMember):
    """Only what the controller looks at."""

    def __init__(self, rig):
        self.group = HEADER
        self.raft = rig.group.rafts[LEADER]
        self.step = lambda event: rig.group.step(LEADER, event)
        self.room = SimpleNamespace(is_full=rig.full.__contains__, should_hand_over=lambda now_ms: LEADER in rig.full)
        self.log_keeper = SimpleNamespace(awaits_follower=False)
        self.store = SimpleNamespace(history=SimpleNamespace(disputes=rig.disputes))


class Rig:
    """The controller of `LEADER`, with real Raft cores. The test says what the probes have found."""

    def __init__(self):
        self.group = Group(HEADER, LEADER, THIRD)
        self.group.elect(LEADER)
        self.full = set()
        self.paused = set()
        self.suspects = set()
        self.disputes = SimpleNamespace(is_outvoted=False, awaits_comparison=False, suspects=self.suspects.__contains__)
        self.member = Member(self)
        self.probes = SimpleNamespace(
            pause=LeadingPause(),
            is_cut_off=False,
            own_reluctance=WILLING,
            probe=lambda nodes, now_ms: True,
            reluctant_nodes=dict,
            reluctance_of=lambda peer: WILLING,
            should_lead=lambda peer: peer not in self.paused,
            is_connected=lambda peer, now_ms: True,
        )
        cluster = SimpleNamespace(state=SimpleNamespace(format=NEWEST_FORMAT, nodes=()))
        context = SimpleNamespace(settings=Settings())
        self._controller = LeadershipController(context, cluster, self.probes, lambda: [self.member])

    def leader_after(self, duration_ms):
        for _ in range(duration_ms // 250):
            self.group.pass_ms(250)
            self._controller.check_node(self.group.now_ms)
            if self.member.raft.is_leader:
                self._controller.check_group(self.member, self.group.now_ms)
        return next((node for node, raft in self.group.rafts.items() if raft.is_leader), None)

    @property
    def is_paused(self):
        return self.probes.pause.is_running(self.group.now_ms)


def test_a_header_gets_its_group_back_after_its_pause_and_that_is_no_failure():
    rig = Rig()
    rig.paused.add(HEADER)
    assert LEADER == rig.leader_after(10_000)
    rig.paused.clear()
    assert (HEADER, False) == (rig.leader_after(4_000), rig.is_paused)


def test_a_header_does_not_get_its_group_back_with_a_full_disk_or_while_the_log_is_kept_for_a_follower():
    rig = Rig()
    rig.full.add(HEADER)
    assert LEADER == rig.leader_after(10_000)
    rig.full.clear()
    rig.member.log_keeper.awaits_follower = True
    assert LEADER == rig.leader_after(10_000)


def test_a_leader_that_is_cut_off_hands_over_at_once_and_prefers_a_steady_member():
    rig = Rig()
    rig.paused.add(HEADER)
    rig.probes.is_cut_off = True
    assert THIRD == rig.leader_after(250)


def test_a_member_whose_meta_log_lags_cannot_decline_the_group_of_a_leader_that_is_cut_off():
    rig = Rig()
    newest = EntryId(1, 9)
    rig.group.step(LEADER, ContextChanged(newest, newest, targets_may_decline=True))
    rig.probes.is_cut_off = True
    assert HEADER == rig.leader_after(250)


def test_a_leader_with_a_full_disk_hands_over_at_once_to_a_member_with_room():
    rig = Rig()
    rig.paused.add(THIRD)
    rig.full.update((LEADER, HEADER))
    assert THIRD == rig.leader_after(250)


def test_an_outvoted_leader_hands_over_at_once_to_a_member_that_differs_nowhere_else():
    rig = Rig()
    rig.disputes.is_outvoted = True
    rig.suspects.add(HEADER)
    assert THIRD == rig.leader_after(250)


def test_a_header_that_may_be_outvoted_gets_its_group_only_from_a_leader_that_cannot_write():
    rig = Rig()
    rig.disputes.awaits_comparison = True
    assert LEADER == rig.leader_after(10_000)
    rig.disputes.awaits_comparison = False
    rig.suspects.add(HEADER)
    assert LEADER == rig.leader_after(10_000)
    rig.full.update((LEADER, THIRD))
    assert HEADER == rig.leader_after(250)


def test_a_reluctant_leader_first_waits_for_reports_of_full_disks():
    rig = Rig()
    rig.paused.add(HEADER)
    rig.probes.own_reluctance = AVOIDS_LEADING
    assert [LEADER, THIRD] == [rig.leader_after(2_500), rig.leader_after(1_000)]


def test_a_silent_member_gets_no_group():
    rig = Rig()
    rig.group.silent.add(HEADER)
    rig.leader_after(2_000)
    rig.probes.is_cut_off = True
    assert THIRD == rig.leader_after(250)


def test_a_leader_that_loses_its_quorum_has_failed_once():
    rig = Rig()
    rig.group.silent.update((HEADER, THIRD))
    assert (None, True) == (rig.leader_after(2_500), rig.is_paused)
    rig.leader_after(30_000)
    assert not rig.is_paused
