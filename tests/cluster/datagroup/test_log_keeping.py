"""A replica drops only entries that its data files cover, and keeps those that somebody still needs."""

from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from iotdb_cluster.cluster.datagroup.copies import log_keeping
from iotdb_cluster.cluster.datagroup.copies.log_keeping import CHECK_INTERVAL_MS, DEPOSED_MS, LogKeeper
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
    election_timeout_max_ms=1_000,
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


@pytest.mark.parametrize(
    ("state", "last_dropped"),
    [
        pytest.param({}, 96, id="flushed"),
        pytest.param({"covered": 93}, 93, id="not flushed yet"),
        pytest.param({"room": 0}, LAST - 10, id="no room in the archive"),
    ],
)
def test_the_first_entry_that_an_absent_follower_lacks_leaves_the_log_early(state, last_dropped, monkeypatch):
    monkeypatch.setattr(log_keeping, "is_worth_a_flush", lambda entry_bytes: True)
    member, keeper = replica(follower_at=95, **state)
    member.raft.progress[2].last_contact_ms = 0
    member.context.clock.now_ms.return_value = 60_000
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


def with_archive(file_bytes=10 * MIB, last_install=0):
    """A follower has missed 2.5 MB, which is more than memory keeps."""
    member, keeper = replica(follower_at=20, entry_bytes=MIB // 32, room=10 * MIB)
    member.store.space.file_bytes = file_bytes
    member.installs.last_up_to.return_value = last_install
    member.step = lambda event: member.raft.log.compact(event.upto)
    keeper.shorten()
    keeper.after_turn(0)
    return member, keeper


def test_the_missed_entries_count_once_in_the_archive_or_in_the_log():
    _, keeper = with_archive()
    assert pytest.approx(80 * MIB // 32, rel=0.01) == keeper.bytes_after(20)
    assert pytest.approx(70 * MIB // 32, rel=0.01) == keeper.archive.size_bytes
    assert keeper.awaits_follower


@pytest.mark.parametrize("state", [{"file_bytes": 2 * MIB}, {"last_install": 50}])
def test_no_entries_are_kept_that_outgrow_all_files_or_include_an_install(state):
    member, keeper = with_archive(**state)
    assert (0, LAST - 10) == (keeper.archive.size_bytes, member.raft.log.snapshot.index)
    assert not keeper.awaits_follower


def test_the_archive_shrinks_as_its_follower_advances():
    member, keeper = with_archive()
    member.raft.progress[2].installed_index = 60
    keeper.after_turn(CHECK_INTERVAL_MS)
    assert 21 < keeper.archive.first_index <= 61
    member.raft.progress[2].match_index = LAST
    keeper.after_turn(2 * CHECK_INTERVAL_MS)
    assert not keeper.archive


def test_the_archive_gives_its_room_back():
    member, keeper = with_archive()
    member.room.archive_room_bytes.return_value = MIB
    keeper.after_turn(CHECK_INTERVAL_MS)
    assert [] == list(member.context.disk.files())


@pytest.mark.parametrize(("after_ms", "is_kept"), [(DEPOSED_MS - 1, True), (DEPOSED_MS, False)])
def test_a_deposed_leader_keeps_its_archive_for_a_while(after_ms, is_kept):
    member, keeper = with_archive()
    member.raft.is_leader = False
    keeper.after_turn(after_ms)
    assert is_kept == bool(keeper.archive)


def test_a_leader_that_is_elected_again_keeps_its_archive_for_a_follower_that_has_not_answered():
    member, keeper = with_archive()
    member.raft.term = 2
    member.raft.progress[2].match_index = 0
    keeper.after_turn(CHECK_INTERVAL_MS)
    assert 21 == keeper.archive.first_index
