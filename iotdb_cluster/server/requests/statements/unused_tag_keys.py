"""Frees the tag keys of the measurements whose last series a DELETE TIMESERIES has removed."""

import re
from collections.abc import Iterable, Sequence

from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import WILDCARD, name_of, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, Pattern, overlap

_MEASUREMENT_LEVELS = 3
"""The path of a measurement of line protocol has so many nodes: `root.plant.press`."""

_END_OF_MEASUREMENT = re.compile(r"[,\\]")


async def free_unused_tag_keys(update: UpdateContext, patterns: Sequence[str]) -> None:
    """Call it after the series of these patterns were deleted.

    The keys of `press` also decide the paths of its other key sets, such as `press,zone`. So they stay while any of
    these has a series. They also stay for a pipe, whose centre keeps the deleted series and their keys.
    """
    state = update.node.cluster.ready_state()
    if not supports(state.format, Feature.TAG_KEY_CHANGES):
        return
    deleted = [Pattern.parse(Pattern.of_statement(pattern).wide) for pattern in patterns]
    piped = [pipe.options.database + BELOW for pipe in state.pipes.outgoing]
    by_database: dict[str, list[PathKeys]] = {}
    for above in sorted({".".join(nodes_of(database)[:2]) for database in state.databases}):
        if any(pattern.may_match_below(nodes_of(above)) for pattern in deleted) and not overlap(piped, [above + BELOW]):
            by_database[above] = [entry for entry in state.tag_keys.below(above) if _is_affected(entry[0], deleted)]
    for database, entries in by_database.items():
        if entries:
            await _free(update, database, entries)


async def _free(update: UpdateContext, database: str, entries: Sequence[PathKeys]) -> None:
    used = await _used_stems(update, database)
    unused = [entry for entry in entries if _stem_of(entry[0]) not in used]
    if not unused:
        return
    await update.writes.databases.free_tag_keys(unused, update.node.context.write_deadline())
    # A writer that still knew the keys may have created a series meanwhile.
    used = await _used_stems(update, database)
    needed = [entry for entry in unused if _stem_of(entry[0]) in used]
    await update.writes.databases.enter_tag_keys(needed, update.node.context.write_deadline())


def _is_affected(path: str, deleted: Sequence[Pattern]) -> bool:
    """True for the path of a measurement if a pattern may have matched series of any of its key sets."""
    if len(nodes_of(path)) != _MEASUREMENT_LEVELS:
        return False
    for pattern in deleted:
        named = ".".join(pattern.nodes[:_MEASUREMENT_LEVELS])
        if pattern.may_match_below(nodes_of(path)) or _stem_of(named) == _stem_of(path):
            return True
    return False


async def _used_stems(update: UpdateContext, database: str) -> set[str]:
    """A reader catches up only once, so each look needs a new one."""

    def stems(rows: Iterable[Listed]) -> set[str]:
        return {_stem_of(row.path) for row in rows}

    context = update.node.context
    reader = CatalogReader(update.node, QueryContext(0, context.clock, context.settings, CONSISTENCY_STRONG))
    return await reader.listings.listed(Listing(series_path(database, WILDCARD), False, Kind.INTERNAL), stems)


def _stem_of(path: str) -> str:
    """The part of the last node that all key sets of a measurement have in common."""
    return _END_OF_MEASUREMENT.split(name_of(split_series(path)[1]), maxsplit=1)[0]
