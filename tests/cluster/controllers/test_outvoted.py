"""Three replicas find out which of them is outvoted, and how far they are equal while a writer goes on."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.cluster.datagroup.copies import comparison
from iotdb_cluster.cluster.datagroup.copies.comparison import present_page
from iotdb_cluster.errors import Unreachable
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.periods import PresentRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.history.undecided import count_undecided
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.plans import DeletePlan, DeleteStorageGroupPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import MarkedSpan
from tests.cluster.controllers.test_history_checks import Member
from tests.storage.timeseries.replicas import GROUP
from tests.storage.timeseries.test_copies import DEVICES, day, files_of, rewrite_all
from tests.storage.timeseries.timeseries_model import block


class Voter(Member):
    def __init__(self, number, voters):
        super().__init__(1)
        self._voters = voters
        self.context.me = Node(f"10.0.0.{number}", 9003, NodeId(number), 40010)
        self.context.address_book = SimpleNamespace(find=lambda identifier: voters[identifier].context.me)
        self.checks = HistoryChecks(self.context, [self])
        self.set_voters(0, 1, 2)

    def set_voters(self, *numbers):
        self.raft = SimpleNamespace(membership=Membership(frozenset(numbers)))

    async def present_periods(self, node, group, request):
        asked, peer = decode_message(PresentRequest, request), self._voters[node.identifier]
        self.before_request(asked)
        if peer.is_closed:
            raise Unreachable("the peer is off")
        return encode_record(await present_page(peer, asked, Deadline.after(self.context.clock, 60_000)))

    def compare(self):
        """The peer and the times of each difference."""
        drive(self.checks.step(lambda: False), MonotonicClock())
        return [(report.peer, report.first, report.last) for report in self.checks.reports()]

    def withheld(self):
        """The times for which the replica would be no source after a start."""
        store = self.bench.opened()
        return [(each.first, each.last) for each in store.history.unknown_ranges(store.snapshots.take().manifest)]

    @property
    def disputes(self):
        return self.store.history.disputes

    @property
    def reach(self):
        return self.checks.comparison_reports().get(GROUP)


@pytest.fixture
def voters(monkeypatch):
    monkeypatch.setattr(history_checks, "FIRST_COMPARISON_MS", 0)
    monkeypatch.setattr(history_checks, "COMPARE_AGAIN_MS", 0)
    voters = []
    voters += [Voter(number, voters) for number in range(3)]
    return voters


@pytest.fixture
def outvoted(voters):
    voters[0].flush(day(1, value=2))
    for voter in voters:
        voter.compare()
    return voters[0]


def point(time, value=1):
    return block("root.sg", [(DEVICES[0], time, {("s", DataType.INT32): value})])


def write_steadily(voters, wrong_time=None):
    """The files of each replica end at other rows. The rows from 308 on are in the memory of some replica."""
    for time in range(300, 311):
        for number, voter in enumerate(voters):
            voter.bench.write(point(time, 2 if (number, time) == (0, wrong_time) else 1))
            if time % 3 == number and time < 310:
                voter.flush()


def test_only_the_replica_that_differs_from_two_equal_ones_is_no_source(voters, outvoted):
    assert [[(100, 109)], [], []] == [voter.withheld() for voter in voters]
    assert [[], [0], [0]] == [list(filter(voter.disputes.suspects, range(3))) for voter in voters]


def test_an_outvoted_replica_keeps_its_files_aside_at_once(voters, outvoted):
    assert [2, 0, 0] == [sum(path.startswith("damaged/") for path in voter.bench.disk.files()) for voter in voters]


def test_both_of_two_replicas_keep_their_files_aside_and_stay_sources(voters):
    voters[0].flush(day(1, value=2))
    for voter in voters[:2]:
        voter.set_voters(0, 1)
        voter.compare()
        assert [] == voter.withheld()
        assert any(path.startswith("damaged/") for path in voter.bench.disk.files())


def test_both_sides_keep_their_files_aside_while_the_third_replica_is_dead(voters):
    """The removal of that node may move the data, and then takes only one side."""
    voters[0].flush(day(1, value=2))
    voters[2].is_closed = True
    for voter in voters[:2]:
        voter.compare()
        assert any(path.startswith("damaged/") for path in voter.bench.disk.files())


def test_equal_replicas_outvote_another_one_although_their_files_have_other_borders(voters):
    voters[0].flush(day(1, value=2))
    voters[1].flush(day(0), day(1))
    rewrite_all(voters[1].bench)
    with_second, with_third = voters[0].compare()
    assert with_second[1:] != with_third[1:]
    assert [with_second[1:]] == voters[0].withheld()


def test_none_of_three_different_replicas_is_outvoted(voters):
    voters[0].flush(day(1, value=2))
    voters[1].flush(day(1, value=3))
    assert [2, 2, 2] == [len(voter.compare()) for voter in voters]
    assert [[], [], []] == [voter.withheld() for voter in voters]


def test_one_replica_outvotes_no_other(voters):
    voters[0].flush(day(1, value=2))
    voters[2].is_closed = True
    assert [(1, 100, 109)] == voters[0].compare()
    assert [] == voters[0].withheld()


@pytest.mark.parametrize("number", [0, 1], ids=["asked", "asking"])
def test_a_replica_has_no_vote_on_the_saved_checksum_of_a_damaged_file(voters, number):
    voters[0].flush(day(1, value=2))
    for voter in voters:
        voter.settle()
    for voter in voters[1:]:
        voter.store.health.note_damage(files_of(voter.bench)[1].directory_path, "a test")
    assert ([], []) == (voters[number].compare(), voters[0].withheld())
    assert 100 == voters[number].reach.equal_before


def test_a_difference_is_not_replaced_by_the_part_of_it_that_a_late_row_leaves_comparable(voters):
    voters[0].flush(point(101, 2), point(108, 2))
    before = voters[0].compare()
    for voter in voters:
        voter.bench.write(point(104))
    assert [(1, 100, 109), (2, 100, 109)] == before == voters[0].compare()


def test_a_difference_keeps_its_time_range_while_its_period_grows_until_other_points_differ(voters, outvoted):
    for voter in voters:
        voter.flush(point(105, 3), point(120))
        voter.flush(point(105, 2 if voter is outvoted else 1))
    assert [(1, 100, 109), (2, 100, 109)] == outvoted.compare()
    outvoted.flush(point(120, 2))
    assert [(1, 100, 120), (2, 100, 120)] == outvoted.compare()


def test_a_replica_that_is_told_of_a_difference_compares_at_once(voters, monkeypatch):
    voters[0].flush(day(1, value=2))
    voters[1].compare()
    monkeypatch.setattr(history_checks, "FIRST_COMPARISON_MS", 900_000)
    voters[0].compare()
    assert [(100, 109)] == voters[0].withheld()
    assert not voters[0].disputes.awaits_comparison


def test_the_mark_stays_while_the_others_are_off_and_when_one_of_them_has_left(voters, outvoted):
    voters[1].is_closed = voters[2].is_closed = True
    assert 2 == len(outvoted.compare())
    voters[1].is_closed = False
    outvoted.set_voters(0, 1)
    assert [(1, 100, 109)] == outvoted.compare()
    assert [(100, 109)] == outvoted.withheld()


def test_the_mark_goes_to_the_last_replica_while_the_others_take_the_side_of_the_minority(voters, outvoted):
    voters[1].flush(day(1, value=2))
    for voter in voters:
        voter.compare()
    assert [[], [], [(100, 109)]] == [voter.withheld() for voter in voters]


def test_the_only_voter_is_a_source_again(outvoted):
    outvoted.set_voters(0)
    assert ([], []) == (outvoted.compare(), outvoted.withheld())


def test_a_dropped_database_ends_its_verdict(outvoted):
    outvoted.flush(DeleteStorageGroupPlan("root.sg"))
    assert [] == outvoted.compare()
    assert not outvoted.bench.opened().history.disputes.is_outvoted


@pytest.mark.parametrize("time", [301, 304, 307])
def test_a_wrong_value_is_found_in_the_partition_that_is_being_written(voters, time):
    write_steadily(voters, wrong_time=time)
    voters[0].compare()
    ((first, last),) = voters[0].withheld()
    assert first <= time <= last


def test_replicas_are_equal_up_to_their_first_row_in_memory(voters):
    write_steadily(voters)
    for voter in voters:
        voter.bench.write(DeletePlan(302, DEVICES[0]))
    assert [[], [], []] == [voter.compare() for voter in voters]
    assert [(308, "root.sg")] * 3 == [(voter.reach.equal_before, voter.reach.database) for voter in voters]
    for voter in voters:
        voter.flush()
    voters[0].compare()
    assert voters[0].reach.equal_before is None


@pytest.mark.parametrize("flushing", [0, 1], ids=["by the caller", "by the peer"])
def test_a_late_row_that_is_flushed_between_both_passes_is_no_difference(voters, flushing):
    def write_late(request):
        if request.is_exact:
            voters[0].before_request = lambda request: None
            for voter in voters:
                voter.bench.write(point(303, 7))
            voters[flushing].flush()

    write_steadily(voters)
    voters[0].before_request = write_late
    assert ([], {}) == (voters[0].compare(), voters[0].disputes.by_database())
    assert voters[0].reach.equal_before <= 303


def test_a_period_across_the_border_of_two_pages_is_compared(voters, monkeypatch):
    monkeypatch.setattr(comparison, "PAGE_FILES", 1)
    voters[0].flush(day(0), day(1, value=2))
    assert [(1, 0, 109), (2, 0, 109)] == voters[0].compare()


def test_a_range_that_is_too_large_to_read_does_not_count_as_equal(voters, monkeypatch):
    monkeypatch.setattr(comparison, "EXACT_READ_BYTES", 0)
    write_steadily(voters, wrong_time=304)
    assert [] == voters[0].compare()
    assert 300 == voters[0].reach.equal_before


def test_nothing_counts_as_equal_before_all_voters_were_compared(voters):
    voters[2].is_closed = True
    voters[0].compare()
    assert voters[0].reach is None


def test_a_dispute_whose_other_side_leaves_is_noted_until_a_choice_for_its_times(voters, outvoted):
    survivor = voters[1]
    notes, disk = survivor.store.history.undecided, survivor.bench.disk
    assert 0 == count_undecided(disk)
    survivor.set_voters(1, 2)
    assert [] == survivor.compare()
    notes.remove("root.other", MarkedSpan(100, 109))
    notes.remove("root.sg", MarkedSpan(200, 209))
    assert 1 == count_undecided(disk)
    notes.remove("root.sg", MarkedSpan(100, 109))
    assert 0 == count_undecided(disk)
