"""An operator follows each piece of advice about a change of nodes, from `status` or from a refusal, and it works.

Other advice is followed elsewhere:

- about disk space and memory in `test_small_node_scenes.py`, `test_health_scenes.py` and `process/test_ways_out.py`
- about zones in `test_zone_scenes.py`, and about automatic replacements in `test_auto_scenes.py`
- about a data directory in `cli/test_node_changes.py`, `process/test_lost_disk.py` and `process/test_vm_snapshots.py`
"""

import re

import pytest

from tests.sim.cluster.commands import SimulatedCommands, advised_commands
from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow

NOTICE_MS = 3_000
"""After this time, the leaders know that a node is dead."""


class AdvisedScene(MovingScene):
    def __init__(self, nodes, monkeypatch, **knobs):
        super().__init__(nodes, "advice", databases=2, **knobs)
        self.boot().write_everywhere()
        self.commands = SimulatedCommands(self, monkeypatch)
        self.ring = sorted(self.nodes, key=identifier_of)

    def lose(self, *machines):
        for machine in machines:
            self.crash(machine)
        self.run_ms(NOTICE_MS)

    def add_at_the_address_of(self, machine):
        """The machine loses its disk, and gets a new node by a plain `add`."""
        self.wipe(machine)
        machine.joins = True
        machine.start()

    def silence_of(self, machine):
        (message,) = [text for text in self.commands.status("node_silent") if text.startswith(address_of(machine))]
        return message

    def refusal_of(self, command):
        assert 1 == self.commands.run(command), self.commands.output
        return self.commands.output[-1]

    def succeed(self, command):
        assert 0 == self.commands.run(command), self.commands.output

    def check_healthy_with(self, count):
        for machine in self.nodes:
            machine.is_removed |= not machine.is_alive
        self.balanced(minutes=1)
        assert (count, []) == (len(self.table.nodes), self.commands.status("node_silent"))
        self.write_everywhere()


def identifier_of(machine):
    return machine.node.context.me.identifier


def address_of(machine):
    return f"{machine.host}:9003"


# -- a dead node


def test_the_dead_one_of_three_is_not_removed_but_replaced(monkeypatch):
    scene = AdvisedScene(3, monkeypatch)
    dead = scene.nodes[2]
    scene.lose(dead)
    refusal = scene.refusal_of(f"remove {address_of(dead)}")
    (command,) = advised_commands(refusal)
    assert [command] == advised_commands(scene.silence_of(dead))
    scene.succeed(command)
    scene.check_healthy_with(3)


def test_a_dead_node_is_to_be_removed_after_another_one_was_added_beside_it(monkeypatch):
    scene = AdvisedScene(3, monkeypatch)
    dead = scene.nodes[2]
    scene.lose(dead)
    scene.succeed("add -d")
    advice = scene.silence_of(dead)
    assert "it counts as one of 4 voters, and the failure of any other node stops the cluster" in advice
    scene.succeed(*advised_commands(advice))
    scene.check_healthy_with(3)
    scene.crash(scene.nodes[0])
    scene.write_everywhere()


def test_a_dead_node_is_removed_once_a_new_one_at_its_address_is_added(monkeypatch):
    scene = AdvisedScene(3, monkeypatch)
    machine = scene.nodes[2]
    old = identifier_of(machine)
    scene.add_at_the_address_of(machine)
    scene.until(lambda: len(scene.growing.roster().joining) == 1)
    assert "can be removed once the new one is added" in scene.silence_of(machine)
    (joining,) = scene.commands.status("node_joining_or_leaving")
    assert (True, False) == (f"taking the place of {address_of(machine)} (node {old})" in joining, "wait" in joining)

    scene.until(lambda: scene.is_known(machine))
    scene.run_ms(NOTICE_MS)
    scene.succeed(*advised_commands(scene.silence_of(machine)))
    assert f"the cluster still needs this machine for node {identifier_of(machine)}" in scene.commands.output[-1]
    assert "removed" not in scene.commands.output
    scene.check_healthy_with(3)


@pytest.mark.long
def test_two_dead_nodes_at_one_address_are_told_apart_and_removed(monkeypatch):
    scene = AdvisedScene(5, monkeypatch)
    machine = scene.nodes[4]
    old = identifier_of(machine)
    scene.add_at_the_address_of(machine)
    scene.until(lambda: identifier_of(machine) in scene.growing.roster().membership.learners)
    new = identifier_of(machine)
    scene.lose(machine)
    messages = scene.commands.status("node_silent")
    assert {old, new} == {int(re.match(r"\S+ \(node (\d+)\) does not respond", text)[1]) for text in messages}
    refusal = scene.refusal_of(f"remove {address_of(machine)}")
    assert ([], True) == (scene.commands.requests, f"node {old}" in refusal and f"node {new}" in refusal)
    for message in messages:
        scene.succeed(*advised_commands(message))
    scene.check_healthy_with(4)


@pytest.mark.parametrize("has_taken_over", [True, pytest.param(False, marks=pytest.mark.long)])
@pytest.mark.parametrize("named", ["as advised", pytest.param("the other node", marks=pytest.mark.long)])
def test_a_successor_that_dies_is_replaced_together_with_the_old_node(monkeypatch, has_taken_over, named):
    scene = AdvisedScene(3, monkeypatch)
    dead = scene.nodes[2]
    old = dead.node.context.me
    scene.lose(dead)
    successor = scene.commands.start_successor(old)
    scene.until(lambda: scene.is_known(successor) if has_taken_over else bool(scene.growing.roster().joining))
    new = identifier_of(successor)
    scene.lose(successor)
    assert not any("wait" in message for message in scene.commands.status("node_silent"))
    (advised,) = advised_commands(scene.silence_of(successor if has_taken_over else dead))
    (other,) = {f"replace {old.identifier}", f"replace {new}"} - {advised}
    scene.succeed(advised if named == "as advised" else other)
    assert 3 == len(scene.growing.roster().nodes), "the command ends only when both are gone"
    scene.check_healthy_with(3)


# -- a removal that cannot finish by itself


@pytest.mark.parametrize("remedy", ["start", pytest.param("remove", marks=pytest.mark.long)])
def test_a_removal_that_needs_another_dead_node_does_not_ask_for_patience(monkeypatch, remedy):
    scene = AdvisedScene(6, monkeypatch)
    leaving, *_, awaited, _, _ = scene.ring
    scene.lose(leaving, awaited)
    assert 3 == scene.commands.run(f"remove {address_of(leaving)}", timeout_s=12)
    assert any("Waiting does not help: start this node" in line for line in scene.commands.output)
    assert f"may not finish without {address_of(awaited)}" in scene.silence_of(leaving)
    if remedy == "start":
        awaited.start()
    else:
        scene.succeed(*advised_commands(scene.silence_of(awaited)))
    scene.check_healthy_with(5 if remedy == "start" else 4)


def test_without_a_majority_the_node_that_is_named_lets_a_removal_begin_and_finish(monkeypatch):
    scene = AdvisedScene(4, monkeypatch)
    dead, off, *_ = scene.ring
    scene.lose(dead, off)
    assert "does not help while the group 'meta' has no majority" in scene.silence_of(dead)
    assert f"{address_of(off)} does not respond" in scene.refusal_of(f"remove {address_of(dead)}")
    off.start()
    scene.run_ms(NOTICE_MS)
    assert 3 == scene.commands.run(f"remove {address_of(dead)} --no-wait")
    scene.until(lambda: all(machine.node.cluster.state.roster.leaving for machine in scene.ring[1:]))
    assert "wait until that is done" in scene.silence_of(dead)

    scene.lose(off)
    advice = scene.silence_of(dead)
    assert (True, False) == (address_of(off) in advice, "wait" in advice), advice
    off.start()
    sent = len(scene.commands.requests)
    scene.succeed(f"remove {address_of(dead)}")
    assert sent == len(scene.commands.requests), "the second run only watches"
    scene.check_healthy_with(3)


# -- a node that runs


def test_a_wrong_identifier_or_address_removes_nothing(monkeypatch):
    scene = AdvisedScene(4, monkeypatch)
    meant, other, *_ = scene.nodes
    refusal = scene.refusal_of(f"remove {address_of(meant)} --identifier {identifier_of(other)}")
    assert f"but not of node {identifier_of(other)}, which is at {address_of(other)}" in refusal
    assert address_of(meant) in scene.refusal_of("remove 10.0.0.99:9003")
    assert [] == scene.commands.requests

    named = re.search(r"is the address of node (\d+)", refusal)[1]
    scene.succeed(f"remove {address_of(meant)} --identifier {named}")
    assert "removed" == scene.commands.output[-1]
    if meant.is_alive:
        scene.crash(meant)
    scene.check_healthy_with(3)


@pytest.mark.parametrize(("choice", "nodes_left"), [pytest.param(0, 3, marks=pytest.mark.long), (1, 2)])
def test_one_of_three_is_removed_after_a_node_was_added_or_with_fewer_replicas(monkeypatch, choice, nodes_left):
    scene = AdvisedScene(3, monkeypatch)
    removal = f"remove {address_of(scene.nodes[2])}"
    scene.succeed(advised_commands(scene.refusal_of(removal))[choice])
    scene.succeed(removal)
    scene.until(lambda: not scene.nodes[2].is_alive)
    scene.check_healthy_with(nodes_left)


# -- the number of replicas


@pytest.mark.long
def test_more_replicas_than_nodes_are_possible_after_a_node_was_added(monkeypatch):
    scene = AdvisedScene(3, monkeypatch)
    assert "add nodes first" in scene.refusal_of("replicas 4")
    scene.succeed("add -d")
    scene.succeed("replicas 4")


@pytest.mark.parametrize("remedy", ["start", pytest.param("replace", marks=pytest.mark.long)])
def test_fewer_replicas_are_possible_after_the_dead_node_was_started_or_replaced(monkeypatch, remedy):
    scene = AdvisedScene(3, monkeypatch)
    dead = scene.nodes[2]
    old = identifier_of(dead)
    scene.lose(dead)
    assert "start or replace these nodes first" in scene.refusal_of("replicas 2")
    if remedy == "start":
        dead.start()
        scene.run_ms(NOTICE_MS)
    else:
        scene.succeed(f"replace {old}")
    scene.succeed("replicas 2")
    scene.check_healthy_with(3)
