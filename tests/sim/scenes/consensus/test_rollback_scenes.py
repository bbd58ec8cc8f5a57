"""All machines go back to copies of their disks from different moments."""

import os
from contextlib import closing

import pytest

from iotdb_cluster.apps.backup.stopped_nodes import StoppedNodes
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.pipes import PipeRefused
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.rollback_scene import (
    DEVICES,
    PAUSE_MS,
    PLANT,
    START_MS,
    RollbackScene,
    copied_while_a_client_writes,
    dropped_after_its_group_was_copied,
    fault_of_rollback,
    spread_after_the_target_was_copied,
)
from tests.sim.cluster.two_sites import SOURCE, Site, TwoSites

pytestmark = pytest.mark.slow

FIRST = int(os.environ.get("FIRST", "0"))


def has_every_point(scene):
    return all(scene.possible[PLANT] == scene.times(PLANT, device, scene.nodes[0]) for device in range(DEVICES))


# ---- each group goes on from its most complete log ----


@pytest.mark.long
def test_three_nodes_that_start_together_go_on_from_the_newest_copy():
    scene = copied_while_a_client_writes(3, 0)
    scene.start_together()
    assert [] == scene.exited
    assert has_every_point(scene)
    assert {} == scene.problems()


@pytest.mark.long
@pytest.mark.parametrize(("nodes", "replicas"), [(4, 3), (5, 3), (3, 2), (3, 1)])
def test_no_node_exits_with_more_nodes_than_replicas(nodes, replicas):
    scene = copied_while_a_client_writes(nodes, 0, replica_num=replicas)
    scene.start_together()
    assert None is scene.fault()
    # Fewer than three replicas get a warning about zones, with or without old copies.
    assert [] == [kind for kind in scene.problems() if replicas == 3 or not kind.startswith("zone_")]


@pytest.mark.long
def test_nodes_that_boot_minutes_apart_wait_for_the_newest_copy():
    scene = copied_while_a_client_writes(3, 0)
    scene.start_apart(scene.nodes[:2])
    scene.run_ms(120_000)
    assert f"wait for {scene.nodes[2].host}:9003" in scene.problems()["start_waiting"]
    scene.start_apart(scene.nodes[2:])
    assert [] == scene.exited
    assert has_every_point(scene)
    assert {} == scene.problems()


@pytest.mark.long
def test_without_a_longer_wait_a_majority_goes_on_and_the_late_node_keeps_its_writes():
    scene = copied_while_a_client_writes(3, 0)
    scene.start_together(scene.nodes[:2])
    scene.insert(PLANT)
    scene.start_together()
    assert ["n3"] == scene.exited
    assert "--from-dir" in scene.problems()["node_diverged"]


@pytest.mark.long
def test_the_same_copies_can_be_put_back_twice():
    scene = copied_while_a_client_writes(3, 0)
    scene.start_together()
    scene.sql(f"INSERT INTO {PLANT}.d0(time, v) VALUES (1000, 1.5)")
    scene.go_back()
    scene.start_together()
    assert [] == scene.exited
    assert has_every_point(scene)


@pytest.mark.long
def test_a_node_that_was_restarted_between_the_copies_is_still_refused():
    scene = RollbackScene().boot()
    scene.create(PLANT)
    first, *others = scene.nodes
    scene.copy(first)
    scene.crash(first)
    first.start()
    scene.run_ms(START_MS)
    scene.copy(*others)
    scene.go_back()
    scene.start_together()
    assert ["n1"] == scene.exited


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_a_node_that_joined_between_the_copies_leads_on_if_it_starts_first(seed):
    scene = RollbackScene(seed=f"joined/{seed}").boot()
    scene.create(PLANT)
    scene.run_ms(PAUSE_MS)
    scene.copy(*scene.nodes[:2])
    newcomer = scene.add()
    scene.until(lambda: scene.is_known(newcomer))
    scene.balanced()
    scene.run_ms(PAUSE_MS)
    scene.copy(*scene.nodes[2:])
    scene.go_back()
    scene.start_apart(scene.nodes[::-1], gap_ms=10_000)
    assert None is scene.fault()
    assert 4 == len(scene.nodes[0].node.cluster.state.nodes)


# ---- groups at different steps of a move ----


def rescued_points(scene, directory):
    """How many rows `backup --from-dir` finds in the copies, and in how many buckets it looks."""
    for node, copy in scene.copies.items():
        for path in copy.files():
            (directory / node.place / path).parent.mkdir(parents=True, exist_ok=True)
            (directory / node.place / path).write_bytes(copy.read(path))
    with closing(RealDisk(directory / "scratch")) as scratch:
        source = StoppedNodes([directory / node.place for node in scene.copies], scratch, lambda text: None)
        parts = source.use(PLANT, lambda part: None)
    return sum(file.rows for part in parts for file in part.content.files), sum(len(part.buckets) for part in parts)


@pytest.mark.long
def test_a_target_from_before_a_move_refuses_reads_and_the_copies_have_the_points(tmp_path):
    scene = spread_after_the_target_was_copied(0)
    assert None is scene.fault()
    errors = [
        found for device in range(DEVICES) if isinstance(found := scene.times(PLANT, device, scene.nodes[0]), Exception)
    ]
    assert errors
    assert all("lacks data" in str(error) for error in errors)
    assert ["groups_disagree"] == list(scene.problems())
    rows, buckets = rescued_points(scene, tmp_path)
    assert (True, BUCKETS) == (rows >= DEVICES, buckets)


@pytest.mark.long
def test_a_source_from_before_a_database_was_spread_catches_up():
    scene = RollbackScene(4).boot()
    early, group = scene.group_without(scene.nodes[3])
    database = scene.name_in(group)
    scene.create(database)
    scene.run_ms(PAUSE_MS)
    scene.copy(*early)
    scene.spread(database)
    scene.wait_for_moves()
    scene.copy(scene.nodes[3])
    scene.go_back()
    scene.start_together()
    assert (None, {}) == (scene.fault(), scene.problems())


@pytest.mark.long
def test_a_group_cannot_pass_on_slots_that_it_lacks():
    scene = RollbackScene(4).boot()
    for number in range(16):
        scene.create(f"root.plant{number}")
    scene.run_ms(PAUSE_MS)
    newcomer = scene.add()
    scene.until(lambda: scene.is_known(newcomer) and newcomer.node.groups.get(newcomer.node.context.me.identifier))
    group = newcomer.node.context.me.identifier
    early = [scene.at(member.ip) for member in scene.table.group_of(group)]
    scene.copy(*early)
    scene.wait_for_moves()
    assert group in map(scene.owner, scene.possible)
    scene.copy(*(node for node in scene.nodes if node not in early))
    scene.go_back()
    scene.start_together()
    scene.remove(newcomer)
    scene.run_ms(6_000)
    assert None is scene.fault()
    assert "groups_disagree" in scene.problems()


# ---- databases that the meta log does not know ----


def assert_that_a_drop_frees_the_name(scene, database):
    assert ["database_unknown"] == list(scene.problems())
    assert f"DROP DATABASE {database}" in scene.problems()["database_unknown"]
    assert database not in scene.problems(user_sees=lambda path: False)["database_unknown"]
    scene.sql(f"DROP DATABASE {database}")
    scene.sql(f"INSERT INTO {database}.d0(time, v) VALUES (1000, 1.5)")
    scene.run_ms(START_MS)
    assert ({1000}, {}) == (scene.times(database, 0, scene.nodes[1]), scene.problems())


@pytest.mark.long
def test_a_database_whose_purge_was_lost_is_reported_and_can_be_dropped():
    scene, database = dropped_after_its_group_was_copied(is_created_again=False)
    refusal = scene.attempt(f"INSERT INTO {database}.d0(time, v) VALUES (1000, 1.5)", scene.nodes[0])
    assert isinstance(refusal, MetadataRefused)
    assert "iotdb-cluster status" in refusal.message
    assert_that_a_drop_frees_the_name(scene, database)


@pytest.mark.long
def test_the_points_of_a_dropped_database_are_not_read_as_those_of_the_next_one():
    scene, database = dropped_after_its_group_was_copied(is_created_again=True)
    for node in scene.nodes:
        assert "does not know" in str(scene.times(database, 0, node))
    assert_that_a_drop_frees_the_name(scene, database)


class Edge(Site, RollbackScene):
    """Four machines that can go back, with a pipe and a continuous query.

    One data group is on the `early` machines only, so it loses what happens between their copies and the last one.
    """

    problems = RollbackScene.problems

    def __init__(self, *, loses_results):
        super().__init__(SOURCE, 4, "rollback")
        self.sites = TwoSites(self)
        self.early, old_group = self.group_without(self.nodes[3])
        names = [self.name_in(old_group), self.name_in(self.nodes[3].node.context.me.identifier)]
        self.database, self._results = reversed(names) if loses_results else names
        self.sql(f"CREATE DATABASE {self._results} WITH DATA_REGION_GROUP_NUM=1")
        self.create(self.database)

    def create_query(self):
        select = f"SELECT count(**) INTO {self._results}.::(::) FROM {self.database} GROUP BY(1s)"
        self.sql(f"CREATE CQ counts BEGIN {select} END")

    def catch_up(self, **options):
        self.sites.once(deletes=True, **options)
        self.sites.sleep(6)

    def counts(self):
        return [dict(self.rows(f"SELECT v FROM {self._results}.d{device}")) for device in range(DEVICES)]

    def copy_the_last_and_go_back(self):
        self.copy(self.nodes[3])
        self.go_back()
        self.start_together()


@pytest.mark.long
def test_the_advice_for_an_unknown_database_keeps_the_present_points_the_results_and_the_centre(tmp_path):
    scene = Edge(loses_results=False)
    database, centre = scene.database, scene.sites.centre
    scene.run_ms(PAUSE_MS)
    scene.copy(*scene.early)
    scene.drop(database)
    scene.create(database, 4)
    scene.create_query()
    scene.catch_up()
    sent = scene.content()
    scene.copy_the_last_and_go_back()

    inserts = [f"INSERT INTO {database}.d{device}(time, v) VALUES (1000, 1.5)" for device in range(DEVICES)]
    outcomes = [scene.attempt(insert, scene.nodes[0]) for insert in inserts]
    written = [device for device, outcome in enumerate(outcomes) if not isinstance(outcome, Exception)]
    assert written, "the other groups take the points of a collector"
    scene.sites.play(iter([6]), deletes=True)
    assert "first stop its writers, and back it up" in scene.problems()["database_unknown"]
    BackupCalls(scene).back_up(tmp_path)
    scene.sql(f"DROP DATABASE {database}")
    scene.sites.sleep(6)
    assert [1] * DEVICES == [counts.get(0) for counts in scene.counts()]
    BackupCalls(scene).restore(tmp_path, database, database)
    assert written == [device for device in range(DEVICES) if 1000 in scene.times(database, device, scene.nodes[0])]
    assert "database_unknown" not in scene.problems()

    with pytest.raises(PipeRefused, match="--adopt"):
        scene.catch_up()
    scene.catch_up(may_adopt=True)
    assert sent | {(f"d{device}.v", 1000): 1.5 for device in written} == centre.content()
    assert [{0: 1, 1000: 1} if device in written else {0: 1} for device in range(DEVICES)] == scene.counts()


@pytest.mark.long
@pytest.mark.parametrize(("loses_results", "stale_count", "points"), [(True, 1, 2), (False, 2, 1)])
def test_the_advice_corrects_results_from_between_the_copies_and_keeps_the_centre(loses_results, stale_count, points):
    """Either the results or the points of the second insert are lost, and the query does not notice."""
    scene = Edge(loses_results=loses_results)
    scene.create_query()
    scene.catch_up()
    scene.copy(*scene.early)
    scene.insert(scene.database)
    scene.catch_up()
    sent = scene.content()
    scene.copy_the_last_and_go_back()
    scene.sites.sleep(20)
    assert [{0: stale_count}] * DEVICES == scene.counts()

    scene.sql("DROP CQ counts")
    scene.create_query()
    scene.catch_up(may_adopt=True)
    assert [{0: points}] * DEVICES == scene.counts()
    assert sent == scene.sites.centre.content()


@pytest.mark.long
def test_a_database_whose_creation_was_lost_is_reported_and_can_be_dropped():
    scene = RollbackScene().boot()
    scene.create(PLANT)
    *early, newest = sorted(scene.nodes, key=lambda node: node is not scene.leader())
    scene.copy(*early)
    database = scene.name_in(early[0].node.context.me.identifier)
    with scene.old_meta_log(newest):
        for number in range(10):
            scene.attempt(f"CREATE DATABASE root.other{number}", early[0])
        assert not isinstance(scene.attempt(f"INSERT INTO {database}.d0(time, v) VALUES (1, 1.5)", early[0]), Exception)
        scene.run_ms(PAUSE_MS)
        scene.copy(newest)
    scene.go_back()
    scene.start_together()
    assert_that_a_drop_frees_the_name(scene, database)


# ---- by chance ----


@pytest.mark.long
@pytest.mark.parametrize("seed", range(FIRST, FIRST + 6))
def test_whatever_happens_between_the_copies(seed):
    assert None is fault_of_rollback(seed)
