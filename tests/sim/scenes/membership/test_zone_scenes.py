"""A cluster in three zones survives the loss of each one, however it came to its nodes."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers.startup.bootstrap import Bootstrapper
from iotdb_cluster.types.status.report import Report
from tests.client.reports import merge_reports
from tests.sim.cluster.followers import Followers
from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow

MACHINES = 12


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


class ZoneScene(MovingScene):
    """Each letter of `zones` is a seed node in the zone of that name."""

    def __init__(self, zones, seed="zones", **knobs):
        calm = {"sync_us": (100,) * MACHINES, "drift_ppm": (0,) * MACHINES, "databases": 12}
        super().__init__(len(zones), seed, **calm, **knobs)
        for node, zone in zip(self.nodes, zones, strict=True):
            node.settings = replace(node.settings, zone=zone)

    @property
    def running(self):
        return [node for node in self.nodes if node.is_alive]

    def add_in(self, zone):
        """New nodes ask different seed nodes."""
        new = self.add()
        seeds = [seed for seed in new.settings.seeds if self.at(seed.ip).is_alive]
        seed = seeds[new.number % len(seeds)]
        new.settings = replace(new.settings, zone=zone, seed_nodes=f"{seed.ip}:{seed.meta_port}:{seed.data_port}")
        return new

    def lose(self, node):
        """The machine is lost for good. Returns who it was."""
        old = node.node.context.me
        self.crash(node)
        node.is_removed = True
        return old

    def replace_nodes(self, zones_by_old):
        """What `iotdb-cluster replace` does, on several new machines at once."""
        added = []
        for old, zone in zones_by_old.items():
            added.append(self.add_in(zone))
            added[-1].start()
            added[-1].node.introductions.replaces = old.identifier
        for old, new in zip(zones_by_old, added, strict=True):
            self.run_until(lambda new=new: None if self.is_known(new) else "not on the ring", 120_000, "a new node")
            self.growing.remove(self.at(old.ip), old)
        self.balanced()

    def rejoin(self, node):
        """What `iotdb-cluster rejoin` does. The cluster finds the old node by its address."""
        old = node.node.context.me
        self.wipe(node)
        node.joins = True
        node.start()
        self.run_until(lambda: None if self.is_known(node) else "not on the ring", 120_000, "the new node")
        self.growing.operator.remove(old)
        self.balanced()

    def status(self):
        return merge_reports([Report.from_json(node.node.report().to_json()) for node in self.running])

    def warnings(self):
        return {each.kind: each.message for each in self.status().problems if each.kind.startswith("zone_")}

    def stopped_groups_without(self, zone):
        """Cut the power of a zone, write to each database if all groups have a leader, and start the zone again."""
        victims = [node for node in self.running if node.settings.zone == zone]
        groups = set(self.data_groups())
        for node in victims:
            self.crash(node)

        def unled():
            return groups - {member.group for _, member in self.members() if member.raft.is_leader}

        self.run_ms(2 * self.short_ms)
        self.run_while(lambda: bool(unled()), 5 * self.short_ms)
        if not (stopped := unled()):
            with self.clients_at(self.running[0]):
                self.clients[0].hang_up()
                self.write_everywhere()
        for node in victims:
            node.start()
        self.settle()
        return stopped

    def assert_survives_each_zone(self):
        assert (True, {}) == (self.status().survives_zone_loss, self.warnings())
        for zone in sorted({node.settings.zone for node in self.running}):
            assert set() == self.stopped_groups_without(zone)
        self.judge()
        assert [] == self._violations


@pytest.mark.parametrize("zones", ["aabbcc", long("abbcca"), long("aaabbbccc"), long("aabbcd")])
def test_each_zone_may_fail_after_a_bootstrap(zones):
    ZoneScene(zones).boot().assert_survives_each_zone()


@pytest.mark.long
def test_seed_nodes_find_their_places_if_they_start_late_or_again():
    scene = ZoneScene("aabbcc")
    for node in scene.nodes:
        node.start()
        scene.run_ms(130)
        scene.nodes[0].crash(power_loss=True)
        scene.nodes[0].start()
    scene.boot().assert_survives_each_zone()


@pytest.mark.long
@pytest.mark.parametrize(("first", "later"), [("abc", "cba"), ("abc", "bca"), ("aab", "cbc"), ("aaa", "bbcbcc")])
def test_each_zone_may_fail_after_growth_node_by_node(first, later):
    scene = ZoneScene(first).boot()
    scene.write_everywhere()
    for zone in later:
        scene.add_in(zone)
        scene.balanced()
    scene.assert_survives_each_zone()


@pytest.mark.long
@pytest.mark.parametrize(
    ("first", "later", "seed"),
    [("aab", "ccb", "1"), *(long("abc", "aabbcc", seed) for seed in "12"), long("aab", "ccb", "2")],
)
def test_nodes_that_join_together_through_different_seed_nodes_count_each_other(first, later, seed):
    scene = ZoneScene(first, seed).boot()
    for zone in later:
        scene.add_in(zone)
    scene.balanced()
    scene.assert_survives_each_zone()


@pytest.mark.parametrize("lost", [long([0]), long([2, 3]), long([0, 5])], ids=["node", "zone", "two zones"])
def test_each_zone_may_fail_after_a_replacement(lost):
    scene = ZoneScene("aabbcc").boot()
    scene.write_everywhere()
    if len({scene.nodes[at].settings.zone for at in lost}) > 1:
        # Both nodes still run, because two dead ones could take the majority of a group.
        old = {scene.nodes[at].node.context.me: scene.nodes[at].settings.zone for at in lost}
    else:
        old = {scene.lose(scene.nodes[at]): scene.nodes[at].settings.zone for at in lost}
    scene.replace_nodes(old)
    scene.assert_survives_each_zone()


@pytest.mark.long
def test_a_replacement_in_another_zone_is_accepted_and_reported():
    scene = ZoneScene("aabbcc").boot()
    scene.replace_nodes({scene.lose(scene.nodes[5]): "a"})
    assert "Add 1 node in the zone b and 2 nodes in the zone c" in scene.warnings()["zone_holds_majority"]


@pytest.mark.long
def test_each_zone_may_fail_after_a_rejoin():
    scene = ZoneScene("aabbcc").boot()
    scene.write_everywhere()
    scene.rejoin(scene.nodes[3])
    scene.assert_survives_each_zone()


@pytest.mark.long
@pytest.mark.parametrize("seed", ["1", "3"])
def test_a_ring_from_before_the_zones_gets_a_warning_whose_advice_repairs_it(seed, monkeypatch):
    monkeypatch.setattr(Bootstrapper, "_take_places", lambda self: True)
    scene = ZoneScene("aabbcc", seed)
    scene.boot().write_everywhere()
    assert any(scene.stopped_groups_without(zone) for zone in "abc")
    for node in scene.nodes:
        node.crash(power_loss=False)
        node.start()
        scene.settle()
    scene.run_ms(scene.short_ms)
    scene.sql("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=6")
    for device in range(12):
        scene.sql(f"INSERT INTO root.plant.d{device}(time, v) VALUES (0, 1.5), (1, 1.5), (2, 1.5)")
    followers = Followers(scene, "root.plant")
    for turn in range(2):
        if message := scene.warnings().get("zone_holds_majority"):
            scene.sql(f"DELETE FROM root.plant.** WHERE time = {turn}")
            scene.sql(f"INSERT INTO root.plant.d{turn}(time, v) VALUES (2, 2.5), (3, 2.5), (4, 2.5)")
            scene.rejoin(scene.at(message.partition("Give ")[2].partition(":")[0]))
    followers.check()
    scene.assert_survives_each_zone()


@pytest.mark.long
def test_the_log_keeps_the_zone_of_a_dead_node_and_follows_a_changed_setting():
    scene = ZoneScene("abc", log_keep_entries=6).boot()
    third = scene.nodes[2]
    identifier = third.node.context.me.identifier

    def zone_once_dead_after_start_in(zone):
        third.crash(power_loss=False)
        third.settings = replace(third.settings, zone=zone)
        third.start()
        scene.settle()
        scene.run_ms(scene.short_ms)
        scene.crash(third)
        return next(node.zone for node in scene.status().nodes if node.identifier == identifier)

    assert "a" == zone_once_dead_after_start_in("A")
    assert ["zone_holds_majority"] == list(scene.warnings())
    assert third.host == zone_once_dead_after_start_in("")
    assert ["zone_missing"] == list(scene.warnings())
    third.start()
    scene.check_everything()
