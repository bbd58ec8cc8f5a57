"""Finds the series that a deleting entry names, and describes them by the patterns that stores keep.

A stored pattern has no `**`, knows no aliases, and matches all series below it. That is enough, because a deletion
affects only the points that exist when it is applied. The result depends on the schema alone, so all replicas agree.
"""

from collections.abc import Iterator
from functools import lru_cache, reduce
from itertools import accumulate
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.schema.branches import NO_BRANCH
from iotdb_cluster.storage.timeseries.schema.templates import NO_MEASUREMENTS, Template
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.buckets import Buckets, bucket_of, is_in
from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern, Places
from iotdb_cluster.types.plans import NamedSeries

_CACHED_TEMPLATES = 256


class StoredPatterns(NamedTuple):
    """The patterns to which a DELETE or DROP of series translates in one database."""

    targets: list[tuple[str, Buckets | None]]
    """The patterns for the store, each with the buckets that it is limited to."""
    exact: list[str]
    """Patterns of the current dialect, without aliases, for continuous queries and pipes."""


class _Match(NamedTuple):
    """A match of a deletion: either one series, or all series below a path."""

    target: str
    series_count: int
    is_series: bool = False
    is_by_alias: bool = False


def stored_patterns(tree: SchemaTree, database: str, named: NamedSeries, buckets: Buckets | None) -> StoredPatterns:
    """Translate the series that a deleting statement names into patterns that the store can keep.

    The matches are listed only if the statement's pattern, widened to one whose only wildcard is `*`, would match
    other series, or if a series matches by its alias. The reason is that deleting must work when memory is full.
    """
    pattern = Pattern.of_statement(named.pattern, matches_below=named.matches_below)
    wide = ".".join((database, *nodes_of(pattern.wide)[len(nodes_of(database)) :]))
    exact = [named.pattern]
    has_series_below = tree.has_match(Pattern(wide, (*nodes_of(wide), WILDCARD)))
    if named.matches_below and has_series_below and pattern.nodes[-1] != ANY_NODES:
        exact.append(named.pattern + BELOW)
    if pattern.matches_below and not (pattern.has_newer_wildcard or named.by_alias):
        return StoredPatterns([(wide, buckets)], exact)
    may_be_alias = named.by_alias and tree.has_alias(pattern.nodes[-1])
    is_wide = not pattern.has_newer_wildcard and pattern.may_match_below(nodes_of(database))
    if is_wide and not (has_series_below or may_be_alias):
        # The usual case needs no walk, during which the node would apply no other entry.
        has_match = tree.has_match(Pattern.parse(wide))
        return StoredPatterns([(wide, buckets)], exact) if has_match else StoredPatterns([], [])

    walk = _Walk(tree, database, pattern, by_alias=named.by_alias)
    series_count = 0
    aliased: list[str] = []
    for match in walk.matches():
        series_count += match.series_count
        if match.is_by_alias:
            aliased.append(match.target)
    if not series_count:
        return StoredPatterns([], [])
    wide_matches = _Walk(tree, database, Pattern.parse(wide), by_alias=False).matches()
    wide_counts = accumulate(match.series_count for match in wide_matches)
    if not aliased and all(count <= series_count for count in wide_counts):
        return StoredPatterns([(wide, buckets)], exact)
    return StoredPatterns(list(_targets(tree, walk.matches(), buckets)), exact + aliased)


def _targets(
    tree: SchemaTree, matches: Iterator[_Match], buckets: Buckets | None
) -> Iterator[tuple[str, Buckets | None]]:
    """Yield the pattern to store for each match, with the buckets to which it is limited.

    In a sharded database, the path of a series may also be the path of a device, or lie above devices, in another
    shard. The pattern would match both, so it is limited to the bucket of the series' own device. Such a match is
    skipped if `buckets` excludes that bucket.
    """
    for target, _, is_series, _ in matches:
        device = split_series(target)[0]
        if not (is_series and tree.is_series_and_node(target)):
            yield target, buckets
        elif is_in(device, buckets):
            yield target, frozenset({bucket_of(device)})


class _Walk:
    def __init__(self, tree: SchemaTree, database: str, pattern: Pattern, *, by_alias: bool) -> None:
        self._tree = tree
        self._database = database
        self._start = reduce(Places.after, nodes_of(database), pattern.start())
        self._by_alias = by_alias
        self._names_in = lru_cache(_CACHED_TEMPLATES)(self._find_names)

    def matches(self) -> Iterator[_Match]:
        return self._at(self._database, self._start) if self._start.counts else iter(())

    def _at(self, path: str, places: Places) -> Iterator[_Match]:
        device = self._tree.devices.get(path)
        template = NO_MEASUREMENTS if device is None else device.template
        branch = self._tree.branches.get(path, NO_BRANCH)
        if places.matches_all_below:
            if count := len(template.measurements) + branch.series:
                yield _Match(self._all_below(path), count)
            return
        names, aliased = self._names_in(template, places)
        if names and len(names) == len(template.measurements) and not branch.children:
            yield _Match(self._all_below(path), len(names))
            return
        for name in names:
            yield _Match(series_path(path, name), 1, is_series=True)
        if aliased is not None:
            yield _Match(series_path(path, aliased), 1, is_series=True, is_by_alias=True)
        if not branch.children:
            return
        if (only := places.only_names) is not None:
            children = [child for name in only if (child := series_path(path, name)) in branch.children]
        else:
            children = sorted(branch.children)
        for child, at_child in zip(children, places.after_each(path, children), strict=True):
            if at_child.counts:
                yield from self._at(child, at_child)

    def _all_below(self, path: str) -> str:
        """Return a pattern for all series below `path`.

        The path itself is faster for later reads, but cannot be used if it would also match a series at that path.
        """
        return path if self._tree.find(path) is None else series_path(path, WILDCARD)

    def _find_names(self, template: Template, places: Places) -> tuple[list[str], str | None]:
        """Return the measurements of a template that match by name, and the one that matches by its alias, if any.

        An alias counts only if no series has that name.
        """
        names = sorted(places.matching_names(template.measurements))
        last = places.last_name
        aliased = template.aliases.get(last) if self._by_alias and last not in template.measurements else None
        return names, aliased if aliased not in names and places.after(last).is_match else None
