"""A difference between replicas stays a fault, and its files stay protected, until its times are found equal."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.cluster.datagroup.comparison import present_page
from iotdb_cluster.errors import Unreachable
from iotdb_cluster.pending import Pending, drive
from iotdb_cluster.protocol.payloads.periods import PresentRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.identity import EntryId, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.precision import LEAST_TIME
from tests.storage.timeseries.replicas import GROUP, SETTINGS
from tests.storage.timeseries.test_copies import day, replica

NODES = {NodeId(number): Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in (1, 2)}


def run_at_once(work):
    result = Pending()
    result.resolve(work())
    return result


class Member:
    """A replica of three days. It always stands at the same entry as its peer."""

    group = GROUP
    cluster_format = Feature.PERIOD_CHECKSUMS.first_format
    raft = SimpleNamespace(membership=Membership(frozenset(NODES)))
    room = SimpleNamespace(copy_room_bytes=lambda: 1 << 20)
    applied = EntryId(1, 1)
    is_closed = False

    def __init__(self, number, peer=None):
        self.bench = replica(days_per_flush=1, days=3)
        self.store = self.bench.store
        self.peer = peer
        self.context = SimpleNamespace(
            me=NODES[number],
            clock=MonotonicClock(),
            settings=SETTINGS,
            peers=self,
            address_book=SimpleNamespace(find=NODES.get),
            runtime=SimpleNamespace(run_in_turn=run_at_once),
        )

    async def wait_applied(self, index, deadline):
        pass

    async def present_periods(self, node, group, request):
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

    def disputed_days(self):
        checksums, periods = self.periods()
        return [period.first // 100 for period in periods if checksums.is_disputed(period)]


class DifferingReplicas:
    """Two replicas with other values on day 1, which a comparison has found."""

    def __init__(self):
        self.peer = Member(2)
        self.member = Member(1, self.peer)
        self.both = self.member, self.peer
        self.member.flush(day(1, value=2))
        self._checks = HistoryChecks(self.member.context, [self.member])
        self.settle()
        assert [(100, 109)] == self.compare()

    def settle(self):
        for member in self.both:
            member.settle()

    def compare(self):
        drive(self._checks.step(lambda: False), MonotonicClock())
        return [(report.first, report.last) for report in self._checks.reports()]


@pytest.fixture
def replicas(monkeypatch):
    monkeypatch.setattr(history_checks, "FIRST_COMPARISON_MS", 0)
    monkeypatch.setattr(history_checks, "COMPARE_AGAIN_MS", 0)
    return DifferingReplicas()


def test_a_difference_stays_while_its_times_cannot_be_compared(replicas):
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


@pytest.mark.parametrize("is_peer_off", [False, True])
def test_new_files_of_a_difference_are_disputed_too(replicas, is_peer_off):
    assert [1] == replicas.member.disputed_days()
    replicas.member.flush(day(1, value=2))
    replicas.peer.is_closed = is_peer_off
    replicas.compare()
    assert [1] == replicas.member.disputed_days()
