"""Executes DROP UNUSED TAG KEYS.

Tag keys say which tag of the line protocol each level of a device path stands for. Stored results of continuous
queries, grants and backups rely on that meaning, even when the series are gone. The cluster cannot know all such uses.
So keys are never dropped with their last series, but only when a user asks for it.
"""

from collections.abc import Iterable, Sequence

from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeys
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.path_parts import plain_measurement
from iotdb_cluster.types.paths import ROOT, WILDCARD, is_prefix, name_of, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, Pattern

_DROPPED = (
    "were dropped, so lines with other tags can now take these paths. Continuous queries would add such lines to the "
    "results of the old ones, grants on these paths would cover other lines, and restore --merge would refuse older "
    "backups. Move such results and check such grants before anybody writes these measurements again"
)


async def drop_unused_tag_keys(update: UpdateContext, patterns: Sequence[str]) -> None:
    """Drop the tag keys of the line protocol measurements that match these patterns and have no series any more.

    Lines of a measurement `press` with other tag keys are stored under paths such as `press,zone`, and the keys of
    `press` decide which lines go there. So the keys stay while any of these paths has a series. They also stay if a
    pipe reads the database, because the receiving cluster keeps the deleted series and their keys.
    """
    await update.node.cluster.catch_up(update.deadline)
    state = update.node.cluster.ready_state()
    sources = [pipe.options.database for pipe in state.pipes.outgoing]
    piped: set[str] = set()
    by_parent: dict[str, list[PathKeys]] = {}
    for path, keys in _matching_entries(update, state.tag_keys, patterns):
        if any(is_prefix(source, path) or is_prefix(path, source) for source in sources):
            piped.add(path)
        else:
            by_parent.setdefault(split_series(path)[0], []).append((path, keys))
    for parent, entries in by_parent.items():
        update.affected += await _free(update, parent, entries)
    dropped = set(update.affected)
    used = {path for entries in by_parent.values() for path, _ in entries} - dropped
    _warn(update, dropped, _DROPPED)
    _warn(update, used, "stay, because series still use them")
    _warn(update, piped, "stay, because a pipe reads their database")


def _matching_entries(update: UpdateContext, tag_keys: TagKeys, patterns: Sequence[str]) -> list[PathKeys]:
    """Return the paths with tag keys that the patterns match, and warn of patterns that match none.

    `press.**` also matches `press` itself, so the pattern that has deleted the series finds their keys.
    """
    entries: set[PathKeys] = set()
    for text in patterns:
        pattern = Pattern.of_statement(text.removesuffix(BELOW), matches_below=True)
        matches = [(path, keys) for path, keys in tag_keys.below(ROOT) if pattern.matches(path)]
        if not matches:
            update.warn_of_unmatched([text], "line protocol measurement with tag keys")
        entries.update(matches)
    return sorted(entries)


def _warn(update: UpdateContext, paths: set[str], outcome: str) -> None:
    if paths:
        update.warn(f"the tag keys of {counted(len(paths), 'line protocol measurement')} {outcome}")


async def _free(update: UpdateContext, parent: str, entries: Sequence[PathKeys]) -> list[str]:
    """Drop those of the tag key entries directly below `parent` that no series uses, and return their paths."""
    used = await _used_stems(update, parent)
    unused = [entry for entry in entries if _stem_of(entry[0]) not in used]
    if not unused:
        return []
    await update.writes.databases.free_tag_keys(unused, update.node.context.write_deadline())
    # A writer that still knew the keys may have created a series meanwhile.
    used = await _used_stems(update, parent)
    needed = [entry for entry in unused if _stem_of(entry[0]) in used]
    await update.writes.databases.enter_tag_keys(needed, update.node.context.write_deadline())
    return [path for path, _ in unused if _stem_of(path) not in used]


async def _used_stems(update: UpdateContext, parent: str) -> set[str]:
    """Return the names of the line protocol measurements that have series below `parent`.

    A node such as `press,zone` counts as `press`. Each call uses a new `CatalogReader`, because a reader catches up
    with the data groups only once, and would miss newer series.
    """

    def stems(rows: Iterable[Listed]) -> set[str]:
        return {_stem_of(row.path) for row in rows}

    reader = CatalogReader(update.node, update.node.strong_reads())
    return await reader.listings.listed(Listing(series_path(parent, WILDCARD), False, Kind.INTERNAL), stems)


def _stem_of(path: str) -> str:
    """Return the measurement name in a path's last node without its key suffix, such as `press` for `press,zone`."""
    return plain_measurement(name_of(split_series(path)[1]))
