"""Incarnations and purges in the state of the meta group."""

import pytest

from iotdb_cluster.cluster.metagroup.backups import RestoreBegun, RestoreDone, encode_step
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped, Incarnations, Purged
from iotdb_cluster.cluster.metagroup.databases.placement import Spread, placement_payload
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.formats import FORMAT_4, FORMAT_5
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.plans import SetStorageGroupPlan

NODES = [Node("10.0.0.1", 9000 + number, NodeId(number), 40_000 + number) for number in (1, 2, 3)]


class Log:
    """Each method applies an entry, and returns the status code of its outcome."""

    def __init__(self, format_number=FORMAT_5):
        self.state = MetaState()
        self.enter(Bootstrap(bytes(16), 2333, PartitionTable.initial(NODES, replica_num=3)).payload())
        self.raise_format(format_number)

    def enter(self, payload):
        self.state, outcome = self.state.apply(Entry(1, self.state.applied + 1, payload.kind, payload.body))
        # The next entry meets a node that has come from a snapshot.
        restored = decode_state(encode_state(self.state))
        assert self.state.incarnations == restored.incarnations
        self.state = restored
        return int(outcome.code) if outcome else 200

    def raise_format(self, number):
        return self.enter(FormatChange(number, "0.4.0", frozenset(node.identifier for node in NODES)).payload())

    def create(self, path):
        return self.enter(Payload(EntryKind.PHYSICAL_PLAN, encode_plan(SetStorageGroupPlan(path))))

    def spread(self, path):
        return self.enter(placement_payload(Spread(path, 3, is_for_new=True)))

    def restore(self, step):
        return self.enter(Payload(EntryKind.BACKUP, encode_step(step)))

    def drop(self, dropped):
        return self.enter(Payload(EntryKind.PHYSICAL_PLAN, dropped.plan()))

    def living(self, path):
        return Dropped(path, self.state.incarnation_of(path))

    def report(self, dropped, *groups):
        for group in groups:
            assert 200 == self.enter(Purged(GroupId(group), (dropped,)).payload())


def test_an_incarnation_is_the_index_of_the_first_creation():
    log = Log()
    log.create("root.a")
    index = log.state.applied
    assert 200 == log.create("root.a")
    assert [index, None, None] == list(map(log.state.incarnation_of, ("root.a", "root.a.d", "root.b")))


def test_a_restore_keeps_its_incarnation_when_it_is_taken_over_and_when_it_ends():
    log = Log()
    log.restore(RestoreBegun("root.a", "source#1"))
    begun = log.living("root.a")
    assert 200 == log.restore(RestoreBegun("root.a", "source#2"))
    assert 200 == log.restore(RestoreDone("root.a", "source#2", None, TagKeys()))
    assert (Dropped("root.a", 3), begun) == (begun, log.living("root.a"))


def test_a_cluster_of_format_4_records_nothing():
    log = Log(FORMAT_4)
    assert [200] * 3 == [log.create("root.a"), log.drop(Dropped("root.a", 0)), log.create("root.a.b")]
    assert Incarnations() == log.state.incarnations


def test_a_database_from_before_format_5_has_incarnation_0_and_is_purged_like_any_other():
    log = Log(FORMAT_4)
    log.create("root.a")
    log.raise_format(FORMAT_5)
    log.create("root.a")
    assert Dropped("root.a", 0) == log.living("root.a")
    assert 200 == log.drop(Dropped("root.a", 0))
    assert [Dropped("root.a", 0)] == list(log.state.incarnations.purges)


def test_the_record_of_a_purge_goes_when_all_owners_have_reported():
    log = Log()
    log.spread("root.a")
    log.create("root.a")
    log.drop(dropped := log.living("root.a"))
    log.report(dropped, 1, 1, 3)
    assert 200 == log.drop(dropped), "a repeated DROP"
    assert [2] == log.state.incarnations.awaited_groups(dropped, log.state.table)
    log.report(dropped, 2, 2)
    assert Incarnations() == log.state.incarnations


@pytest.mark.parametrize("path", ["root.a", "root.a.b", "root.a.b.c"])
def test_a_path_is_not_used_again_until_the_purge_is_over(path):
    log = Log()
    log.create("root.a.b")
    log.drop(dropped := log.living("root.a.b"))
    assert [702] * 3 == [log.create(path), log.spread(path), log.restore(RestoreBegun(path, "source"))]
    log.report(dropped, 1, 2, 3)
    assert 200 == log.create(path)


def test_late_entries_leave_the_next_incarnation_alone():
    log = Log()
    log.create("root.a")
    log.drop(first := log.living("root.a"))
    log.report(first, 1, 2, 3)
    log.create("root.a")
    assert [303, 303] == [log.drop(first), log.drop(Dropped("root.a", 0))]
    log.drop(second := log.living("root.a"))
    log.report(first, 1, 2, 3)
    assert [second] == list(log.state.incarnations.purges)
