"""`status` says how much deleted space waits and why, and does not advise deleting more meanwhile."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.health import space_checks
from iotdb_cluster.server.node.reports.kept_directories import KeptDirectories
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.types.disk import Wait, WaitingSpace, summed_by_wait
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.status.report import Report
from tests.client.reports import healthy


def message_for(*spaces, **fields):
    report = healthy(1, disk_free_bytes=MIB, disk_reserve_bytes=9 * MIB, waiting_space=summed_by_wait(spaces), **fields)
    (finding,) = space_checks.full(SimpleNamespace(reports={1: Report.from_json(report.to_json())}, newest=report))
    return finding.message


@pytest.mark.parametrize(
    ("spaces", "words"),
    [
        ([WaitingSpace(Wait.TURN, 3 * MIB)] * 2, "About 6 MB of deleted points are being freed"),
        ([WaitingSpace(Wait.ROOM, MIB, 9 * MIB), WaitingSpace(Wait.ROOM, MIB, 2 * MIB)], "remove 4 MB of other files"),
        ([WaitingSpace(Wait.READERS, MIB)], "still read their files"),
        ([WaitingSpace(Wait.DAMAGE, MIB)], "damaged file"),
        ([WaitingSpace(Wait.LOG)], "later deletions do not reach it"),
    ],
)
def test_it_does_not_advise_deleting_while_space_waits(spaces, words):
    message = message_for(*spaces)
    assert words in message
    assert "delete old points" not in message


def test_it_names_the_room_of_directories_that_only_a_person_deletes(tmp_path):
    with closing(RealDisk(tmp_path)) as disk:
        disk.write_durably("left-7/raft/1.log", bytes(2_048))
        disk.write_durably("left-7/data/1/root.a/1.parquet", bytes(3_072))
        disk.link("left-7/data/1/root.a/1.parquet", "data/1/root.a/1.parquet")
        disk.write_durably("damaged/1.parquet", bytes(1_024))
        disk.link("damaged/1.parquet", "damaged/2/1.parquet")
        assert {} == KeptDirectories(disk, MonotonicClock(), low_bytes=0).sizes()

        kept = KeptDirectories(disk, MonotonicClock(), low_bytes=1 << 62)
        message = message_for(kept_directories=kept.sizes())
        assert "left-7/ in its data directory takes 2.0 kB, and keeps another 3.0 kB from being freed" in message
        assert "damaged/ in its data directory takes 1.0 kB." in message
        assert "the only copy" in message

        disk.remove_directory("left-7")
        disk.remove_directory("damaged")
        assert message_for() == message_for(kept_directories=kept.sizes())


@pytest.mark.parametrize("spaces", [[], [WaitingSpace(Wait.SCATTERED, MIB)], [WaitingSpace(Wait.TURN)]])
def test_otherwise_it_advises_a_backup_before_any_deletion(spaces):
    assert "back up to another disk, and then set a shorter TTL" in message_for(*spaces)
