"""Executes DELETE and DELETE TIMESERIES."""

from collections.abc import Mapping, Sequence

from iotdb_cluster.errors import PathNotFound
from iotdb_cluster.server.query.selection import Unmatched
from iotdb_cluster.server.requests.dependant_names import names_text
from iotdb_cluster.server.requests.statements.clock import check_now_for_delete
from iotdb_cluster.server.requests.statements.delete_targets import DeleteTargets
from iotdb_cluster.server.requests.statements.dependants import find_dependants
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.server.requests.statements.unmatched_paths import UnmatchedPaths
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.statements.wrong_units import check_bounds
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME


class DeleteStatements:
    def __init__(self, update: UpdateContext) -> None:
        self._update = update
        self._node = update.node
        self._writes = update.writes
        self._rules = update.session.rules
        self._deadline = update.deadline
        self._targets = DeleteTargets(update)

    async def check_times(self, statement: sql.DeleteData) -> bool:
        """Refuse a time range that is probably a mistake. Return False, after a warning, if it has no time at all."""
        await check_bounds(self._update, statement, self._rules)
        self._update.doubt(statement.time_doubt)
        if statement.uses_now:
            check_now_for_delete(self._node, statement)
        # Equal bounds, as in `time > 5 AND time < 5`, are an ordinary empty range.
        if statement.first - 1 > statement.last + 1:
            self._update.doubt(
                "no time fulfils the condition, because its range ends before it begins: swap the bounds"
            )
        elif statement.first > statement.last:
            self._update.warn("no time fulfils the condition, so nothing was deleted")
        return statement.first <= statement.last

    async def delete_points(self, statement: sql.DeleteData) -> None:
        if not await self.check_times(statement):
            return
        await self._check_results_stay(statement)
        by_pattern = {pattern: await self._targets.of(pattern) for pattern in statement.patterns}
        targets = [target for each in by_pattern.values() for target in each]
        if not targets and self._rules.needs_match:
            raise PathNotFound(f"{statement.patterns[0]} matches no time series")
        await self.check_unmatched(await self._unmatched(by_pattern))
        if targets:
            first, last = statement.first, statement.last
            self._update.affected += targets
            sent = self._targets.to_send(by_pattern)
            await self._writes.delete_points(sent, last, self._deadline, first=first, series=self._targets.series)

    async def delete_up_to(self, patterns: tuple[str, ...], last: int) -> None:
        """Delete the points up to the time `last`.

        The patterns have the meaning of the 2020 dialect, in which a path also matches all series below it.
        """
        statement = sql.DeleteData(patterns, last=last)
        await check_bounds(self._update, statement, self._rules)
        await self._check_results_stay(statement)
        await self._targets.note_spread_series(patterns)
        self._update.affected += patterns
        await self._writes.delete_points(patterns, last, self._deadline, series=self._targets.series)

    async def _check_results_stay(self, statement: sql.DeleteData) -> None:
        """Refuse to delete all points before some time if continuous queries would follow.

        Such a statement is mostly meant to free space, but it would also delete the downsampled history.
        """
        update = self._update
        if not update.session.kind.refuses_slips or statement.first != LEAST_TIME or statement.last == GREATEST_TIME:
            return
        state, matches_below = self._node.cluster.ready_state(), self._rules.matches_below
        dependants = await find_dependants(state, update.finder, statement.patterns, matches_below=matches_below)
        if dependants.followers:
            update.doubt(
                "a DELETE of all old points also deletes their downsampled history, the results of "
                f"{names_text(dependants.followers, update.permissions)}. To free space and keep these, use SET TTL. "
                "To delete them too, use a DELETE with a lower bound, such as time >= 0"
            )

    async def delete_series(self, patterns: Sequence[str]) -> None:
        """Delete series with their points.

        If the dialect demands a match for each pattern, one pattern without a match refuses the whole statement.
        """
        targets = {pattern: await self._targets.of(pattern) for pattern in patterns}
        distinct = list(dict.fromkeys(target for each in targets.values() for target in each))
        if self._rules.needs_match:
            for pattern in patterns:
                if not await self._targets.have_match(pattern, targets[pattern]):
                    raise PathNotFound(f"{pattern} matches no time series; nothing was deleted")
        elif not distinct:
            paths = UnmatchedPaths(self._node, self._update.session, self._update.finder)
            raise PathNotFound(
                await paths.refusal_of_change(patterns)
                or f"Timeseries [{', '.join(patterns)}] does not exist or is represented by device template"
            )
        await self.check_unmatched([pattern for pattern in targets if not targets[pattern]])
        self._update.affected += distinct
        await self._writes.delete_series(self._targets.to_send(targets), self._deadline, self._targets.series)

    async def check_unmatched(self, patterns: Sequence[str]) -> None:
        """Warn of the patterns that match no series, and refuse those that are doubtful."""
        update = self._update
        if not patterns or not update.session.kind.refuses_slips:
            update.warn_of_unmatched(patterns, "series")
            return
        paths = UnmatchedPaths(self._node, update.session, update.finder)
        for warning in await paths.check([Unmatched.of_name(pattern) for pattern in patterns]):
            update.warn(warning)

    async def _unmatched(self, targets: Mapping[str, Sequence[str]]) -> list[str]:
        """Return the patterns of a DELETE that match no series."""
        unmatched = [pattern for pattern, own in targets.items() if not own]
        if self._rules.matches_below and len(targets) > 1:
            # Such patterns go to the data groups as they are, and those only refuse a DELETE without any match.
            probe = SchemaProbe(self._node, self._update.session)
            for pattern, own in targets.items():
                if pattern in own and await probe.first(Listing(pattern, True, Kind.SERIES, limit=1)) == "":
                    unmatched.append(pattern)
        return unmatched
