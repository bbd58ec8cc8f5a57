"""A replica drops only entries that its data files cover, and keeps those that somebody still needs."""

from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from iotdb_cluster.cluster.datagroup.log_keeping import LogKeeper
from iotdb_cluster.cluster.raft.events import Compact
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId
from tests.sim.disk import SimDisk

LAST = 100
SETTINGS = SimpleNamespace(
    log_memory_entries=20,
    log_memory_mb=1,
    log_keep_entries=0,
    log_keep_mb=0,
    catch_up_keep_mb=1,
    append_max_bytes=MIB,
    append_max_entries=16,
)


def replica(covered=LAST, committed=LAST, members=3, entry_bytes=1, follower_at=None, pulled=None, room=MIB):
    """A member and its keeper. It leads if it has a follower."""
    entries = [Entry(1, index, 1, bytes(entry_bytes)) for index in range(1, LAST + 1)]
    follower = SimpleNamespace(match_index=follower_at, installed_index=0, has_regressed=False)
    member = Mock(group=7)
    member.context = Mock(disk=SimDisk(Random(0)), submit=lambda work: work(), settings=SETTINGS)
    member.raft = SimpleNamespace(
        log=RaftLog(entries=entries),
        term=1,
        commit_index=committed,
        membership=SimpleNamespace(members=range(members)),
        is_leader=follower_at is not None,
        progress={} if follower_at is None else {2: follower},
    )
    member.store.covered = EntryId(1, covered)
    member.installs.last_up_to.return_value = 0
    member.room.archive_room_bytes.return_value = room
    return member, LogKeeper(member, Mock(oldest_under_way=lambda group: pulled))


@pytest.mark.parametrize(
    ("state", "last_dropped"),
    [
        pytest.param({"covered": 30}, 30, id="unflushed entries"),
        pytest.param({"covered": 30, "members": 1}, 30, id="unflushed entries of a single node"),
        pytest.param({"covered": 30, "entry_bytes": MIB // 32}, 30, id="unflushed entries beyond the limit on memory"),
        pytest.param({"committed": 40}, 40, id="entries that are not committed again"),
        pytest.param({}, LAST - 10, id="some entries for slow followers"),
        pytest.param({"members": 1}, LAST - 1, id="the last entry"),
        pytest.param({"pulled": 50}, 50, id="entries after a copy that is under way"),
        pytest.param({"follower_at": 20, "room": 0}, 20, id="entries of a follower that the archive has no room for"),
    ],
)
def test_the_log_keeps(state, last_dropped):
    member, keeper = replica(**state)
    keeper.shorten()
    member.step.assert_called_once_with(Compact(last_dropped))


def test_the_log_keeps_the_entries_that_a_repair_needs():
    member, keeper = replica()
    keeper.needed_from = 60
    keeper.shorten()
    member.step.assert_called_once_with(Compact(60))


def test_the_archive_gets_the_dropped_entries_that_a_follower_lacks():
    member, keeper = replica(follower_at=20)
    keeper.shorten()
    member.step.assert_called_once_with(Compact(LAST - 10))
    assert (21, LAST - 10) == (keeper.archive.first_index, keeper.archive.last_index)
