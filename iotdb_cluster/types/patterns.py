"""Patterns of paths.

`*` matches one node, `**` one or more, and `a*` a name that begins with `a`. A pattern of the current dialect must
match the whole path. One of the 2020 dialect also matches all paths below a match.

A *node* is one level of a path. The path of a logged delete, and the deletions that a replica stores, are patterns of
the 2020 dialect, whose only wildcard is `*`. From format 9 on, a logged delete may also carry the pattern of its
statement, with any wildcards (`NamedSeries`).
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain, compress, product
from typing import NamedTuple

from iotdb_cluster.types.paths import WILDCARD, check_pattern, name_of, nodes_of

ANY_NODES = "**"
WILDCARDS = frozenset({WILDCARD, ANY_NODES})
BELOW = f".{ANY_NODES}"

_Kind = tuple[bool, ...]
"""For each of the `Places.telling_nodes`, whether a name agrees with it."""


@dataclass(frozen=True, slots=True)
class Pattern:
    """A parsed path pattern. `parse` and `of_statement` validate it, but the constructor does not."""

    path: str
    nodes: tuple[str, ...]
    matches_below: bool = True
    has_newer_wildcard: bool = False
    """True if the pattern has `**` or a wildcard such as `a*`."""

    @staticmethod
    @lru_cache(1024)
    def parse(path: str) -> Pattern:
        """Parse a pattern whose only wildcard is `*`, and which also matches all paths below a match.

        Raises `PathIllegal` if it can match nothing, or has another wildcard.
        """
        return Pattern(path, check_pattern(path))

    @staticmethod
    def of_statement(path: str, *, matches_below: bool = False) -> Pattern:
        """Parse a stored path with any wildcards. Raises `PathIllegal` if it can match nothing."""
        nodes = nodes_of(path)
        if WILDCARD not in path:
            return Pattern(path, check_pattern(path), matches_below)
        simplified = check_pattern(".".join([WILDCARD if is_wildcard(node) else node for node in nodes]))
        return Pattern(path, nodes, matches_below, has_newer_wildcard=simplified != nodes)

    @property
    def has_wildcard(self) -> bool:
        return self.has_newer_wildcard or WILDCARD in self.nodes

    @property
    def wide(self) -> str:
        """A pattern whose only wildcard is `*`, and which matches at least the same paths.

        The path of a logged delete, and the deletions that a replica stores, must be such patterns.
        """
        nodes: list[str] = []
        for node in self.nodes:
            if node == ANY_NODES:
                break
            nodes.append(WILDCARD if is_wildcard(node) else node)
        return ".".join(nodes)

    def matches(self, path: str) -> bool:
        return self.matches_nodes(nodes_of(path))

    def matches_nodes(self, nodes: tuple[str, ...]) -> bool:
        if self.has_newer_wildcard:
            parent = _places_at(self, nodes[:-1])
            return parent.matches_all_below or parent.after(nodes[-1]).is_match
        has_length = len(self.nodes) <= len(nodes) if self.matches_below else len(self.nodes) == len(nodes)
        return has_length and self.may_match_below(nodes)

    def may_match_below(self, nodes: tuple[str, ...]) -> bool:
        """Tell whether the pattern can match a path at or below the path with these levels.

        The pattern must have no wildcard but `*`. It also matches the paths below a match, whatever `matches_below` is.
        """
        return all(mine in (WILDCARD, theirs) for mine, theirs in zip(self.nodes, nodes, strict=False))

    def measurement_of(self, device_nodes: tuple[str, ...]) -> str | None:
        """Return which measurements of a device the pattern matches: one name, `*` for all, or None for none.

        The pattern must have no wildcard but `*`. It also matches the paths below a match, whatever `matches_below` is.
        """
        levels = len(device_nodes)
        if len(self.nodes) > levels + 1 or not self.may_match_below(device_nodes):
            return None
        return self.nodes[levels] if len(self.nodes) == levels + 1 else WILDCARD

    def start(self) -> Places:
        """Return the initial matching state, for a walk through the tree of paths from its root."""
        nodes = (*self.nodes, ANY_NODES) if self.matches_below else self.nodes
        return Places(nodes, len(self.nodes), frozenset({0}))


@lru_cache(1024)
def _places_at(pattern: Pattern, nodes: tuple[str, ...]) -> Places:
    """Return the matching state after these nodes.

    It is cached, because consecutive paths mostly have the same parents.
    """
    return _places_at(pattern, nodes[:-1]).after(nodes[-1]) if nodes else pattern.start()


class Places(NamedTuple):
    """The state of matching a pattern against a path, node by node.

    `**` can take any number of nodes, so several positions in the pattern may be possible at once.
    """

    nodes: tuple[str, ...]
    needed: int
    """The number of the pattern's nodes that a path must consume to match."""
    counts: frozenset[int]
    """Each number of the pattern's nodes that the path may have consumed. Empty if nothing at or below it matches."""

    def after(self, node: str) -> Places:
        """Return the matching state at a child node."""
        nodes = self.nodes
        counts = {at + 1 for at in self.counts if at < len(nodes) and _agree(nodes[at], node)}
        counts.update([at for at in self.counts if at and nodes[at - 1] == ANY_NODES])
        return Places(nodes, self.needed, frozenset(counts))

    def after_each(self, parent: str, children: Sequence[str]) -> list[Places]:
        """Return the matching state at the path of each child.

        The states are all equal, unless the pattern tells the names apart.
        """
        begin = len(parent) + 1
        if any(is_wildcard(name) or f"{parent}.{name}" in children for name in self.telling_nodes):
            kinds, states = self._states_by_kind([child[begin:] for child in children])
            return list(map(states.__getitem__, kinds))
        return [self.after(child[begin:]) for child in children[:1]] * len(children)

    def matching_names(self, names: Collection[str]) -> list[str]:
        """Return the names of those children at which the whole pattern matches."""
        kinds, states = self._states_by_kind(names)
        matching_kinds = {kind for kind, state in states.items() if state.is_match}
        return list(compress(names, map(matching_kinds.__contains__, kinds)))

    def _states_by_kind(self, names: Collection[str]) -> tuple[list[_Kind], dict[_Kind, Places]]:
        """Return the kind of each name, and the result of `after` for each kind."""
        agreements = [_agreements(node, names) for node in self.telling_nodes]
        kinds: list[_Kind] = list(zip(*agreements, strict=True)) if agreements else [()] * len(names)
        return kinds, {kind: self.after(name) for kind, name in dict(zip(kinds, names, strict=True)).items()}

    @property
    def telling_nodes(self) -> set[str]:
        """The names, and wildcards such as `a*`, by which the pattern tells the children apart.

        All children that match none of these have the same state.
        """
        return {self.nodes[at] for at in self.counts if at < len(self.nodes)} - WILDCARDS

    @property
    def is_match(self) -> bool:
        return max(self.counts, default=0) >= self.needed

    @property
    def matches_all_below(self) -> bool:
        return self.nodes[-1] == ANY_NODES and max(self.counts, default=0) >= len(self.nodes) - 1

    @property
    def last_name(self) -> str:
        return self.nodes[self.needed - 1]

    @property
    def only_names(self) -> tuple[str, ...] | None:
        """The names of the children that can lead to a match: one name, or none.

        The result is None if a wildcard may match children with other names.
        """
        at = max(self.counts)
        names = self.nodes[at : at + 1]
        return None if ANY_NODES in self.nodes[:at] or any(map(is_wildcard, names)) else names


def overlap(patterns: Sequence[str], others: Sequence[str]) -> bool:
    """Tell whether a path may match one of the patterns and one of the others."""
    return any(
        _may_meet(device, other_device) and _names_meet(names, other_names)
        for device, names in _by_device(tuple(patterns))
        for other_device, other_names in _by_device(tuple(others))
    )


class _Names(NamedTuple):
    """The last levels of some patterns, divided into plain names and wildcards."""

    plain: frozenset[str]
    wildcards: frozenset[str]


@lru_cache(4_096)
def _by_device(patterns: tuple[str, ...]) -> tuple[tuple[tuple[str, ...], _Names], ...]:
    """Group patterns by all nodes but the last. A query often has hundreds of names below the same few paths."""
    found: dict[tuple[str, ...], set[str]] = {}
    for nodes in map(nodes_of, patterns):
        if nodes[-1] == ANY_NODES:
            found.setdefault(nodes[:-1], set()).add(WILDCARD)
            found.setdefault(nodes, set()).add(WILDCARD)
        else:
            found.setdefault(nodes[:-1], set()).add(nodes[-1])
    wildcards = {device: frozenset(filter(is_wildcard, names)) for device, names in found.items()}
    return tuple((device, _Names(frozenset(found[device] - own), own)) for device, own in wildcards.items())


def _names_meet(one: _Names, other: _Names) -> bool:
    if (one.wildcards and other.wildcards) or not one.plain.isdisjoint(other.plain):
        return True
    pairs = chain(product(one.wildcards, other.plain), product(other.wildcards, one.plain))
    return any(_agree(wildcard, name) for wildcard, name in pairs)


@lru_cache(8_192)
def _may_meet(one: tuple[str, ...], other: tuple[str, ...]) -> bool:
    if not (one and other):
        return one == other
    if not (_agree(one[0], other[0]) or _agree(other[0], one[0]) or (is_wildcard(one[0]) and is_wildcard(other[0]))):
        return False
    return (
        _may_meet(one[1:], other[1:])
        or (one[0] == ANY_NODES and _may_meet(one, other[1:]))
        or (other[0] == ANY_NODES and _may_meet(one[1:], other))
    )


def is_wildcard(node: str) -> bool:
    return "*" in node and node[:1] != "`"


def _agreements(wanted: str, names: Iterable[str]) -> list[bool]:
    """Return `_agree` for each name. A wildcard such as `a*` needs no call for a name without quotes."""
    prefix, _, rest = wanted.partition("*")
    if not is_wildcard(wanted):
        return [name == wanted for name in names]
    if rest:
        return [_agree(wanted, name) for name in names]
    return [name.startswith(prefix) if name[:1] != "`" else _agree(wanted, name) for name in names]


def _agree(wanted: str, node: str) -> bool:
    if wanted in (WILDCARD, ANY_NODES, node):
        return True
    if not is_wildcard(wanted):
        return False
    first, *middle, last = wanted.split("*")
    name = name_of(node)
    at, end = len(first), len(name) - len(last)
    if not (name.startswith(first) and name.endswith(last)):
        return False
    for part in middle:
        at = name.find(part, at)
        if at < 0:
            return False
        at += len(part)
    return at <= end
