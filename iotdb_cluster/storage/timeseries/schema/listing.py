"""Lists and counts the series, devices or nodes of a database that match a pattern.

The lists are lazy: only the rows that the caller takes are computed.

*Hash order* is the order of names in a Java hash map. A *creation number* is a series' position in the order of
creation. A *template* is a set of measurements that devices share, and a *run* is several series of one device that are
listed as one row.
"""

import itertools
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache, reduce
from heapq import heappop, heappush
from itertools import chain, groupby
from math import inf
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.timeseries.schema.branches import NO_BRANCH, Branch
from iotdb_cluster.storage.timeseries.schema.template_matches import CACHED_TEMPLATES, TemplateMatches
from iotdb_cluster.storage.timeseries.schema.templates import NO_MEASUREMENTS, Template
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree, measurement_of, schema_of
from iotdb_cluster.types.hash_order import bucket_of_hash, in_hash_order, table_size
from iotdb_cluster.types.paths import nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import Pattern, Places
from iotdb_cluster.types.schema import Measurement, TimeseriesSchema

HASH_ORDER_MAX = 1_000
"""The most children, including its own series, that a node lists in hash order (as names in a Java hash map).

A node with more lists them in the order of creation, so that the first ones are found without a sort.
"""

_CHILDREN_AT_ONCE = 1_024
_JOINED_SERIES = 4_096
"""The most series in a row that stands for several devices, so that readers can keep their batches small."""

_MANY_NAMES = 32
_LONGEST_NAME = 256
"""The longest name that is hashed with arrays. All names are padded to the longest one, which costs memory."""
_WEIGHTS = np.array([pow(31, exponent, 1 << 32) for exponent in reversed(range(_LONGEST_NAME))], np.uint32)
"""The weight of each character in Java's string hash: a power of 31, and 1 for the last character."""


class Kind(IntEnum):
    """What a node of the tree is. The numbers are sent to other nodes."""

    INTERNAL = 0
    DEVICE = 1
    ALIGNED_DEVICE = 2
    SERIES = 3


@dataclass(frozen=True, slots=True)
class Listing:
    """A request to list the series or devices that match a pattern, or with INTERNAL all matching nodes."""

    pattern: str
    matches_below: bool
    kind: Kind
    in_creation_order: bool = True
    """If True, rows come in the order of creation. Otherwise they follow the tree, with children in hash order.

    A node with more than `HASH_ORDER_MAX` children does not use hash order in either case.
    """
    summed_level: int | None = None
    """The level of the tree from which one row may just count the matches at and below its path."""
    limit: int | None = None
    """The maximum number of rows that the caller will take."""
    by_path: bool = False
    """If True, rows are sorted by the nodes of the device's path, then by creation, in place of the other orders.

    Such lists from several groups can be merged.
    """
    in_runs: bool = False
    """If True, one row stands for consecutive series of one device, so the work depends only on the devices."""
    joins_devices: bool = False
    """If True, and with `in_runs`, one row may stand for consecutive devices with the same matching measurements.

    This is never requested from other cluster nodes, and it has no effect with `by_path`.
    """
    as_columns: bool = False
    """If True, another cluster node responds with all matching series as `DeviceRuns`, instead of with rows."""


class Listed(NamedTuple):
    """One row of a listing, which stands for one or more matches. Rows compare in the order of creation."""

    created: int
    path: str
    kind: Kind
    matches: int = 1
    schema: TimeseriesSchema | None = None
    run: tuple[Measurement, ...] = ()
    """With `in_runs`, the matching series of the device at `path`. Similar devices mostly share this object."""
    more_devices: Sequence[str] = ()
    """With `joins_devices`, the devices after `path` that have the same matching measurements (`run`)."""

    def single_series(self) -> Iterator[Listed]:
        """Yield a separate row for each of the measurements in `run`."""
        for measurement in self.run:
            schema = schema_of(self.path, measurement)
            yield Listed(self.created, schema.path, Kind.SERIES, 1, schema)

    def as_run(self) -> Listed:
        """Convert the row of one series into the form of `Listing.in_runs`: its device's path, with one measurement."""
        assert self.schema is not None, "only series form runs"
        return Listed(self.created, split_series(self.path)[0], Kind.SERIES, 1, None, (measurement_of(self.schema),))


_Source = tuple[int, Iterator[Listed]]
"""A lower bound for the creation numbers of some rows, and these rows in sorted order."""


def listed(tree: SchemaTree, lock: AbstractContextManager[object], database: str, listing: Listing) -> Iterator[Listed]:
    """Yield the rows of a listing for one database.

    Any thread may call this function. A concurrent change of the schema may or may not be seen.
    """
    nodes = nodes_of(database)
    start = Pattern.of_statement(listing.pattern, matches_below=listing.matches_below).start()
    return _Walk(tree, lock, listing).at(database, len(nodes) - 1, reduce(Places.after, nodes, start), 0)


def total(rows: Iterable[Listed]) -> int:
    return sum(row.matches for row in rows)


def _first_of(created: Sequence[int]) -> int:
    return created[0] if isinstance(created, range) else min(created)


class _Node(NamedTuple):
    """A node of the tree, as it was at one moment of a walk."""

    path: str
    level: int
    places: Places
    template: Template
    created: Sequence[int]
    branch: Branch


class _Leaves(NamedTuple):
    """Devices without children that have the same measurements, of which the same ones match the pattern."""

    matches: TemplateMatches
    created: Sequence[Sequence[int]]
    """For each device, the creation numbers of its series."""

    @property
    def were_created_in_turn(self) -> bool:
        """True if the devices were created whole, one after the other, with their series in the template's order.

        No other series may have been created in between.
        """
        if set(map(type, self.created)) != {range}:
            return False
        width, starts = len(self.created[0]), list(map(attrgetter("start"), self.created))
        return starts == list(range(starts[0], starts[0] + width * len(starts), width))


class _Walk:
    def __init__(self, tree: SchemaTree, lock: AbstractContextManager[object], listing: Listing) -> None:
        self._tree = tree
        self._lock = lock
        self._listing = listing
        self._matches = lru_cache(CACHED_TEMPLATES)(TemplateMatches)

    def at(self, path: str, level: int, places: Places, first: int) -> Iterator[Listed]:
        """Yield the rows at and below a node of the tree. Nothing there has a creation number below `first`."""
        if not places.counts:
            return
        with self._lock:
            device, branch = self._tree.devices.get(path), self._tree.branches.get(path, NO_BRANCH)
            template, created = (NO_MEASUREMENTS, ()) if device is None else (device.template, device.created)
            children = branch.oldest_first()
        listing, wanted = self._listing, self._listing.kind
        own: list[Listed] = []
        if wanted is not Kind.SERIES and places.is_match and (device or (children and wanted is Kind.INTERNAL)):
            kind = Kind.INTERNAL if device is None else Kind.ALIGNED_DEVICE if template.is_aligned else Kind.DEVICE
            own = [Listed(_first_of(created) if created else first, path, kind)]
        matches = self._matches(NO_MEASUREMENTS if wanted is Kind.DEVICE else template, places)
        # An inner node that does not match itself cannot stand for the nodes below it.
        can_be_summed = bool(own) or wanted is not Kind.INTERNAL
        if listing.summed_level is not None and level >= listing.summed_level and can_be_summed:
            count = len(own) + len(matches.names)
            if places.matches_all_below:
                count += branch.devices if wanted is Kind.DEVICE else branch.series
                children = []
            own = [Listed(first, path, wanted, count)] if count else []
            matches = self._matches(NO_MEASUREMENTS, places)
        if children and (only := places.only_names) is not None:
            children = [child for name in only if (child := series_path(path, name)) in branch.children]
        node = _Node(path, level, places, template, created, branch)
        if listing.by_path:
            yield from chain(own, self._in_creation_order(node, matches))
            yield from self._one_after_the_other(node, sorted(children))
        elif listing.in_creation_order or len(created) + len(branch.children) > HASH_ORDER_MAX:
            rows = chain(own, self._in_creation_order(node, matches))
            yield from _merged(rows, self._sources(node, children, are_merged=True)) if children else rows
        else:
            yield from own
            yield from self._in_hash_order(node, matches, children)

    def _one_after_the_other(self, node: _Node, children: Sequence[str]) -> Iterator[Listed]:
        return chain.from_iterable(rows for _, rows in self._sources(node, children, are_merged=False))

    def _sources(self, node: _Node, children: Sequence[str], *, are_merged: bool) -> Iterator[_Source]:
        """Yield streams of rows for some children, in the children's order.

        Each stream comes with a lower bound on its creation numbers.

        `are_merged` says that the caller sorts the rows by creation. Most children are devices without children of
        their own. If each needs only one row for all its series, or only a count, then consecutive devices with the
        same measurements share a stream. That saves nearly all the work of the walk.
        """
        listing, numbers = self._listing, node.branch.children
        is_summed = listing.summed_level is not None and node.level >= listing.summed_level
        in_runs = listing.in_runs and listing.summed_level is None
        if listing.kind is not Kind.SERIES or not (is_summed or in_runs):
            yield from ((numbers.get(child, 0), self._below(node, child)) for child in children)
            return
        for paths, leaves in self._similar(node, children):
            first = numbers.get(paths[0], 0)
            if leaves is None:
                yield from ((numbers.get(child, 0), self._below(node, child)) for child in paths)
            elif not leaves.matches.names:
                continue
            elif is_summed:
                yield first, iter([Listed(first, node.path, Kind.SERIES, len(paths) * len(leaves.matches.names))])
            else:
                rows = self._runs_of(paths, leaves, are_merged=are_merged)
                yield first, iter(sorted(rows) if are_merged else rows)

    def _similar(self, node: _Node, children: Sequence[str]) -> Iterator[tuple[Sequence[str], _Leaves | None]]:
        """Split children into stretches of childless devices with the same matching series, and stretches of others.

        Each stretch comes with its `_Leaves`, or with None for the others.
        """
        for begin in range(0, len(children), _CHILDREN_AT_ONCE):
            some = children[begin : begin + _CHILDREN_AT_ONCE]
            every_places = node.places.after_each(node.path, some)
            with self._lock:
                templates, created = self._leaves_among(some)
            high = 0
            for (template, places), equal in groupby(zip(templates, every_places, strict=True)):
                low, high = high, high + len(list(equal))
                leaves = None if template is None else _Leaves(self._matches(template, places), created[low:high])
                yield some[low:high], leaves

    def _leaves_among(self, children: Sequence[str]) -> tuple[list[Template | None], list[Sequence[int]]]:
        """Return each child's template and the creation numbers of its series. A child with children gets neither."""
        devices, branches = self._tree.devices, self._tree.branches
        leaves = [None if child in branches else devices.get(child) for child in children]
        return [leaf.template if leaf else None for leaf in leaves], [leaf.created if leaf else () for leaf in leaves]

    def _runs_of(self, paths: Sequence[str], leaves: _Leaves, *, are_merged: bool) -> list[Listed]:
        """Return the rows for these childless devices, with the same series that `at` would list for each of them."""
        listing = self._listing
        matches = leaves.matches
        created = leaves.created
        is_hashed = not (listing.by_path or listing.in_creation_order or len(created[0]) > HASH_ORDER_MAX)
        may_join = listing.joins_devices and not listing.by_path
        if may_join and ((is_hashed and not are_merged) or leaves.were_created_in_turn):
            run = matches.in_hash_order if is_hashed else matches.in_template_order
            step = max(1, _JOINED_SERIES // len(run))
            shares = [(_first_of(created[low]), paths[low : low + step]) for low in range(0, len(paths), step)]
            return [
                Listed(first, own[0], Kind.SERIES, len(own) * len(run), None, run, own[1:]) for first, own in shares
            ]
        return [
            Listed(first, path, Kind.SERIES, len(run), None, run)
            for path, own in zip(paths, created, strict=True)
            for first, run in ([(_first_of(own), matches.in_hash_order)] if is_hashed else matches.runs(own))
        ]

    def _below(self, node: _Node, child: str) -> Iterator[Listed]:
        places = node.places.after(child[len(node.path) + 1 :])
        return self.at(child, node.level + 1, places, node.branch.children.get(child, 0))

    def _series(self, node: _Node, name: str) -> Listed:
        measurement, created = node.template.measurements[name], node.created[node.template.positions[name]]
        if self._listing.in_runs:
            return Listed(created, node.path, Kind.SERIES, 1, None, (measurement,))
        schema = schema_of(node.path, measurement)
        return Listed(created, schema.path, Kind.SERIES, 1, schema)

    def _in_creation_order(self, node: _Node, matches: TemplateMatches) -> Iterable[Listed]:
        if not self._listing.in_runs:
            return (self._series(node, name) for name in matches.in_creation_order(node.created))
        return [Listed(first, node.path, Kind.SERIES, len(run), None, run) for first, run in matches.runs(node.created)]

    def _in_hash_order(self, node: _Node, matches: TemplateMatches, children: Sequence[str]) -> Iterator[Listed]:
        """Yield a node's own series and the rows of its children, together in the hash order of their names."""
        if self._listing.in_runs and not node.branch.children:
            if run := matches.in_hash_order:
                yield Listed(_first_of(node.created), node.path, Kind.SERIES, len(run), None, run)
            return
        if not node.created and len(children) == len(node.branch.children):
            yield from self._one_after_the_other(node, children_in_hash_order(node.path, children))
            return
        begin = len(node.path) + 1
        wanted = {child[begin:]: child for child in children}
        # The children are copied first, because another thread may add one.
        names = {*node.template.measurements, *[child[begin:] for child in [*node.branch.children]]}
        for name in in_hash_order(names):
            if name in matches.names:
                yield self._series(node, name)
            if name in wanted:
                yield from self._below(node, wanted[name])


def _merged(rows: Iterator[Listed], later: Iterable[_Source]) -> Iterator[Listed]:
    """Merge sorted streams of rows by creation.

    The `later` streams come with rising lower bounds, and none is started before it is needed.
    """
    waiting: list[tuple[Listed, int, Iterator[Listed]]] = []
    # The sums of a node's own series and of its children may be equal rows, and sources cannot be compared.
    tie_breakers = itertools.count()

    def take_from(source: Iterator[Listed]) -> None:
        if (row := next(source, None)) is not None:
            heappush(waiting, (row, next(tie_breakers), source))

    take_from(rows)
    for first, source in chain(later, [(inf, iter(()))]):
        while waiting and waiting[0][0].created < first:
            row, _, earlier = heappop(waiting)
            yield row
            # Usually many rows of one source follow each other. They need not pass through the heap.
            end = min(first, waiting[0][0].created) if waiting else first
            for row in earlier:
                if row.created >= end:
                    heappush(waiting, (row, next(tie_breakers), earlier))
                    break
                yield row
        take_from(source)


def children_in_hash_order(parent: str, children: Iterable[str]) -> list[str]:
    """Return the paths of a node's children in the order of a Java hash map of their names (`in_hash_order`).

    It uses arrays instead of a loop over characters.
    """
    begin, paths = len(parent) + 1, sorted(children)
    width = max(map(len, paths), default=begin) - begin
    if len(paths) < _MANY_NAMES or width > _LONGEST_NAME:
        return [f"{parent}.{name}" for name in in_hash_order([path[begin:] for path in paths])]
    padded = "".join([path[begin:].rjust(width, "\0") for path in paths]).encode("utf-32-le", "surrogatepass")
    hashes = np.frombuffer(padded, "<u4").reshape(-1, width) @ _WEIGHTS[-width:]
    order = np.argsort(bucket_of_hash(hashes, table_size(len(paths))), kind="stable")
    return [paths[at] for at in order.tolist()]
