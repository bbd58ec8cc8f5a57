"""Which nodes count as partly cut off."""

import pytest

from iotdb_cluster.cluster.controllers.leaders.partial_cuts import broken_links, is_connected
from iotdb_cluster.types.status.links import Links

NODES = frozenset({1, 2, 3})


@pytest.mark.parametrize(
    ("silent", "expected"),
    [
        pytest.param({1: [], 2: [], 3: []}, {}, id="all links work"),
        pytest.param({1: [3], 2: [3]}, {}, id="a node is down"),
        pytest.param({1: [2], 2: [1], 3: []}, {1: [2], 2: [1]}, id="one link is cut"),
        pytest.param({1: [], 2: [1], 3: [1]}, {1: [2, 3]}, id="nobody can call a node"),
        pytest.param({1: [2, 3], 2: [], 3: []}, {1: [2, 3]}, id="a node can call nobody"),
        pytest.param({1: [2, 3], 2: [1], 3: [1]}, {1: [2, 3]}, id="the link of a node drops large packets"),
        pytest.param({1: [2, 3], 2: [3]}, {2: [1]}, id="one of the last two cannot call the other"),
    ],
)
def test_the_broken_links_of_each_node(silent, expected):
    known = {node: Links(NODES - {node, *peers}, frozenset(peers)) for node, peers in silent.items()}
    assert expected == {node: broken for node in known if (broken := broken_links(node, known))}
    assert known.keys() - expected.keys() == {node for node in NODES if is_connected(node, known)}
