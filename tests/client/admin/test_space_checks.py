"""`status` says how much deleted space waits and why, and does not advise deleting more meanwhile."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.client.admin.health import space_checks
from iotdb_cluster.types.disk import Wait, WaitingSpace, summed_by_wait
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.status.report import Report
from tests.client.reports import healthy


def message_for(*spaces):
    report = healthy(1, disk_free_bytes=MIB, disk_reserve_bytes=9 * MIB, waiting_space=summed_by_wait(spaces))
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


@pytest.mark.parametrize("spaces", [[], [WaitingSpace(Wait.SCATTERED, MIB)], [WaitingSpace(Wait.TURN)]])
def test_otherwise_it_advises_a_backup_before_any_deletion(spaces):
    assert "back up to another disk, and then set a shorter TTL" in message_for(*spaces)
