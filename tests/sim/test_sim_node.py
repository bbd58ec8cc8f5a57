"""The simulated node behaves like a real process. If it did not, seeds would fail without a fault of the product."""

from tests.sim.cluster.scene import Scene


def test_a_dead_process_leaves_no_work_to_the_background_of_the_next_one() -> None:
    """A crash closes the coroutines of a process, and their `finally` blocks may still submit work."""
    scene = Scene(nodes=1).boot()
    node, done = scene.nodes[0], []
    dead = node.node.context

    node.crash(power_loss=True)
    dead.submit(lambda: done.append("before the start"))
    scene.run_ms(100)
    node.start()
    dead.submit(lambda: done.append("after the start"))
    node.node.context.submit(lambda: done.append("own work"))
    scene.run_ms(1_000)

    assert ["own work"] == done


def test_a_node_that_is_paused_at_its_signal_starts_again_after_its_stop() -> None:
    scene = Scene(nodes=1).boot()
    node = scene.nodes[0]

    node.stop_politely()
    node.pause()
    scene.heal_everything()
    scene.run_ms(3_000)

    assert (2, True) == (node.starts, node.is_alive)
