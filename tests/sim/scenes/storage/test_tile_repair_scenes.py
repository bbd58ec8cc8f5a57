"""Each running replica has another damaged tile of the same span."""

from dataclasses import replace
from itertools import count

import pytest

from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.types.periods import Checksum
from tests.sim.scenes.storage.test_ordering_scenes import HISTORY, LIMITS, step_of
from tests.sim.stories.background import Flush, Status, TurnOff
from tests.sim.stories.ordering import Order
from tests.sim.stories.questions import Points
from tests.sim.stories.run import check
from tests.sim.stories.setup import Setup
from tests.sim.stories.writes import Write
from tests.storage.timeseries.content_hash import content_hash

pytestmark = pytest.mark.slow

KINDS = {("a", "d"): ("p INT32", "x INT32"), ("b", "e"): ("q INT32", "y INT32"), ("c", "f"): ("r INT32", "z INT32")}
"""The names of the devices alternate, and so do those of the measurements. So the ranges of all three tiles overlap."""
HISTORY_OF_KINDS = [
    step
    for first in range(0, 30, 6)
    for step in (*(Write("root.a", *kind, tuple(range(first, first + 6))) for kind in KINDS.items()), Flush())
]
LIMITS_OF_KINDS = LIMITS | {"partition_cells": 72, "band_columns": 2, "band_points": 1_000, "kind_cells": 1}


@pytest.fixture
def distinct_footers(monkeypatch):
    """Real replicas flush at different entries, so their tiles have different digests."""
    plan_of = StoreDirectory.plan
    numbers = count()

    def numbered_plan(*arguments):
        plan = plan_of(*arguments)
        return replace(plan, origin={**plan.origin, "number": next(numbers)})

    monkeypatch.setattr(StoreDirectory, "plan", numbered_plan)


def member_at(node):
    (member,) = [member for member in node.node.groups if member.store.schema.has_database("root.a")]
    return member


def tiles_at(node):
    member = member_at(node)
    tiles = [file for file in member.store.files.data_files() if file.is_tile]
    tiles.sort(key=lambda file: (file.min_time, file.series))
    return [f"data/{member.group}/{file.directory_path}" for file in tiles]


@pytest.mark.long
@pytest.mark.parametrize("absent", [(), (TurnOff(2),)], ids=["three start", "two survive"])
@pytest.mark.parametrize(
    ("history", "limits"), [(HISTORY, LIMITS), (HISTORY_OF_KINDS, LIMITS_OF_KINDS)], ids=["bands", "kinds"]
)
def test_each_tile_is_rebuilt_from_a_replica_that_has_its_series(absent, history, limits, distinct_footers):
    @step_of
    def damage_and_repair(cluster):
        nodes = [node for node in cluster.serving if node.is_alive]
        before = [content_hash(member_at(node).store) for node in nodes]
        tiles = list(map(tiles_at, nodes))
        for number, node in enumerate(nodes):
            path = tiles[number].pop(number)
            if not absent:
                member_at(node).store.history.cache.save(node.disk.free_bytes())
                cluster.kill(node)
            node.disk.flip(path, 10)
            node.damaged.add(path)
        for node in nodes if not absent else ():
            node.start()

        def is_repaired(node):
            return not node.damaged_files and not node.node.report().damaged_groups

        cluster.wait_until(lambda: all(map(is_repaired, nodes)), "the tiles are not repaired")
        cluster.heal()
        assert before == [content_hash(member_at(node).store) for node in nodes]
        assert tiles == list(map(tiles_at, nodes))

    setup = Setup(nodes=3, replicas=3, limits=limits)
    check(setup, *history, Order(), *absent, damage_and_repair, Points("root.a"), Status())


def open_paths(store):
    """The files that the node of a store keeps open between readers, for any of its stores."""
    return {path for _, path in store.files.access.opened._idle._files}


def test_a_file_that_a_repair_has_replaced_does_not_stay_open(monkeypatch):
    """It would keep its room on the disk."""

    @step_of
    def repair(cluster):
        node = cluster.node(0)
        store = member_at(node).store
        opened = store.files.access.opened
        path = tiles_at(node)[0]
        path_in_store = path.removeprefix(f"{opened.directory}/")
        node.disk.flip(path, 10)
        node.damaged.add(path)
        install = store.jobs.install

        def install_after_a_read(*arguments):
            with opened.borrow(path_in_store, lambda: None, tuple):
                pass
            assert path_in_store in open_paths(store)
            install(*arguments)

        monkeypatch.setattr(store.jobs, "install", install_after_a_read)
        store.health.note_damage(path_in_store, "a flipped bit")
        cluster.wait_until(lambda: not node.disk.exists(path), "the tile is not replaced")
        assert path_in_store not in open_paths(store)

    check(Setup(nodes=3, replicas=3, limits=LIMITS), *HISTORY, Order(), repair)


@pytest.mark.long
def test_tiles_that_differ_from_their_twins_are_reported_and_wait_for_the_third_replica(distinct_footers, monkeypatch):
    monkeypatch.setattr(PeriodChecksums, "stored_in", lambda checksums, tile: Checksum(1, 1))

    @step_of
    def damage_and_wait(cluster):
        nodes = [node for node in cluster.serving if node.is_alive]
        for number, node in enumerate(nodes):
            path = tiles_at(node)[number]
            node.disk.flip(path, 10)
            node.damaged.add(path)
        cluster.wait_until(lambda: all(node.node.report().unavailable_ranges for node in nodes), "no range is named")
        cluster.heal()
        cluster.wait_until(lambda: not any(node.damaged_files for node in nodes), "the tiles are not repaired")

    setup = Setup(nodes=3, replicas=3, limits=LIMITS_OF_KINDS)
    check(setup, *HISTORY_OF_KINDS, Order(), TurnOff(2), damage_and_wait, Points("root.a"), Status())
