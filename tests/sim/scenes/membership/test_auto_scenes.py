"""Every machine starts its node with `--auto`, whatever it finds (docs/internals/life-cycle.md, "One command")."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.replication.peers import REJECT
from iotdb_cluster.settings import SeedNode
from iotdb_cluster.storage.logstore.identity import PERMIT_FILE
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.readiness import faults, until_faults, until_ready
from tests.sim.scenes.membership.test_one_cluster_scenes import GrownCluster, problems, watch_apart

pytestmark = pytest.mark.slow

AUTO = StartOptions(is_auto=True)
LONG_MS = 15_000


class AutoScene(MovingScene):
    def __init__(self, nodes=3, **knobs):
        super().__init__(nodes, **{"databases": 4, **knobs})
        for node in self.nodes:
            node.options = AUTO

    def add_machine(self):
        node = self.add(later_ms=1)
        node.joins, node.options = False, AUTO
        return node

    def filled(self):
        self.boot().write_everywhere()
        return self

    def start_without_volume(self, node):
        """Returns the volume."""
        volume = node.disk
        self.wipe(node)
        node.start()
        return volume

    def mount(self, node, volume):
        node.crash(power_loss=False)
        self.put_disk(node, volume)
        node.start()

    def members_now(self):
        return set(self.growing.roster().nodes)

    def remove_running(self, node):
        old = self.remove(node)
        self.until(lambda: node.is_alive and node.node.identity.tombstone and node.node.cluster.member is None)
        return old

    def ask_to_rejoin(self, node):
        return self.do(lambda client: self.growing.operator.ask(node.host, "rejoin"))


def me(node):
    return node.node.context.me


def contents(disk, directory):
    return {path.removeprefix(directory): disk.read(path) for path in disk.files() if path.startswith(directory)}


# -- bootstrap and join ------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_seed_nodes_bootstrap_and_further_machines_join_although_all_start_at_once():
    scene = AutoScene()
    added = [scene.add_machine() for _ in range(2)]
    scene.run_ms(3_000)
    assert ["this node waits to join"] * 2 == [faults(node)["cluster_known"][:23] for node in added]
    for node in scene.nodes[:3]:
        node.start()
    for node in scene.nodes:
        until_ready(scene, node)
    scene.balanced()
    assert {me(node) for node in scene.nodes} == scene.members_now()


@pytest.mark.long
def test_a_node_that_only_waited_can_still_bootstrap_once_it_is_a_seed_node():
    scene = AutoScene()
    mistaken = scene.nodes[0]
    right = mistaken.settings
    mistaken.settings = replace(right, seed_nodes="10.0.0.2:9003:40010,10.0.0.3:9003:40010")
    mistaken.start()
    scene.run_ms(3_000)
    mistaken.crash(power_loss=False)
    mistaken.settings = right
    scene.filled()


@pytest.mark.long
def test_a_new_node_joins_although_its_longer_list_of_seed_nodes_names_itself():
    scene = AutoScene().filled()
    node = scene.add_machine()
    node.settings = replace(node.settings, seed_nodes=f"{node.settings.seed_nodes},{node.host}:9003:40010")
    until_ready(scene, node)
    assert me(node) in scene.members_now()


# -- an empty directory at the address of a member ---------------------------------------------------------------------


@pytest.mark.long
@pytest.mark.parametrize("nodes", [3, pytest.param(4, marks=pytest.mark.long)])
def test_a_node_without_its_volume_replaces_its_predecessor_and_only_then_is_ready(nodes):
    scene = AutoScene(nodes).filled()
    node, other, *_ = scene.nodes
    lost = me(node)
    scene.start_without_volume(node)
    until_ready(scene, node)
    scene.crash(other)
    scene.write_everywhere()
    other.start()
    scene.balanced()
    assert lost not in scene.members_now()
    scene.check_everything()


@pytest.mark.long
def replace_first(scene):
    first, old = scene.nodes[0], me(scene.nodes[0])
    scene.start_without_volume(first)
    scene.until(lambda: old.identifier in scene.growing.roster().tombstones, 300_000)
    until_ready(scene, first)


def unconfirmed(scene):
    return [replacement.replaced for replacement in scene.nodes[2].node.report().unconfirmed_replacements]


@pytest.mark.long
def test_a_second_empty_node_waits_until_a_person_has_confirmed_the_first_replacement():
    scene = AutoScene().filled()
    olds = [me(node) for node in scene.nodes]
    replace_first(scene)
    assert [olds[0].identifier] == unconfirmed(scene)

    second = scene.nodes[1]
    scene.start_without_volume(second)
    scene.run_ms(LONG_MS)
    assert "ACCEPT REPLACEMENT" in faults(second)["cluster_known"]
    assert second.node.report().awaits_confirmation
    assert {me(scene.nodes[0]), *olds[1:]} == scene.members_now()

    assert None is scene.attempt("ACCEPT REPLACEMENT", scene.nodes[2])
    scene.until(lambda: olds[1].identifier in scene.growing.roster().tombstones, 300_000)
    assert [olds[1].identifier] == unconfirmed(scene)


@pytest.mark.long
@pytest.mark.parametrize("how", ["replace", pytest.param("setting", marks=pytest.mark.long)])
def test_neither_replace_nor_a_platform_that_replaces_disks_on_purpose_waits(how):
    scene = AutoScene().filled()
    olds = [me(node) for node in scene.nodes]
    replace_first(scene)
    second = scene.nodes[1]
    if how == "replace":
        second.options = StartOptions(joins=True, replaces=olds[1].identifier, removes_replaced=True)
        second.joins = True
    else:
        second.settings = replace(second.settings, confirm_replacements=False)
    scene.start_without_volume(second)
    scene.until(lambda: olds[1].identifier in scene.growing.roster().tombstones, 300_000)
    assert [olds[0].identifier] == unconfirmed(scene)


def test_nodes_that_know_their_cluster_begin_no_new_one_and_still_replace_a_lost_disk():
    scene = AutoScene().filled()
    cluster_id = scene.nodes[0].node.report().cluster_id
    for node in scene.nodes:
        node.settings = replace(node.settings, cluster_id=cluster_id)
    volumes = [node.disk for node in scene.nodes]
    for node in scene.nodes:
        scene.wipe(node)
    for node in scene.nodes:
        node.start()
    scene.run_ms(LONG_MS)
    assert all("set-cluster-id --new" in faults(node)["cluster_known"] for node in scene.nodes)

    for node, volume in list(zip(scene.nodes, volumes, strict=True))[1:]:
        scene.mount(node, volume)
    until_ready(scene, scene.nodes[0])
    assert cluster_id == scene.nodes[0].node.report().cluster_id


def with_permits(scene, ids):
    """Give the nodes the setting and the permit that `init` writes, with one id for each. None stands for no permit."""
    for node, cluster_id in zip(scene.nodes, ids, strict=True):
        node.settings = replace(node.settings, cluster_id=cluster_id or ids[0])
        if cluster_id:
            node.disk.write_durably(PERMIT_FILE, f"{cluster_id}\n".encode())
    return scene


def test_permits_allow_one_bootstrap():
    scene = with_permits(AutoScene(), ["ab" * 8] * 3).boot()
    (cluster_id,) = {node.node.report().cluster_id for node in scene.nodes}
    assert (32, "ab" * 8) == (len(cluster_id), cluster_id[:16])
    assert not any(node.disk.exists(PERMIT_FILE) for node in scene.nodes)


def test_a_seed_node_without_a_permit_holds_up_the_bootstrap_until_all_get_a_new_one():
    scene = with_permits(AutoScene(), ["ab" * 8, "ab" * 8, None])
    for node in scene.nodes:
        node.start()
    scene.run_ms(LONG_MS)
    assert [None] * 3 == [node.node.identity.cluster_id for node in scene.nodes]
    assert "set-cluster-id --new" in faults(scene.nodes[2])["cluster_known"]

    for node in scene.nodes:
        node.crash(power_loss=False)
    with_permits(scene, ["cd" * 8] * 3).boot()
    assert {"cd" * 8} == {node.node.report().cluster_id[:16] for node in scene.nodes}


def test_a_permit_for_an_earlier_id_begins_no_cluster():
    scene = with_permits(AutoScene(1, replica_num=1), ["ab" * 8])
    (node,) = scene.nodes
    node.settings = replace(node.settings, cluster_id="cd" * 8)
    node.may_be_refused = True
    node.start()
    scene.run_ms(LONG_MS)
    assert "set-cluster-id --new" in (node.refusal or "")


def test_seed_nodes_with_different_ids_say_so_at_their_first_start():
    scene = with_permits(AutoScene(), ["ab" * 8, "cd" * 8, "ef" * 8])
    for node in scene.nodes:
        node.may_be_refused = True
        node.start()
    scene.run_ms(LONG_MS)
    assert any("correct cluster_id" in (node.refusal or "") for node in scene.nodes)


def test_a_node_does_not_start_on_the_directory_of_another_cluster():
    scene = AutoScene(1, replica_num=1).boot()
    (node,) = scene.nodes
    node.crash(power_loss=False)
    node.settings = replace(node.settings, cluster_id=bytes(16).hex())
    node.may_be_refused = True
    node.start()
    scene.run_ms(1_000)
    assert "correct cluster_id" in (node.refusal or "")


@pytest.mark.long
def test_a_successor_that_restarts_goes_on_with_the_removal():
    scene = AutoScene().filled()
    node = scene.nodes[0]
    lost = me(node)
    scene.start_without_volume(node)
    scene.until(lambda: node.node.cluster.state.is_awaiting_takeover(me(node).identifier))
    node.crash(power_loss=True)
    scene.run_ms(3_000)
    assert lost.identifier in scene.growing.roster().staying
    node.start()
    scene.balanced()
    assert lost not in scene.members_now()


@pytest.mark.parametrize("replica_num", [1, pytest.param(2, marks=pytest.mark.long)])
def test_it_stays_out_while_the_volume_may_have_the_only_copy(replica_num):
    """As a member it would be given slots, and keep them in a directory that the next start hides."""
    scene = AutoScene(replica_num=replica_num).filled()
    node, before = scene.nodes[0], scene.members_now()
    volume = scene.start_without_volume(node)
    scene.run_ms(LONG_MS)
    assert before == scene.members_now()
    assert "may have the only copy" in faults(node)["cluster_known"]
    assert "volume is mounted" in problems(node)["not_bootstrapped"]
    assert "volume is mounted" in "".join(problems(*reversed(scene.nodes)).values())
    scene.mount(node, volume)
    scene.check_everything()


@pytest.mark.long
def test_it_waits_for_a_member_that_is_off_and_then_replaces_its_predecessor():
    """Five nodes keep a majority of the meta group, but not of a data group that has both."""
    scene = AutoScene(5).filled()
    before = scene.members_now()
    node, off = (scene.at(member.ip) for member in scene.table.nodes[:2])
    scene.crash(off)
    scene.start_without_volume(node)
    scene.run_ms(LONG_MS)
    assert before == scene.members_now()
    off.start()
    until_ready(scene, node)


def test_two_of_three_without_their_volumes_neither_bootstrap_nor_join():
    scene = AutoScene().filled()
    *empty, survivor = scene.nodes
    survivor.crash(power_loss=True)
    volumes = [scene.start_without_volume(node) for node in empty]
    scene.run_ms(5_000)
    survivor.start()
    scene.run_ms(LONG_MS)
    assert [None, None] == [node.node.identity.cluster_id for node in empty]
    assert ["volume is mounted" in faults(node)["cluster_known"] for node in empty] == [True, True]
    for node, volume in zip(empty, volumes, strict=True):
        scene.mount(node, volume)
    scene.check_everything()


def test_a_volume_that_comes_back_in_time_calls_the_replacement_off():
    scene = AutoScene().filled()
    node, before = scene.nodes[0], scene.members_now()
    volume = scene.start_without_volume(node)
    scene.until(lambda: me(node).identifier in scene.growing.roster().membership.learners)
    scene.mount(node, volume)
    scene.balanced()
    assert before == scene.members_now()
    scene.check_everything()


@pytest.mark.long
def test_a_volume_that_comes_back_too_late_keeps_its_files_and_can_join_again():
    scene = AutoScene().filled()
    node = scene.nodes[0]
    node.may_be_removed = True
    scene.sql("FLUSH")
    scene.run_ms(1_000)
    volume = scene.start_without_volume(node)
    scene.until(lambda: scene.is_known(node))
    scene.balanced()
    data = contents(volume, "data/")
    assert data
    scene.mount(node, volume)
    until_faults(scene, node, lambda found: "was removed" in found.get("cluster_known", ""))
    old = me(node)
    assert scene.ask_to_rejoin(node) is None
    until_ready(scene, node)
    scene.balanced()
    assert data == contents(volume, f"left-{old.identifier}/data/")
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("seed", ["a", "b", "c", "d"])
def test_an_empty_directory_replaces_both_a_leaving_node_and_its_lost_successor(seed):
    """The volume came back after the takeover. Its node cannot leave, because its groups wait for the successor."""
    scene = AutoScene(seed=seed).filled()
    node = scene.nodes[0]
    first = me(node)
    volume = scene.start_without_volume(node)
    scene.until(lambda: first.identifier in scene.growing.roster().leaving)
    scene.mount(node, volume)
    scene.run_ms(LONG_MS)
    assert "the node is leaving" == faults(node)["non_learner"]
    scene.write_everywhere()
    scene.start_without_volume(node)
    until_ready(scene, node)
    scene.balanced()
    scene.check_everything()


@pytest.mark.long
def test_an_empty_node_with_the_name_of_a_living_member_removes_nobody():
    scene = AutoScene().filled()
    before, double = scene.members_now(), scene.add_machine()
    double.settings = scene.nodes[0].settings
    scene.run_ms(LONG_MS)
    assert (before, None) == (scene.members_now(), double.node.identity.cluster_id)


@pytest.mark.long
def test_a_removal_that_names_a_node_which_is_gone_spares_its_successor():
    """The successor and a person may both ask for it."""
    scene = AutoScene(4).filled()
    node = scene.nodes[0]
    lost = me(node)
    scene.start_without_volume(node)
    scene.until(lambda: lost not in scene.members_now())
    scene.balanced()
    scene.growing.operator.remove(lost)
    scene.until(lambda: bool(scene.growing.operator.answers))
    assert [(lost, REJECT)] == scene.growing.operator.answers


@pytest.mark.long
def test_the_only_seed_node_finds_its_cluster_by_the_members_that_call_it():
    scene = GrownCluster()
    scene.lose_first_disk()
    scene.first.options = AUTO
    scene.first.start()
    until_ready(scene, scene.first)
    scene.balanced()
    scene.check_everything()


@pytest.mark.long
def test_replace_removes_a_living_node_at_another_address_by_the_same_step():
    scene = MovingScene(databases=4).boot()
    scene.write_everywhere()
    old = scene.nodes[0]
    old.may_be_removed = True
    new = scene.add(later_ms=1)
    new.options = StartOptions(replaces=me(old).identifier, removes_replaced=True)
    scene.until(lambda: old.is_removed)
    scene.balanced()
    scene.check_everything()


# -- a removed node ----------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_a_removed_node_stays_out_at_every_start_until_a_person_lets_it_join():
    scene = AutoScene(4).filled()
    node = scene.nodes[3]
    assert "was not removed" in scene.ask_to_rejoin(node).message
    old = scene.remove_running(node)
    for _ in range(2):
        scene.run_ms(5_000)
        assert f"'iotdb-cluster rejoin {node.host}:9003'" in faults(node)["cluster_known"]
        assert 3 == len(scene.members_now())
        node.crash(power_loss=True)
        node.start()
    assert scene.ask_to_rejoin(node) is None
    until_ready(scene, node)
    assert me(node) != old and me(node) in scene.members_now()
    scene.balanced()
    scene.check_everything()


def interrupt_rejoin(node):
    """Leave the directory as a crash does after the log has moved. Returns the new place, and the files for it."""
    aside = f"left-{me(node).identifier}/"
    node.crash(power_loss=False)
    files = {path: node.disk.read(path) for path in node.disk.files() if path.startswith(("identity", "raft", "data"))}
    node.disk.rename("raft", f"{aside}raft")
    return aside, files


@pytest.mark.long
def test_a_removed_node_completes_a_rejoin_that_a_crash_has_interrupted():
    scene = AutoScene(4).filled()
    node = scene.nodes[3]
    old = scene.remove_running(node)
    aside, files = interrupt_rejoin(node)
    node.start()
    assert me(node) != old
    assert files == contents(node.disk, aside)
    until_ready(scene, node)


def test_a_member_starts_no_new_log_beside_a_rejoin_that_a_crash_has_interrupted():
    """The next `rejoin` would move that log and the data to a second directory."""
    node = AutoScene().filled().nodes[0]
    node.may_be_refused = True
    interrupt_rejoin(node)
    node.start()
    assert not node.disk.exists("raft")
    assert "run that command again" in node.refusal


@pytest.mark.long
def test_the_only_seed_node_joins_again_through_the_members_that_it_knew():
    """Nobody calls it any more, so with an empty directory it would bootstrap a second cluster."""
    scene = GrownCluster(size=4)
    first = scene.first
    first.options = AUTO
    AutoScene.remove_running(scene, first)
    scene.run_ms(LONG_MS)
    first.options = replace(AUTO, former_members=tuple(SeedNode(node.host, 9003, 40010) for node in scene.others))
    assert AutoScene.ask_to_rejoin(scene, first) is None
    until_ready(scene, first)
    assert scene.others[0].node.identity.cluster_id == first.node.identity.cluster_id


# -- doubts ------------------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_an_old_copy_is_refused_and_replaces_nobody():
    scene = AutoScene().filled()
    node, before = scene.nodes[0], scene.members_now()
    copy = node.disk.copy(Random("copy"))
    node.crash(power_loss=False)
    node.start()
    scene.settle()
    node.may_be_refused, node.may_fail = True, 1
    scene.mount(node, copy)
    scene.until(lambda: not node.is_alive)
    assert "old copy" in node.refusal
    assert before == scene.members_now()
    assert not any(path.startswith("left-") for path in copy.files())


@pytest.mark.long
def test_an_empty_node_between_two_clusters_joins_neither():
    """Its seed node has begun a second cluster, and a member of the real one still calls it."""
    scene = GrownCluster()
    scene.bootstrap_second_cluster()
    node = scene.others[0]
    scene.wipe(node)
    scene.network.heal()
    watch_apart(node)
    node.settings = replace(node.settings, bootstrap_listen_ms=-1)
    node.joins, node.options, node.may_be_refused = False, AUTO, True
    node.start()
    scene.until(lambda: not node.is_alive)
    assert "it finds two" in node.refusal
    assert 1 == len(scene.first.node.cluster.state.nodes)
