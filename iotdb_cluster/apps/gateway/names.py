"""Turns names from requests into paths and SQL, and back."""

import re

from iotdb_cluster.types import paths

_WILDCARD_NODE = re.compile(r"\w*\*[\w*]*")


def path_of(*names: str) -> str:
    """Return the path with these names below `root`, spelled as the cluster stores it."""
    return ".".join([paths.ROOT, *map(paths.node_of, names)])


def sql_path(*names: str) -> str:
    """Return the path with these names below `root`, written for SQL.

    Every name is in backticks, because keywords need them.
    """
    return ".".join([paths.ROOT, *map(_quoted, names)])


def sql_nodes(pattern: str) -> list[str]:
    """Return the levels below `root` of a path pattern, converted from the cluster's stored spelling to SQL.

    All levels are in backticks, except for those with wildcards.
    """
    nodes = paths.nodes_of(pattern)[1:]
    return [node if _WILDCARD_NODE.fullmatch(node) else _quoted(paths.name_of(node)) for node in nodes]


def _quoted(name: str) -> str:
    return f"`{name.replace('`', '``')}`"


def last_name(path: str) -> str:
    """Return the last level of a path from a query result, without backticks."""
    return paths.name_of(paths.nodes_of(paths.stored_path(path))[-1])
