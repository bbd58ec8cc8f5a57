"""Waits for the continuous queries that read renamed series, and clears the losses that they list only for the copy."""

from collections.abc import Callable, Iterator, Mapping, Sequence

from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.plan import RenamePlan
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest
from iotdb_cluster.sql.names import current_path_text, name_text
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.ttl_rules import expired_for

WAIT_S = 300
POLL_S = 0.5


class QueryWaits:
    """The continuous queries that follow a rename. `plan` is the first plan of the run."""

    def __init__(self, calls: RenameCalls, plan: RenamePlan, progress: Progress) -> None:
        self._calls = calls
        self._plan = plan
        self._progress = progress

    def until_expired_points_are_read(self, databases: Sequence[str]) -> None:
        """Wait until these databases keep no expired points for a query. The new path may have refused their copies."""

        def awaited() -> list[str]:
            guards = filter(None, map(self._calls.state().continuous_queries.guard_of, databases))
            return [name for guard in guards for name in guard.waits_for if name in self._plan.readers]

        self._require(awaited)

    def until_runs_end(self) -> None:
        """Wait until no query still works with old series that it has read before they were deleted."""
        if self._plan.readers:
            steps = {query.step for query in self._calls.state().continuous_queries.queries}
            self._require(lambda: [query.name for query in self._busy() if query.step in steps])

    def clear_false_losses(self, kept_from: Mapping[str, int]) -> Iterator[str]:
        """Clear the losses that the copy has caused, and yield a note for each query that still has new losses.

        The oldest copied points fall into a window whose other points have expired. A query cannot compute that window
        again, so it lists a loss. But the window has the copied result, which counts these points already.

        `kept_from` has, by query, the first window for which the new path has kept a result of its own. A loss from
        there on may be real. CLEAR LOSSES clears all losses of a query, so it is not used if any may be real.
        """
        plan = self._plan
        devices = {new for stage in plan.stages for _, new in stage.device_pairs}
        expired = dict(self._calls.state().continuous_queries.expired)
        cut = max((expired_for(device, expired) for device in devices), default=LEAST_TIME)
        if cut == LEAST_TIME or not plan.readers:
            return

        def has_old_work(query: ContinuousQuery) -> bool:
            schedule = statement_of(query, plan.state.precision).schedule
            return query.first_pending <= schedule.end_of(schedule.window_at(cut + query.reach.longest_gap))

        databases = sorted(set(map(plan.database_of, devices)))
        self._wait_for(lambda: [query.name for query in self._busy(databases) if has_old_work(query)])
        new_paths = {current_path_text(pair.new_path) for pair in plan.pairs}

        def is_false(loss: Loss) -> bool:
            is_of_copy = loss.cause is LossCause.PARTLY_EXPIRED and loss.detail.split(", ")[0] in new_paths
            return is_of_copy and loss.owner in kept_from and loss.last < kept_from[loss.owner]

        queries = self._calls.state().continuous_queries
        for name in plan.readers:
            before, losses = plan.state.continuous_queries.losses_of(name), queries.losses_of(name)
            if not before and losses and all(is_false(loss) for loss in queries.losses if loss.owner == name):
                self._calls.execute(f"ALTER CQ {name_text(name)} CLEAR LOSSES")
            elif losses != before:
                yield (
                    f"SHOW CQ LOSSES lists windows of {name} whose points had partly expired. Each has kept the result "
                    "of the new path if there was one, and otherwise that of the old path"
                )

    def _busy(self, databases: Sequence[str] = ()) -> list[ContinuousQuery]:
        """Return the following queries that have windows to compute, counting all changes of these databases so far."""
        names = self._calls.step(RenameRequest(RenameAction.LIST_BUSY_QUERIES, paths=tuple(databases))).names
        queries = self._calls.state().continuous_queries.queries
        # A failed run records only its error, and may fail for a long time.
        return [query for query in queries if query.name in {*names} & {*self._plan.readers} and not query.error]

    def _require(self, awaited: Callable[[], list[str]]) -> None:
        if names := self._wait_for(awaited):
            raise CommandRefused(
                f"the continuous query {names[0]} has made no progress for {WAIT_S} s, so the old path was not "
                "deleted completely. Look at SHOW CQS, and repeat the command when the query has caught up"
            )

    def _wait_for(self, awaited: Callable[[], list[str]]) -> list[str]:
        """Wait until `awaited` names no query, or the time is over. Return its last result."""
        for _ in range(round(WAIT_S / POLL_S)):
            if not (names := awaited()):
                break
            self._progress.begin(f"waiting for the continuous query {names[0]}", 0)
            self._calls.pause(POLL_S)
        return names
