"""Executes DELETE with a condition on values.

A data group cannot test values while it applies its log. So this node finds the matching rows by a query, and sends
their times. A point that is corrected in between must not be deleted for its old value. Therefore the rows are read
under a *watch* (`requests/watches.py`), and the data group refuses the times if their device was written meanwhile.

A first query, without a watch, finds the devices with matching rows, and the times of the first and the last one. Only
these are watched, so a collector that writes newer points never disturbs the statement. If the data group refuses, each
half of the time range is tried by itself. So even an import into the range holds up only the times that it is writing.

All targets of a row lose their points by one entry, so a repeated statement finds just the rows that are left.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby, islice

from iotdb_cluster.errors import (
    NO_EFFECT_CODES,
    ChangeRunning,
    MetadataRefused,
    OutcomeUnknown,
    RequestError,
    SlotMoving,
    TypeChanged,
)
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.deleted_times import delete_times
from iotdb_cluster.server.requests.statements.deletes import DeleteStatements
from iotdb_cluster.server.requests.statements.matching_rows import DeviceMatches, MatchingRows, Targets
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.watches import watching
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.statements import DeleteByValue
from iotdb_cluster.types.path_pairs import Counterpart
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.span_lists import DeletedTimes
from iotdb_cluster.types.spans import Span

RANGES_MAX = 100_000
"""The most separate time ranges that one statement deletes, in all its devices together.

Each stays in the catalog until its file is rewritten, and in the meta group until the pipes have carried it.
"""
_WATCHED_DEVICES = 1_000
"""The most devices under one watch."""
_CONFLICTS_MAX = 100
"""How often the devices of one watch may be written meanwhile before the statement gives up."""

Matches = Mapping[str, DeviceMatches]


class ValueDelete:
    """Carries out one DELETE with a condition on values. `new_context` creates the context of a strong read."""

    def __init__(
        self, update: UpdateContext, statement: DeleteByValue, new_context: Callable[[], QueryContext]
    ) -> None:
        self._update = update
        self._node = update.node
        self._statement = statement
        self._new_context = new_context
        self._targets: Targets = {}
        self._joins_rows = False
        """True if consecutive matching rows are deleted as one range, because there are too many to list each.

        A list of single times is better otherwise: pipes and continuous queries then touch nothing between them.
        """
        self._has_begun = False

    async def carry_out(self, counterparts: Sequence[Counterpart]) -> None:
        """Delete the matching rows. After an error, some may be deleted, and the statement can be repeated.

        `counterparts` are those of the targets that are being renamed.
        """
        points = self._statement.points
        deletes = DeleteStatements(self._update)
        if not await deletes.check_times(points):
            return
        self._targets, unmatched = await self._read(MatchingRows.targets)
        await deletes.check_unmatched(unmatched)
        if not self._targets:
            return
        matches = await self._read(self._first_count)
        if not matches:
            self._update.warn("no point fulfils the condition, so nothing was deleted")
            return
        await self._check_copies_match(counterparts, matches)
        self._joins_rows = sum(each.points for each in matches.values()) > RANGES_MAX
        if self._joins_rows:
            await self._times_of(matches)  # This refuses too many ranges before anything is deleted.
        self._update.affected += [series_path(device, name) for device in matches for name in self._targets[device]]
        try:
            for database, batch in self._batches(matches):
                await self._delete(database, batch)
        except RequestError as error:
            raise _with_remedy(error) if self._has_begun else error from None

    async def _first_count(self, rows: MatchingRows) -> Matches:
        points = self._statement.points
        matches = await rows.count(self._targets, (points.first, points.last))
        for doubt in rows.doubts:
            self._update.doubt(doubt)
        return matches

    async def _check_copies_match(self, counterparts: Sequence[Counterpart], matches: Matches) -> None:
        """Refuse to delete a row of a renamed device if its row under the other path would stay.

        That happens if the condition tests a series that only one of the two devices has, or has so far.
        """
        tested = tuple(paths_in(self._statement.condition))
        twins: dict[str, set[str]] = {}
        paths = [path for one in counterparts for path in (one.of, one.path)]
        found = await CatalogReader(self._node, self._node.strong_reads()).named(paths) if paths else {}
        types = {series.path: series.data_type for own in found.values() for series in own}
        for one in counterparts:
            device, twin = split_series(one.of)[0], split_series(one.path)[0]
            # A copy of the same type matches if its original does. So if nothing else is tested, no copy can stay.
            is_alone = len(tested) == 1 and self._targets.get(device) == self._targets.get(twin) == tested
            is_safe = is_alone and types.get(one.of) == types.get(one.path)
            if device in matches and twin != device and twin in self._targets and not is_safe:
                twins.setdefault(twin, set()).add(device)
        span = _span_of(matches)
        if twins and (twin_device := await self._read(lambda rows: rows.find_spared(self._targets, twins, span))):
            raise MetadataRefused(
                f"nothing was deleted, because {current_path_text(twin_device)} is one side of an unfinished rename, "
                "and some rows fulfil the condition on only one side. Finish the rename first, or delete by time"
            )

    def _batches(self, matches: Matches) -> Iterator[tuple[str, Matches]]:
        """Divide the devices into sets that share a database and a watch. Those of a dropped database are left out."""
        for database, devices in groupby(sorted(matches), self._node.cluster.ready_state().database_of):
            while database is not None and (some := list(islice(devices, _WATCHED_DEVICES))):
                yield database, {device: matches[device] for device in some}

    async def _delete(self, database: str, matches: Matches) -> None:
        """Delete the matching rows of some devices, and try again in halves of the time range if they were written."""
        pending = [matches]
        conflicts = 0
        while pending:
            matches = pending.pop()
            first, last = _span_of(matches)
            try:
                async with watching(self._node, database, list(matches), first, last) as watch:
                    deleted = await self._times_of(matches)
                    self._has_begun = True
                    await delete_times(self._node, database, deleted, watch.token)
            except ChangeRunning as conflict:
                conflicts += 1
                if conflicts > _CONFLICTS_MAX:
                    raise ChangeRunning(
                        f"the rows of {current_path_text(database)} that fulfil the condition keep changing "
                        f"({conflict.message}): stop the program that writes old points, or leave out its times"
                    ) from conflict
                middle = (first + last) // 2
                halves = [(middle + 1, last), (first, middle)] if first < last else [(first, last)]
                for half in halves:
                    count = partial(MatchingRows.count, targets=self._targets_of(matches), span=half)
                    pending += filter(None, [await self._read(count)])

    async def _times_of(self, matches: Matches) -> list[DeletedTimes]:
        targets, span = self._targets_of(matches), _span_of(matches)
        return await self._read(
            lambda rows: rows.times(targets, span, joins_rows=self._joins_rows, max_count=RANGES_MAX)
        )

    def _targets_of(self, matches: Matches) -> Targets:
        return {device: self._targets[device] for device in matches}

    async def _read[T](self, read: Callable[[MatchingRows], Awaitable[T]]) -> T:
        """Run a read that sees everything acknowledged so far, and repeat it if its series move or change."""
        node, update = self._node, self._update

        async def attempt() -> T:
            context = self._new_context()
            context.has_begun = self._has_begun
            context.take_turns(node.context.admission, update.session.user)
            try:
                return await read(MatchingRows(node, context, update.permissions, self._statement))
            except TypeChanged as change:
                raise SlotMoving(change.message) from change

        return await node.group_client.retry_while_moving(attempt, node.context.write_deadline())


def _span_of(matches: Matches) -> Span:
    return min(each.first for each in matches.values()), max(each.last for each in matches.values())


def _with_remedy(error: RequestError) -> RequestError:
    """Return the error for a statement that failed midway. Its code must not promise that nothing has happened."""
    message = f"{error.message.rstrip('.')}. Some of the points may be deleted, and you can repeat the statement"
    if error.code in NO_EFFECT_CODES:
        return OutcomeUnknown(message)
    error.message = message
    error.args = (message,)
    return error
