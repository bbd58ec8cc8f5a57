"""Which step of a move a data group's leader enters or reports, and which it delays."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.controllers.moves.controller import RELEASE_WAIT_MS, MoveController
from iotdb_cluster.protocol.payloads.moves import GroupStep, MetaStep, read_step
from iotdb_cluster.topology.hashing import SlotMap
from iotdb_cluster.topology.moves import Decision, GroupSlots, MoveBook, MoveStep

SOURCE, TARGET, SLOT = 7, 1, 5
INTENDED = MoveBook().plan(SOURCE, TARGET, [SLOT])
COPIED = INTENDED.report_copied(1)
FLIPPED = COPIED.decide(1, Decision.FLIPPED)
INSTALL = GroupStep(MoveStep.INSTALL, 1, (SLOT,), 9, b"content", names_files=False)


class Leader:
    """The leader of one group, which has applied some steps of move 1."""

    def __init__(self, group, *steps):
        states = GroupSlots.bootstrapped([SLOT] if group == SOURCE else [])
        for step in steps:
            states, _ = states.after(step, 1, [SLOT])
        self.has_majority, self.without_bulk, self.copying = False, set(), set()
        self.install, self.is_install_logged = None, False
        self.splitting = set()
        self.member = SimpleNamespace(
            group=group,
            raft=SimpleNamespace(is_leader=True, has_committed_own_term=True),
            slots=SimpleNamespace(states=states),
            installs=SimpleNamespace(has_move=lambda move: self.is_install_logged),
            moves=SimpleNamespace(awaits_followers=False),
        )
        self._done = []
        context = SimpleNamespace(
            settings=SimpleNamespace(election_timeout_max_ms=1_000),
            runtime=SimpleNamespace(propose=lambda _, it: self._done.append(read_step(it.payloads[0].body).kind)),
        )
        copies = SimpleNamespace(
            is_copied=lambda member, move: self.has_majority,
            members_without_bulk=lambda member, move: self.without_bulk,
            install_of=lambda move: self.install,
        )
        reports = SimpleNamespace(report=lambda key, payload, now_ms: self._done.append(key[1]))
        reachability = SimpleNamespace(
            is_copying=lambda node, now_ms: node in self.copying,
            is_splitting=lambda node, now_ms: node in self.splitting,
            series_fit=SimpleNamespace(admits_move=lambda move: True),
        )
        self._controller = MoveController(context, copies, reports, reachability)

    def check(self, book, now_ms=0):
        """The steps that it enters, and those that it reports."""
        state = SimpleNamespace(moves=book, table=SimpleNamespace(slot_map=SlotMap()))
        state.members_of = lambda header: [SimpleNamespace(identifier=node) for node in (1, 2, 3)]
        self._done = []
        self._controller.check_data_group(SimpleNamespace(state=state), self.member, now_ms)
        return self._done


def test_the_bulk_is_reported_once_a_majority_has_it_and_no_other_member_is_still_copying():
    target = Leader(TARGET)
    assert [] == target.check(INTENDED)
    target.has_majority, target.without_bulk, target.copying = True, {3}, {2, 3}
    assert [] == target.check(INTENDED)
    target.copying = {2}
    assert [MetaStep.COPIED] == target.check(INTENDED)


def test_the_fence_waits_only_for_a_split_that_a_member_of_the_target_may_need():
    """The source has the nodes 1 to 3."""
    target = Leader(TARGET)
    target.has_majority = True
    target.splitting = {2}
    for without_bulk, expected in [({2}, []), ({4}, []), ({3}, [MetaStep.COPIED]), (set(), [MetaStep.COPIED])]:
        target.without_bulk = without_bulk
        assert expected == target.check(INTENDED)


def test_the_source_fences_only_after_the_copy_and_repeats_that_only_after_a_while():
    source = Leader(SOURCE)
    assert [] == source.check(INTENDED)
    assert [MoveStep.FENCE] == source.check(COPIED)
    assert [] == source.check(COPIED, 999)
    assert [MoveStep.FENCE] == source.check(COPIED, 1_001)


def test_a_member_that_does_not_lead_enters_nothing():
    source = Leader(SOURCE)
    source.member.raft.has_committed_own_term = False
    assert [] == source.check(COPIED)


def test_an_install_needs_its_files_and_is_not_entered_twice():
    target = Leader(TARGET)
    assert [] == target.check(COPIED)
    target.install, target.is_install_logged = INSTALL, True
    assert [] == target.check(COPIED)
    target.is_install_logged = False
    assert [MoveStep.INSTALL] == target.check(COPIED)


def test_an_install_waits_until_an_earlier_copy_of_its_slots_is_dropped():
    target = Leader(TARGET)
    target.install, target.member.slots.states = INSTALL, GroupSlots.bootstrapped([SLOT])
    assert [] == target.check(COPIED)


def test_the_target_opens_at_once_but_reports_the_end_only_when_its_followers_have_the_install():
    installed, opened = Leader(TARGET, MoveStep.INSTALL), Leader(TARGET, MoveStep.INSTALL, MoveStep.OPEN)
    installed.member.moves.awaits_followers = opened.member.moves.awaits_followers = True
    assert [MetaStep.FLIP] == installed.check(COPIED)
    assert [MoveStep.OPEN] == installed.check(FLIPPED)
    assert [] == opened.check(FLIPPED)
    opened.member.moves.awaits_followers = False
    assert [MetaStep.ENDED] == opened.check(FLIPPED)


@pytest.mark.parametrize(("book", "now_ms"), [(FLIPPED.report_ended(1, TARGET), 1), (FLIPPED, RELEASE_WAIT_MS)])
def test_the_release_waits_for_the_target_for_a_limited_time(book, now_ms):
    source = Leader(SOURCE, MoveStep.FENCE)
    assert [] == source.check(FLIPPED)
    assert [MoveStep.RELEASE] == source.check(book, now_ms)


def test_an_aborted_move_is_unfenced_at_once():
    assert [MoveStep.UNFENCE] == Leader(SOURCE, MoveStep.FENCE).check(COPIED.decide(1, Decision.ABORTED))
