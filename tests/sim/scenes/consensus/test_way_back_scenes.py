"""A follower that returns gets a copy or the kept entries, whichever is smaller."""

from dataclasses import replace

import pytest
from rich.console import Console

from iotdb_cluster import settings
from iotdb_cluster.cli.status_tables import show_notices
from iotdb_cluster.cluster.datagroup.copies import log_keeping, way_back
from iotdb_cluster.cluster.datagroup.copies.archive_sending import ArchiveSender
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver
from iotdb_cluster.cluster.transfer import copy_limit
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.spans import MarkedSpan
from tests.client.reports import merge_reports
from tests.sim.scenes.consensus.test_archive_scenes import DEVICE, IN_MEMORY, AbsenceScene, small_logs  # noqa: F401

pytestmark = pytest.mark.slow


class ReturnScene(AbsenceScene):
    """It notes the `ways` by which the absent node has got data."""

    def __init__(self, monkeypatch):
        super().__init__()
        self.ways = set()
        self.row_count = 0
        monkeypatch.setattr(way_back, "SMALL_LOG_BYTES", 1_000)
        monkeypatch.setattr(OfferedFiles, "read", self._noting("files", OfferedFiles.read))
        monkeypatch.setattr(ArchiveSender, "_append", self._noting("entries", ArchiveSender._append))

    def boot(self):
        """Once the headers lead their groups, the leaders stay the same."""
        super().boot()
        self.until(lambda: not self._groups_away_from_header())
        return self

    def _noting(self, way, method):
        def noted(*arguments):
            self.ways.add(way)
            return method(*arguments)

        return noted

    def miss_new_rows(self):
        """They take 60 kB in the log, and far less in files. No merge joins them with the history."""
        self.crash(self.absent)
        for _ in range(3 * IN_MEMORY):
            self.row_count += 1
            self.sql(f"INSERT INTO {DEVICE}(time, state) VALUES ({-self.row_count}, '{'on' * 2_500}')")
        self.run_ms(self.leading.settings.election_timeout_max_ms + 1_500)
        assert self.archived()

    def miss_late_point(self):
        """The leader merges it into the history, so the follower has none of the files of that time."""
        store = self.member(self.leading, self.group).store
        history = max(store.history.present("root.plant").files, key=lambda file: file.size)
        self.sql(f"INSERT INTO {DEVICE}(time, price) VALUES (0, 1)")
        self.sql("FLUSH")
        store.jobs.begin_sweep()
        self.until(lambda: history not in store.history.present("root.plant").files)

    def ways_back(self):
        self.ways.clear()
        self.come_back()
        found = self.attempt(f"SELECT state FROM {DEVICE}", self.absent)
        assert list(range(-self.row_count, 0)) == found.times.tolist()
        assert [] == self.archived()
        return self.ways


@pytest.fixture
def scene(monkeypatch):
    return ReturnScene(monkeypatch)


def refuse_snapshots(monkeypatch, errors):
    receive = SnapshotReceiver.receive

    async def refusing(*arguments):
        if errors:
            raise errors.pop()
        await receive(*arguments)

    monkeypatch.setattr(SnapshotReceiver, "receive", refusing)


@pytest.mark.long
def test_a_late_point_at_the_end_of_an_absence_makes_the_log_cheaper_and_each_return_chooses_anew(scene):
    scene.begin().miss_new_rows()
    scene.miss_late_point()
    assert {"entries"} == scene.ways_back()
    scene.sql("FLUSH")
    scene.miss_new_rows()
    assert {"files"} == scene.ways_back()


@pytest.mark.parametrize("has_archive", [True, False])
def test_the_copy_has_the_points_that_the_leader_had_not_flushed(scene, has_archive):
    scene.begin().miss_new_rows()
    leader = scene.member(scene.leading, scene.group)
    scene.sql("FLUSH")
    if not has_archive:
        leader.log_keeper.archive.clear()
    while not leader.store.memory_bytes:
        scene.sql(f"INSERT INTO {DEVICE}(time, state) VALUES (-1, '{'on' * 600}')")
    assert {"files"} == scene.ways_back()
    assert 0 == scene.member(scene.absent, scene.group).store.memory_bytes


@pytest.mark.parametrize("way", ["files", "entries"])
def test_the_way_is_chosen_although_memory_could_keep_all_missed_entries(scene, monkeypatch, way):
    monkeypatch.setattr(settings, "LOG_MEMORY_ENTRIES", 20_000)
    monkeypatch.setattr(log_keeping, "MIB", MIB)
    scene.begin().miss_new_rows()
    if way == "entries":
        scene.miss_late_point()
    assert {way} == scene.ways_back()


def test_a_copy_that_would_replace_a_side_of_a_dispute_is_declined(scene):
    scene.begin()
    scene.sql(f"INSERT INTO {DEVICE}(time, price) VALUES (-1, 1)")
    scene.sql("FLUSH")
    scene.settle()
    scene.member(scene.absent, scene.group).store.history.disputes.add("root.plant", [MarkedSpan(-1, -1)])
    scene.miss_new_rows()
    assert {"entries"} == scene.ways_back()


@pytest.mark.parametrize(
    ("errors", "way"),
    [([Busy("flushing")], "files"), ([Busy("flushing")] * 100, "entries"), ([DiskNearlyFull("no room")], "entries")],
)
def test_the_log_serves_if_the_copy_does_not_work(scene, monkeypatch, errors, way):
    scene.begin().miss_new_rows()
    refuse_snapshots(monkeypatch, list(errors))
    assert {way} == scene.ways_back()


def test_the_log_serves_if_the_comparison_takes_too_long(scene, monkeypatch):
    monkeypatch.setattr(copy_limit, "LEAST_COMPARISON_MS", -1_000)
    scene.begin().miss_new_rows()
    assert {"entries"} == scene.ways_back()


def test_status_shows_the_size_of_the_kept_log(scene):
    scene.begin().miss_new_rows()
    report = scene.leading.node.report()
    assert pytest.approx(sum(map(scene.leading.disk.size, scene.archived())), rel=0.05) == report.kept_log_bytes
    console = Console(record=True)
    show_notices(merge_reports([replace(report, kept_log_bytes=89 * MIB)]), console)
    assert f"{scene.leading.host}:9003 keeps 89 MB of log" in console.export_text()
