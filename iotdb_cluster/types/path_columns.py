"""Takes many paths apart at once, without a Python loop over them. The paths must be valid, and in stored form."""

import re
from collections.abc import Sequence
from itertools import repeat

from iotdb_cluster.types.paths import nodes_of

_NODE = r"(?:[^.`\n]++|`(?:[^`\n]++|``)*+`)"


def depths_of(paths: Sequence[str]) -> list[int]:
    """Return the level of the last node of each path. The level of `root` is 0."""
    if "`" in "".join(paths):
        return list(map(str.count, sort_keys_of(paths), repeat("\0")))
    return list(map(str.count, paths, repeat(".")))


def nodes_at(paths: Sequence[str], level: int) -> list[str]:
    """Return the node of each path at a level, or an empty string if the path ends above it."""
    return _found_in_each(rf"(?:(?:{_NODE}\.){{{level}}}({_NODE}))?", paths)


def paths_at(paths: Sequence[str], level: int) -> list[str]:
    """Return each path without its nodes below a level."""
    return _found_in_each(rf"({_NODE}(?:\.{_NODE}){{0,{level}}})", paths)


def sort_keys_of(paths: Sequence[str]) -> list[str]:
    """Return a string for each path, such that the strings compare like the tuples of the paths' nodes."""
    text = "\n".join(paths)
    if "`" not in text:
        return text.replace(".", "\0").split("\n") if paths else []
    return ["\0".join(nodes_of(path)) if "`" in path else path.replace(".", "\0") for path in paths]


def _found_in_each(start: str, paths: Sequence[str]) -> list[str]:
    return re.findall(rf"{start}[^\n]*+\n", "\n".join(paths) + "\n") if paths else []
