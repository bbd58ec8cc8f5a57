"""Converts paths of format 1, the format of the first release, to the form in which paths are stored now.

Format 1 kept names as clients wrote them. Only the last node of a path could be in quotes, `"` or `'`, which were part
of its name. A backtick was an ordinary character. Such a name is converted as if a client had sent the same text today,
so programs find their series again. A name in stored form stays as it is.
"""

from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.paths import WILDCARD, stored_node, stored_path
from iotdb_cluster.types.patterns import Pattern


def old_nodes(path: str) -> tuple[str, ...]:
    opening = path.find("." + path[-1]) if path.endswith(('"', "'")) else -1
    return tuple(path.split(".")) if opening < 0 else (*path[:opening].split("."), path[opening + 1 :])


def old_split(series: str) -> tuple[str, str]:
    """Split a series path of format 1 into its device and its measurement."""
    *device, measurement = old_nodes(series)
    return ".".join(device), measurement


def old_pattern(path: str) -> Pattern:
    """Parse a pattern of format 1. Match it only against the result of `old_nodes`."""
    return Pattern(path, old_nodes(path))


def respelled(path: str) -> str:
    """Return a path or pattern with the quotes that are stored now, whichever version of the storage format wrote it.

    In that form, a name is in backticks only if it has a dot, an asterisk or a quote.
    """
    try:
        return stored_path(path)
    except PathIllegal:
        # Its backticks do not pair up, so they belong to the names.
        return ".".join([node if node == WILDCARD else stored_node(node) for node in old_nodes(path)])
