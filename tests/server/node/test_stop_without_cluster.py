"""A node that is stopped while it waits for its seed nodes leaves no thread behind."""

import threading

import pytest

from tests.nodes.rig import new_nodes, wait_for


@pytest.mark.parametrize("joins", [False, True], ids=["a seed node", "a joining node"])
def test_a_stopped_node_no_longer_asks_its_seed_nodes(tmp_path, joins):
    node, _never_started = new_nodes(tmp_path, 2)
    before = set(threading.enumerate())
    node.start(joins=joins)
    wait_for(lambda: node.report().waits_for, "the node has asked the other one")
    (life,) = [thread for thread in set(threading.enumerate()) - before if thread.name == "life"]

    assert 0 == node.stop()

    wait_for(lambda: not life.is_alive(), "the thread that asks has ended")
