"""A difference between replicas stays a fault, and its files stay protected, until its times are found equal."""

from random import Random
from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.cluster.datagroup.copies.comparison import present_page
from iotdb_cluster.errors import MalformedInput, Unreachable
from iotdb_cluster.pending import Pending, drive
from iotdb_cluster.protocol.payloads.periods import DisputedTimes, PresentRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.system.background_time import BackgroundTime
from iotdb_cluster.types.identity import EntryId, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.spans import SPANS_MAX, MarkedSpan
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.replicas import GROUP, SETTINGS, Source, copy
from tests.storage.timeseries.test_copies import day, files_of, replica, rewrite_all

NODES = {NodeId(number): Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in (1, 2)}


def run_at_once(work):
    result = Pending()
    result.resolve(work())
    return result


class Member:
    """A replica of three days. It always stands at the same entry as its peer."""

    group = GROUP
    raft = SimpleNamespace(membership=Membership(frozenset(NODES)))
    room = SimpleNamespace(copy_room_bytes=lambda: 1 << 20)
    applied = EntryId(1, 1)
    is_closed = False

    def __init__(self, number, peer=None):
        self.bench = replica(days_per_flush=1, days=3, disk=SimDisk(Random(number)))
        self.store = self.bench.store
        self.peer = peer
        self.before_request = lambda request: None
        self.context = SimpleNamespace(
            me=NODES[number],
            disk=self.bench.disk,
            clock=MonotonicClock(),
            background=BackgroundTime(MonotonicClock()),
            settings=SETTINGS,
            peers=self,
            address_book=SimpleNamespace(find=NODES.get),
            runtime=SimpleNamespace(run_in_turn=run_at_once),
        )

    async def wait_applied(self, index, deadline):
        pass

    async def present_periods(self, node, group, request):
        self.before_request(decode_message(PresentRequest, request))
        if self.peer.is_closed:
            raise Unreachable("the peer is off")
        deadline = Deadline.after(self.context.clock, 60_000)
        return encode_record(await present_page(self.peer, decode_message(PresentRequest, request), deadline))

    def flush(self, *plans):
        self.bench.write(*plans)
        self.bench.flush()

    def periods(self):
        present = self.store.history.present("root.sg")
        return self.store.history.checksums_of("root.sg", present.widened), list(present.periods_from(LEAST_TIME))

    def settle(self):
        checksums, periods = self.periods()
        for period in periods:
            checksums.computed(period)

    def disputed_times(self):
        """What a start would find."""
        disputes = self.bench.opened().history.disputes.by_database()
        return [(span.first, span.last) for span in disputes.get("root.sg", ())]


class DifferingReplicas:
    """Two replicas with other values on day 1."""

    def __init__(self):
        self.peer = Member(2)
        self.member = Member(1, self.peer)
        self.both = self.member, self.peer
        self.member.flush(day(1, value=2))
        self.peer.peer = self.member
        self._checks = {member: HistoryChecks(member.context, [member]) for member in self.both}
        self.settle()

    def settle(self):
        for member in self.both:
            member.settle()

    def compare(self, member=None):
        checks = self._checks[member or self.member]
        drive(checks.step(lambda: False), MonotonicClock())
        return [(report.first, report.last) for report in checks.reports()]


@pytest.fixture
def uncompared(monkeypatch):
    monkeypatch.setattr(history_checks, "FIRST_COMPARISON_MS", 0)
    monkeypatch.setattr(history_checks, "COMPARE_AGAIN_MS", 0)
    return DifferingReplicas()


@pytest.fixture
def replicas(uncompared):
    assert [(100, 109)] == uncompared.compare()
    return uncompared


@pytest.fixture
def only_saved_checksums(monkeypatch):
    """Files without a checksum are too large to be read during a comparison."""
    monkeypatch.setattr("iotdb_cluster.cluster.datagroup.copies.comparison.EXACT_READ_BYTES", 0)


def test_a_difference_stays_while_its_times_cannot_be_compared(replicas, only_saved_checksums):
    for member in replicas.both:
        member.bench.write(day(1, value=3))
    assert [(100, 109)] == replicas.compare()
    for member in replicas.both:
        member.flush()
    assert [(100, 109)] == replicas.compare()


def test_a_difference_ends_when_its_times_are_equal_although_others_cannot_be_compared(replicas):
    for member in replicas.both:
        member.flush(day(1, value=3))
    replicas.settle()
    replicas.peer.bench.write(day(0), day(2))
    assert [] == replicas.compare()


def test_both_replicas_have_saved_the_times_of_a_reported_difference(replicas):
    assert [[(100, 109)]] * 2 == [member.disputed_times() for member in replicas.both]


def test_a_copy_keeps_the_merged_files_of_a_peer_that_has_never_compared(replicas):
    bench = replicas.peer.bench
    replicas.peer.flush(day(1))
    rewrite_all(bench)
    bench.reopen()
    disputed = [path for path, file in zip(bench.data_paths, files_of(bench), strict=True) if file.max_time >= 100]
    replicas.member.flush(day(1, value=3))
    copy(Source(replicas.member.store, replicas.member.bench.disk), bench.store, bench.disk)
    assert bench.disk.exists(f"damaged/{disputed[0]}")


def test_a_difference_is_reported_only_once_the_peer_knows_of_it(uncompared):
    def stop_peer(request):
        uncompared.peer.is_closed = bool(request.disputed)

    uncompared.member.before_request = stop_peer
    assert [] == uncompared.compare()
    assert [(100, 109)] == uncompared.member.disputed_times()
    uncompared.member.before_request = lambda request: None
    uncompared.peer.is_closed = False
    assert [(100, 109)] == uncompared.compare()


def test_a_difference_is_not_reported_during_a_copy_of_the_peer(uncompared):
    with uncompared.peer.store.history.copying():
        assert [] == uncompared.compare()
    assert [(100, 109)] == uncompared.peer.disputed_times()


def test_a_dispute_ends_only_when_its_times_are_found_equal(replicas, only_saved_checksums):
    peer = replicas.peer
    for member in replicas.both:
        member.flush(day(1, value=3))
    assert [] == replicas.compare(peer)
    assert [(100, 109)] == peer.disputed_times(), "the new files have no checksums yet"
    replicas.settle()
    replicas.member.is_closed = True
    replicas.compare(peer)
    assert [(100, 109)] == peer.disputed_times(), "the other replica is off"
    replicas.member.is_closed = False
    replicas.compare(peer)
    assert not peer.bench.disk.exists(f"{DIRECTORY}/disputes")


def test_a_dispute_that_is_named_again_during_a_comparison_stays(replicas):
    peer = replicas.peer
    for member in replicas.both:
        member.flush(day(1, value=3))
    replicas.settle()
    peer.before_request = lambda request: peer.store.history.disputes.add("root.sg", [MarkedSpan(100, 109)])
    replicas.compare(peer)
    assert [(100, 109)] == peer.disputed_times()


def test_a_damaged_file_of_disputes_is_written_again(replicas):
    peer = replicas.peer
    peer.bench.disk.write_durably(f"{DIRECTORY}/disputes", b"damaged")
    peer.bench.reopen()
    peer.store = peer.bench.store
    replicas.compare()
    assert [(100, 109)] == peer.disputed_times()


@pytest.mark.parametrize("disputed", [(DisputedTimes(2, 1),), (DisputedTimes(1, 2),) * (SPANS_MAX + 1)])
def test_impossible_disputes_are_refused(uncompared, disputed):
    request = encode_record(PresentRequest("root.sg", LEAST_TIME, 0, disputed))
    with pytest.raises(MalformedInput):
        drive(uncompared.member.present_periods(NODES[2], GROUP, request), MonotonicClock())
    assert [] == uncompared.peer.disputed_times()
