"""Each running replica has another damaged tile of the same span."""

import pytest

from tests.sim.stories.background import Status, TurnOff
from tests.sim.stories.ordering import Order
from tests.sim.stories.questions import Points
from tests.sim.stories.run import check
from tests.sim.stories.setup import Setup
from tests.sim.test_ordering_scenes import HISTORY, LIMITS, step_of
from tests.storage.timeseries.content_hash import content_hash

pytestmark = pytest.mark.slow


def member_at(node):
    (member,) = [member for member in node.node.groups if member.store.has_database("root.a")]
    return member


def tiles_at(node):
    member = member_at(node)
    tiles = sorted((file for file in member.store.data_files() if file.is_tile), key=lambda file: file.series)
    return [f"data/{member.group}/{file.directory_path}" for file in tiles]


@pytest.mark.parametrize("absent", [(), (TurnOff(2),)], ids=["three start", "two survive"])
def test_each_tile_is_rebuilt_from_a_replica_that_has_its_series(absent):
    @step_of
    def damage_and_repair(cluster):
        nodes = [node for node in cluster.serving if node.is_alive]
        before = [content_hash(member_at(node).store) for node in nodes]
        tiles = list(map(tiles_at, nodes))
        for number, node in enumerate(nodes):
            path = tiles[number].pop(number)
            if not absent:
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

    setup = Setup(nodes=3, replicas=3, limits=LIMITS)
    check(setup, *HISTORY, Order(), *absent, damage_and_repair, Points("root.a"), Status())
