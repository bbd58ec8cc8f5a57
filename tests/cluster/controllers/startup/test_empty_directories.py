"""What a node with an empty directory may do by itself."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.controllers.members.predecessors import Predecessors
from iotdb_cluster.cluster.controllers.startup import join_guard
from iotdb_cluster.cluster.controllers.startup.bootstrap import Bootstrapper, ClusterExists
from iotdb_cluster.cluster.controllers.startup.join_guard import JoinGuard
from iotdb_cluster.cluster.controllers.startup.joining import Joiner
from iotdb_cluster.cluster.controllers.startup.named_cluster import check_named_cluster
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.replication.peers import ASK_AGAIN
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.pending import Pending, drive
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.replacements import AutomaticReplacement, Replacements

OLD = Node(ip="10.0.0.1", meta_port=9003, identifier=NodeId(1), data_port=40010)
ME = Node(ip="10.0.0.1", meta_port=9003, identifier=NodeId(7), data_port=40010)
OTHER = Node(ip="10.0.0.2", meta_port=9003, identifier=NodeId(2), data_port=40010)
HERE, THERE = "10.0.0.1:9003", "10.0.0.2:9003"
CLUSTER_ID = bytes(range(16))
AUTO = StartOptions(is_auto=True)


def run(work):
    return drive(work, MonotonicClock())


def context_of(**settings):
    settings = {"seed_nodes": "10.0.0.1:9003:40010,10.0.0.2:9003:40010", "bootstrap_listen_ms": 1, **settings}
    context = Mock(me=ME, clock=MonotonicClock(), settings=Settings(**settings), peers=AsyncMock())
    return context


@pytest.mark.parametrize(
    ("members", "unconfirmed", "settings", "waits"),
    [
        ((OLD, OTHER), [], {}, False),
        ((OLD, OTHER), [THERE], {}, True),
        ((OLD, OTHER), [HERE], {}, False),
        ((OLD, OTHER), [THERE], {"confirm_replacements": False}, False),
        ((OTHER,), [THERE], {}, False),
    ],
    ids=["first", "second", "same machine again", "on purpose", "new machine"],
)
def test_only_the_replacement_of_a_second_member_waits(monkeypatch, members, unconfirmed, settings, waits):
    monkeypatch.setattr(join_guard, "group_that_needs", lambda *_: None)
    context = context_of(**settings)
    replacements = Replacements(unconfirmed=tuple(AutomaticReplacement(address, 9, 0) for address in unconfirmed))
    context.peers.confirmed_report.return_value = Mock(members=members, replacements=replacements)
    guard = JoinGuard(context, AsyncMock(callers=()))
    obstacle = run(guard.obstacle(Mock(members=members, cluster_id=CLUSTER_ID), seeds=()))
    assert waits == (obstacle is not None and obstacle.awaits_confirmation and THERE in obstacle.text)


class Succession:
    """This node has joined at the address of `OLD`. If it `takes_over`, it is a learner that waits for that."""

    def __init__(self, options=AUTO, unconfirmed=(), takes_over=False, is_ordered=False, **settings):
        self.node = Mock()
        self.remove = AsyncMock()
        self.state = state = Mock(nodes=(OLD, OTHER, ME))
        state.is_awaiting_takeover.return_value = takes_over
        state.replacements = Replacements(unconfirmed=unconfirmed).after_arrival(
            ME.identifier, frozenset({OLD.identifier}), takes_over=True, is_ordered=is_ordered
        )
        state.roster.table.nodes = (OLD, OTHER)
        state.roster.staying = {OLD.identifier if takes_over else ME.identifier}
        state.roster.membership.learners = {ME.identifier}
        requests = Mock(**{"take_over" if takes_over else "remove": self.remove})
        cluster = Mock(state=state, is_leaving=lambda identifier: False)
        client = Mock(one=AsyncMock(side_effect=self._apply))
        self.predecessors = Predecessors(context_of(**settings), cluster, client, self.node, options, requests)

    def step(self):
        run(self.predecessors.remove())
        return [(one.address, one.replaced) for one in self.state.replacements.unconfirmed], self.remove.await_count

    def _apply(self, group, plan, deadline):
        step = decode_change(plan[1], plan[2:])
        self.state.replacements = self.state.replacements.after_step(step.begun, step.confirmed)


@pytest.mark.parametrize("takes_over", [False, True])
def test_an_automatic_replacement_is_recorded_once(takes_over):
    succession = Succession(takes_over=takes_over)
    assert ([(HERE, 1)], 1) == succession.step()
    succession.state.replacements = replace(succession.state.replacements, unconfirmed=())
    assert ([], 2) == succession.step()


@pytest.mark.parametrize(
    "case",
    [
        {"options": StartOptions(replaces=OLD.identifier, removes_replaced=True)},
        {"options": StartOptions(replaces=OLD.identifier, removes_replaced=True), "takes_over": True},
        {"takes_over": True, "is_ordered": True},
        {"takes_over": True, "is_ordered": True, "options": StartOptions()},
        {"confirm_replacements": False},
    ],
)
def test_other_replacements_are_not_recorded(case):
    assert ([], 1) == Succession(**case).step()


@pytest.mark.parametrize("options", [StartOptions(), StartOptions(replaces=OTHER.identifier, removes_replaced=True)])
def test_an_automatic_replacement_keeps_its_guard_after_a_start_without_an_order_for_it(options):
    assert ([(HERE, 1)], 1) == Succession(options, takes_over=True).step()


@pytest.mark.parametrize("takes_over", [False, True])
def test_of_two_nodes_that_have_joined_at_once_the_second_one_leaves_its_predecessor_alone(takes_over):
    succession = Succession(unconfirmed=(AutomaticReplacement(THERE, 2, 0),), takes_over=takes_over)
    assert ([(THERE, 2)], 0) == succession.step()
    (obstacle,) = succession.node.set_obstacle.call_args.args
    assert (True, True) == (obstacle.awaits_confirmation, "ACCEPT REPLACEMENT" in obstacle.text)


def test_a_confirmation_spares_a_replacement_that_has_begun_since():
    seen = AutomaticReplacement(HERE, 1, 0)
    later = (replace(seen, replaced=7),)
    assert later == Replacements(unconfirmed=later).after_step(begun=(), confirmed=(seen,)).unconfirmed


def test_a_seed_node_that_knows_its_cluster_begins_no_new_one():
    context = context_of(cluster_id=CLUSTER_ID.hex(), seed_nodes="10.0.0.1:9003:40010", local_ip="10.0.0.1")
    context.disk.exists.return_value = False  # It has no permit.
    bootstrapper = Bootstrapper(
        context, Mock(member=None, state=Mock(is_bootstrapped=False)), Mock(), AsyncMock(callers=()), Mock()
    )
    with pytest.raises(ClusterExists, match="set-cluster-id --new"):
        run(bootstrapper.run(Pending()))


def test_a_node_that_knows_its_cluster_joins_no_other():
    context = context_of(cluster_id=CLUSTER_ID.hex())
    context.peers.introduce.return_value = Mock(node=OTHER, removed_at=None, cluster_id=b"another")
    cluster = Mock(state=Mock(table=None, is_bootstrapped=False))
    introductions = Mock(fault_of_answer=lambda *_: None)
    joiner = Joiner(context, cluster, introductions, AsyncMock(), Mock(waits_for={}), AUTO)
    with pytest.raises(StartRefused, match="another cluster than the one that cluster_id names"):
        run(joiner.run(Pending()))
    context.peers.add_node.assert_not_awaited()


@pytest.mark.parametrize(("cluster_format", "is_asked"), [(MINIMUM_FORMAT - 1, False), (MINIMUM_FORMAT, True)])
def test_a_node_asks_to_be_added_only_from_the_minimum_format_on(cluster_format, is_asked):
    """A cluster of the previous release accepts this node's `hello` in any format."""
    context = Mock(settings=Settings(), peers=AsyncMock())
    context.peers.introduce.return_value = Mock(
        node=OTHER, removed_at=None, blind=False, required_format=cluster_format
    )
    context.peers.add_node.return_value = (ASK_AGAIN, None)
    introductions = Mock(fault_of_answer=lambda *_: None)
    joiner = Joiner(context, Mock(), introductions, AsyncMock(), AsyncMock(waits_for={}), StartOptions())
    assert (None, True) == run(joiner._ask(*OTHER.meta_address))
    assert is_asked is bool(context.peers.add_node.await_count)
    assert is_asked or "Upgrade its nodes first" in str(joiner._obstacle)


def test_only_the_directory_of_another_cluster_is_refused():
    settings = Settings(cluster_id=CLUSTER_ID.hex())
    for own in (CLUSTER_ID, None):
        check_named_cluster(settings, own)
    check_named_cluster(Settings(), b"another")
    with pytest.raises(StartRefused, match=b"another".hex()):
        check_named_cluster(settings, b"another")


@pytest.mark.parametrize("value", ["default", CLUSTER_ID.hex()[1:], CLUSTER_ID.hex().upper()])
def test_the_setting_takes_only_an_identifier(value):
    with pytest.raises(StartRefused, match="32 hexadecimal digits"):
        Settings(cluster_id=value)
