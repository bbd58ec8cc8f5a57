"""Finds the names and paths of a SELECT that match no series. `statements/unmatched_paths.py` judges them."""

from collections.abc import Iterator

from iotdb_cluster.server.query.plan.scope_binder import patterns_below
from iotdb_cluster.server.query.selection import Catalog, Unmatched
from iotdb_cluster.sql.expressions import Path, paths_in
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import node_of, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, is_wildcard

MOST_UNMATCHED = 10
"""The most names and paths of one statement that are looked up in the schema."""


def unmatched_in(query: Query, catalog: Catalog) -> tuple[Unmatched, ...]:
    """Find the names in any clause that match below no path of FROM, and the paths of FROM that give no column.

    A single pattern without a match does not count, because devices may well differ in their measurements.
    `FROM root.plant, root.plant.**` asks for the devices at and below one path, so a match of either is enough.
    At most `MOST_UNMATCHED` are returned, beginning with the names.
    """
    aliases = {node_of(item.alias) for item in query.items if item.alias is not None}
    selected = paths_in(
        *[item.expression for item in query.items if not (query.by_device and item.expression == Path("device"))]
    )
    # The keys of SELECT LAST are the columns of its result.
    keys = [] if query.last else [path for path in paths_in(*query.sort_expressions) if path not in aliases]
    names = dict.fromkeys([*selected, *paths_in(query.where, query.having, query.control), *keys])
    patterns_of = {name: patterns_below(name, query.prefixes) for name in names}
    missing = [name for name in names if not any(catalog[pattern] for pattern in patterns_of[name])]
    found = [Unmatched.of_name(*patterns_of[name])._replace(is_alias=name in aliases) for name in missing]
    if matching := [name for name in selected if name not in missing]:
        by_path: dict[str, list[str]] = {}
        for prefix in query.prefixes:
            by_path.setdefault(prefix.removesuffix(BELOW), []).extend(series_path(prefix, name) for name in matching)
        empty = [own for own in by_path.values() if not any(map(catalog.get, own))]
        found += [Unmatched(tuple(own), is_series_name=False) for own in empty]
    return tuple(sorted(found, key=lambda each: not each.is_series_name)[:MOST_UNMATCHED])


def unreadable_in_conditions(query: Query, catalog: Catalog, readable: Catalog) -> Iterator[str]:
    """Yield the unreadable series that a condition names without wildcards, and so would silently take for null.

    `readable` is the part of `catalog` that the user may read. A device that is left out of the result as a whole does
    not count, as long as the name has a readable match in another one.
    """
    names = [name for name in paths_in(query.where, query.having, query.control) if not is_wildcard(nodes_of(name)[-1])]
    if not names:
        return
    items = paths_in(*[item.expression for item in query.items])
    selected = {split_series(path)[0] for name in items for path in _matches(name, query, readable)}
    for name in names:
        allowed = set(_matches(name, query, readable))
        for path in _matches(name, query, catalog):
            if path not in allowed and (not allowed or split_series(path)[0] in selected):
                yield path


def _matches(name: str, query: Query, catalog: Catalog) -> Iterator[str]:
    return (series.path for pattern in patterns_below(name, query.prefixes) for series in catalog.get(pattern, ()))
