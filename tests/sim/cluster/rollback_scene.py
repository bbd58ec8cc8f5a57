"""A scene in which all machines go back to copies of their disks, which were taken one after the other while they ran.

`RollbackScene.fault` is the oracle: no node exits, every point that all copies had is there, and a read is right or an
error. An error needs a problem in `status` that explains it.
"""

from collections import defaultdict
from dataclasses import replace
from itertools import count
from random import Random

from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from tests.sim.cluster.moving_scene import MINUTE_MS, MovingScene
from tests.sim.cluster.world import Violated

PLANT = "root.plant"
DEVICES = 6
PAUSE_MS = 2_500
"""Long enough for every member to hear the commit index, and to sync it."""
START_MS = 8_000
"""Long enough for the elections after a start, and for the nodes to compare their groups with the meta log."""

EXPLANATIONS = {"groups_disagree", "database_unknown"}


class RollbackScene(MovingScene):
    def __init__(self, nodes=3, seed="rollback", **knobs):
        super().__init__(nodes, seed, **knobs)
        self.copies = {}
        self._time = 0
        self.possible = defaultdict(set)
        """By database: the times that a device may have."""
        self.certain = defaultdict(set)
        """By database: the times that each device must have."""
        self._dropped = {}
        """By database and incarnation: the times that a DROP has deleted. They are back if the meta log loses it."""

    # -- before --

    def create(self, database, groups=1):
        self.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM={groups}")
        self.insert(database)

    def insert(self, database):
        """Give each device a point at a new time."""
        self._time += 1
        self.possible[database].add(self._time)
        for device in range(DEVICES):
            self.sql(f"INSERT INTO {database}.d{device}(time, v) VALUES ({self._time}, 1.5)")
        if not self.copies:
            self.certain[database].add(self._time)

    def spread(self, database):
        self.sql(f"ALTER DATABASE {database} WITH DATA_REGION_GROUP_NUM={len(self.nodes)}")

    def drop(self, database):
        self._dropped[database, self.newest_state().incarnation_of(database)] = set(self.possible[database])
        self.sql(f"DROP DATABASE {database}")
        self.certain[database].clear()
        self.possible[database].clear()

    def wait_for_moves(self):
        self.run_ms(PAUSE_MS)
        self.balanced()
        self.run_ms(PAUSE_MS)

    def group_without(self, node):
        """The machines and the header of a data group that this machine is not in."""
        members = {header: [self.at(each.ip) for each in self.table.group_of(header)] for header in self.table.headers}
        return next((machines, header) for header, machines in members.items() if node not in machines)

    def name_in(self, group):
        """A name for a database of this group."""
        return next(name for number in count() if self.owner(name := f"root.line{number}") == group)

    def copy(self, *nodes):
        for node in nodes:
            self.copies[node] = node.disk.copy(Random(f"{self.seed}/copy"))

    def go_back(self):
        """All machines lose their power, and get their copies. The invariants of Raft do not hold across this."""
        self.watch.is_on = False
        for node in self.nodes:
            self.crash(node)
            self.put_disk(node, self.copies[node].copy(Random(f"{self.seed}/restore")))
            node.may_fail, node.may_be_refused = 1, True

    # -- after --

    def start_together(self, nodes=None):
        for node in nodes or self.nodes:
            node.start()
        self.run_ms(START_MS)

    def start_apart(self, nodes, gap_ms=MINUTE_MS):
        """The way of docs/recovery.md for machines that boot one after the other."""
        for node in nodes:
            self.run_ms(gap_ms if node is not nodes[0] else 0)
            node.settings = replace(node.settings, start_wait_s=3_600)
            node.start()
        self.run_ms(START_MS)

    @property
    def exited(self):
        return [node.place for node in self.nodes if not (node.is_alive or node.is_removed)]

    def problems(self, user_sees=lambda database: True):
        """The messages of `status`, by kind."""
        reports = [node.node.report().seen(user_sees) for node in self.nodes if node.is_alive]
        return {problem.kind: problem.message for problem in find_problems(HealthSurvey(reports))}

    def times(self, database, device, node):
        """The times of a device, or the error."""
        found = self.attempt(f"SELECT v FROM {database}.d{device}", node)
        return found if isinstance(found, Exception) else set(found.times.tolist())

    def fault(self):
        if self.exited:
            return f"{', '.join(self.exited)} exited"
        running = [node for node in self.nodes if node.is_alive]
        is_explained = bool(EXPLANATIONS & self.problems().keys())
        for database, newest in self.possible.items():
            possible = self._dropped.get((database, self.newest_state().incarnation_of(database)), newest)
            for device in range(DEVICES):
                found = self.times(database, device, running[device % len(running)])
                if isinstance(found, Exception):
                    if not is_explained:
                        return f"{database}.d{device} cannot be read, and status does not say why: {found}"
                elif not self.certain[database] <= found <= possible:
                    return f"{database}.d{device} has the times {found}, not {self.certain[database]} to {possible}"
        return None

    def fault_of_writes(self):
        """Unless `status` asks for a rescue, each database takes writes, at the latest after a DROP."""
        if "groups_disagree" in self.problems():
            return None
        for database in sorted({path for node in self.nodes for path in node.node.report().unknown_databases}):
            self.sql(f"DROP DATABASE {database}")
        for database in self.possible:
            self.insert(database)
        self.run_ms(PAUSE_MS)
        return next((text for kind, text in self.problems().items() if kind in EXPLANATIONS), None)


def copied_while_a_client_writes(nodes, seed, **knobs):
    """The machines are off, and each has a newer copy than the one before."""
    scene = RollbackScene(nodes, f"writes/{seed}", **knobs).boot()
    scene.create(PLANT, nodes)
    for node in scene.nodes:
        scene.insert(PLANT)
        scene.run_ms(PAUSE_MS)
        scene.copy(node)
    scene.go_back()
    return scene


def spread_after_the_target_was_copied(seed):
    """Four nodes have gone back and run. One group has lost the buckets that all others know to have moved to it."""
    scene = RollbackScene(4, f"spread/{seed}").boot()
    scene.create(PLANT)
    newest = next(node for node in scene.nodes if node.node.context.me.identifier == scene.owner(PLANT))
    scene.run_ms(PAUSE_MS)
    scene.copy(*scene.group_without(newest)[0])
    scene.spread(PLANT)
    scene.wait_for_moves()
    scene.copy(newest)
    scene.go_back()
    scene.start_together()
    return scene


def fault_of_lost_moves(seed):
    return spread_after_the_target_was_copied(seed).fault()


def dropped_after_its_group_was_copied(*, is_created_again, new_groups=1):
    scene = RollbackScene(4).boot()
    early, group = scene.group_without(scene.nodes[3])
    database = scene.name_in(group)
    scene.create(database)
    scene.run_ms(PAUSE_MS)
    scene.copy(*early)
    scene.drop(database)
    if is_created_again:
        scene.create(database, new_groups)
    scene.run_ms(PAUSE_MS)
    scene.copy(scene.nodes[3])
    scene.go_back()
    scene.start_together()
    return scene, database


def fault_of_unknown_databases(seed):
    scene, _ = dropped_after_its_group_was_copied(is_created_again=True)
    return scene.fault()


class Night:
    """What users and operators do by chance while the machines are copied."""

    def __init__(self, scene, random):
        self._scene, self._random = scene, random
        self._living = []

    def create(self):
        free = [name for name in ("root.a", "root.b", "root.c", "root.d") if name not in self._living]
        if free:
            self._living.append(free[0])
            self._scene.create(free[0], self._random.choice([1, 1, len(self._scene.nodes)]))

    def insert(self):
        for database in self._living:
            self._scene.insert(database)

    def spread(self):
        if self._living:
            self._scene.spread(self._random.choice(self._living))

    def drop(self):
        if self._living:
            self._scene.drop(self._living.pop(self._random.randrange(len(self._living))))

    def cut_off(self):
        """A node falls behind, and its groups elect other leaders."""
        self._scene.cut_off(self._random.choice(self._scene.nodes))
        self._scene.run_ms(PAUSE_MS)
        self._scene.network.heal_except(set())

    def go_on(self):
        events = [self.insert, self.insert, self.create, self.spread, self.drop, self.cut_off]
        for event in self._random.choices(events, k=self._random.randint(0, 3)):
            event()
        self._scene.run_ms(self._random.choice([0, 20, 100, 400, PAUSE_MS]))


def fault_of_rollback(seed):
    """What is wrong after three to five nodes have gone back to the copies of one night."""
    random = Random(f"rollback/{seed}")
    scene = RollbackScene(random.randint(3, 5), f"rollback/{seed}")
    night = Night(scene, random)
    try:
        scene.boot()
        for _ in range(3):
            night.create()
        scene.run_ms(PAUSE_MS)
        if random.random() < 0.3:
            newcomer = scene.add()
            scene.until(lambda: scene.is_known(newcomer))
        for node in random.sample(scene.nodes, len(scene.nodes)):
            scene.copy(node)
            night.go_on()
        scene.go_back()
        if random.random() < 0.3:
            scene.start_apart(random.sample(scene.nodes, len(scene.nodes)), gap_ms=12_000)
        else:
            scene.start_together()
        return scene.fault() or scene.fault_of_writes()
    except (AssertionError, Violated) as fault:
        return str(fault)
