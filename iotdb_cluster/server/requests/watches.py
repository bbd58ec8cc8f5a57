"""Begins and ends the watches with which a statement changes points only if they are still as it has read them.

See `storage/timeseries/watches.py` for what a data group does with a watch.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import structlog

from iotdb_cluster.errors import ChangeRunning, RequestError, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.regions import RegionPlan, to_regions
from iotdb_cluster.types.plans import Plan, WatchPlan, WatchStep
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

log = structlog.get_logger()


class DatabaseWatch:
    """One watch in all data groups of a database. A plan names it by `token`."""

    def __init__(self, node: NodeParts, database: str, token: str | None = None) -> None:
        """Prepare a new watch, or continue with the one that has `token`."""
        state = node.cluster.ready_state()
        self._node = node
        self.incarnation = state.incarnation_of(database)
        self.database = database
        self.token = token or f"{node.context.draw(0, (1 << 63) - 1):x}"

    def region_plan(self, plan: Plan, device: str | None = None) -> RegionPlan:
        """Address a plan to the watched database, or only to the data group of one of its devices."""
        return RegionPlan(self.database, self.incarnation, encode_plan(plan), device)

    async def send(self, plan: Plan, device: str | None = None) -> None:
        """Send a plan to the data groups. Raises `ChangeRunning` if one refuses it because of the watch."""
        await self.send_all([self.region_plan(plan, device)])

    async def send_all(
        self, plans: Sequence[RegionPlan], tolerated: type[RequestError] | tuple[()] = ()
    ) -> list[RequestError]:
        """Send plans to the data groups, and return their errors of the class `tolerated`. Others are raised."""
        node = self._node
        outcomes = await to_regions(node.cluster, node.group_client, plans, node.context.write_deadline(), tolerated)
        if node.cluster.ready_state().incarnation_of(self.database) != self.incarnation:
            raise ChangeRunning(f"{self.database} was dropped meanwhile")
        return [outcome for outcome in outcomes if outcome is not None]

    async def begin(self, paths: Sequence[str], first: int, last: int, *, is_exclusive: bool) -> None:
        """Begin the watch, as `watching` does. With `is_exclusive`, all earlier watches on any of its series end."""
        step = WatchStep.BEGIN_EXCLUSIVE if is_exclusive else WatchStep.BEGIN
        plan = WatchPlan(self.database, step, self.token, tuple(paths), first, last)
        # A group without the database has no watch then, so it refuses the change if it gets the database meanwhile.
        await self.send_all([self.region_plan(plan)], StorageGroupUnknown)

    @asynccontextmanager
    async def ending(self) -> AsyncIterator[None]:
        """Return a context manager that ends the watch when its block succeeds, or raises a `RequestError`."""
        try:
            yield
        except RequestError:
            await self.end()
            raise
        await self.end()

    async def end(self) -> None:
        """End the watch. A failure is only logged, because a watch that stays refuses no write."""
        try:
            ending = self.region_plan(WatchPlan(self.database, WatchStep.END, self.token))
            await self.send_all([ending], StorageGroupUnknown)
        except RequestError as error:
            log.info("watch_not_ended", database=self.database, error=error.message)


@asynccontextmanager
async def watching(
    node: NodeParts,
    database: str,
    paths: Sequence[str],
    first: int = LEAST_TIME,
    last: int = GREATEST_TIME,
) -> AsyncIterator[DatabaseWatch]:
    """Watch the series at and below `paths` for writes at times from `first` to `last`, until the block is left.

    A strongly consistent read that begins inside the block sees every write that the watch does not note.
    """
    watch = DatabaseWatch(node, database)
    await watch.begin(paths, first, last, is_exclusive=False)
    async with watch.ending():
        yield watch
