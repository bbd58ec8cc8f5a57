"""Commands obey the record in the meta log, or refuse. `Site` checks that no node leaves without an order."""

import pytest

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from tests.sim.cluster.commands import advised_commands
from tests.sim.cluster.world import Violated
from tests.sim.orders.site import Site

pytestmark = pytest.mark.slow

NOTICE_MS = 3_000
"""After this time, the leaders know that a node is dead."""


class OrderScene(Site):
    def __init__(self, monkeypatch, nodes=3, *, is_service=False):
        super().__init__(nodes, "orders", monkeypatch, is_service=is_service, tell=print)
        self.boot()
        self.first = [machine.node.context.me for machine in self.nodes]

    @property
    def roster(self):
        return self.newest_state().roster

    def refusal_of(self, command, machine=None):
        assert 1 == self.type(command, machine), self.commands.output
        return self.commands.output[-1]

    def succeed(self, command, machine=None):
        assert 0 == self.type(command, machine), self.commands.output

    def message(self, kind, machine):
        (message,) = [text for text in self.commands.status(kind) if text.startswith(f"{machine.host}:")]
        return message

    def begin_replacement(self, old):
        """Start a successor, and return its machine as soon as the meta log has recorded it."""
        successor = self.new_machine()
        self.type(f"replace {old.identifier}", successor, timeout_s=0)
        self.until(lambda: self.newest_state().is_awaiting_takeover(self.identifier_on(successor)))
        return successor


@pytest.mark.parametrize("is_stopped", [False, True])
def test_replace_on_a_member_is_refused_and_leaves_no_order_behind(monkeypatch, is_stopped):
    scene = OrderScene(monkeypatch, 4)
    member = scene.nodes[0]
    if is_stopped:
        scene.type("stop", member)
    assert "is a member already" in scene.refusal_of(f"replace {scene.first[2].identifier}", member)
    assert (not is_stopped, []) == (member.is_alive, scene.commands.requests)


def test_a_start_option_gives_a_member_no_predecessor(monkeypatch):
    scene = OrderScene(monkeypatch, 4)
    member = scene.nodes[0]
    scene.type("stop", member)
    member.options = StartOptions(replaces=scene.first[2].identifier, removes_replaced=True)
    member.start()
    scene.run_ms(2 * NOTICE_MS)
    assert set(scene.first) == set(scene.roster.nodes)


def test_a_mistyped_identifier_is_named_cancelled_and_corrected_on_the_same_machine(monkeypatch):
    scene = OrderScene(monkeypatch)
    _, dead, healthy = scene.first
    scene.lose(scene.nodes[1])
    scene.run_ms(NOTICE_MS)
    spare = scene.new_machine()
    (cancel,) = advised_commands(scene.refusal_of(f"replace {healthy.identifier}", spare))
    assert f"remove {spare.host}:9003" == cancel
    assert [cancel] == advised_commands(scene.message("node_joining_or_leaving", spare))
    scene.type(f"replace {dead.identifier}", other := scene.new_machine(), timeout_s=0)
    assert cancel in advised_commands(scene.commands.output[0]), "the next machine is warned of the waiting order"
    scene.lose(other)

    for _ in ("running", "stopped"):
        for command in (f"replace {dead.identifier}", "add -d", "rejoin"):
            refusal = scene.refusal_of(command, spare)
            assert (True, cancel) == (f"in order to replace {healthy}" in refusal, advised_commands(refusal)[0])
        scene.type("stop", spare)
    assert cancel in advised_commands(scene.message("node_silent", spare))

    scene.succeed(cancel)
    scene.succeed(f"replace {dead.identifier}", spare)
    assert healthy in scene.roster.nodes
    scene.check_points()


def test_without_a_record_to_read_the_node_starts_and_the_order_is_compared_afterwards(monkeypatch):
    scene = OrderScene(monkeypatch)
    successor = scene.begin_replacement(scene.first[2])
    scene.until(lambda: successor.node.report().states.get(scene.identifier_on(successor)) == "voter")
    scene.run_ms(100)
    for machine in scene.nodes:
        scene.type("stop", machine)
    scene.refusal_of(f"replace {scene.first[1].identifier}", successor)
    assert (True, None) == (successor.is_alive, successor.options.replaces)


def test_a_node_that_is_watched_before_it_has_joined_is_compared_once_it_has(monkeypatch):
    scene = OrderScene(monkeypatch)
    spare = scene.new_machine()
    scene.type("add -d", spare, timeout_s=0)
    assert "is a member already" in scene.refusal_of(f"replace {scene.first[2].identifier}", spare)


def test_a_volume_that_returns_after_the_takeover_is_told_to_rejoin(monkeypatch):
    scene = OrderScene(monkeypatch, is_service=True)
    machine, old = scene.nodes[2], scene.first[2]
    scene.take_volume_out(machine)
    scene.start(machine)
    scene.until(lambda: old.identifier in scene.roster.leaving)
    new = scene.identifier_on(machine)
    scene.put_volume_back(machine)
    scene.start(machine)
    scene.run_ms(2 * NOTICE_MS)
    messages = [
        scene.message("node_silent", machine),
        scene.message("node_joining_or_leaving", machine),
        scene.refusal_of(f"remove {machine.host}:9003 --identifier {new}"),
        scene.refusal_of("rejoin", machine),
    ]
    assert [["stop", "rejoin"]] * 4 == list(map(advised_commands, messages))
    scene.succeed("stop", machine)
    scene.succeed("rejoin", machine)
    scene.check_points()


def test_an_abandoned_successor_is_to_be_removed(monkeypatch):
    scene = OrderScene(monkeypatch)
    scene.switch_off(scene.nodes[2])
    successor = scene.begin_replacement(scene.first[2])
    abandoned = scene.identifier_on(successor)
    scene.lose(successor)
    scene.start(scene.nodes[2])
    scene.run_ms(NOTICE_MS)
    advice = scene.message("node_silent", successor)
    (removal,) = advised_commands(advice)
    assert "zone" not in advice
    spare = scene.new_machine()
    assert [removal] == advised_commands(scene.refusal_of(f"replace {abandoned}", spare))
    scene.lose(spare)
    scene.succeed(removal)
    assert set(scene.first) == set(scene.roster.nodes)


@pytest.mark.parametrize("is_service", [False, True])
def test_a_restart_continues_an_ordered_replacement_without_calling_it_automatic(monkeypatch, is_service):
    scene = OrderScene(monkeypatch, is_service=is_service)
    scene.lose(scene.nodes[2])
    successor = scene.begin_replacement(scene.first[2])
    scene.until(lambda: successor.node.cluster.state.is_awaiting_takeover(scene.identifier_on(successor)))
    scene.switch_off(successor)
    scene.start(successor)
    scene.until(lambda: scene.first[2].identifier in scene.roster.leaving)
    assert () == scene.newest_state().replacements.unconfirmed


def test_replace_notices_that_the_new_node_dies_after_its_takeover(monkeypatch):
    scene = OrderScene(monkeypatch)
    successor = scene.begin_replacement(scene.first[2])
    scene.until(lambda: successor.node.cluster.is_leaving(scene.first[2].identifier))
    scene.scheduler.after(1, lambda: scene.switch_off(successor))
    assert "the node has exited" in scene.refusal_of(f"replace {scene.first[2].identifier}", successor)


def test_with_fewer_than_three_replicas_replace_warns_before_it_starts(monkeypatch):
    scene = OrderScene(monkeypatch, 2)
    scene.type(f"replace {scene.first[1].identifier}", scene.new_machine(), timeout_s=0)
    assert "keeps only 2 replicas, so one failure during the replacement can stop it" in scene.commands.output[0]


def test_the_site_notices_a_node_that_leaves_without_an_order(monkeypatch):
    scene = OrderScene(monkeypatch, 4)
    scene.growing.operator.remove(scene.first[0])
    with pytest.raises(Violated, match="leaves without an order"):
        scene.run_ms(NOTICE_MS)
