"""Copies of moved slots: urgent files come first, and a majority has the bulk before there is a fence."""

import shutil
from copy import copy
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest
from structlog.testing import capture_logs

from iotdb_cluster.cluster.controllers.moves.copies import BUSY_POLL_MS, CopyController
from iotdb_cluster.cluster.controllers.moves.copy_progress import (
    LAST_ROUND_BYTES,
    REFRESH_MS,
    WARN_AFTER_MS,
    WARN_AGAIN_MS,
)
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.moves.sources import SAME_SOURCE_MS
from iotdb_cluster.cluster.datagroup.copies.file_offers import OfferedMove
from iotdb_cluster.cluster.datagroup.copies.installs import digest_of
from iotdb_cluster.cluster.transfer.pull import PULL_BYTES
from iotdb_cluster.errors import Busy, DiskNearlyFull, OutcomeUnknown, Unreachable
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.jobs.move_staging import MoveStaging, recorded_moves
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums
from iotdb_cluster.topology.moves import Decision, GroupSlots, MoveBook, MoveStep
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import EntryId, GroupId, Node, NodeId
from iotdb_cluster.types.membership import Membership

SOURCE, TARGET = GroupId(7), GroupId(1)
NODES = {number: Node("127.0.0.1", number, NodeId(number), 100 + number) for number in (1, 2, 3, 5, 7)}
UNLIMITED_MB = 1 << 40


class Source:
    """A member of the source and the other members of the target, as whoever calls them sees them."""

    def __init__(self, world):
        self.world = world
        self.files = {}
        self.calls = []
        self.digests = []
        self.complete_at = set()
        self.silent = set()
        self.timeouts_ms = set()
        self.not_fenced_at = set()
        self.then = lambda: None
        """What happens behind the first piece of a file."""

    def offer(self, move, pieces, digest=0):
        """Let a move have one file of so many pieces."""
        data = np.random.default_rng(move).bytes(pieces * PULL_BYTES)
        checks = Checksums()
        checks.add(data)
        group = f"root.g{move}"
        file = DataFile("1.parquet", group, 1, 0, 1, 0, 1, checks.size, bytes([digest]) * 16, checks.blocks)
        self.files[move] = (MoveContent(EntryId(1, 9), (DatabaseContent(group, (), (file,)),)), data)

    async def read_file(self, node, group, path, offset, length, timeout_ms):
        self.answers(node, timeout_ms)
        self.calls.append(("read", int(path), offset // PULL_BYTES))
        then, self.then = self.then, lambda: None
        then()
        return self.files[int(path)][1][offset : offset + length]

    async def pull_move(self, node, group, move, timeout_ms, *, fenced, digest):
        self.digests.append(digest)
        self.answers(node, timeout_ms)
        if node.identifier in (2, 3) and node.identifier not in self.complete_at:
            raise Unreachable("not yet")
        self.calls.append(("fenced" if fenced else "offer", move, node.identifier))
        if fenced and node.identifier in self.not_fenced_at:
            raise Busy("the fence is not applied here")
        content, _ = self.files[move]
        return content.encode(), (str(move),)

    def answers(self, node, timeout_ms):
        self.timeouts_ms.add(timeout_ms)
        if node.identifier in self.silent:
            self.calls.append(("silent", node.identifier, timeout_ms))
            raise OutcomeUnknown("no answer")


class World:
    """A node that is in the target group, and leads it."""

    def __init__(self, directory):
        self.disk = disk = RealDisk(directory)
        self.source = Source(self)
        self.book = MoveBook().plan(SOURCE, TARGET, [1]).plan(SOURCE, TARGET, [2])
        self.data_members = []
        self.own_source = None
        self.spare_bytes = 1 << 40
        settings = SimpleNamespace(heartbeat_interval_ms=250, connection_time_out_ms=1_000, disk_reserve_mb=16)
        self.now_ms = 0
        self.members_of_source = [7]
        clock = SimpleNamespace(now_ms=lambda: self.now_ms)
        self.logged_moves = set()
        self.ended_moves = []
        self.context = SimpleNamespace(
            may_expiry_wait=False,
            clock=clock,
            settings=settings,
            me=NODES[1],
            peers=self.source,
            address_book=SimpleNamespace(find=NODES.get),
            runtime=SimpleNamespace(call_soon=lambda work: work()),
        )
        voters = frozenset(map(NodeId, (1, 2, 3)))
        self.target = Mock(
            installs=SimpleNamespace(has_move=self.logged_moves.__contains__),
            end_move=self.ended_moves.append,
            group=TARGET,
            is_closed=False,
            leader=NodeId(1),
            raft=SimpleNamespace(membership=Membership(voters), is_leader=True),
            slots=SimpleNamespace(states=GroupSlots()),
            room=SimpleNamespace(copy_room_bytes=lambda: self.spare_bytes),
            store=SimpleNamespace(
                moves=SimpleNamespace(
                    staging=lambda move: MoveStaging(disk, "data/1", move),
                    staged=lambda: recorded_moves(disk, "data/1"),
                    prepare=lambda move, content: None,
                    prepare_file=lambda move, file: None,
                    unprepared=lambda move, content: [],
                ),
                schema=SimpleNamespace(databases=list),
            ),
        )
        self.copies = CopyController(self.context, self, self, None, MoveSettings(mb_per_second=UNLIMITED_MB))

    @property
    def state(self):
        members = [NODES[number] for number in self.members_of_source]
        return SimpleNamespace(moves=self.book, format=NEWEST_FORMAT, node=NODES.get, members_of=lambda header: members)

    def get(self, group):
        return self.target if group == TARGET else self.own_source

    def __iter__(self):
        return iter(self.data_members)

    def look(self):
        """Let the controller check once; what was called meanwhile."""
        self.source.calls.clear()
        work = self.copies.run()
        work.send(None)  # up to the pause between two looks
        work.close()
        return list(self.source.calls)


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def test_a_copy_behind_a_fence_interrupts_a_bulk_copy(world):
    world.source.offer(1, pieces=3)
    world.source.offer(2, pieces=1)
    world.source.then = lambda: setattr(world, "book", world.book.report_copied(2))
    calls = world.look()
    assert [("offer", 1, 7), ("read", 1, 0), ("fenced", 2, 7), ("read", 2, 0)] == calls[:4]
    assert [("read", 1, 1), ("read", 1, 2)] == calls[4:6]
    assert world.copies.install_of(2) is not None and world.copies.install_of(1) is None


def test_a_bulk_copy_that_becomes_urgent_continues_where_it_stopped(world):
    world.source.offer(1, pieces=3)
    world.source.offer(2, pieces=1)
    world.source.then = lambda: setattr(world, "book", world.book.report_copied(1))
    calls = world.look()
    # The next bulk is begun, and gives way at once: what is here of the first one is not pulled again.
    assert [("offer", 1, 7), ("read", 1, 0), ("offer", 2, 7), ("read", 2, 0)] == calls[:4]
    assert [("fenced", 1, 7), ("read", 1, 1), ("read", 1, 2)] == calls[4:7]
    assert world.copies.install_of(1) is not None


def test_behind_a_fence_the_source_of_the_bulk_is_asked_first_and_others_a_second_later(world):
    """Others have the same points in files of their own: all of them would be copied while writers wait."""
    world.members_of_source = [7, 5]
    world.source.offer(1, pieces=1)
    world.source.offer(2, pieces=1)
    world.look()
    world.book = world.book.report_copied(1)
    world.source.not_fenced_at.add(7)
    assert [("fenced", 1, 7)] == [call for call in world.look() if call[0] == "fenced"]
    world.now_ms = SAME_SOURCE_MS
    assert [("fenced", 1, 7), ("fenced", 1, 5)] == [call for call in world.look() if call[0] == "fenced"]
    assert world.copies.install_of(1) is not None


def test_a_move_counts_as_copied_when_a_majority_of_the_target_has_the_bulk(world):
    world.source.offer(1, pieces=1)
    world.source.offer(2, pieces=1)
    world.look()
    assert not world.copies.is_copied(world.target, 1)
    world.look()
    assert not world.copies.is_copied(world.target, 1)
    world.source.complete_at.add(3)
    world.look()
    assert world.copies.is_copied(world.target, 1)


def test_a_file_that_is_deleted_with_its_move_does_not_stop_other_copies(world, tmp_path):
    world.source.offer(1, pieces=1)
    world.source.offer(2, pieces=1)

    def end_it():
        world.book = world.book.decide(1, Decision.ABORTED)
        MoveStaging(world.disk, "data/1", 1).remove(frozenset())

    world.source.then = end_it
    assert ("read", 2, 0) in world.look()
    assert not list(tmp_path.glob("data/1/root.g1/*"))


def test_the_record_of_a_move_may_be_deleted_while_it_is_read():
    def read(path):
        raise FileNotFoundError(path)

    assert MoveStaging(SimpleNamespace(exists=lambda path: True, read=read), "data/1", 1).content() is None


def test_a_copy_waits_until_the_disk_has_room_for_it(world, tmp_path):
    world.source.offer(1, pieces=2)
    world.source.offer(2, pieces=1)
    world.spare_bytes = 2 * PULL_BYTES - 1
    assert [("offer", 1, 7), ("offer", 2, 7), ("read", 2, 0)] == world.look()[:3]
    world.spare_bytes += 1
    assert [("offer", 1, 7), ("read", 1, 0), ("read", 1, 1)] == world.look()[:3]


def test_the_rate_limit_holds_for_a_bulk_copy_and_not_behind_a_fence(world):
    world.copies = CopyController(world.context, world, world, None, MoveSettings(mb_per_second=2))
    world.source.offer(1, pieces=3)
    world.source.offer(2, pieces=1)
    work = world.copies.run()
    for read in range(3):
        until = work.send(None).deadline
        assert 500 * (read + 1) == until.at_ms  # a piece of 1 MiB every half second
        assert ("read", 1, read) == world.source.calls[-1]
        world.now_ms = until.at_ms
    work.close()

    world.source.offer(2, pieces=4)
    world.book = world.book.report_copied(2)
    world.source.calls.clear()
    work = world.copies.run()
    work.send(None)
    work.close()
    assert [("read", 2, piece) for piece in range(4)] == [call for call in world.source.calls if call[1] == 2][1:5]


def test_a_member_that_was_away_copies_the_files_of_an_install_at_the_rate_of_a_bulk(
    world,
):
    """Most others have it, so nobody waits: it may not take the network and the disk from clients."""
    world.copies = CopyController(world.context, world, world, None, MoveSettings(mb_per_second=2))
    world.source.complete_at.add(3)
    world.target.leader = NodeId(3)
    world.source.offer(1, pieces=3)
    world.source.offer(2, pieces=1)
    world.book = world.book.report_copied(1)
    content, _ = world.source.files[1]
    world.copies.want_install(TARGET, GroupStep(MoveStep.INSTALL, 1, (1,), content.covered.index, content.encode()))
    work = world.copies.run()
    until = work.send(None).deadline
    assert [("offer", 1, 3), ("read", 1, 0)] == world.source.calls
    assert 500 == until.at_ms  # a piece of 1 MiB every half second
    world.book = world.book.report_copied(2)
    world.now_ms = until.at_ms
    until = work.send(None).deadline
    assert [("fenced", 2, 7), ("read", 2, 0), ("read", 1, 1)] == world.source.calls[2:]
    assert 1_000 == until.at_ms
    work.close()


def test_a_source_that_does_not_answer_in_time_is_left_for_the_next_one(world):
    world.context.settings.connection_time_out_ms = 20_000
    world.copies = CopyController(
        world.context, world, world, None, MoveSettings(mb_per_second=UNLIMITED_MB, call_timeout_ms=700)
    )
    world.members_of_source = [7, 5]
    world.source.silent.add(7)
    world.source.offer(1, pieces=1)
    world.source.offer(2, pieces=1)
    assert [("silent", 7, 700), ("offer", 1, 5), ("read", 1, 0)] == world.look()[:3]
    assert 700 == max(world.source.timeouts_ms)


def wanted_install(world, move):
    """Node 3 leads the target, and has sent the install of a move."""
    world.source.complete_at.add(3)
    world.target.leader = NodeId(3)
    content, _ = world.source.files[move]
    step = GroupStep(MoveStep.INSTALL, move, (move,), content.covered.index, content.encode())
    world.copies.want_install(TARGET, step)
    return step


def test_the_files_of_an_install_are_pulled_though_the_meta_log_does_not_know_the_move(world):
    world.book = MoveBook()
    world.source.offer(1, pieces=2)
    step = wanted_install(world, 1)
    assert [("offer", 1, 3), ("read", 1, 0), ("read", 1, 1)] == world.look()
    assert [digest_of(step)] == world.source.digests
    assert world.target.store.moves.staging(1).is_complete(MoveContent.decode(step.content))


def test_other_files_than_those_of_the_install_are_not_pulled_and_are_not_asked_for_again(world):
    world.book = MoveBook()
    world.source.offer(1, pieces=1)
    wanted_install(world, 1)
    world.source.offer(1, pieces=2)
    assert [("offer", 1, 3)] == world.look()
    assert [] == world.look()


def test_a_move_whose_install_is_in_the_log_is_not_pulled(world):
    world.book = MoveBook().plan(SOURCE, TARGET, [1]).report_copied(1)
    world.source.offer(1, pieces=1)
    world.logged_moves.add(1)
    assert [] == world.look()
    world.logged_moves.clear()  # Another leader has overwritten the entry.
    assert ("read", 1, 0) in world.look()


def test_the_bulk_of_an_aborted_move_is_not_pulled_to_its_end(world):
    world.book = MoveBook().plan(SOURCE, TARGET, [1])
    world.source.offer(1, pieces=3)
    world.source.then = lambda: setattr(world, "book", world.book.decide(1, Decision.ABORTED))
    assert [("offer", 1, 7), ("read", 1, 0)] == world.look()


def test_files_that_arrive_after_the_discard_are_deleted_too(world):
    def discard():
        world.target.slots.states, _ = GroupSlots().after(MoveStep.DISCARD, 1, [1])

    world.book = MoveBook().plan(SOURCE, TARGET, [1])
    world.source.offer(1, pieces=2)
    world.source.then = discard
    world.look()
    assert [1] == world.ended_moves


def test_a_copy_that_keeps_failing_is_a_warning_once_a_minute(world):
    world.book = MoveBook().plan(SOURCE, TARGET, [1])
    world.source.silent.add(7)
    warned_at = []
    for world.now_ms in range(0, WARN_AFTER_MS + WARN_AGAIN_MS + 1, 1_000):
        with capture_logs() as logs:
            world.look()
        warned_at += [(world.now_ms, each["reason"]) for each in logs if each["event"] == "move_copy_waits"]
    reason = str(OutcomeUnknown("no answer"))
    assert [(WARN_AFTER_MS, reason), (WARN_AFTER_MS + WARN_AGAIN_MS, reason)] == warned_at


def times_of_requests(world, from_ms, to_ms):
    """Let the controller check at its usual interval. Return the times at which it has called another node."""
    times = []
    for world.now_ms in range(from_ms, to_ms, BUSY_POLL_MS):
        asked_before = len(world.source.digests)
        world.look()
        if len(world.source.digests) > asked_before:
            times.append(world.now_ms)
    return times


@pytest.mark.parametrize("step", ["bulk", "other members", "behind the fence"])
def test_a_request_that_keeps_failing_is_repeated_quickly_at_first_and_later_once_a_second(world, step):
    world.book = MoveBook().plan(SOURCE, TARGET, [1])
    world.source.offer(1, pieces=1)
    if step != "other members":
        world.source.silent.add(7)
    if step == "behind the fence":
        world.book = world.book.report_copied(1)
    times = times_of_requests(world, 0, 20_000)
    assert list(range(0, 1_000, BUSY_POLL_MS)) == [time for time in times if time < 1_000]
    assert 8 == sum(time >= 12_000 for time in times)


def test_failures_before_the_fence_do_not_delay_the_copy_that_writers_wait_for(world):
    world.book = MoveBook().plan(SOURCE, TARGET, [1])
    world.source.offer(1, pieces=1)
    world.source.silent.add(7)
    world.now_ms = times_of_requests(world, 0, 10_000)[-1] + BUSY_POLL_MS
    world.source.silent.clear()
    world.book = world.book.report_copied(1)
    world.look()
    assert world.copies.install_of(1) is not None


def test_a_replica_that_is_made_again_does_not_count_on_the_files_of_the_dropped_one(world, tmp_path):
    world.book = MoveBook().plan(SOURCE, TARGET, [1]).report_copied(1)
    world.source.offer(1, pieces=1)
    world.look()
    shutil.rmtree(tmp_path / "data/1")
    world.target = copy(world.target)
    assert world.copies.install_of(1) is None
    assert ("read", 1, 0) in world.look()
    assert world.copies.install_of(1) is not None


def only_move(world, pieces):
    world.book = MoveBook().plan(SOURCE, TARGET, [1])
    world.source.offer(1, pieces)


def test_the_bulk_is_copied_in_rounds_until_one_is_short(world):
    only_move(world, pieces=LAST_ROUND_BYTES // PULL_BYTES + 1)
    world.look()
    assert not world.copies.progress[1].is_copied
    world.source.offer(1, pieces=1, digest=1)
    assert [("offer", 1, 7), ("read", 1, 0)] == world.look()
    assert world.copies.progress[1].is_copied


def test_rounds_that_do_not_get_shorter_end(world):
    only_move(world, pieces=LAST_ROUND_BYTES // PULL_BYTES + 1)
    world.look()
    world.source.offer(1, pieces=LAST_ROUND_BYTES // PULL_BYTES + 1, digest=1)
    world.look()
    assert world.copies.progress[1].is_copied


def test_a_member_that_waits_for_the_others_keeps_its_bulk_fresh_which_is_no_progress(world):
    only_move(world, pieces=1)
    world.look()
    world.source.offer(1, pieces=2, digest=1)
    assert [] == world.look()
    world.now_ms = REFRESH_MS
    assert [("offer", 1, 7), ("read", 1, 0), ("read", 1, 1)] == world.look()
    assert PULL_BYTES == world.copies.copied_bytes()


class OwnSource:
    """This node's replica of the source. It has the offered points in a file of its own."""

    def __init__(self, world):
        only_move(world, pieces=1)
        world.members_of_source, world.own_source = [7, 1], self
        files = SimpleNamespace(manifest=SimpleNamespace(databases=()))
        self.store = SimpleNamespace(schema=SimpleNamespace(databases=list), files=files)
        self.offers = self
        self.refusal = None
        remote = world.source.files[1]
        world.source.offer(1, pieces=2, digest=9)
        self.content, data = world.source.files[1]
        world.source.files[1] = remote
        world.disk.write_durably("data/7/own", data)

    async def offer_move(self, record, deadline, *, fenced):
        if self.refusal is not None:
            raise self.refusal
        return OfferedMove(self.content.encode(), ("data/7/own",))


def test_a_member_of_both_groups_links_its_own_files_and_needs_no_room(world, tmp_path):
    own = OwnSource(world)
    world.spare_bytes = 0
    assert [] == world.look()
    world.book = world.book.report_copied(1)
    assert [] == world.look()
    staging = world.target.store.moves.staging(1)
    assert (tmp_path / "data/7/own").samefile(tmp_path / staging.path_of(own.content.files[0]))
    assert own.content == staging.sealed()
    install = world.copies.install_of(1)
    assert (False, ()) == (install.names_files, MoveContent.decode(install.content).files)


def test_a_member_waits_for_its_own_replica_while_that_is_busy_but_not_while_it_is_full(world):
    own = OwnSource(world)
    own.refusal = Busy("the files are still being divided")
    assert [] == world.look()
    own.refusal = DiskNearlyFull("no room to divide them")
    assert [("offer", 1, 7), ("read", 1, 0)] == world.look()


def test_a_late_member_takes_the_last_files_from_its_own_replica_while_that_has_them(world):
    own = OwnSource(world)
    world.look()
    world.book = world.book.report_copied(1).decide(1, Decision.FLIPPED)
    world.source.complete_at.add(3)
    world.target.leader = NodeId(3)
    step = GroupStep(MoveStep.INSTALL, 1, (1,), 9, own.content.without_files().encode(), names_files=False)
    world.copies.want_install(TARGET, step)
    assert [] == world.look()
    assert own.content == world.target.store.moves.staging(1).sealed()

    world.target.store.moves.staging(1).remove(frozenset())
    world.book = MoveBook()
    world.copies.want_install(TARGET, step)
    assert [("offer", 1, 3), ("read", 1, 0)] == world.look()
    assert world.source.files[1][0] == world.target.store.moves.staging(1).sealed()
