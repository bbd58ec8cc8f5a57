r"""Finds the other parts of a database or a measurement of line protocol, which lie beside its plain path.

Line protocol stores the measurement `press` of the database `works` in up to three kinds of place:

| lines | path |
|---|---|
| the usual ones | `root.works.press` |
| those whose usual path is taken (`tag_paths.py`) | `root.works.press,machine`, or `root.works.press\` without tags |
| those with the retention policy `raw` | `root.works@raw.press`, and again its names with tag keys |

`rename` includes all parts. Other statements and commands never reach beyond their path, and name the parts that they
leave out. A path that names a tag value means only some devices, and so has no other parts.
"""

from collections.abc import Callable, Container, Iterable, Sequence, Sized
from typing import NamedTuple

from iotdb_cluster.types.paths import ROOT, name_of, node_of, nodes_of
from iotdb_cluster.types.patterns import BELOW, WILDCARDS, Pattern, is_wildcard
from iotdb_cluster.types.tag_paths import count_appended_keys

POLICY_SIGN = "@"
"""The separator in the name of the database that holds a retention policy.

The policy `raw` of the database `plant` is the database `plant@raw`.
"""
DATABASE_LEVEL, MEASUREMENT_LEVEL = 1, 2
PATTERNS_MAX = 20
"""The most patterns of a statement whose parts are looked up. A program makes a longer list from existing paths."""
_SHOWN_MAX = 20


class Part(NamedTuple):
    """What a part appends to the names of the database and of the measurement, such as `@raw` and `,machine`."""

    policy: str = ""
    keys: str = ""

    @property
    def content(self) -> str:
        return "lines with other tag keys" if self.keys else "a retention policy"

    def of(self, path: str, measurement_level: int = MEASUREMENT_LEVEL) -> str:
        """Return the path or pattern that is to this part what `path` is to the plain one."""
        nodes = list(nodes_of(path))
        for level, suffix in ((measurement_level, self.keys), (DATABASE_LEVEL, self.policy)):
            if suffix:
                nodes[level] = node_of(name_of(nodes[level]) + suffix)
        return ".".join(nodes)

    def is_database(self, pattern: str, databases: Container[str]) -> bool:
        """Tell whether this part of a pattern is a whole database, which counts even if it has no series."""
        return self.of(pattern).removesuffix(BELOW) in databases

    def includes(self, series: str, pattern: str) -> bool:
        """Tell whether a series at or below a match of `self.of(pattern)` is one that `pattern` stands for.

        A series with another number of levels belongs to a measurement with a comma in its name. And if the pattern
        ends with a name, only a field can be meant, because the levels of this part stand for other tags.
        """
        if not self.keys:
            return True
        *tags, field = nodes_of(series)[MEASUREMENT_LEVEL + 1 :] or ("",)
        below = nodes_of(pattern)[MEASUREMENT_LEVEL + 1 :]
        is_meant = not below or is_wildcard(below[-1]) or Pattern.of_statement(self.of(pattern)).matches(series)
        return bool(field) and len(tags) == count_appended_keys(self.keys) and is_meant


def databases_to_list(
    pattern: str, databases: Iterable[str], tag_keys_of: Callable[[str], Sized], *, matches_below: bool
) -> list[str]:
    """Return the paths on the first level whose children `other_parts` needs to know.

    `tag_keys_of` returns the lists of tag keys at and below a path. Keys are appended to the name of a measurement only
    if it has such a list or a comma, so other databases, which may have very many children, need no listing.
    """
    nodes = nodes_of(pattern)
    if not _means_all(nodes, MEASUREMENT_LEVEL, matches_below) or is_wildcard(nodes[MEASUREMENT_LEVEL]):
        return []
    tops = {nodes_of(database)[DATABASE_LEVEL] for database in databases}
    related = sorted(f"{ROOT}.{top}" for top in tops if _policy_of(top, nodes[DATABASE_LEVEL]) is not None)
    name = nodes[MEASUREMENT_LEVEL]
    return [path for path in related if "," in name or tag_keys_of(f"{path}.{name}")]


def may_have_parts(pattern: str, *, matches_below: bool) -> bool:
    """Tell whether a pattern means all devices of a database or a measurement."""
    return any(_means_all(nodes_of(pattern), level, matches_below) for level in (DATABASE_LEVEL, MEASUREMENT_LEVEL))


def other_parts(pattern: str, paths: Iterable[str], *, matches_below: bool) -> list[Part]:
    """Return the other parts of the database or measurement of which a pattern means all devices.

    `paths` are all databases, and the children of `databases_to_list`. A part need not have a matching series.
    """
    if not may_have_parts(pattern, matches_below=matches_below):
        return []
    nodes = nodes_of(pattern)
    has_name = _means_all(nodes, MEASUREMENT_LEVEL, matches_below) and not is_wildcard(nodes[MEASUREMENT_LEVEL])
    name = name_of(nodes[MEASUREMENT_LEVEL]) if has_name else None
    parts: set[Part] = set()
    for _, top, *below in map(nodes_of, paths):
        if (policy := _policy_of(top, nodes[DATABASE_LEVEL])) is None:
            continue
        parts.add(Part(policy))
        if name is not None and below and (keys := appended_keys(name, name_of(below[0]))):
            parts.add(Part(policy, keys))
    return sorted(parts - {Part()})


def appended_keys(measurement: str, name: str) -> str:
    """Return what a name appends to a measurement of which it is a part, and otherwise an empty string."""
    suffix = name.removeprefix(measurement)
    return suffix if name.startswith(measurement) and count_appended_keys(suffix) is not None else ""


def plain_measurement(name: str) -> str:
    """Return the shortest name of which a name is a part, such as `press` for `press,zone`, or else the name itself.

    So all parts of a measurement have the same result, even if its own name has a comma.
    """
    prefixes = (name[:end] for end, character in enumerate(name) if end and character in ",\\")
    return next((prefix for prefix in prefixes if appended_keys(prefix, name)), name)


def _means_all(nodes: Sequence[str], level: int, matches_below: bool) -> bool:
    """Tell whether a pattern means all devices below one of its levels, with all their fields or with one."""
    if len(nodes) <= level:
        return False
    below = nodes[level + 1 :]
    if not below:
        return matches_below
    # A single name in a pattern that matches the paths below it may be a tag value as well as a field.
    return WILDCARDS.issuperset(below[:-1] if len(below) > 1 or not matches_below else below)


def _policy_of(top: str, wanted: str) -> str | None:
    """Return what a node of the first level appends to the node `wanted` of a pattern, or None if it is unrelated."""
    if is_wildcard(wanted):
        return "" if Pattern.of_statement(f"{ROOT}.{wanted}").matches_nodes((ROOT, top)) else None
    name, database = name_of(top), name_of(wanted)
    return name.removeprefix(database) if name == database or name.startswith(database + POLICY_SIGN) else None


def left_out_text(pattern: str, parts: Sequence[Part], text: Callable[[str], str]) -> str:
    """Return the sentences that name the parts which a pattern leaves out. `text` writes a pattern as SQL."""
    paths = [text(part.of(pattern)) for part in parts]
    others = f", and {len(paths) - 1:,} more" if len(paths) > 1 else ""
    unshown = f" and {len(paths) - _SHOWN_MAX:,} more" if len(paths) > _SHOWN_MAX else ""
    name = nodes_of(pattern)[MEASUREMENT_LEVEL : MEASUREMENT_LEVEL + 1]
    whole = "database" if WILDCARDS.issuperset(name) else "measurement"
    return (
        f"{text(pattern)} leaves out {paths[0]}, which holds {parts[0].content}{others}. "
        f"For the whole {whole}, the paths are {', '.join([text(pattern), *paths[:_SHOWN_MAX]])}{unshown}"
    )
