"""The step that orders history by series. Like those of `background.py`, it must change no answer."""

from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf

from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.server.node.ordering_keeper import OrderingKeeper, _Stopped
from iotdb_cluster.types.precision import LEAST_TIME
from tests.sim.stories.step import Step


@dataclass(frozen=True)
class Order(Step):
    """All nodes order their spans at once. If a job takes `job_ms`, the story goes on meanwhile."""

    job_ms: int | None = None
    sweeps: bool = False

    @classmethod
    def draw(cls, dice):
        return cls(dice.choice((None, None, 30, 1_000)), dice.chance(0.5))

    def play(self, run):
        cluster = run.cluster
        if cluster.setup.is_upgraded:
            cluster.execute("ORDER HISTORY")
        cluster.finish_jobs()
        keepers = []
        for node in cluster.serving:
            for member in node.node.groups:
                if cluster.setup.is_upgraded:
                    _compute_checksums(member.store)
                if self.sweeps:
                    member.store.jobs.begin_sweep()
            keepers.append(_EagerKeeper(node.node, self.job_ms or 0))
            node.run(keepers[-1].run(), node._work_ended)
        if self.job_ms is None:
            cluster.wait_until(lambda: all(keeper.has_ended for keeper in keepers), "ordering does not end")


class _EagerKeeper(OrderingKeeper):
    """Makes one round, in which all files count as settled. Other steps can come before and after the writing."""

    def __init__(self, node, job_ms):
        super().__init__(node.context, node.cluster, node.groups, node.offered_files, node._end)
        self._job_ms = job_ms
        self.has_ended = False

    async def run(self):
        with suppress(_Stopped):
            await self.order_due_spans()
        self.has_ended = True

    def _limits(self, *arguments, **options):
        return replace(super()._limits(*arguments, **options), settled_version=inf, ended_before=inf)

    async def _write(self, job, member, plan):
        await self._pause(self._job_ms)
        await super()._write(job, member, plan)

    async def _in_turn(self, work):
        if getattr(work, "__name__", "") == "finish":
            await self._pause(self._job_ms)
        return await super()._in_turn(work)


def _compute_checksums(store):
    for database in store.schema.databases():
        with store.history.pinned(database) as present:
            for period in present.periods_from(LEAST_TIME):
                with suppress(FileDamaged):
                    store.history.checksums_of(database, present.widened).computed(period)
