"""Directories and backups that earlier releases wrote open whole."""

import json
import tarfile
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.backups import back_up, damage_in
from iotdb_cluster.apps.backup.checking import CheckPlan
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.storage.timeseries.jobs.move_staging import MoveStaging
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.spans import MarkedSpan, SpanKind
from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.conftest import each_hash_once, no_garbage_collection
from tests.storage.timeseries.manifests import load_manifest
from tests.upgrade.content import content_at
from tests.upgrade.make_fixtures import FIXTURES, FURTHER_FIXTURES, SCENARIOS
from tests.upgrade.opened import Opened
from tests.upgrade.releases import COMMITS
from tests.upgrade.stores import directory_of

__all__ = ["each_hash_once", "no_garbage_collection"]

ALL_FIXTURES = [(number, scenario) for scenario in SCENARIOS for number in COMMITS] + FURTHER_FIXTURES
QUICK_CASE = 5, "one-files-killed"
LANDING_SCENARIOS = "one-files-killed", "one-log-killed"
"""Before each landing, every format is opened from the files and from the log of one node."""
LANDING_CLUSTERS = (
    (1, "three-log-killed"),
    (NEWEST_FORMAT - 1, "three-log-killed"),
    (max(COMMITS), "four-moving-killed"),
    (10, "one-ordered-killed"),
)
"""So are these clusters: the oldest one, that of the last upgrade, one in the middle of a move, and one with tiles."""


def flush(scene):
    scene.run_ms(10_000)  # Groups go back to their headers, and each new leader adds an entry.
    for node in scene.nodes:
        for member in node.node.groups:
            node.now(member.flush_soon)
    scene.run_ms(3_000)
    assert all(member.store.covered == member.applied for node in scene.nodes for member in node.node.groups)


def case_of(number, scenario):
    is_landing = scenario in LANDING_SCENARIOS or (number, scenario) in LANDING_CLUSTERS
    marker = pytest.mark.slow if is_landing else pytest.mark.long
    return pytest.param(number, scenario, marks=() if (number, scenario) == QUICK_CASE else marker)


@pytest.mark.timeout(900)  # Four nodes of a recent format need minutes of CPU time.
@pytest.mark.parametrize(("number", "scenario"), [case_of(*each) for each in ALL_FIXTURES])
def test_a_directory_opens_whole_and_stays_so(number, scenario):
    scene = Opened(f"format{number}-{scenario}")
    scene.start_all()
    for node in scene.nodes:
        assert scene.expected == scene.content(node)
        assert NEWEST_FORMAT == node.node.cluster.state.format
        assert [] == [path for path in node.disk.files() if path.startswith("damaged/")]
    flush(scene)
    for node in scene.nodes:
        node.crash(power_loss=True)
    scene.start_all()
    assert scene.expected == scene.content(scene.nodes[-1])


@pytest.mark.slow
def test_the_ordered_fixture_has_bands():
    scene = Opened("format10-one-ordered-killed")
    scene.start_all()
    (member,) = scene.nodes[0].node.groups
    ranges = {file.series for file in member.store.files.data_files() if file.is_tile}
    for device in ("root.tiled.wide", "root.tiled.plc"):
        assert len([series for series in ranges if series.first_device == device]) > 1


@pytest.mark.slow
@pytest.mark.parametrize("kept", ["log", "files"])
def test_the_notice_of_a_negative_total_keeps_its_cause(kept):
    """The content of a fixture lacks the losses of continuous queries."""
    scene = Opened(f"format8-one-{kept}-killed")
    scene.start_all()
    notice = Loss("fed", LossCause.NO_RESTART_ASSUMED, "root.feed_in.d.kwh", 3_000, 3_000)
    assert (notice,) == scene.nodes[0].node.cluster.state.continuous_queries.losses


def test_a_catalog_keeps_the_patterns_of_its_deletions():
    """The content of a fixture lacks the changes that a pipe has yet to send."""
    disk = Opened("format9-one-files-killed").nodes[0].disk
    manifest = load_manifest(disk, directory_of(disk))
    (piped,) = [database for database in manifest.databases if database.path == "root.piped"]
    spans = {
        MarkedSpan.of(SpanKind.EXACT_DELETE, "root.piped.d.v", 303, 303),
        MarkedSpan.of(SpanKind.DROPPED_SERIES, "root.piped.*.dropped"),
    }
    assert spans <= {*piped.changes.backlog.taken, *piped.changes.backlog.waiting}
    assert () != manifest.recent_deletions


def test_a_catalog_keeps_its_listed_deletions():
    """The content of a fixture would be the same if compaction had ended them, or if a pipe had lost them."""
    disk = Opened("format13-one-files-killed").nodes[0].disk
    manifest = load_manifest(disk, directory_of(disk))
    listed = {(each.path, *each.listed) for each in manifest.deletions if each.listed is not None}
    times = (103, 123, 143, 203, 223, 243, 303, 323, 343)
    assert ("root.listed.one.v", *((time, time) for time in times)) in listed
    (piped,) = [database for database in manifest.databases if database.path == "root.piped"]
    spans = [*piped.changes.backlog.taken, *piped.changes.backlog.waiting]
    assert any(span.listed_in("root.piped.listed.w", 0, 1_000) for span in spans if span.deleted.startswith("+"))


@pytest.mark.slow
@pytest.mark.parametrize("kept", ["log", "files"])
def test_interrupted_renames_keep_their_watches_and_seals(kept):
    """No statement shows them. Those of the last round are only in the log."""
    scene = Opened(f"format13-one-{kept}-killed")
    scene.start_all()
    flush(scene)
    disk = scene.nodes[0].disk
    watches = {database.path: database.watches for database in load_manifest(disk, directory_of(disk)).databases}
    devices = {turn: f"root.renamed.half{turn}" for turn in (1, 2, 3)}
    assert [((f"{device}.old",), turn, 100, {device}) for turn, device in devices.items()] == [
        (watch.series.paths, watch.first, watch.last, watch.written) for watch in watches["root.renamed"].running
    ]
    assert ["killed"] * 3 == [watches[f"root.sealed{turn}"].sealed_by for turn in devices]


def test_a_catalog_keeps_the_index_that_refuses_late_results():
    """No statement shows it."""
    disk = Opened("format13-one-files-killed").nodes[0].disk
    databases = load_manifest(disk, directory_of(disk)).databases
    assert "root.db6" in [database.path for database in databases if database.least_run_index > 0]


def test_the_seals_of_a_half_done_move_are_read():
    """A node would copy the move again if it could not read them, and the content would not show that."""
    disk = Opened("format9-four-moving-killed").nodes[3].disk
    seals = [path.removesuffix(".sealed").split("/moves/") for path in disk.files() if path.endswith(".sealed")]
    assert [] != seals
    assert None not in [MoveStaging(disk, directory, int(move)).sealed() for directory, move in seals]


@pytest.mark.slow
def test_a_backup_goes_on_in_a_destination_of_format_8(tmp_path):
    with tarfile.open(FIXTURES / "format8-backup.tar.xz") as packed:
        packed.extractall(tmp_path)
    scene = Opened("format8-one-files-killed")
    scene.start_all()
    with open_archive(str(tmp_path / "backup"), to_write=True) as archive:
        before = archive.load(archive.chosen(None))
        source = RunningCluster(BackupCalls(scene), before.nodes)
        made = back_up(source, archive, before, datetime.now(UTC), Mock(), CheckPlan.of(archive, 30, keep=1))
        assert archive.copied_bytes < sum(file.size for file in made.files)
        assert [] == list(damage_in(archive, Mock()))
    assert before.databases.keys() == made.databases.keys()


@pytest.mark.slow
@pytest.mark.parametrize("number", [number for number in COMMITS if number >= 3])
def test_a_backup_is_restored_whole(number, tmp_path):
    with tarfile.open(FIXTURES / f"format{number}-backup.tar.xz") as archive:
        archive.extractall(tmp_path)
    with one_node(tmp_path / "new") as node:
        Server(node.client_address).run("restore", tmp_path / "backup", "--with-ttl")
        host, port = node.client_address
        found = content_at(SimpleNamespace(host=host, client_port=port), number)
    expected = json.loads((tmp_path / "content.json").read_text())
    if number >= 6:
        expected["pipes"] = {"details": [], "losses": []}  # A backup has none.
    assert expected == found
