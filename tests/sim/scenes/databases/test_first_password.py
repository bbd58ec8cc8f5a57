"""The first password of the main account gets into the meta log of clusters that an earlier build bootstrapped."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers import loop
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.types.helpers.passwords import matches_secret
from iotdb_cluster.types.identity import META_GROUP
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode


def main_secret(node: SimNode) -> str:
    return node.node.cluster.state.accounts.main_secret


def test_only_an_initial_member_enters_it(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = MovingScene(nodes=1, databases=2)
    initial_member = scene.nodes[0]
    with monkeypatch.context() as earlier_build:
        earlier_build.setattr(loop, "needs_first_password", lambda meta: False)
        earlier_build.setattr(MetaState, "is_being_set_up", False)
        initial_member.settings = replace(initial_member.settings, password="chosen")
        scene.boot()
        added = scene.add()
        added.settings = replace(added.settings, password="root")
        scene.balanced()
        initial_member.node.context.runtime.post(META_GROUP, TransferLeadership(added.node.context.me.identifier))
        scene.until(lambda: scene.member(added).raft.is_leader)
    scene.run_ms(5_000)
    assert ["", ""] == [main_secret(initial_member), main_secret(added)]
    added.node.context.runtime.post(META_GROUP, TransferLeadership(initial_member.node.context.me.identifier))
    scene.until(lambda: "" not in (main_secret(initial_member), main_secret(added)))
    assert matches_secret("chosen", main_secret(added))
