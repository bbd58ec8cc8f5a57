"""Describes with a few patterns which old series of a rename becomes which new one."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated, NamedTuple

from iotdb_cluster.errors import MalformedInput, PathIllegal
from iotdb_cluster.types.paths import WILDCARD, check_pattern, nodes_of
from iotdb_cluster.types.patterns import Pattern

_Shape = tuple[str | None, ...]
"""The levels of a path, with None for each level that the other path of its pair has, too."""


@dataclass(frozen=True)
class PathPair:
    """The old and the new path of some series, such as `root.plant.pmup.*` and `root.plant.pump.*`.

    Both have equally many wildcards `*`, and no other wildcard. The first one stands for the same name in both paths,
    and so on.
    """

    old: Annotated[str, 1]
    new: Annotated[str, 2]
    query: Annotated[str, 3] = ""
    """The continuous query that writes these series. Empty for raw series."""

    def check(self) -> None:
        """Raise `MalformedInput` unless both paths are valid, and have equally many wildcards."""
        try:
            old, new = check_pattern(self.old), check_pattern(self.new)
        except PathIllegal as error:
            raise MalformedInput(error.message) from error
        if old.count(WILDCARD) != new.count(WILDCARD):
            raise MalformedInput(f"{self.old} and {self.new} have different wildcards")


class Counterpart(NamedTuple):
    """The series `path`, which is on the other side of a rename from the series `of`."""

    of: str
    path: str
    pair: PathPair
    is_new: bool
    """True if `path` is the new series, and `of` the old one."""

    def pattern_for(self, levels: Sequence[str]) -> str:
        """Translate a pattern that matches `of`, and has as many levels, to the side of `path`."""
        own, other = (self.pair.old, self.pair.new) if self.is_new else (self.pair.new, self.pair.old)
        return _translated(levels, own, other)


class Counterparts:
    """Finds the counterparts of series, in a time that does not grow with the number of pairs without wildcards."""

    def __init__(self, pairs: Iterable[PathPair]) -> None:
        self._plain: dict[str, list[tuple[PathPair, bool]]] = {}
        self._patterns: list[tuple[Pattern, PathPair, bool]] = []
        for pair in pairs:
            for path, is_old in ((pair.old, True), (pair.new, False)):
                if WILDCARD in (nodes := nodes_of(path)):
                    self._patterns.append((Pattern(path, nodes, matches_below=False), pair, is_old))
                else:
                    self._plain.setdefault(path, []).append((pair, is_old))

    def of(self, series: str) -> Iterator[Counterpart]:
        nodes = nodes_of(series)
        sides = [(pair, is_old) for pattern, pair, is_old in self._patterns if pattern.matches_nodes(nodes)]
        for pair, is_old in (*self._plain.get(series, ()), *sides):
            own, other = (pair.old, pair.new) if is_old else (pair.new, pair.old)
            yield Counterpart(series, _translated(nodes, own, other), pair, is_new=is_old)


def pairs_covering(
    series: Iterable[tuple[str, str]],
    query: str,
    database_of: Callable[[str], str],
    stays_named: Callable[[str], bool] = lambda level: False,
) -> list[PathPair]:
    """Return few pairs of patterns that cover these pairs of an old and a new series.

    Pairs whose paths differ in the same way share one. It has a wildcard where their other levels vary, but each of its
    paths stays within one database, and no wildcard takes the place of a level that `stays_named`.
    """
    kept_levels: dict[tuple[tuple[str, ...], _Shape, _Shape], list[str]] = {}
    for old, new in series:
        old_shape, new_shape, kept = _split(nodes_of(old), nodes_of(new))
        key = (database_of(old), database_of(new), *filter(stays_named, kept)), old_shape, new_shape
        known = kept_levels.setdefault(key, kept)
        kept_levels[key] = [name if name == other else WILDCARD for name, other in zip(known, kept, strict=True)]
    return [
        PathPair(_filled(old_shape, kept), _filled(new_shape, kept), query)
        for (_, old_shape, new_shape), kept in kept_levels.items()
    ]


def _split(old: Sequence[str], new: Sequence[str]) -> tuple[_Shape, _Shape, list[str]]:
    """Return the shapes of two paths, and the levels that both have in the same order."""
    old_shape: list[str | None] = list(old)
    new_shape: list[str | None] = list(new)
    start = 0
    for position, name in enumerate(old):
        # Paths of equal length are compared level by level, so that a name which occurs twice changes no shape.
        places = [position] if len(old) == len(new) else range(start, len(new))
        if (place := next((place for place in places if new[place] == name), None)) is not None:
            old_shape[position] = None
            new_shape[place] = None
            start = place + 1
    return tuple(old_shape), tuple(new_shape), [name for name, own in zip(old, old_shape, strict=True) if own is None]


def _filled(shape: Sequence[str | None], names: Iterable[str]) -> str:
    remaining = iter(names)
    return ".".join([next(remaining) if level is None else level for level in shape])


def _translated(levels: Sequence[str], own: str, other: str) -> str:
    """Return the pattern `other`, with the levels that stand where the pattern `own` has wildcards."""
    names = [level for level, node in zip(levels, nodes_of(own), strict=True) if node == WILDCARD]
    return _filled([None if node == WILDCARD else node for node in nodes_of(other)], names)
