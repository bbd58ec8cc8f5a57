"""The steps that must change no answer."""

from dataclasses import dataclass
from math import inf
from unittest.mock import patch

from iotdb_cluster.cluster.datagroup.flushing.room import CHECK_INTERVAL_MS, REPORT_VALID_MS
from iotdb_cluster.server.query.scan.summaries.upkeep import write_next_summary
from iotdb_cluster.storage.timeseries.jobs import partition_work
from iotdb_cluster.storage.timeseries.jobs.folds import FoldPolicy
from iotdb_cluster.storage.timeseries.parquet.partitions import PartitionState
from iotdb_cluster.types.helpers.sizes import MIB
from tests.sim.cluster.growth import SPARES
from tests.sim.stories.cluster import LIMIT_MS
from tests.sim.stories.questions import Points, Tags
from tests.sim.stories.step import Step, needed


@dataclass(frozen=True)
class _NodeStep(Step):
    node: int = 0

    @classmethod
    def draw(cls, dice):
        return cls(dice.node())


# ---- jobs ----


@dataclass(frozen=True)
class Flush(Step):
    """One node flushes, or all of them. The merges and rewrites that this causes follow by themselves."""

    node: int | None = None
    waits: bool = True

    @classmethod
    def draw(cls, dice):
        return cls(dice.choice((None, dice.node())), dice.chance(0.7))

    def play(self, run):
        cluster = run.cluster
        for node in cluster.serving if self.node is None else [cluster.node(self.node)]:
            run.remember_files(node)
            for member in node.node.groups:
                member.flush_soon()
        if self.waits:
            cluster.finish_jobs()


class Rest(Step):
    """Time passes, so folds, summaries and the comparisons of replicas get their turn."""

    def play(self, run):
        run.cluster.finish_folds()


class Sweep(Step):
    """The weekly sweep is due."""

    def play(self, run):
        for member in run.cluster.replicas():
            member.flushing._compactions._sweep_at_ms = 0
        run.cluster.finish_folds()


class MergeAll(Step):
    """A sweep merges each partition, whether or not that is worth the work."""

    def play(self, run):
        run.cluster.make_room()
        Flush().play(run)
        for member in run.cluster.replicas():
            for database in member.store._state.databases.values():
                tidy = database.files.partitions_in({PartitionState.TIDY}, before=inf)
                database.files = database.files.with_states(dict.fromkeys(tidy, PartitionState.AWAITS_SWEEP))
        with (
            patch.object(FoldPolicy, "wants_merge", lambda policy, flushes, *_, **__: len(flushes) > 1),
            patch.object(partition_work, "_are_in_order", lambda *_: False),
        ):
            Sweep().play(run)


class Summarize(Step):
    def play(self, run):
        for member in run.cluster.replicas(run.cluster.serving):
            while write_next_summary(member.store):
                pass


class LowDisk(_NodeStep):
    """Another program leaves less than the reserve for a while, and little more afterwards.

    The node frees the room of deleted points early, until a step needs room for copies or merges.
    """

    def play(self, run):
        node = run.cluster.node(self.node)
        Flush(self.node).play(run)
        reserve_bytes = node.settings.disk_reserve_mb * MIB
        node.disk.capacity_bytes = node.disk.used_bytes + reserve_bytes * 9 // 10
        run.cluster.finish_folds()
        node.disk.capacity_bytes += reserve_bytes
        # Writes are refused until the last report of the full disk is outdated.
        run.cluster.run_ms(REPORT_VALID_MS + 2 * CHECK_INTERVAL_MS)


# ---- stops and starts ----


class Restart(_NodeStep):
    def play(self, run):
        run.cluster.stop(run.cluster.node(self.node))
        run.cluster.heal()
        run.meetings.note("Restart")


@dataclass(frozen=True)
class PowerCut(Step):
    """A node begins a flush, and loses its power after so many operations of its disk. The others may lose it, too."""

    node: int = 0
    operations: int = 1
    hits_all: bool = False

    @classmethod
    def draw(cls, dice):
        return cls(dice.node(), dice.randint(1, dice.choice((10, 60))), dice.chance(0.3))

    def play(self, run):
        cluster = run.cluster
        victim = cluster.node(self.node)
        victim.crash_at_step(self.operations)
        Flush(self.node).play(run)
        victim.disk.forget_troubles()
        for node in cluster.staying if self.hits_all else [victim]:
            cluster.kill(node, power_loss=True)
        cluster.heal()
        run.meetings.note("PowerCut")


class ColdStart(Step):
    """All nodes start again, without their summaries and saved checksums."""

    def play(self, run):
        cluster = run.cluster
        for node in cluster.staying:
            cluster.kill(node)
            for path in node.disk.files():
                if "/summaries/" in path or path.endswith("/checksums"):
                    node.disk.remove(path)
        cluster.heal()
        run.meetings.note("Restart")


class TurnOff(_NodeStep):
    """A node stays off until a later step needs it. It then returns by the log or by a copy."""

    @classmethod
    def suits(cls, setup):
        return setup.replicas >= 3

    def play(self, run):
        needed(run.cluster.replica_count >= 3)
        run.cluster.heal()
        run.cluster.stop(run.cluster.node(self.node))


class Heal(Step):
    def play(self, run):
        run.cluster.heal()


# ---- damage ----


@dataclass(frozen=True)
class DamageFile(Step):
    """A data file gets a bad bit. The node finds it, while it runs or after a start, and copies from another one."""

    node: int = 0
    restarts: bool = False

    @classmethod
    def draw(cls, dice):
        return cls(dice.node(), dice.chance(0.5))

    @classmethod
    def suits(cls, setup):
        return setup.replicas >= 2

    def play(self, run):
        cluster = run.cluster
        needed(cluster.replica_count >= 2)
        cluster.heal()
        node = cluster.node(self.node)
        node.damage_file()
        needed(node.damaged_files)
        if self.restarts:
            cluster.kill(node)
            node.start()
        cluster.wait_until(lambda: not node.damaged_files, "the file is not repaired")
        cluster.heal()
        run.meetings.note("repair")


class DamageSummary(_NodeStep):
    def play(self, run):
        node = run.cluster.node(self.node)
        paths = needed([path for path in node.disk.files() if "/summaries/" in path])
        node.disk.flip_somewhere(node.draws.choice(paths))


# ---- moves ----


@dataclass(frozen=True, kw_only=True)
class _Move(Step):
    head_start_ms: int | None = None
    """The story goes on so long after the first move has begun. With None, it waits for the end of all moves."""

    @classmethod
    def draw(cls, dice):
        return cls(*cls._draw_more(dice), head_start_ms=dice.choice((None, 0, dice.randrange(300))))

    @staticmethod
    def _draw_more(dice):
        return ()

    def _let_it_move(self, cluster):
        if self.head_start_ms is None:
            cluster.heal()
        else:
            cluster.run_to_the_moment(lambda: bool(cluster.newest_state().moves.records), 10_000)
            cluster.run_ms(self.head_start_ms)


class AddNode(_Move):
    def play(self, run):
        cluster = run.cluster
        needed(len(cluster.nodes) < cluster.setup.nodes + SPARES and len(cluster.staying) <= cluster.setup.replicas)
        cluster.heal()
        cluster.add()
        self._let_it_move(cluster)


@dataclass(frozen=True)
class RemoveNode(_Move):
    node: int = 0

    @staticmethod
    def _draw_more(dice):
        return (dice.node(),)

    def play(self, run):
        cluster = run.cluster
        needed(len(cluster.staying) > cluster.setup.replicas)
        cluster.heal()
        cluster.remove(cluster.node(self.node))
        self._let_it_move(cluster)


@dataclass(frozen=True)
class Spread(_Move):
    """The devices of a database go to so many data groups. Their files are split for that."""

    database: str
    groups: int

    @staticmethod
    def _draw_more(dice):
        return dice.database(), dice.randint(1, 3)

    def play(self, run):
        needed(self.database in run.model.databases)
        if len(run.cluster.staying) == 1:
            AddNode().play(run)
        run.cluster.heal()
        run.cluster.execute(f"ALTER DATABASE {self.database} WITH DATA_REGION_GROUP_NUM={self.groups}")
        self._let_it_move(run.cluster)


# ---- checks ----


class Restore(Step):
    """Makes and verifies a backup. Each database is restored under another name, compared, and dropped again."""

    def play(self, run):
        databases = sorted(needed(run.model.databases))
        name = run.backups.back_up()
        run.backups.verify()
        run.meetings.note("Restore")
        for database in databases:
            target = f"{database}_restored"
            run.backups.restore(name, database, target)
            run.model.copy_database(database, target)
            if run.model.below(target):
                Points(target).play(run)
            Tags(target).play(run)
            run.cluster.execute(f"DROP DATABASE {target}")
            run.model.drop(target)


class Status(Step):
    """`status` ends up without a fault."""

    def play(self, run):
        run.cluster.heal()
        run.cluster.run_until(lambda: " ".join(run.cluster.faults()) or None, LIMIT_MS, "status shows a fault")
