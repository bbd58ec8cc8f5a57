"""A move keeps the staged files that have the points of its source, whichever replica has given them."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.cluster.datagroup.copies.file_offers import OfferedMove
from iotdb_cluster.cluster.transfer import history_marks, offered_history
from iotdb_cluster.cluster.transfer.offered_history import OfferedHistory
from iotdb_cluster.errors import Corruption, MalformedInput, OutcomeUnknown, PathNotFound
from iotdb_cluster.protocol.payloads.periods import WideSeries
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.plans import DeletePlan, WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType
from tests.cluster.controllers.move_copies import MOVE, MoveSourceNode, MoveTarget
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.test_copies import DAYS, DEVICES, day, files_of, replica, rewrite_all
from tests.storage.timeseries.timeseries_model import block, read_all

LATE_POINT = block("root.sg", [(DEVICES[0], 205, {("s", DataType.INT32): 7})])


@pytest.fixture
def read(monkeypatch):
    """The days whose files either side has read for a checksum."""
    days, read_period = [], PeriodChecksums._read

    def counted(checksums, period, *rest):
        days.append(period.first // 100)
        return read_period(checksums, period, *rest)

    monkeypatch.setattr(PeriodChecksums, "_read", counted)
    return days


class Move:
    """Two replicas of the source with six days: the first in six files, the second in three."""

    def __init__(self):
        self.first = replica(days_per_flush=1)
        self.second = replica(days_per_flush=2)
        self.target = MoveTarget()

    def write(self, *plans):
        for bench in (self.first, self.second):
            bench.write(*plans)
            bench.flush()

    def finish(self, bench):
        """Copy the rest from a replica, and install it. Return the bytes that were fetched."""
        fetched_bytes = self.target.copy(MoveSourceNode(bench), fenced=True)
        assert content_hash(bench.store) == content_hash(self.target.install())
        return fetched_bytes


def size_of(bench, *days):
    return sum(file.size for file in files_of(bench) if file.min_time // 100 in days)


@pytest.fixture
def move():
    """The bulk has come from the first replica."""
    move = Move()
    move.target.copy(MoveSourceNode(move.first))
    return move


def test_behind_the_fence_the_same_source_costs_only_its_last_files(move, read):
    bulk = move.target.disk.read(f"data/1/moves/{MOVE}")
    before = files_of(move.first)
    move.write(LATE_POINT)
    move.write(day(DAYS))
    new = {file.digest: file.size for file in files_of(move.first) if file not in before}
    assert sum(new.values()) == move.finish(move.first)
    assert [] == read
    assert bulk == move.target.disk.read(f"data/1/moves/{MOVE}")
    seal = MoveContent.decode(move.target.disk.read(f"data/1/moves/{MOVE}.sealed"))
    assert new.keys() == {file.digest for file in seal.files}


def test_the_same_files_under_another_deletion_are_not_the_same_points(move, read):
    move.write(DeletePlan(10_000, DEVICES[1]))
    assert 0 == move.finish(move.first)
    assert [] == read


@pytest.fixture
def listed(monkeypatch):
    """The days of the periods that sources have listed. Offers have marks among their last three files."""
    days, page = set(), OfferedHistory.page

    def counted(history, request):
        response = page(history, request)
        days.update(period.first // 100 for period in response.periods)
        return response

    monkeypatch.setattr(OfferedHistory, "page", counted)
    monkeypatch.setattr(history_marks, "MARK_STEPS", (1, 2))
    return days


@pytest.mark.parametrize(
    ("plans", "days"),
    [
        ([], set()),
        ([day(DAYS)], {4, 5, 6}),
        ([day(5, value=2)], {5}),
        ([LATE_POINT], set(range(DAYS))),
        ([DeletePlan(3, DEVICES[1])], set(range(DAYS))),
        ([WidenPlan(f"{DEVICES[0]}.s", DataType.INT64, WidenStep.FINISH, "")], set(range(DAYS))),
    ],
    ids=["nothing", "a new day", "the last day", "a late point", "a deletion", "a wider type"],
)
def test_only_the_periods_after_the_last_common_mark_are_listed(listed, plans, days):
    move = Move()
    move.write(DeletePlan(10_000, DEVICES[3]))
    move.target.copy(MoveSourceNode(move.first))
    move.write(*plans)
    listed.clear()
    move.finish(move.first)
    assert days == listed


@pytest.mark.parametrize("deleted_at", [3, 4, 5])
def test_the_points_and_deletions_on_both_sides_of_a_mark_count(listed, deleted_at):
    """Each file has one timestamp, and the next file the next one."""
    source, target = replica(days_per_flush=1, days=0), MoveTarget()

    def flush_rows_at(time):
        source.write(block("root.sg", [(device, time, {("s", DataType.INT32): 1}) for device in DEVICES]))
        source.flush()

    for time in range(6):
        flush_rows_at(time)
    source.write(DeletePlan(deleted_at, DEVICES[1], deleted_at))
    source.flush()
    target.copy(MoveSourceNode(source))
    flush_rows_at(6)
    target.copy(MoveSourceNode(source), fenced=True)
    assert content_hash(source.store) == content_hash(target.install())


def test_a_mark_within_a_file_of_another_member_is_not_used(listed):
    """The kept file of days 4 and 5 would stay beside the source's files of day 5."""
    move = Move()
    move.target.copy(MoveSourceNode(move.second))
    assert 0 == move.target.copy(MoveSourceNode(move.first))
    move.write(DeletePlan(600, DEVICES[1], 500))
    move.finish(move.first)
    assert {4, 5} <= listed


def test_a_staged_file_that_was_removed_is_fetched_again_in_spite_of_equal_marks(move):
    move.target.disk.remove(staged_path(move, 3))
    assert size_of(move.first, 3) == move.finish(move.first)


def test_no_message_grows_with_the_history(monkeypatch):
    monkeypatch.setattr(offered_history, "PAGE_FILES", 2)
    monkeypatch.setattr(history_marks, "MARK_STEPS", (1,))
    longest = []
    for days in (4, 16):
        source, target = MoveSourceNode(replica(days_per_flush=1, days=days)), MoveTarget()
        target.copy(source)
        target.copy(source, fenced=True)
        longest.append(max(source.messages))
    assert longest[1] < 1.1 * longest[0]


def test_a_copy_that_was_cut_off_goes_on_with_another_member_after_a_restart():
    move = Move()
    with pytest.raises(OutcomeUnknown):
        move.target.copy(MoveSourceNode(move.first, reads_left=5))
    move.target.restart()
    assert size_of(move.second, 4) == move.target.copy(MoveSourceNode(move.second))
    assert 0 == move.finish(move.second)


def test_files_of_another_member_are_read_once_and_that_is_progress(move, read):
    before = move.target.progress.new_bytes
    for _ in range(2):
        assert 0 == move.target.copy(MoveSourceNode(move.second))
        assert 2 * before == move.target.progress.new_bytes
    read.clear()
    assert 0 == move.finish(move.second)
    assert [] == read


def test_a_late_point_brings_all_files_of_its_times_from_the_new_source(move):
    move.write(LATE_POINT)
    assert size_of(move.second, 2) == move.finish(move.second)


def test_a_source_that_has_rewritten_its_files_sends_none_again():
    move = Move()
    move.write(DeletePlan(10_000, DEVICES[1]))
    move.target.copy(MoveSourceNode(move.first))
    before = files_of(move.first)
    rewrite_all(move.first)
    assert not set(before) & set(files_of(move.first))
    assert 0 == move.finish(move.first)


def test_a_deletion_of_the_new_source_spares_the_points_that_were_written_again(move):
    move.write(DeletePlan(10_000, DEVICES[1]), day(0))
    assert size_of(move.second, 0) == move.finish(move.second)


def test_the_bulk_compares_points_in_their_widened_types():
    move = Move()
    move.write(WidenPlan(f"{DEVICES[0]}.s", DataType.INT64, WidenStep.FINISH, ""), DeletePlan(10_000, DEVICES[1]))
    move.target.copy(MoveSourceNode(move.first))
    rewrite_all(move.second)
    assert 0 == move.target.copy(MoveSourceNode(move.second))
    assert 0 == move.finish(move.second)


def with_released_rows(days_per_flush):
    """Two devices share each file. The rows of the second device are hidden, because its bucket was released."""
    bench = replica(days_per_flush, days=0)
    for first in range(0, DAYS, days_per_flush):
        for devices in (DEVICES[:2], DEVICES[2:]):
            times = range(100 * first, 100 * (first + days_per_flush), 100)
            bench.write(block("root.sg", [(each, at, {("s", DataType.INT32): 1}) for each in devices for at in times]))
            bench.flush()
    bench.store.release_buckets(bench.store.applied, "root.sg", frozenset([bucket_of(DEVICES[1])]))
    bench.flush()
    return bench


def test_only_the_visible_rows_of_the_moved_buckets_count():
    first, second, target = with_released_rows(1), with_released_rows(2), MoveTarget()
    buckets = frozenset(map(bucket_of, DEVICES[:2]))
    second.write(DeletePlan(100, DEVICES[2]))
    second.flush()
    target.copy(MoveSourceNode(first, buckets=buckets))
    assert 0 == target.copy(MoveSourceNode(second, buckets=buckets), fenced=True)
    store = target.install()
    assert [f"{DEVICES[0]}.s"] == [series.path for series in store.schema.series("root")]
    assert read_all(second.store, f"{DEVICES[0]}.s") == read_all(store, f"{DEVICES[0]}.s")
    deletions = store.moves.staging(MOVE).sealed().deletions
    assert {frozenset([bucket_of(DEVICES[1])])} == {deletion.buckets for deletion in deletions}


def test_linked_files_stay_when_the_own_replica_fails(read):
    move = Move()
    move.first = replica(days_per_flush=1, disk=SimDisk(Random(1)))
    move.target = MoveTarget(move.first.disk)
    assert 0 == move.target.copy(MoveSourceNode(move.first, number=1))
    assert [] == read
    assert 0 == move.finish(move.second)


def test_a_bulk_from_before_format_9_is_kept(read):
    move = Move()
    source = MoveSourceNode(move.first)

    def offer_without_checksums(slot_move, offer, widened):
        source._offer(source.offers._member, offer.snapshot, None)
        return OfferedMove(offer.content.encode(), tuple(file.path for file in offer.snapshot.files))

    source.offers._offer_pages = offer_without_checksums
    move.target.copy(source)
    assert 0 == move.finish(move.first)
    assert [] == read


def staged_path(move, number):
    file = next(file for file in files_of(move.first) if file.min_time // 100 == number)
    return move.target.store.moves.staging(MOVE).path_of(file)


@pytest.fixture
def unknown_checksums(monkeypatch):
    """As for files of an earlier release. A comparison reads a staged file only if it came without its checksum."""
    monkeypatch.setattr(PeriodChecksums, "remember_proved", lambda *_: None)


def test_a_damaged_staged_file_is_not_kept(unknown_checksums, move):
    move.target.disk.files[staged_path(move, 3)][20] ^= 1
    assert size_of(move.second, 2) == move.finish(move.second)
    assert read_all(move.first.store, f"{DEVICES[0]}.s") == read_all(move.target.store, f"{DEVICES[0]}.s")


def test_a_file_that_a_comparison_finds_damaged_is_not_sealed_though_the_source_has_it_too(unknown_checksums, move):
    move.target.disk.files[staged_path(move, 2)][20] ^= 1
    move.write(LATE_POINT)
    history = move.first.store.history
    present = history.present("root.sg")
    for period in present.periods_from(0):
        history.checksums_of("root.sg", present.widened).computed(period)
    with pytest.raises(Corruption):
        move.target.copy(MoveSourceNode(move.first), fenced=True)


def test_an_offer_with_an_impossible_widened_type_is_refused(move, monkeypatch):
    head, widened = OfferedHistory.head, (WideSeries(DEVICES[0], "s", DataType.TEXT),)
    monkeypatch.setattr(OfferedHistory, "head", lambda *arguments: replace(head(*arguments), widened=widened))
    with pytest.raises(MalformedInput, match="widened to TEXT"):
        move.target.copy(MoveSourceNode(move.second))


def test_an_offer_with_two_files_of_one_digest_is_refused(monkeypatch):
    encode = offered_history._encoded_files

    def alike(database, periods):
        return encode(database, [replace(each, files=(replace(each.files[0], digest=bytes(16)),)) for each in periods])

    monkeypatch.setattr(offered_history, "_encoded_files", alike)
    with pytest.raises(MalformedInput, match="two files with one digest"):
        MoveTarget().copy(MoveSourceNode(replica(days_per_flush=1)))


def test_a_source_whose_files_vanish_during_a_comparison_refuses(move, monkeypatch):
    def page(history, request):
        raise FileNotFoundError

    monkeypatch.setattr(OfferedHistory, "page", page)
    with pytest.raises(PathNotFound):
        move.target.copy(MoveSourceNode(move.second))


def test_a_move_takes_the_files_of_an_earlier_node_but_none_of_its_deletions():
    """The deletion names the whole database, so it would also hide points of the target's other buckets."""
    move = Move()
    move.write(DeletePlan(4, "root.sg"))
    rewrite_all(move.first)
    move.target.format = NEWEST_FORMAT
    for path, data in move.second.disk.durable.items():
        move.target.disk.write_durably(path.replace(DIRECTORY, "left-5/data/9"), data)
    source = MoveSourceNode(move.first, buckets=frozenset(map(bucket_of, DEVICES)))
    fetched_bytes = move.target.copy(source, fenced=True)
    assert () == move.target.store.moves.staging(MOVE).sealed().deletions
    assert size_of(move.first, 0, 1) == fetched_bytes
    assert content_hash(move.first.store) == content_hash(move.target.install())
