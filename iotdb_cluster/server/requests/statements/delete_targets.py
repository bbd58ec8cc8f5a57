"""Translates the path patterns of a DELETE or DELETE TIMESERIES into *targets*: patterns that delete plans support.

A plan carries the pattern of its statement, and the replicas find its series. The translation finds out whether
anything matches, and what the audit log should name. A target matches all series below it, has no `**`, and knows no
aliases. A whole subtree is translated without listing its series, because deleting a subtree is the remedy when series
have filled the memory.
"""

from collections.abc import Mapping, Sequence
from contextlib import nullcontext

from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.writes import Target
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.paths import ROOT, WILDCARD, series_path
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern
from iotdb_cluster.types.plans import NamedSeries


class DeleteTargets:
    """Translates the patterns of one DELETE or DELETE TIMESERIES into targets: the patterns that its plans carry."""

    def __init__(self, update: UpdateContext) -> None:
        self._cluster = update.node.cluster
        self._admission = update.node.context.admission
        self._finder = update.finder
        self._rules = update.session.rules
        self.series: set[str] = set()
        """The translated patterns so far that stand for exactly one series, and not for the paths below it."""

    async def of(self, pattern: str) -> Sequence[str]:
        """Translate one pattern of the statement into equivalent patterns that delete plans support.

        A pattern that plans support as it is comes back unchanged, even if it matches nothing.
        """
        if self._is_own_target(pattern):
            await self.note_spread_series([pattern])
            return [pattern]
        parsed = Pattern.of_statement(pattern, matches_below=self._rules.matches_below)
        subtree = await self._subtree(parsed)
        if subtree is None:
            # A long listing would take the interpreter lock from the turn that applies another such deletion.
            with self._admission.planning() if parsed.has_newer_wildcard else nullcontext():
                return await self._listed(parsed)
        return [subtree] if await self._finds(subtree, matches_below=True) else []

    def to_send(self, targets: Mapping[str, Sequence[str]]) -> list[Target]:
        """Return the patterns to put into the delete plans. `targets` has the translation of each pattern, from `of`.

        A pattern that has matches is sent in place of its translation.
        """
        sent: list[Target] = []
        for pattern, translated in targets.items():
            if translated and not self._is_own_target(pattern):
                sent.append(NamedSeries(pattern, self._rules.matches_below, by_alias=True))
            else:
                sent += translated
        return list(dict.fromkeys(sent))

    async def have_match(self, pattern: str, targets: Sequence[str]) -> bool:
        """Tell whether a pattern of the statement matches any series. `targets` is its translation, from `of`."""
        return await self._finds(pattern, matches_below=True) if self._is_own_target(pattern) else bool(targets)

    def _is_own_target(self, pattern: str) -> bool:
        return self._rules.is_strict or (self._rules.matches_below and ANY_NODES not in pattern)

    async def note_spread_series(self, patterns: Sequence[str]) -> None:
        """Add to `self.series` the patterns that are the exact path of a series in a spread (sharded) database.

        In such a database, the path of a series means only that series, and not the devices below it.
        """
        for pattern in filter(self._cluster.is_spread, patterns):
            # `spread_series` lists all series below a path, so it is asked only if the path may be a series.
            if await self._finds(pattern, matches_below=False):
                self.series.update(await self._finder.spread_series([pattern]))

    async def _finds(self, pattern: str, *, matches_below: bool) -> bool:
        listing = Listing(pattern, matches_below, Kind.SERIES, limit=1, in_runs=True)
        return await self._finder.listings.listed(listing, lambda rows: next(rows, None) is not None)

    async def _subtree(self, pattern: Pattern) -> str | None:
        """Translate a pattern that ends in `*` or `**` into one equivalent pattern for a delete plan, or return None.

        The pattern in a plan has no `**`, and also matches all series below it.
        """
        wide = pattern.wide
        if pattern.path == wide + BELOW:
            # The shorter target is faster for later reads, but would also match a series at its own path.
            is_series = wide != ROOT and await self._finds(wide, matches_below=False)
            return series_path(wide, WILDCARD) if is_series else wide
        if pattern.path == wide and pattern.nodes[-1] == WILDCARD:
            return None if await self._finds(wide + BELOW, matches_below=False) else wide
        return None

    async def _listed(self, pattern: Pattern) -> Sequence[str]:
        found = await self._finder.matching([pattern.path], self._rules)
        series = [known.path for known in found[pattern.path]]
        # One plan with the wider pattern replaces a plan for each series, if it means the same.
        if series and pattern.wide not in series and all(map(pattern.matches, series)):
            below = (await self._finder.find([pattern.wide]))[pattern.wide]
            if {known.path for known in below} == set(series):
                return [pattern.wide]
        self.series.update(series)
        return series
