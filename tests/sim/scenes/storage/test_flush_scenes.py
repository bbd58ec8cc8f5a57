"""When the replicas of a group write their points to files."""

from collections import defaultdict

import pytest

from iotdb_cluster.cluster.datagroup.flushing import compaction_timing
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob
from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from iotdb_cluster.system.background_time import CREDIT_MS, TIME_SHARE, Work
from iotdb_cluster.types.identity import EntryId
from tests.sim.cluster.scene import Scene

pytestmark = pytest.mark.slow

LIMIT_BYTES = 4_000


@pytest.fixture
def flushes(monkeypatch: pytest.MonkeyPatch) -> dict[StoreJobs, list[int]]:
    """For each store, how many thirds of its memory were full at each flush."""
    found: dict[StoreJobs, list[int]] = defaultdict(list)
    begin_flush = StoreJobs.begin_flush

    def watched(jobs: StoreJobs, covered: EntryId, context: bytes) -> FlushJob:
        if memory_bytes := jobs._state.active_bytes:
            found[jobs].append(3 * memory_bytes // jobs.memtable_limit_bytes)
        return begin_flush(jobs, covered, context)

    monkeypatch.setattr(StoreJobs, "begin_flush", watched)
    return found


def first_two(scene: Scene, flushes: dict[StoreJobs, list[int]]) -> list[list[int]]:
    """Write until each replica has flushed twice."""
    flushes.clear()
    for _ in range(500):
        scene.write()
        if len(flushes) == len(scene.nodes) and min(map(len, flushes.values())) >= 2:
            break
    return sorted(thirds[:2] for thirds in flushes.values())


@pytest.mark.long
def test_replicas_flush_at_different_times_also_after_a_flush(flushes: dict[StoreJobs, list[int]]) -> None:
    scene = Scene(databases=1, memtable_limit_bytes=LIMIT_BYTES).boot()
    assert [[1, 3], [2, 3], [3, 3]] == first_two(scene, flushes)
    for node in scene.nodes:
        for member in node.node.groups:
            node.node.context.runtime.call_soon(member.flushing.request)
    scene.run_ms(2_000)
    assert [[1, 3], [2, 3], [3, 3]] == first_two(scene, flushes)
    scene.check_everything()


def test_a_single_node_uses_all_its_memory(flushes: dict[StoreJobs, list[int]]) -> None:
    scene = Scene(1, databases=1, memtable_limit_bytes=LIMIT_BYTES).boot()
    assert [[3, 3]] == first_two(scene, flushes)


def memory_by_group(scene: Scene, writes: int) -> list[list[int]]:
    """The bytes in the memory of each group of the first node, after each of some writes."""
    found = []
    for _ in range(writes):
        scene.write()
        found.append([member.store.memory_bytes for member in scene.nodes[0].node.groups])
    return found


@pytest.mark.parametrize("databases", [1, 6])
def test_the_groups_of_a_node_fill_its_memory_together_and_do_not_exceed_it(databases: int) -> None:
    scene = Scene(databases=databases, memtable_limit_bytes=LIMIT_BYTES).boot()
    found = memory_by_group(scene, 150)
    assert max(map(max, found)) > 1.2 * LIMIT_BYTES, "a group takes more than its third"
    assert max(map(sum, found)) == pytest.approx(3 * LIMIT_BYTES, rel=0.15)


def test_points_are_flushed_by_age_and_an_idle_group_stays_quiet(flushes):
    scene = Scene().boot()
    for node in scene.nodes:
        object.__setattr__(node.node.context.settings, "flush_interval_s", 5)
    scene.write()
    scene.run_ms(4_000)
    assert not flushes
    scene.run_ms(15_000)
    assert [1, 1, 1] == list(map(len, flushes.values()))
    assert not any(member.store.memory_bytes for node in scene.nodes for member in node.node.groups)


def rows_in_files(scene: Scene) -> set[int]:
    """How many rows the files of each replica have, including replaced ones."""
    stores = [member.store for node in scene.nodes for member in node.node.groups]
    return {sum(file.rows for file in store.files.catalog.files) for store in stores} - {0}


def overwrite_and_flush(scene: Scene) -> None:
    scene.write()
    scene.settle()  # Followers apply the write a moment later, and must not flush without it.
    for node in scene.nodes:
        for member in node.node.groups:
            node.node.context.runtime.call_soon(member.flushing.request)
    scene.run_ms(500)


def test_replaced_points_are_folded_when_the_group_is_calm_and_within_a_share_of_the_time(monkeypatch):
    monkeypatch.setitem(CREDIT_MS, Work.FOLDS, 0)
    scene = Scene(databases=1, times=1).boot()
    for _ in range(2):
        overwrite_and_flush(scene)
    assert {2} == rows_in_files(scene)
    scene.run_ms(compaction_timing.FOLD_DELAY_MS)
    assert {1} == rows_in_files(scene)
    for node in scene.nodes:
        for member in node.node.groups:
            member.context.background.charge(Work.FOLDS, 10_000 * TIME_SHARE / len(node.node.groups), member.group)
    overwrite_and_flush(scene)
    scene.run_ms(8_000)
    assert {2} == rows_in_files(scene)
    scene.run_ms(2_000)
    assert {1} == rows_in_files(scene)
    scene.check_everything()
