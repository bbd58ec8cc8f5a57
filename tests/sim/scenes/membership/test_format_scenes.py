"""A cluster uses a new format only when all of its nodes can read it."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers import loop
from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.protocol.rpc.nodes import introduction_struct
from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from iotdb_cluster.types.entries import PLAN_FORMATS, Entry
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from tests.client.reports import merge_reports
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.scene import Scene

pytestmark = pytest.mark.slow


def old_cluster(**knobs):
    scene = Scene(**knobs)
    for node in scene.nodes:
        node.old_starts = 1
    scene.boot()
    scene.settle()
    return scene


def upgrade(scene, node):
    node.crash(power_loss=False)
    node.start()
    scene.settle()
    scene.write_everywhere()


def formats(scene):
    """The format of the cluster, that of each directory, and those of the plans in the logs of data groups."""
    nodes = [node.node for node in scene.nodes if node.is_alive]
    logs = [member.raft.log for node in nodes for member in node.groups]
    entries = [entry for log in logs for entry in log.entries(log.snapshot.index + 1, log.last_index)]
    return (
        {node.cluster.state.format for node in nodes},
        {node.identity.format for node in nodes},
        {PLAN_FORMATS[entry.kind] for entry in entries if entry.kind in PLAN_FORMATS},
    )


def status(scene):
    return merge_reports([node.node.report() for node in scene.nodes])


def test_the_format_rises_after_the_last_node_was_upgraded():
    scene, old = old_cluster(), MINIMUM_FORMAT
    for node in scene.nodes[:2]:
        upgrade(scene, node)
        assert ({old}, {old}, {old}) == formats(scene)
        assert (old, False) == (status(scene).format, status(scene).upgrade_complete)
        assert old == introduction_struct(node.node.introductions.own()).format_version
    upgrade(scene, scene.nodes[2])
    scene.settle()
    assert ({NEWEST_FORMAT}, {NEWEST_FORMAT}, {old, NEWEST_FORMAT}) == formats(scene)
    assert (NEWEST_FORMAT, True) == (status(scene).format, status(scene).upgrade_complete)
    scene.check_everything()


@pytest.mark.long
def test_a_node_that_is_off_holds_the_format_because_it_may_go_back():
    scene = old_cluster()
    first = scene.nodes[0]
    for node in scene.nodes[:2]:
        upgrade(scene, node)
    first.crash(power_loss=True)
    scene.run_ms(3_000)
    scene.nodes[2].crash(power_loss=False)
    scene.nodes[2].start()
    scene.run_ms(10_000)
    first.old_starts = first.starts + 1
    upgrade(scene, first)
    assert ({MINIMUM_FORMAT}, {MINIMUM_FORMAT}, {MINIMUM_FORMAT}) == formats(scene)
    scene.check_everything()


def test_afterwards_an_old_node_cannot_join():
    scene = MovingScene(nodes=1, databases=2)
    scene.boot()
    added = scene.add()
    added.old_starts, added.may_be_refused = 99, True
    added.crash(power_loss=False)
    added.start()
    scene.until(lambda: not added.is_alive)
    assert f"reads formats up to {NEWEST_FORMAT - 1}" in added.refusal
    assert 1 == len(scene.nodes[0].node.cluster.state.nodes)


@pytest.mark.long
def test_a_new_node_learns_the_format_from_a_snapshot():
    scene = MovingScene(nodes=1, databases=8, log_keep_entries=2)
    scene.boot()
    scene.write_everywhere()
    added = scene.add()
    scene.balanced()
    assert scene.member(added).raft.log.snapshot.index > 0
    assert (NEWEST_FORMAT, NEWEST_FORMAT) == (added.node.cluster.state.format, added.node.identity.format)


@pytest.mark.long
def test_a_snapshot_of_a_data_group_raises_the_format_of_a_directory_that_missed_the_entry(monkeypatch):
    scene = old_cluster(log_keep_entries=2, databases=1)
    with monkeypatch.context() as patch:
        patch.setattr(loop, "raise_format", lambda *_: None)
        for node in scene.nodes:
            node.crash(power_loss=False)
            node.start()
        scene.run_ms(10_000)
    leader = scene.leader()
    late = next(node for node in scene.nodes if node is not leader)
    # The leader still counts it as caught up.
    late.crash(power_loss=True)
    scene.write(40)
    seen, begin_install = [], StoreJobs.begin_install

    def watched(jobs, manifest, staged):
        if manifest.files:
            seen.append(late.node.identity.format)
        return begin_install(jobs, manifest, staged)

    monkeypatch.setattr(StoreJobs, "begin_install", watched)
    late.start()
    scene.member(late).suspend()
    assert MINIMUM_FORMAT == late.node.identity.format
    scene.run_until(lambda: None if seen else "no install", 30_000, "the snapshot")
    assert NEWEST_FORMAT == seen[0] > late.node.cluster.state.format


def test_the_entry_has_no_effect_if_a_node_was_not_asked():
    state = old_cluster().nodes[0].node.cluster.state
    payload = FormatChange(NEWEST_FORMAT, "0.2.0", frozenset(node.identifier for node in state.nodes[1:])).payload()
    after, outcome = state.apply(Entry(1, state.applied + 1, payload.kind, payload.body))
    assert replace(state, applied=after.applied) == after
    assert f"{state.nodes[0]} may not read format {NEWEST_FORMAT}" == outcome.message


def test_a_node_ends_when_its_cluster_has_a_later_format():
    scene = Scene().boot()
    behind = scene.nodes[0]
    behind.crash(power_loss=False)
    for node in scene.nodes[1:]:
        own = node.node.introductions.own
        later = {"required_format": NEWEST_FORMAT + 1, "newest_format": NEWEST_FORMAT + 1, "release": "7.1.0"}
        node.node.introductions.own = lambda own=own, later=later: replace(own(), **later)
    behind.may_be_refused = True
    behind.start()
    scene.run_ms(10_000)
    assert not behind.is_alive
    assert "install release 7.1.0 or later" in behind.refusal
