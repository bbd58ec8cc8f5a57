"""The conversion of format 1 survives crashes, damage and a full disk, and refuses names that it cannot keep."""

from itertools import count
from random import Random

import pytest
import structlog
from structlog.testing import capture_logs

from iotdb_cluster.cluster.controllers.startup.format_1 import has_format_1
from iotdb_cluster.errors import Corruption, StartRefused
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.storage.timeseries.jobs.check import damage_in, set_aside
from iotdb_cluster.storage.timeseries.jobs.found_files import describe_file
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, HardState
from iotdb_cluster.types.plans import CreateTimeseriesPlan, DeletePlan, SetStorageGroupPlan
from iotdb_cluster.types.schema import Compression, DataType, Encoding
from tests.sim.disk import SimDisk, SimulatedCrash
from tests.storage.timeseries.manifests import load_manifest
from tests.upgrade.opened import Opened
from tests.upgrade.stores import FIXTURE, directory_of, opened, stored


@pytest.fixture
def disk():
    return Opened(FIXTURE).nodes[0].disk


def points(store):
    found = {}
    for schema in store.schema.series("root"):
        reader = store.reads.open_series(schema.path)
        found[schema.path] = [each.tolist() for each in reader.next_batch(10_000)]
        reader.close()
    return found


@pytest.mark.slow
@pytest.mark.parametrize("stride", [29, pytest.param(1, marks=pytest.mark.long)])
def test_after_a_power_loss_at_any_step_the_next_start_gives_the_same_files(disk, stride):
    whole = disk.copy()
    opened(whole)
    for steps in count(1, stride):
        broken = disk.copy(Random(steps))
        broken.crash_at(steps)
        try:
            opened(broken)
        except SimulatedCrash:
            broken.crash(power_loss=True)
        else:
            break
        assert [] == list(damage_in(broken, directory_of(broken))), steps
        opened(broken)
        assert stored(whole) == stored(broken), steps
    assert steps > 100


def test_it_shows_its_progress_and_leaves_no_old_file(disk):
    old = {f"{directory_of(disk)}/{file.directory_path}" for file in load_manifest(disk, directory_of(disk)).files}
    structlog.reset_defaults()
    with capture_logs() as lines:
        opened(disk)
    percents = [line["percent"] for line in lines if line["event"] == "migration_progress"]
    assert sorted(percents) == percents and 100 == percents[-1] and len(percents) > 10
    assert old.isdisjoint(disk.files())


def test_without_room_it_changes_nothing(disk):
    before = stored(disk)
    disk.capacity_bytes = disk.used_bytes + 1_000
    with pytest.raises(StartRefused, match="needs 1 MB of free disk space"):
        opened(disk)
    assert before == stored(disk)


def test_a_damaged_file_can_be_set_aside_before_it(disk):
    expected = points(opened(disk.copy()))
    damaged = next(path for path in disk.files() if "root.db7/" in path)
    disk.flip(damaged, 100)
    with pytest.raises(Corruption, match=damaged):
        opened(disk)
    assert [damaged] == [f"{directory_of(disk)}/{file.directory_path}" for file in set_aside(disk, directory_of(disk))]
    found = points(opened(disk))
    assert {"root.db7"} == {path[:8] for path in expected if expected[path] != found[path]}


@pytest.mark.slow
def test_other_members_replace_a_damaged_file():
    scene = Opened("format1-three-files-killed")
    first = scene.nodes[0]
    first.disk.flip_somewhere(next(path for path in first.disk.files() if path.endswith(".parquet")))
    scene.start_all()
    assert scene.expected == scene.content(first)


def test_a_move_that_format_1_began_installs_converted_files(disk):
    expected = points(opened(disk.copy()))
    old = load_manifest(disk, directory_of(disk))
    content = MoveContent.decode(MoveContent(old.covered, old.databases, old.deletions, version=1).encode())
    target_disk = SimDisk(Random(1))
    staging = opened(target_disk, "data/7").moves.staging(4)
    staging.begin(content)
    for file in content.files:
        target_disk.put(staging.path_of(file), disk.read(f"{directory_of(disk)}/{file.directory_path}"))
    # The second time, the entry is replayed after a crash.
    for _ in range(2):
        target = opened(target_disk)
        target.moves.prepare(4, content)
        target.install_move(EntryId(1, 2), 4, content)
        assert expected == points(target)
        assert staging.is_complete(content)
    target.end_move(EntryId(1, 3), 4)
    job = target.jobs.begin_flush(EntryId(1, 3), b"")
    job.run()
    job.finish()
    assert expected == points(opened(target_disk))
    assert content.files == staging.missing(content)


@pytest.mark.parametrize("name", [FIXTURE, "format1-one-log-killed"])
def test_earlier_releases_are_shut_out_before_anything_is_converted(name):
    node = Opened(name).nodes[0]
    node.start()
    assert MINIMUM_FORMAT == IdentityStore(node.disk).load().format


def created(path):
    return CreateTimeseriesPlan(path, DataType.INT64, Encoding.RLE, Compression.SNAPPY)


def log_with(*plans):
    entries = [Entry(1, at, EntryKind.PHYSICAL_PLAN, encode_plan(plan)) for at, plan in enumerate(plans, 1)]
    return {7: RecoveredGroup(True, HardState(), BEFORE_FIRST, None, tuple(entries), None)}


@pytest.mark.parametrize(
    ("plans", "cause"),
    [
        ([created("root.a.d.s"), created('root.a.d."s"')], "would both be called root.a.d.s"),
        ([created("root.a.`d`.s"), created("root.a.d.s")], "would both be called root.a.d.s"),
        ([created("root.a.d.'s'"), created("root.a.d.s.t")], "root.a.d.s.t would lie below the series root.a.d.'s'"),
        ([SetStorageGroupPlan("root.`a`")], "the database root.`a` would be called root.a"),
        ([created("root.a.`x.y`"), created("root.a.d.'s'")], "the backticks of the series root.a.`x.y`"),
        ([created("root.a.d.'s'"), created("root.a.e.s"), DeletePlan(9, "root.a.*.s")], "deletion of root.a.*.s"),
    ],
)
def test_names_that_would_lose_or_mix_points_are_refused_with_a_way_out(plans, cause):
    with pytest.raises(StartRefused, match="export these points") as refusal:
        has_format_1({}, log_with(*plans))
    assert cause in str(refusal.value)
    assert not has_format_1({"data/7": Manifest(covered=EntryId(1, len(plans)))}, log_with(*plans))


def test_names_in_stored_form_are_no_sign_of_format_1():
    plans = [created("root.a.d.`x.y`"), created("root.a.d.two words"), DeletePlan(9, "root.a.*.`x.y`")]
    assert not has_format_1({}, log_with(*plans))


def test_converted_files_describe_themselves_when_their_catalog_is_lost(disk):
    files = list(opened(disk).files.data_files())
    found = [describe_file(disk, directory_of(disk), file.directory_path) for file in files]
    assert files and [file.digest for file in files] == [each.file.digest for each in found]
