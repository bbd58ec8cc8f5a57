"""Keeps the cluster's record of a running rename (`cluster/metagroup/renames.py`), and waits for DELETEs."""

from collections.abc import Callable
from functools import cache
from itertools import batched

from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.plan import RenamePlan
from iotdb_cluster.apps.rename.query_waits import POLL_S, WAIT_S
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.path_pairs import PathPair, pairs_covering
from iotdb_cluster.types.paths import ROOT, WILDCARD, nodes_of

_PAIRS_AT_ONCE = 1_000


class RenameRecord:
    """The record of the rename from `old` to `new`. Raises `Unsupported` if the cluster cannot store one yet."""

    def __init__(self, calls: RenameCalls, old: str, new: str, progress: Progress) -> None:
        self._calls = calls
        self._arguments = old, new
        self._progress = progress
        state = calls.state()
        state.require(Feature.RECORDED_RENAMES)
        self._earlier = state.renames.named(old, new)
        self._id = self._earlier.id if self._earlier else 0

    @property
    def exists(self) -> bool:
        """True if this run or an earlier one has begun to change the cluster."""
        return bool(self._id)

    def enter(self, plan: RenamePlan) -> None:
        """Record the series of a plan, and return when they may be read and copied.

        By then, no DELETE of them is running, and the continuous queries and pipes have followed all earlier ones. Any
        later DELETE makes the next change of these `calls` raise `DeletedMeanwhile`.
        """
        pairs: list[PathPair] = []
        stays_named = _partial_matches_of(self._arguments[0])
        for stage in plan.stages:
            series = ((pair.old_path, pair.new_path) for pair in stage.pairs)
            pairs += pairs_covering(series, stage.query, plan.database_of, stays_named)
        if not pairs:
            return
        if not self._id:
            # If this wait fails, there is no unfinished rename to care about.
            self.wait_for_followers(tuple(pairs[:_PAIRS_AT_ONCE]))
        for some in batched(pairs, _PAIRS_AT_ONCE, strict=False):
            self._begin(some)
        self.wait_for_deletes()
        self.wait_for_followers()

    def wait_for_deletes(self) -> None:
        """Wait until no DELETE holds the rename. Raises `CommandRefused` if a deletion has ended it."""
        while not (revision := self._begin(())):
            self._progress.begin("waiting for a DELETE", 0)
            self._calls.pause(POLL_S)
        self._calls.revision = revision

    def finish(self) -> None:
        if self._id:
            self._calls.step(RenameRequest(RenameAction.FINISH, rename_id=self._id))

    def finish_if_empty(self) -> None:
        """End an earlier rename of which no series is left. The node that deleted the last ones may have died."""
        if self._earlier and not self._calls.matching(self._earlier.paths):
            self.finish()

    def _begin(self, pairs: tuple[PathPair, ...]) -> int:
        request = RenameRequest(RenameAction.BEGIN, paths=self._arguments, pairs=pairs, rename_id=self._id)
        response = self._calls.step(request)
        if not response.rename_id:
            old, new = map(CURRENT.pattern_text, self._arguments)
            raise CommandRefused(
                f"the rename has ended, because the series of {old} or of {new} were deleted meanwhile. The other path "
                "keeps what it has"
            )
        self._id = response.rename_id
        return response.revision

    def wait_for_followers(self, pairs: tuple[PathPair, ...] = ()) -> None:
        """Wait until queries and pipes have followed all DELETEs of the recorded series, and of these `pairs`."""
        request = RenameRequest(RenameAction.LIST_OWED_DELETES, pairs=pairs, rename_id=self._id)
        for _ in range(round(WAIT_S / POLL_S)):
            owed = self._calls.step(request)
            if owed.idle_pipes:
                raise self._refusal(f"the pipe {owed.idle_pipes[0]}", "Start its sender")
            if not (owed.names or owed.pipes):
                return
            follower = f"the continuous query {owed.names[0]}" if owed.names else f"the pipe {owed.pipes[0]}"
            self._progress.begin(f"waiting for {follower}", 0)
            self._calls.pause(POLL_S)
        raise self._refusal(follower, f"Look at SHOW {'CQS' if owed.names else 'PIPES'}")

    def _refusal(self, follower: str, remedy: str) -> CommandRefused:
        outcome = "the rename is unfinished" if self._id else "nothing was changed"
        return CommandRefused(
            f"{outcome}, because {follower} has yet to follow a DELETE of these series, which it cannot do after the "
            f"rename. {remedy}, and repeat the command when it has caught up"
        )


def _partial_matches_of(pattern: str) -> Callable[[str], bool]:
    """Return a function that tells whether a level matches one of a pattern's partial wildcards, such as `pump*`.

    A pair has only whole wildcards, and one in that place would also cover series that are not renamed.
    """
    partial_wildcards = [level for level in nodes_of(pattern) if WILDCARD in level and level.strip(WILDCARD)]
    matchers = [CURRENT.matcher(f"{ROOT}.{level}") for level in partial_wildcards]
    return cache(lambda level: any(matches(f"{ROOT}.{level}") for matches in matchers))
