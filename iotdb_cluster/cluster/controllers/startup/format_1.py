"""Checks whether a directory has data of format 1, and whether a start can convert that data safely."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from iotdb_cluster.cluster.controllers.startup.group_maker import store_directory
from iotdb_cluster.errors import MalformedInput, PathIllegal, StartRefused
from iotdb_cluster.protocol.payloads.plans import target_of
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, Manifest
from iotdb_cluster.types.entries import EntryKind
from iotdb_cluster.types.format_1 import old_nodes, old_pattern, old_split, respelled
from iotdb_cluster.types.identity import META_GROUP, GroupId, NodeId
from iotdb_cluster.types.paths import check_series, nodes_of, split_series, stored_node
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import PlanKind

_SCHEMA_PLANS = (PlanKind.SET_STORAGE_GROUP, PlanKind.CREATE_TIMESERIES, PlanKind.DELETE, PlanKind.DELETE_TIMESERIES)
_SCHEMA_BYTES = frozenset(kind.to_bytes() for kind in _SCHEMA_PLANS)


def has_format_1(manifests: Mapping[str, Manifest], logs: Mapping[GroupId, RecoveredGroup]) -> bool:
    """Return True if a data group has files or names of format 1.

    Raises `StartRefused` if a name cannot be converted safely.
    """
    found = False
    for group, log in logs.items():
        manifest = manifests.get(store_directory(NodeId(group)), Manifest())
        if group == META_GROUP or not log.present:
            continue
        paths: dict[PlanKind, set[str]] = {kind: set() for kind in _SCHEMA_PLANS}
        for kind, path in _named_paths(manifest, log):
            paths[kind].add(path)
        has_old_names = any(respelled(path) != path for each in paths.values() for path in each)
        conflict = next(_conflicts(paths), None) if has_old_names else None
        if conflict is not None:
            raise StartRefused(
                f"this directory has format 1, and {conflict}. Nothing was changed. With the release that wrote it, "
                "and with all writers stopped, export these points to a new file, delete the series or its database, "
                "and run FLUSH. Then upgrade, and import them. If two series would share a path, give one another "
                "path with --names, because its points would overwrite those of the other"
            )
        found = found or has_old_names or manifest.version != MANIFEST_VERSION
    return found


def _named_paths(manifest: Manifest, log: RecoveredGroup) -> Iterator[tuple[PlanKind, str]]:
    """Yield the database and series paths that a group may have in format 1, and the patterns that its log deletes."""
    if manifest.version != MANIFEST_VERSION:
        for group in manifest.databases:
            yield PlanKind.SET_STORAGE_GROUP, group.path
            yield from ((PlanKind.CREATE_TIMESERIES, series.schema.path) for series in group.series)
    for entry in log.entries:
        is_replayed = entry.index > manifest.covered.index
        if is_replayed and entry.kind == EntryKind.PHYSICAL_PLAN and entry.body[:1] in _SCHEMA_BYTES:
            with suppress(MalformedInput):  # it stops the node if it is ever committed
                yield target_of(entry.body)


def _conflicts(paths: Mapping[PlanKind, Iterable[str]]) -> Iterator[str]:
    """Describe each format 1 name whose conversion would lose points, or mix them with those of another series."""
    for database in sorted(paths[PlanKind.SET_STORAGE_GROUP]):
        if respelled(database) != database:
            # Its name decides which nodes have it.
            yield f"the database {database} would be called {respelled(database)}"
    stored: dict[str, str] = {}
    for old in sorted(paths[PlanKind.CREATE_TIMESERIES]):
        new, (device, measurement) = respelled(old), old_split(old)
        if stored.setdefault(new, old) != old:
            yield f"the series {stored[new]} and {old} would both be called {new}"
        if not _is_series(new) or split_series(new) != (respelled(device), stored_node(measurement)):
            yield f"the backticks of the series {old} have no place in a name"
    for new, old in stored.items():
        nodes = nodes_of(new)
        for above in filter(None, (stored.get(".".join(nodes[:level])) for level in range(len(nodes)))):
            if not old_pattern(above).matches_nodes(old_nodes(old)):
                yield f"the series {old} would lie below the series {above}"
    for path in sorted({*paths[PlanKind.DELETE], *paths[PlanKind.DELETE_TIMESERIES]}):
        before, after = old_pattern(path), Pattern(respelled(path), nodes_of(respelled(path)))
        for new, old in stored.items():
            if before.matches_nodes(old_nodes(old)) != after.matches(new):
                yield f"the deletion of {path} would have another effect on the series {old}"


def _is_series(path: str) -> bool:
    try:
        check_series(path)
    except PathIllegal:
        return False
    return True
