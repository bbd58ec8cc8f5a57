"""Keeps an unfinished rename from undoing a deletion (docs/internals/renames.md, "Deletions meanwhile").

The command copies what the new path lacks, and then deletes the old one. So a point that is deleted under only one of
its two paths would be under the new one in the end.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from itertools import takewhile

import structlog

from iotdb_cluster.cluster.metagroup.renames import (
    ENDED_MAX,
    Hold,
    Rename,
    Renames,
    RenamesHeld,
    RenamesReleased,
)
from iotdb_cluster.errors import MetadataRefused, NoLeader, OutcomeUnknown, RequestError
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.rename_records import end_if_emptied, enter_change, existing_series, fresh_renames
from iotdb_cluster.server.requests.watches import DatabaseWatch
from iotdb_cluster.sql.rules import CURRENT, V2020, Rules
from iotdb_cluster.types.path_pairs import Counterpart
from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, overlap
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, Plan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

log = structlog.get_logger()

Refusal = Callable[[Rename, Sequence[str]], RequestError]
"""Returns the error for a deletion that names only one side of a rename. It gets the patterns to add."""

_Touched = list[tuple[Rename, list[Counterpart]]]
"""Renames, each with the counterparts of the existing series that a deletion names."""


class GuardedDeletion:
    """One deletion of points or series, which has these patterns in the dialect of `rules`."""

    def __init__(self, node: NodeParts, patterns: Sequence[str], rules: Rules, refusal: Refusal) -> None:
        self._node = node
        self._patterns = patterns
        self._rules = rules
        self._refusal = refusal
        self._named: set[str] = set()
        """The series that the patterns have matched at the last look. They are listed only near a rename."""

    @asynccontextmanager
    async def of_points(self) -> AsyncIterator[list[Counterpart]]:
        """Return a context manager within which the points may be deleted. It yields the counterparts of their series.

        Raises the refusal if the patterns name a series without its counterpart. Raises `OutcomeUnknown` at the end if
        a rename may have copied a deleted point after all.
        """
        before = await fresh_renames(self._node)
        touched = await self._checked(before.unfinished)
        held = {rename.id for rename, _ in touched}
        async with self._holding(held) as token:
            if held:
                # The command may have created more series before it was held.
                touched = await self._checked(self._node.cluster.ready_state().renames.unfinished)
            yield [counterpart for _, counterparts in touched for counterpart in counterparts]
            try:
                await self._check_not_overtaken(before, held, token)
            except NoLeader as failure:
                raise OutcomeUnknown(f"carried out, but not confirmed: {failure.message}") from failure

    @asynccontextmanager
    async def of_series(self) -> AsyncIterator[None]:
        """Return a context manager within which the series may be deleted.

        A rename ends if one of its sides has no raw series afterwards. Raises the refusal if the patterns name only
        some new series without their old ones, because the rename would create them again.
        """
        touched = await self._touched((await fresh_renames(self._node)).unfinished)
        for rename, counterparts in touched:
            copies = await existing_series(self._node, [pair.new for pair in rename.raw_pairs])
            if not (copies and copies <= self._named):
                originals = [one for one in counterparts if not one.is_new]
                if missing := await self._missing_sides(originals):
                    raise self._refusal(rename, await self._rest_of_new_side(rename, copies) or missing)
        async with self._holding({rename.id for rename, _ in touched}):
            yield
            for rename, counterparts in touched:
                await end_if_emptied(self._node, rename, [one.of for one in counterparts])

    # -- the two sides -------------------------------------------------------------------------------------------------

    def _may_name(self, rename: Rename, *, by_alias: bool) -> bool:
        """Tell whether the patterns may match a series of a rename. With `by_alias`, their last level may be any."""
        patterns = [*self._patterns, *(pattern + BELOW for pattern in self._patterns if self._rules.matches_below)]
        if by_alias:
            devices = [split_series(pattern)[0] for pattern in self._patterns]
            patterns += [series_path(device, WILDCARD) for device in devices if device]
        return overlap(patterns, rename.paths)

    async def _touched(self, renames: Iterable[Rename]) -> _Touched:
        near = [rename for rename in renames if self._may_name(rename, by_alias=True)]
        if near:
            self._named = await existing_series(self._node, self._patterns, self._rules)
        named = sorted(self._named)
        found = [(rename, [one for path in named for one in rename.counterparts.of(path)]) for rename in near]
        return [(rename, counterparts) for rename, counterparts in found if counterparts]

    async def _checked(self, renames: Iterable[Rename]) -> _Touched:
        touched = await self._touched(renames)
        for rename, counterparts in touched:
            if missing := await self._missing_sides(counterparts):
                raise self._refusal(rename, missing)
        return touched

    async def _rest_of_new_side(self, rename: Rename, copies: set[str]) -> list[str]:
        """Return the patterns of the unnamed `copies` if the whole new path is named, and otherwise none.

        The user then gives the rename up, so the remedy must not name the old series.
        """
        own = await existing_series(self._node, [rename.new, rename.new + BELOW])
        if not (own and own <= self._named):
            return []
        left = [one for path in sorted(copies - self._named) for one in rename.counterparts.of(path)]
        return list(dict.fromkeys(one.pair.new for one in left if not one.is_new and not one.pair.query))

    async def _missing_sides(self, counterparts: Sequence[Counterpart]) -> list[str]:
        """Return patterns for those of these counterparts that exist, and are not named."""
        unnamed = [one for one in counterparts if one.path not in self._named]
        sides = sorted({one.pair.new if one.is_new else one.pair.old for one in unnamed})
        existing = await existing_series(self._node, sides)
        # A pipe names very many single series, which need no matcher.
        wide = [pattern for pattern in self._patterns if WILDCARD in pattern or self._rules.matches_below]
        matchers = [(pattern, self._rules.matcher(pattern)) for pattern in wide]
        existing -= set(self._patterns)
        missing: dict[str, None] = {}
        for one in unnamed:
            # A series that the patterns match was created after they were listed.
            if one.path in existing and not any(matches(one.path) for _, matches in matchers):
                pattern = next((pattern for pattern, matches in matchers if matches(one.of)), one.of)
                missing[one.pattern_for(_levels_of(pattern, one.of))] = None
        return list(missing)

    # -- the command ---------------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def _holding(self, ids: set[int]) -> AsyncIterator[str]:
        """Return a context manager within which these renames neither copy nor delete. It yields the hold's token."""
        if not ids:
            yield ""
            return
        node = self._node
        hold = Hold(f"{node.context.draw(0, (1 << 63) - 1):x}", node.context.clock.wall_ns() // 1_000_000)
        try:
            await enter_change(node, RenamesHeld(tuple(sorted(ids)), hold))
            for rename in (await fresh_renames(node)).unfinished:
                if rename.id in ids:
                    await self._end_watches(rename)
            yield hold.token
        except RequestError:
            await self._release(hold)
            raise
        await self._release(hold)

    async def _end_watches(self, rename: Rename) -> None:
        """End the watches on both sides, so that a change whose revision was checked before the hold is refused."""
        by_database: dict[str, set[str]] = {}
        for path in rename.paths:
            above = ".".join(takewhile(lambda node: node != WILDCARD, nodes_of(path)))
            if database := self._node.cluster.ready_state().database_of(above):
                by_database.setdefault(database, set()).add(above)
        for database, paths in sorted(by_database.items()):
            watch = DatabaseWatch(self._node, database)
            await watch.begin(sorted(paths), LEAST_TIME, GREATEST_TIME, is_exclusive=True)
            await watch.end()

    async def _release(self, hold: Hold) -> None:
        try:
            await enter_change(self._node, RenamesReleased(hold.token))
        except RequestError as error:
            # The command ends the hold when it is old enough.
            log.info("rename_not_released", error=error.message)

    async def _check_not_overtaken(self, before: Renames, held: set[int], token: str) -> None:
        """Raise `OutcomeUnknown` if a rename that was not held all the time may have copied some of the points."""
        now = await fresh_renames(self._node)
        free = [rename for rename in now.unfinished if not rename.is_held_by(token)]
        overtaking = [rename for rename, _ in await self._touched(free)]
        if free:
            # A rename may have deleted its old series before they were listed, and then they reveal nothing.
            now = await fresh_renames(self._node)
        ended = [rename for rename in now.ended if rename.revision > before.last_revision]
        overtaking += [
            rename
            for rename in (*ended, *(now.unfinished if now.deletions != before.deletions else ()))
            if not rename.is_held_by(token) and (rename.id in held or self._may_name(rename, by_alias=False))
        ]
        if len(ended) == ENDED_MAX:
            overtaking.append(ended[0])  # More may have ended, which are forgotten.
        if overtaking:
            old, new = map(CURRENT.pattern_text, (overtaking[0].old, overtaking[0].new))
            raise OutcomeUnknown(
                f"{old} was being renamed to {new} meanwhile, so a copy of the deleted points may be left. Repeat "
                "the statement, with the new path, too"
            )


def guard_of_plan(node: NodeParts, plan: Plan | None) -> AbstractAsyncContextManager[object]:
    """Return the context manager within which a plan of the 2020 interface may run. It guards only deletions."""
    if not isinstance(plan, DeletePlan | DeleteTimeseriesPlan):
        return nullcontext()

    def refusal(rename: Rename, _: Sequence[str]) -> RequestError:
        old, new = map(V2020.pattern_text, (rename.old, rename.new))
        return MetadataRefused(
            f"nothing was deleted, because {old} is being renamed to {new}, which would undo this plan. Finish the "
            "rename first, or send a statement that names both paths"
        )

    guard = GuardedDeletion(node, [plan.path], V2020, refusal)
    return guard.of_points() if isinstance(plan, DeletePlan) else guard.of_series()


def _levels_of(pattern: str, series: str) -> Sequence[str]:
    """Return a pattern with one level for each of a series. It matches that series, and no more than `pattern`."""
    levels, nodes = list(nodes_of(pattern)), nodes_of(series)
    if levels.count(ANY_NODES) > 1:
        return nodes
    # Without `**`, the additional levels are those below a pattern of the 2020 dialect.
    position = levels.index(ANY_NODES) if ANY_NODES in levels else len(levels)
    before, after = levels[:position], levels[position + 1 :]
    levels = [*before, *[WILDCARD] * (len(nodes) - len(before) - len(after)), *after]
    return levels if CURRENT.matcher(".".join(levels))(series) else nodes
