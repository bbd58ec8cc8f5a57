"""Disputed times protect files that may be an only copy. So none is forgotten before a comparison has ended it."""

from random import Random

import pytest

from iotdb_cluster.storage.timeseries.history.disputes import Disputes
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.disk import SimDisk

MONDAY, FRIDAY = MarkedSpan(100, 199), MarkedSpan(500, 599)


@pytest.fixture
def disk():
    return SimDisk(Random(1))


def after_power_cut(disk):
    disk.crash()
    return Disputes(disk, "group").by_database()


def test_a_further_dispute_keeps_the_earlier_times(disk):
    disputes = Disputes(disk, "group")
    disputes.add("root.a", [MONDAY])
    disputes.add("root.b", [MONDAY])
    disputes.add("root.a", [FRIDAY])
    assert {"root.a": (MONDAY, FRIDAY), "root.b": (MONDAY,)} == after_power_cut(disk)


def test_the_end_of_a_dispute_leaves_those_of_other_databases(disk):
    disputes = Disputes(disk, "group")
    disputes.add("root.a", [MONDAY])
    disputes.add("root.b", [FRIDAY])
    disputes.end("root.a", disputes.by_database()["root.a"])
    assert {"root.b": (FRIDAY,)} == after_power_cut(disk)


def test_a_dispute_that_is_named_again_during_a_comparison_stays(disk):
    disputes = Disputes(disk, "group")
    disputes.add("root.a", [MONDAY])
    seen = disputes.by_database()["root.a"]
    disputes.add("root.a", [MONDAY])
    disputes.end("root.a", seen)
    assert {"root.a": (MONDAY,)} == after_power_cut(disk)


def test_a_late_request_does_not_create_the_directory_of_a_dropped_replica(disk):
    disputes = Disputes(disk, "group")
    disputes.close()
    disputes.add("root.a", [MONDAY])
    assert [] == list(disk.files())
