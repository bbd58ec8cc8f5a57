"""Lists and counts the matches of a pattern in a database. Only what is taken from a list is looked at."""

from collections.abc import Collection, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache, reduce
from heapq import heappop, heappush
from itertools import chain
from math import inf
from typing import NamedTuple

from iotdb_cluster.timeseries.schema.tree import NO_BRANCH, NO_MEASUREMENTS, SchemaTree, Template, schema_of
from iotdb_cluster.types.hash_order import in_hash_order
from iotdb_cluster.types.paths import nodes_of, series_path
from iotdb_cluster.types.patterns import NodePattern, Places
from iotdb_cluster.types.schema import TimeseriesSchema

HASH_ORDER_MAX = 1_000
"""A node with more children lists them in the order of creation, so that the first ones are found without a sort."""


class Kind(IntEnum):
    """What a node of the tree is. The numbers are sent to other nodes."""

    INTERNAL = 0
    DEVICE = 1
    ALIGNED_DEVICE = 2
    SERIES = 3


@dataclass(frozen=True, slots=True)
class Listing:
    """Asks for the matching series or devices, or with INTERNAL for all matching nodes."""

    pattern: str
    matches_below: bool
    kind: Kind
    in_creation_order: bool = True
    """Otherwise in a walk through the tree, with the children of a node in hash order."""
    summed_level: int | None = None
    """From this level down, one row may stand for many matches at and below its path."""
    limit: int | None = None
    """No more rows will be taken."""
    by_path: bool = False
    """Instead of both orders: by the nodes of the device, then by creation. Such lists of groups can be merged."""


class Listed(NamedTuple):
    """A match, or some. Rows compare in the order of creation."""

    created: int
    path: str
    kind: Kind
    matches: int = 1
    schema: TimeseriesSchema | None = None


def listed(tree: SchemaTree, lock: AbstractContextManager[object], database: str, listing: Listing) -> Iterator[Listed]:
    """The rows of one database. For any thread. A change of the schema meanwhile may or may not be seen."""
    nodes = nodes_of(database)
    start = NodePattern.parse(listing.pattern).start(matches_below=listing.matches_below)
    return _Walk(tree, lock, listing).at(database, len(nodes) - 1, reduce(Places.after, nodes, start), 0)


def total(rows: Iterable[Listed]) -> int:
    return sum(row.matches for row in rows)


class _Walk:
    def __init__(self, tree: SchemaTree, lock: AbstractContextManager[object], listing: Listing) -> None:
        self._tree = tree
        self._lock = lock
        self._listing = listing
        self._matching = lru_cache(256)(_matching)

    def at(self, path: str, level: int, places: Places, first: int) -> Iterator[Listed]:
        """The rows at and below a node. Nothing there was created before `first`."""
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
            own = [Listed(created[0] if created else first, path, kind)]
        names = () if wanted is Kind.DEVICE else self._matching(template, places)
        if listing.summed_level is not None and level >= listing.summed_level:
            matches = len(own) + len(names)
            if places.matches_all_below and (own or wanted is not Kind.INTERNAL):
                matches += branch.devices if wanted is Kind.DEVICE else branch.series
                children = []
            if own or wanted is not Kind.INTERNAL:
                own, names = [Listed(first, path, wanted, matches)] if matches else [], ()
        if children and (only := places.only_names) is not None:
            children = [child for name in only if (child := series_path(path, name)) in branch.children]

        def series(name: str) -> Listed:
            schema = schema_of(path, template.measurements[name])
            return Listed(created[template.positions[name]], schema.path, Kind.SERIES, 1, schema)

        def below(child: str) -> tuple[int, Iterator[Listed]]:
            since = branch.children.get(child, 0)
            return since, self.at(child, level + 1, places.after(child[len(path) + 1 :]), since)

        if listing.by_path:
            yield from chain(own, map(series, names), chain.from_iterable(below(each)[1] for each in sorted(children)))
            return
        if listing.in_creation_order or len(created) + len(branch.children) > HASH_ORDER_MAX:
            rows = chain(own, map(series, names))
            yield from _merged(rows, map(below, children)) if children else rows
            return
        yield from own
        inner = {child[len(path) + 1 :]: child for child in children}
        for name in in_hash_order({*template.measurements, *(each[len(path) + 1 :] for each in [*branch.children])}):
            if name in names:
                yield series(name)
            if name in inner:
                yield from below(inner[name])[1]


def _matching(template: Template, places: Places) -> Collection[str]:
    """The matching measurements, in the order of creation. An alias counts if no series has that name."""
    if places.matches_all_below:
        return template.measurements
    last = places.last_name
    aliased = None if last in template.measurements else template.aliases.get(last)
    return {name: None for name in template.measurements if places.after(last if name == aliased else name).is_match}


def _merged(rows: Iterator[Listed], later: Iterable[tuple[int, Iterator[Listed]]]) -> Iterator[Listed]:
    """Merge sorted rows. The `later` ones come with rising lower bounds, and none is begun before it is needed."""
    waiting: list[tuple[Listed, Iterator[Listed]]] = []

    def take_from(source: Iterator[Listed]) -> None:
        if (row := next(source, None)) is not None:
            heappush(waiting, (row, source))

    take_from(rows)
    for first, source in chain(later, [(inf, iter(()))]):
        while waiting and waiting[0][0].created < first:
            row, earlier = heappop(waiting)
            yield row
            take_from(earlier)
        take_from(source)
