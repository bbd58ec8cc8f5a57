"""Says which paths a rename moves where: those that match its two patterns, and the other parts of the same data.

Both patterns have the same wildcards, and each wildcard keeps the levels that it has matched. So
`root.w.air.*.temp` to `root.w.air.*.celsius` moves `root.w.air.hall.temp` to `root.w.air.hall.celsius`. A *root* is a
match of a pattern. Everything below a root moves with it.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.path_parts import (
    DATABASE_LEVEL,
    MEASUREMENT_LEVEL,
    POLICY_SIGN,
    Part,
    appended_keys,
    databases_to_list,
    may_have_parts,
    other_parts,
)
from iotdb_cluster.types.paths import check_device, is_prefix, name_of, nodes_of
from iotdb_cluster.types.patterns import ANY_NODES, Pattern, is_wildcard

pattern_text = CURRENT.pattern_text


def check_paths(old: str, new: str) -> None:
    """Raise a `ClusterError` if no cluster could rename `old` to `new`."""
    for path in (old, new):
        check_device(".".join("any" if is_wildcard(node) else node for node in nodes_of(path)))
    old_wildcards, new_wildcards = (list(filter(is_wildcard, nodes_of(path))) for path in (old, new))
    if old_wildcards != new_wildcards:
        raise CommandRefused(
            f"{pattern_text(old)} and {pattern_text(new)} have different wildcards. Give both the same ones in the "
            "same order, as in root.plant.*.temp and root.plant.*.celsius"
        )
    if old_wildcards.count(ANY_NODES) > 1:
        raise CommandRefused(f"{pattern_text(old)} has ** twice, so a path could match in several ways. Use it once")
    if old == new:
        raise CommandRefused("the old and the new path are the same")
    if is_prefix(old, new) or is_prefix(new, old):
        raise CommandRefused("one of the paths lies below the other. Rename twice, by way of a path beside them")


@dataclass(frozen=True)
class PathMove:
    """Moves everything at and below the matches of the pattern `old` to the same place in the pattern `new`."""

    old: str
    new: str
    part: Part = Part()  # noqa: RUF009
    """The part of the user's old path that `old` is."""

    @cached_property
    def reversed(self) -> PathMove:
        return PathMove(self.new, self.old)

    @cached_property
    def has_wildcard(self) -> bool:
        return self._pattern.has_wildcard

    @cached_property
    def moves_subtrees(self) -> bool:
        """False if only fields move, because a level of that name would stand for another tag in this part."""
        *_, last = nodes = nodes_of(self.old)
        return not self.part.keys or len(nodes) == MEASUREMENT_LEVEL + 1 or is_wildcard(last)

    @cached_property
    def _pattern(self) -> Pattern:
        return Pattern.of_statement(self.old)

    def root_of(self, path: str) -> str | None:
        """Return the shortest match of `old` at or above a path, or None if there is none."""
        if not self.has_wildcard:
            return self.old if is_prefix(self.old, path) else None
        nodes, least = nodes_of(path), len(self._pattern.nodes)
        for length in range(least, (len(nodes) if ANY_NODES in self._pattern.nodes else least) + 1):
            if length <= len(nodes) and self._pattern.matches_nodes(nodes[:length]):
                return ".".join(nodes[:length])
        return None

    def renamed(self, path: str) -> str | None:
        """Return the new path of an old one, or None if that does not move."""
        if (root := self.root_of(path)) is None:
            return None
        if not self.has_wildcard:
            return self.new + path[len(root) :]
        nodes, matched, at = nodes_of(root), [], 0
        for node in self._pattern.nodes:
            end = at + 1 + (len(nodes) - len(self._pattern.nodes) if node == ANY_NODES else 0)
            if is_wildcard(node):
                matched.append(".".join(nodes[at:end]))
            at = end
        levels = iter(matched)
        return ".".join(next(levels) if is_wildcard(node) else node for node in nodes_of(self.new)) + path[len(root) :]

    def check_apart(self, old: str, new: str) -> None:
        """Raise `CommandRefused` if a path matches both patterns, so that a repeated command would move it again."""
        if self.has_wildcard and (self.root_of(new) or self.reversed.root_of(old)):
            both = new if self.root_of(new) else old
            raise CommandRefused(
                f"{pattern_text(both)} would be both an old and a new path. Use narrower patterns, or rename twice, by "
                "way of a path beside them"
            )


def moves_of_parts(
    old: str, new: str, state: MetaState, children: Callable[[str], Iterable[str]]
) -> Iterator[PathMove]:
    """Yield a move for each other part of the database or measurement `old` (`types/path_parts.py`).

    The parts beside `new` count, too, because an interrupted rename may have moved them already.
    """
    if not may_have_parts(old, matches_below=True):
        return
    old_nodes, new_nodes = nodes_of(old), nodes_of(new)
    # The name of the measurement is as far from the end in both paths.
    level = len(new_nodes) - len(old_nodes) + MEASUREMENT_LEVEL
    parts: set[Part] = set()
    for pattern in (old, new):
        listed = databases_to_list(pattern, state.databases, state.tag_keys.below, matches_below=True)
        paths = [*state.databases, *(child for database in listed for child in children(database))]
        parts.update(other_parts(pattern, paths, matches_below=True))
    tops = old_nodes[DATABASE_LEVEL], new_nodes[DATABASE_LEVEL]
    has_policies = not any(is_wildcard(top) or POLICY_SIGN in top for top in tops)
    has_keys = len(old_nodes) > MEASUREMENT_LEVEL and level >= DATABASE_LEVEL
    has_keys = has_keys and _are_two_measurements(old_nodes[MEASUREMENT_LEVEL], new_nodes[level])
    for part in sorted(parts):
        if (has_policies or not part.policy) and (has_keys or not part.keys):
            yield PathMove(part.of(old), part.of(new, level), part)


def _are_two_measurements(one: str, other: str) -> bool:
    """Tell whether two nodes are names, of which neither is a part of the other. They may be the same."""
    short, long = sorted(map(name_of, (one, other)), key=len)
    return not (appended_keys(short, long) or is_wildcard(one) or is_wildcard(other))
