"""Patterns of clients since IoTDB 0.13.

`*` matches one node, `**` one or more, and `a*` a name that begins with `a`. The pattern must match the whole path. A
pattern of the 2020 interface (`paths.Pattern`) also matches everything below.
"""

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.paths import ROOT, WILDCARD, check_pattern, check_storage_group, name_of, nodes_of

ANY_NODES = "**"
WILDCARDS = frozenset({WILDCARD, ANY_NODES})
BELOW = f".{ANY_NODES}"


@dataclass(frozen=True, slots=True)
class NodePattern:
    """A checked pattern."""

    nodes: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> "NodePattern":
        """Parse a stored path with wildcards. Raise `PathIllegal` if it can match nothing."""
        nodes = nodes_of(text)
        check_pattern(".".join([WILDCARD if _is_wild(node) else node for node in nodes]) if "*" in text else text)
        return cls(nodes)

    @property
    def wide(self) -> str:
        """A pattern of the 2020 interface that matches at least the same paths."""
        nodes: list[str] = []
        for node in self.nodes:
            if node == ANY_NODES:
                break
            nodes.append(WILDCARD if _is_wild(node) else node)
        return ".".join(nodes)

    def matches(self, path: str) -> bool:
        """True if the pattern matches the whole path."""
        wanted, nodes = self.nodes, nodes_of(path)
        at = place = 0
        # The position of the last `**`, and the end of the nodes it matches. After a mismatch, it takes one more node.
        again: tuple[int, int] | None = None
        while place < len(nodes):
            if at < len(wanted) and wanted[at] == ANY_NODES:
                again = (at, place + 1)
            elif at == len(wanted) or not _agree(wanted[at], nodes[place]):
                if again is None:
                    return False
                at, place = again
                again = (at, place + 1)
            at += 1
            place += 1
        return at == len(wanted)

    def start(self, *, matches_below: bool) -> "Places":
        """For a walk through the tree, before its root. With `matches_below`, all paths below a match match, too."""
        return Places((*self.nodes, ANY_NODES) if matches_below else self.nodes, len(self.nodes), frozenset({0}))


class Places(NamedTuple):
    """How far a pattern has come at a node of the tree."""

    nodes: tuple[str, ...]
    needed: int
    """A path matches if it has used so many of the nodes."""
    counts: frozenset[int]
    """How many of them the path may have used. Empty if nothing at or below it matches."""

    def after(self, node: str) -> "Places":
        """The places at a child."""
        nodes = self.nodes
        counts = {at + 1 for at in self.counts if at < len(nodes) and _agree(nodes[at], node)}
        counts.update([at for at in self.counts if at and nodes[at - 1] == ANY_NODES])
        return Places(nodes, self.needed, frozenset(counts))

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
        """The children that can lead to a match, one or none. None if a wildcard allows any."""
        at = max(self.counts)
        names = self.nodes[at : at + 1]
        return None if ANY_NODES in self.nodes[:at] or any(map(_is_wild, names)) else names


def check_rule(path: str) -> None:
    """Raise `PathIllegal` unless a path can have a time to live."""
    above = path.removesuffix(BELOW)
    if any(map(_is_wild, nodes_of(above))):
        raise PathIllegal(f"{path[:200]}: the only wildcard in the path of a TTL is ** at its end, as in root.plant.**")
    if path != ROOT + BELOW:
        check_storage_group(above)


def rule_for(device: str, rules: Container[str]) -> str:
    """The most specific rule for a device: its path, or a pattern that ends in `**`. Empty if there is none."""
    nodes = nodes_of(device)
    patterns = (".".join(nodes[:level]) + BELOW for level in range(len(nodes) - 1, 0, -1))
    return device if device in rules else next((rule for rule in patterns if rule in rules), "")


def expired_for(device: str, times: Mapping[str, int]) -> int:
    """The time of the most specific rule for a device, or else the least time."""
    return times.get(rule_for(device, times), -(1 << 63))


def overlap(patterns: Sequence[str], others: Sequence[str]) -> bool:
    """True if a path may match one of the patterns and one of the others."""
    return any(_may_meet(nodes_of(one), nodes_of(other)) for one in patterns for other in others)


@lru_cache(8_192)
def _may_meet(one: tuple[str, ...], other: tuple[str, ...]) -> bool:
    if not (one and other):
        return one == other
    if not (_agree(one[0], other[0]) or _agree(other[0], one[0]) or (_is_wild(one[0]) and _is_wild(other[0]))):
        return False
    return (
        _may_meet(one[1:], other[1:])
        or (one[0] == ANY_NODES and _may_meet(one, other[1:]))
        or (other[0] == ANY_NODES and _may_meet(one[1:], other))
    )


def _is_wild(node: str) -> bool:
    return "*" in node and node[:1] != "`"


def _agree(wanted: str, node: str) -> bool:
    if wanted in (WILDCARD, ANY_NODES, node):
        return True
    if not _is_wild(wanted):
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
