"""Nodes order their history by themselves, within the limits of their disks and TTLs."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.server.node import ordering_keeper
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.types.disk_floors import DiskFloors
from tests.sim.stories.background import (
    AddNode,
    DamageFile,
    Flush,
    Heal,
    Restart,
    Restore,
    Spread,
    Status,
    Sweep,
    TurnOff,
)
from tests.sim.stories.changes import Delete
from tests.sim.stories.model import HOUR_MS, time_of
from tests.sim.stories.ordering import Order
from tests.sim.stories.questions import Points
from tests.sim.stories.run import check
from tests.sim.stories.setup import Setup
from tests.sim.stories.step import Step
from tests.sim.stories.writes import Write

pytestmark = pytest.mark.slow

ROUND_MS = 2_000
LIMITS = {
    "partition_cells": 24,
    "ordering_partitions": 4,
    "least_ordering_partitions": 2,
    "band_columns": 1,
    "band_points": 1,
}
HISTORY = [
    step
    for first in range(0, 30, 6)
    for step in (Write("root.a", ("d", "e"), ("s INT32", "t DOUBLE"), tuple(range(first, first + 6))), Flush())
]
"""Five partitions of 90 minutes. The first four are one span. Only the step `Order` takes the last, which is young."""
ONE_SPAN = HISTORY[:-2]


@pytest.fixture(autouse=True)
def short_rounds(monkeypatch):
    monkeypatch.setattr(history_checks, "ROUND_MS", ROUND_MS)
    monkeypatch.setattr(ordering_keeper, "ROUND_MS", ROUND_MS)
    monkeypatch.setattr(ordering_keeper, "IDLE_MS", ROUND_MS)


def step_of(action):
    """Make a step of a function that takes the cluster."""

    class Action(Step):
        def play(self, run):
            action(run.cluster)

    return Action()


def hours_of_tiles(cluster):
    """For each node, after some rounds."""
    cluster.run_ms(8 * ROUND_MS)
    of_nodes = [
        [file for member in node.node.groups for file in member.store.files.data_files()] for node in cluster.serving
    ]
    return [{round((file.max_time - file.min_time) / HOUR_MS) for file in own if file.is_tile} for own in of_nodes]


def test_new_history_is_ordered_by_itself_once_four_reserves_stay_free():
    @step_of
    def limit_the_disk(cluster):
        node = cluster.node(0)
        node.disk.capacity_bytes = node.disk.used_bytes + DiskFloors.of_mb(node.settings.disk_reserve_mb).ample_bytes

    @step_of
    def make_room(cluster):
        background = cluster.node(0).node.context.background
        assert [set()] == hours_of_tiles(cluster)
        assert 4 == background.pending_files(Work.ORDERING)
        cluster.make_room()
        assert [{6}] == hours_of_tiles(cluster)
        assert 0 == background.pending_files(Work.ORDERING)

    check(Setup(limits=LIMITS), limit_the_disk, *HISTORY, make_room, Points("root.a"))


@pytest.mark.parametrize(("rule", "hours"), [("root.a", 3), ("root.**", 3), ("root.a.d", 3), ("root.other.**", 6)])
def test_the_shortest_ttl_of_a_database_limits_its_spans(rule, hours, monkeypatch):
    monkeypatch.setattr(ordering_keeper, "TTL_SHARE", 1 / 32)

    @step_of
    def set_ttl(cluster):
        cluster.execute(f"SET TTL TO {rule} {100 * HOUR_MS}ms")
        assert [{hours}] == hours_of_tiles(cluster)

    check(Setup(limits=LIMITS), *HISTORY, set_ttl, Points("root.a"))


def test_a_span_that_is_given_up_is_not_logged_as_ordered():
    @step_of
    def drop_its_first_input(cluster):
        ordering = cluster.replicas()[0].store.ordering
        cluster.until(lambda: ordering.is_running)
        with patch.object(ordering_keeper, "log") as log:
            cluster.execute(f"DELETE FROM root.a.** WHERE time <= {time_of(5)}")
            cluster.execute("FLUSH")
            cluster.until(lambda: log.info.called)
        assert ["span_postponed"] == [call.args[0] for call in log.info.call_args_list]

    check(Setup(limits=LIMITS), *ONE_SPAN, Order(job_ms=500), drop_its_first_input)


def test_a_sweep_frees_deleted_times_although_no_new_point_causes_a_flush():
    @step_of
    def half_is_left(cluster):
        assert [{3}] == hours_of_tiles(cluster)

    check(Setup(limits=LIMITS), *ONE_SPAN, Order(), Delete("root.a", (0, 11)), Sweep(), half_is_left)


def test_ordering_waits_for_a_copy():
    @step_of
    def copy(cluster):
        with cluster.replicas()[0].store.history.copying():
            assert [set()] == hours_of_tiles(cluster)
        assert [{6}] == hours_of_tiles(cluster)

    check(Setup(limits=LIMITS), *HISTORY, copy)


@pytest.mark.parametrize("is_read", [True, False], ids=["by a backup", "by a repair that finds nothing of use"])
def test_ordering_waits_only_for_an_offer_whose_files_are_read(is_read):
    @step_of
    def offer(cluster):
        store, offers = cluster.replicas()[0].store, cluster.node(0).node.offered_files
        paths = [f"{store.history.directory}/{file.directory_path}" for file in store.files.data_files()]
        offered = offers.offer(paths, lambda: None)
        if is_read:
            offers.read(paths[0], 0, 1)
        offered.ends_at_ms += HOUR_MS
        assert [set() if is_read else {6}] == hours_of_tiles(cluster)
        offers.withdraw(offered)

    check(Setup(limits=LIMITS), *HISTORY, offer)


def test_history_of_an_earlier_release_waits_for_the_statement_which_outlasts_a_restart():
    @step_of
    def ask(cluster):
        assert [set()] == hours_of_tiles(cluster)
        cluster.execute("ORDER HISTORY")
        node = cluster.node(0)
        cluster.kill(node)
        for path in [path for path in node.disk.files() if path.endswith("/checksums")]:
            node.disk.remove(path)
        cluster.heal()
        assert [{6}] == hours_of_tiles(cluster)

    check(Setup(is_upgraded=True, limits=LIMITS), *HISTORY, Restart(), ask, Points("root.a"))


@pytest.mark.long
def test_tiles_go_through_a_return_a_repair_a_move_and_a_restore():
    @step_of
    def all_have_tiles(cluster):
        assert [{6, 1}] * 3 == hours_of_tiles(cluster)

    check(
        Setup(nodes=3, replicas=3, limits=LIMITS),
        *(TurnOff(2), *HISTORY, Order(), Heal(), Points("root.a")),
        *(DamageFile(1), all_have_tiles, Points("root.a")),
        *(AddNode(), Spread("root.a", 3), Points("root.a")),
        *(Restore(), Status()),
    )
