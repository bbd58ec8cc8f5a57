"""`backup` and `publish` recognise the points that they have, although another replica has them in other files."""

import json
import random
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from iotdb_cluster.apps.backup import backups, sources
from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.publishing import Publisher
from iotdb_cluster.cluster.transfer import offered_history
from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.protocol.payloads.periods import Detail
from iotdb_cluster.storage.timeseries.parquet.usable import Miswritten
from tests.apps.backup.conftest import Server, command
from tests.apps.backup.faults import flip_a_bit
from tests.apps.backup.published import DAY, in_duckdb
from tests.nodes.rig import CALM, new_nodes, running, wait_until_settled

pytestmark = pytest.mark.slow

ROWS = 2_000


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with running(new_nodes(tmp_path_factory.mktemp("replicas"), 2, replica_num=2, **CALM)) as nodes:
        wait_until_settled(nodes)
        yield nodes


class Plant:
    """The first replica has a file for each of the days 0 and 1. The second one has one file with both."""

    def __init__(self, nodes, dest, monkeypatch):
        self.server = Server(nodes[0].client_address)
        self.dest = dest
        self.first, self.second = (node.node.identifier for node in nodes)
        self._monkeypatch = monkeypatch
        self._begin = sources.RunningCluster.__init__
        for day in (0, 1):
            self.write(day)
            self.back_up(self.first)
        self.server.sql("FLUSH")

    def write(self, day, device="d"):
        values = [random.Random(f"{day} {row}").random() for row in range(ROWS)]
        with self.server.session() as session:
            session.insert_tablet(
                f"root.a.{device}", ["v"], ["DOUBLE"], [day * DAY + row for row in range(ROWS)], [values]
            )

    def run(self, replica, *words):
        """Run a command as if only this replica were on."""

        def preferring(source, calls, preferred):
            self._begin(source, calls, preferred)
            source.preferred = {source.state.group_of_bucket("root.a", 0): replica}

        self._monkeypatch.setattr(sources.RunningCluster, "__init__", preferring)
        return self.server.run(*words)

    def back_up(self, replica):
        """Returns the days of each file that the backup has copied."""
        before = {file.name for file in self.dest.glob("files/*/*")}
        self.run(replica, "backup", self.dest)
        files = self.newest().files
        return sorted((file.min_time // DAY, file.max_time // DAY) for file in files if file.name not in before)

    def newest(self):
        with open_archive(str(self.dest), to_write=False) as archive:
            return archive.load(archive.chosen(None))

    def check_restore(self):
        self.server.run("restore", self.dest, "--as", "root.restored")
        assert self.server.content("root.a") == self.server.content("root.restored")


@pytest.fixture
def plant(nodes, tmp_path, monkeypatch):
    """Its replicas know all checksums at once, and list one period in a page."""
    page = offered_history.OfferedHistory.page

    def with_checksums(history, request):
        is_listing = request.detail is Detail.KNOWN_CHECKSUMS
        return page(history, replace(request, detail=Detail.ALL_CHECKSUMS) if is_listing else request)

    monkeypatch.setattr(offered_history.OfferedHistory, "page", with_checksums)
    monkeypatch.setattr(offered_history, "PAGE_FILES", 1)
    plant = Plant(nodes, tmp_path / "backup", monkeypatch)
    yield plant
    plant.server.sql("DROP DATABASE root.**")


def test_a_backup_from_another_replica_copies_only_the_new_points(plant):
    plant.write(2)
    assert [(2, 2)] == plant.back_up(plant.second)
    assert [plant.first] == list(plant.newest().nodes.values())
    assert [] == plant.back_up(plant.second)
    assert [] == plant.back_up(plant.first)
    plant.check_restore()


@pytest.mark.parametrize(
    "change",
    [
        "INSERT INTO root.a.d(time, v) VALUES (5, 0.5)",
        "INSERT INTO root.a.other(time, v) VALUES (5, 0.5)",
    ],
)
def test_a_changed_period_is_copied(plant, change):
    plant.server.sql(change)
    assert (0, 1) in plant.back_up(plant.second)
    plant.check_restore()


def test_a_new_deletion_is_applied_to_the_saved_files(plant):
    plant.server.sql("DELETE FROM root.a.d.v WHERE time = 5")
    assert [] == plant.back_up(plant.second)
    plant.check_restore()


def test_kept_files_keep_the_deletions_of_their_own_replica(plant):
    plant.server.sql(f"DELETE FROM root.a.d.v WHERE time >= {ROWS - 10} AND time < {DAY + 10}")
    plant.back_up(plant.first)
    plant.write(2)
    plant.server.sql("FLUSH", f"DELETE FROM root.a.d.v WHERE time = {2 * DAY}")
    assert [(2, 2)] == plant.back_up(plant.second)
    plant.check_restore()


@pytest.mark.parametrize("harm", [flip_a_bit, lambda file: file.unlink()])
def test_the_points_of_a_damaged_file_come_in_the_files_of_the_other_replica(plant, harm):
    harm(min(plant.dest.glob("files/*/*")))
    assert [(0, 1)] == plant.back_up(plant.second)
    plant.check_restore()


def test_a_miswritten_file_is_not_kept_if_the_other_replica_has_its_points(plant, monkeypatch):
    wrong = plant.newest().files[0]

    def check(disk, directory, file):
        if file.digest == wrong.digest:
            raise Miswritten(file.name, "its statistics are wrong", has_rows=True)

    monkeypatch.setattr("iotdb_cluster.apps.backup.saved_files.check_content", check)
    # Only another decoder can find a fault in a file that has passed.
    monkeypatch.setattr("pyarrow.__version__", "99.0.0")
    assert [(0, 1)] == plant.back_up(plant.second)


def test_a_replica_that_cannot_compute_a_checksum_still_gives_its_files(plant, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.backup.reuse.plan_copy", AsyncMock(side_effect=FileDamaged("a wrong page")))
    assert [(0, 1)] == plant.back_up(plant.second)
    plant.check_restore()


def test_files_are_not_kept_if_they_need_a_widening_that_the_schema_has_lost(plant):
    """Before and after, the series has the same doubles. But the saved files have them as integers."""
    plant.server.sql("DELETE TIMESERIES root.a.**", "CREATE TIMESERIES root.a.w.n INT32")
    rows = f"INSERT INTO root.a.w(time, n) VALUES ({5 * DAY}, 1), ({5 * DAY + 1}, 2)"
    plant.server.sql(rows)
    plant.back_up(plant.first)
    plant.server.sql("ALTER TIMESERIES root.a.w.n SET DATA TYPE DOUBLE")
    plant.back_up(plant.first)
    plant.server.sql("DELETE TIMESERIES root.a.w.n", "CREATE TIMESERIES root.a.w.n DOUBLE", rows)
    assert [(5, 5)] == plant.back_up(plant.second)
    plant.check_restore()


def test_files_that_are_much_larger_than_those_of_the_replica_are_not_kept(plant, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.backup.reuse._LARGER_MAX", 0.5)
    assert [(0, 1)] == plant.back_up(plant.second)


def test_a_generation_without_checksums_gains_them_from_its_own_replica(plant, monkeypatch):
    with monkeypatch.context() as patch:
        part_to_save = backups.part_to_save
        patch.setattr(
            backups,
            "part_to_save",
            lambda *arguments: replace(part_to_save(*arguments), checksums={}, recent_deletions=()),
        )
        plant.back_up(plant.first)
    assert ["state", "databases", "tested"] == list(
        json.loads(max(plant.dest.glob("generations/*")).read_text().split("\n", 1)[1])
    )
    assert [] == plant.back_up(plant.first)
    assert [] == plant.back_up(plant.second)
    assert 0 == command("backup", plant.dest, "--verify").status


def test_publish_computes_only_changed_days_when_its_replica_changes(plant, tmp_path, monkeypatch):
    copy, days, make_day = tmp_path / "copy", [], Publisher._make_day

    def noting(publisher, update, day, tables):
        days.append(day)
        make_day(publisher, update, day, tables)

    plant.run(plant.first, "publish", copy)
    monkeypatch.setattr(Publisher, "_make_day", noting)
    plant.write(2)
    plant.run(plant.second, "publish", copy)
    assert [2] == days

    plant.server.sql("FLUSH", "INSERT INTO root.a.d(time, v) VALUES (5, 100)")
    plant.run(plant.first, "publish", copy)
    assert [2, 0, 1] == days
    assert [(3 * ROWS, 100)] == in_duckdb(copy / "root.a", "count(*), max(v)")
