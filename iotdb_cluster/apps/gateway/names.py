"""Turns names from requests into paths and SQL, and back."""

import re

from iotdb_cluster.types import paths

_WILDCARD_NODE = re.compile(r"\w*\*[\w*]*")


def path_of(*names: str) -> str:
    """The path in its stored form: `root`, then a node for each name."""
    return ".".join([paths.ROOT, *map(paths.node_of, names)])


def sql_path(*names: str) -> str:
    """The same path for a statement. Every name has back quotes, because keywords need them."""
    return ".".join([paths.ROOT, *map(_quoted, names)])


def sql_nodes(pattern: str) -> list[str]:
    """The nodes below `root` of a stored pattern, for a statement. Only those with wildcards have no back quotes."""
    nodes = paths.nodes_of(pattern)[1:]
    return [node if _WILDCARD_NODE.fullmatch(node) else _quoted(paths.name_of(node)) for node in nodes]


def _quoted(name: str) -> str:
    return f"`{name.replace('`', '``')}`"


def last_name(path: str) -> str:
    """The name of the last node of a path from a query result, without back quotes."""
    return paths.name_of(paths.nodes_of(paths.stored_path(path))[-1])
