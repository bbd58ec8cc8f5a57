"""Older clusters reach the minimum format with a majority of their nodes (docs/internals/formats.md)."""

import re
from dataclasses import replace
from itertools import count

import pytest

from iotdb_cluster.cluster.controllers import loop
from iotdb_cluster.errors import NotReady
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.types.entries import EntryKind
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from tests.sim.conftest import each_hash_once, no_garbage_collection
from tests.sim.drop_steps import begin, finish, soon
from tests.upgrade.opened import Opened

__all__ = ["each_hash_once", "no_garbage_collection"]

pytestmark = pytest.mark.slow

OLD_CLUSTERS = [
    pytest.param(f"format{number}-{scenario}", marks=() if (number, kept) == (1, "log") else pytest.mark.long)
    for number in range(1, MINIMUM_FORMAT)
    for scenario, kept in (("three-log-killed", "log"), ("three-files-killed", "files"), ("four-moving-killed", "move"))
]


def formats_of(nodes):
    return {node.node.cluster.state.format for node in nodes}


def run_until(scene, holds, what):
    scene.run_until(lambda: None if holds() else what, 120_000, what)


@pytest.mark.parametrize("name", OLD_CLUSTERS)
def test_a_majority_raises_the_format_and_a_dead_node_catches_up_later(name):
    scene = Opened(name)
    dead, *alive = scene.nodes
    for node in alive:
        node.start()
    run_until(scene, lambda: {MINIMUM_FORMAT} == formats_of(alive[:2]), "the format has not risen")
    scene.run_ms(10_000)
    assert {MINIMUM_FORMAT} == formats_of(alive[:2]), "the dead node may return with the previous release"
    assert scene.expected == scene.content(alive[0])

    scene.start_all()
    assert {NEWEST_FORMAT} == formats_of(scene.nodes)
    assert scene.expected == scene.content(dead)


def test_a_directory_is_fenced_before_its_node_speaks():
    scene = Opened("format11-three-log-killed")
    node = scene.nodes[0]
    node.start()
    assert MINIMUM_FORMAT == IdentityStore(node.disk).load().format
    introductions = node.node.introductions
    older = replace(introductions.own(), newest_format=MINIMUM_FORMAT - 1, required_format=MINIMUM_FORMAT - 1)
    assert f"reads formats up to {MINIMUM_FORMAT - 1}" in introductions.refusal_of(older)


def test_clients_and_background_work_wait_for_the_minimum_format(monkeypatch):
    scene = Opened("format4-three-log-killed")
    with monkeypatch.context() as patch:
        patch.setattr(loop, "raise_format", lambda *arguments: False)
        for node in scene.nodes:
            node.start()
        ends = {id(member): member.raft.log.last_index for _, member in scene.members()}
        scene.run_ms(20_000)

        assert {4} == formats_of(scene.nodes)
        logs = [(member.raft.log, ends[id(member)]) for _, member in scene.members()]
        kinds = {entry.kind for log, end in logs for entry in log.entries(end + 1, log.last_index)}
        assert {EntryKind.TERM_START, EntryKind.NODE_STARTED} == kinds
        node = scene.nodes[0]
        refusal = finish(scene, begin(node, node.node.cluster.wait_until_set_up(node.clock, soon(node))))
        assert isinstance(refusal, NotReady)
        assert "has format 4, and this node serves once all running nodes are upgraded" in refusal.message
    scene.start_all()
    assert scene.expected == scene.content(scene.nodes[0])


@pytest.mark.parametrize(
    ("kept", "kinds"),
    [("log", {"format_conflict"}), ("files", {"format_conflict", "no_quorum"})],
    ids=["the node knows no members", "it has a meta snapshot"],
)
def test_status_asks_for_the_upgrade_of_the_other_nodes_and_not_for_a_rescue(kept, kinds):
    scene = Opened(f"format11-three-{kept}-killed")
    upgraded = scene.nodes[0]
    upgraded.start()
    scene.run_ms(30_000)
    introductions = upgraded.node.introductions
    for identifier in scene.member(upgraded).raft.membership.voters - {upgraded.node.context.me.identifier}:
        older = replace(introductions.own(), node=upgraded.node.find(identifier), newest_format=11, required_format=11)
        assert introductions.fault_of_answer(identifier, older)

    problems = find_problems(HealthSurvey([upgraded.node.report()]))
    assert kinds <= {problem.kind for problem in problems if "Upgrade the other nodes" in problem.message}
    assert all("upgrade it first" in problem.message for problem in problems if problem.kind == "node_silent")
    assert [] == [each.message for each in problems if re.search("rescue|restore|recovery|replace", each.message)]


@pytest.mark.parametrize(
    ("name", "every"),
    [
        ("format11-one-log-killed", 3),
        pytest.param("format11-one-log-killed", 1, marks=pytest.mark.long),
        pytest.param("format4-three-log-killed", 1, marks=[pytest.mark.long, pytest.mark.timeout(900)]),
    ],
)
def test_a_power_cut_at_any_step_of_the_upgrade_loses_nothing(name, every):
    """The steps are those of one node's disk, from its start until it has applied the new format.

    `test_migration.py` cuts the power during the conversion of format 1.
    """
    for step in count(1, every):
        scene = Opened(name)
        victim = scene.nodes[-1]
        victim.disk.crash_at(step)
        for node in scene.nodes:
            node.start()

        def is_decided(victim=victim):
            return not victim.is_alive or victim.node.cluster.state.format >= MINIMUM_FORMAT

        run_until(scene, is_decided, "the format has not risen")
        has_survived = victim.is_alive
        victim.disk.forget_troubles()
        for node in scene.nodes:
            if node.is_alive:
                node.crash(power_loss=True)
            node.has_other_disk = True  # The simulator has not seen this log being written.
        scene.start_all()
        assert scene.expected == scene.content(victim), f"after step {step}"
        if has_survived:
            break
    assert step > 3
