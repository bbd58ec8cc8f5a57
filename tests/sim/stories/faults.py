"""Faults from which a group must heal, because each point is still intact somewhere."""

from dataclasses import dataclass
from functools import partial

from iotdb_cluster.cluster.datagroup.flushing.room import CHECK_INTERVAL_MS, REPORT_VALID_MS
from iotdb_cluster.storage.timeseries.history.periods import periods_of
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.sim.cluster.disputes import plant_wrong_value, shown_differences, silent_nodes, take_side
from tests.sim.stories import background
from tests.sim.stories.backups import Calls
from tests.sim.stories.model import database_of, hour_of, time_of
from tests.sim.stories.questions import Points, compare
from tests.sim.stories.step import Step, needed
from tests.sim.stories.values import is_finite

_ROOM_STEPS = (0, 2_000, 4_000, 8_000, 16_000, 32_000)
"""The bytes by which a full disk grows, one after the other. A data file has two thousand or more."""


class _ReplicaFault(Step):
    @classmethod
    def suits(cls, setup):
        return setup.replicas >= 2

    def _replicas_of(self, run, series):
        """Heal the cluster. Return the replica of a series on each node that has one."""
        cluster = run.cluster
        needed(cluster.replica_count >= 2 and cluster.newest_state().format == NEWEST_FORMAT)
        needed(series in run.model.series)
        cluster.heal()
        background.Flush().play(run)
        return {
            node: member for node in cluster.serving for member in node.node.groups if member.store.schema.find(series)
        }


@dataclass(frozen=True)
class DamageAllReplicas(_ReplicaFault):
    """Each replica of a series gets a damaged data file, at times that the others have intact."""

    series: str
    restarts: bool = False
    empties: bool = False
    """If true, the files lose all their bytes, which a start notices. Otherwise they get a bad bit."""

    @classmethod
    def draw(cls, dice):
        return cls(dice.series(), dice.chance(0.5), dice.chance(0.3))

    def play(self, run):
        cluster = run.cluster
        replicas = self._replicas_of(run, self.series)
        for node, file in self._files_apart(replicas).items():
            path = f"data/{replicas[node].group}/{file.directory_path}"
            if self.restarts:
                cluster.kill(node)
            if self.empties:
                node.disk.write_durably(path, b"")
            else:
                node.disk.flip_somewhere(path)
            node.damaged.add(path)
            node.start()
            run.meetings.note_files("repair", [file])
        cluster.wait_until(lambda: not any(node.damaged_files for node in replicas), "the files are not repaired")
        cluster.heal()

    def _files_apart(self, replicas):
        """A file for as many nodes as possible, such that no chain of overlapping files joins two of them."""
        database = database_of(self.series)
        files = {
            node: [file for file in member.store.files.data_files() if file.database == database]
            for node, member in replicas.items()
        }
        chains = list(periods_of([file for own in files.values() for file in own], ()))
        chosen = {}
        for node, own in files.items():
            if candidates := [(file, chain) for chain in chains for file in own if file in chain.files]:
                chosen[node], chain = node.draws.choice(candidates)
                chains.remove(chain)
        return chosen


@dataclass(frozen=True)
class TurnOffAndFill(background.TurnOff):
    """The node returns to a full disk, which grows slowly. So its copy begins with the least room that will do."""

    victim: int | None = None
    """This node loses its power once a replica is incomplete."""
    misses_corrections: bool = False
    """If true, it misses a change in each hour of the history, and returns at once. Its copy then has many steps."""

    @classmethod
    def draw(cls, dice):
        return cls(dice.node(), dice.choice((None, dice.node())), dice.chance(0.7))

    def play(self, run):
        if not self.misses_corrections:
            self._turn_off(run)
            return
        needed(run.cluster.replica_count >= 3)
        points = needed(_point_of_each_hour(run.model))
        run.cluster.heal()
        _overwrite(run, points, _other_than)
        background.Flush().play(run)
        self._turn_off(run)
        _overwrite(run, points, repr)
        run.cluster.heal()

    def _turn_off(self, run):
        super().play(run)
        (absent,) = [node for node in run.cluster.staying if not node.is_alive]
        run.cluster.before_healing.append(partial(self._come_back, run, absent))

    def _come_back(self, run, node):
        cluster = run.cluster

        def is_incomplete():
            return any(member.store.awaited for member in cluster.replicas([node]))

        def waits_for_room():
            return any(copy.lacks_room for copy in node.node.report().snapshots.values())

        if len(cluster.serving) == len(cluster.staying) - 1:
            # Each FLUSH is an entry. So the log drops those that the node has missed, and it needs a copy.
            for _ in range(3 * node.settings.log_keep_entries):
                cluster.execute("FLUSH")
        for each in cluster.staying:
            each.start()
        floor_bytes = DiskFloors.of_mb(node.settings.disk_reserve_mb).way_out_bytes
        node.disk.capacity_bytes = node.disk.used_bytes + floor_bytes
        for more_bytes in _ROOM_STEPS:
            node.disk.capacity_bytes += more_bytes
            cluster.run_to_the_moment(is_incomplete, 10_000)
            if is_incomplete() or not waits_for_room():
                break
        if is_incomplete() and self.victim is not None:
            victim = cluster.node(self.victim)
            cluster.kill(victim, power_loss=True)
            victim.start()
        cluster.run_to_the_moment(lambda: not is_incomplete(), 10_000)
        cluster.make_room()
        # Writes resume only after the node's next check of its disk, and once its last report to a leader has expired.
        cluster.run_ms(CHECK_INTERVAL_MS + REPORT_VALID_MS)


@dataclass(frozen=True)
class WrongValue(_ReplicaFault):
    """One replica changes a value, as faulty memory would. A person then takes the side of another replica."""

    series: str
    tick: int
    node: int = 0
    meanwhile: Step | None = None
    """This happens while the replica is outvoted, and must not spread the value."""

    @classmethod
    def draw(cls, dice):
        kind = dice.choice((background.Restore, background.Restart, background.PowerCut, background.MergeAll))
        return cls(dice.series(), dice.focus.tick, dice.node(), dice.choice((None, kind.draw(dice))))

    def play(self, run):
        cluster = run.cluster
        series = needed(run.model.series.get(self.series))
        time = min(needed(series.points), key=lambda time: abs(time - time_of(self.tick)))
        others = list(self._replicas_of(run, self.series))
        wrong = others.pop(self.node % len(others))
        # A leader that has missed the end of a snapshot sends another, which would spread a value that nobody knows of.
        cluster.wait_until(lambda: all(map(_knows_its_followers_level, cluster.replicas())), "a snapshot is still due")
        plant_wrong_value(cluster, wrong, series.device, series.measurement, time, _other_than(series.points[time]))
        cluster.with_wrong_values.add(wrong)
        cluster.execute("FLUSH")
        cluster.wait_until(lambda: wrong.node.report().differences, "nobody finds the difference")
        if len(others) > 1 and self.meanwhile is not None:
            cluster.wait_until(lambda: _is_outvoted(wrong), "the replica is not outvoted")
            self.meanwhile.play(run)
            # Nodes pause before they call a peer again that was off.
            cluster.run_ms(3_000)
        assert {} == silent_nodes(Calls(cluster))
        shown = shown_differences(Calls(cluster))
        compare("the shown differences", {(self.series, time): True}, dict.fromkeys(shown, True))
        take_side(Calls(cluster), others[0].node.context.me.identifier)
        cluster.heal()
        cluster.may_replicas_differ = False
        run.meetings.note("WrongValue", database_of(self.series), [hour_of(time)])
        Points(self.series).play(run)


def _point_of_each_hour(model):
    """Pairs of a series and a time. A continuous query would notice a write, so its database is left out."""
    points = {
        (database_of(series.path), hour_of(time)): (series, time)
        for series in model.series.values()
        for time, value in series.points.items()
        if is_finite(value) and database_of(series.path) not in model.counts
    }
    return list(points.values())


def _overwrite(run, points, literal_of):
    for series, time in points:
        literal = literal_of(series.points[time])
        run.cluster.execute(f"INSERT INTO {series.device}(time, {series.measurement}) VALUES ({time}, {literal})")


def _knows_its_followers_level(member):
    raft = member.raft
    return not raft.is_leader or all(peer.match_index == raft.last_id.index for peer in raft.progress.values())


def _is_outvoted(node):
    return any(difference.is_outvoted for difference in node.node.report().differences)


def _other_than(value):
    """A literal of the same type. No story writes these numbers and strings."""
    if isinstance(value, bool):
        return str(not value).lower()
    return "'wrong'" if isinstance(value, str) else "4711"
