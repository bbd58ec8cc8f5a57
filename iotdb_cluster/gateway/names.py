"""Turns names from requests into paths and SQL, and back."""

from iotdb_cluster.types import paths


def path_of(*names: str) -> str:
    """The path in its stored form: `root`, then a node for each name."""
    return ".".join([paths.ROOT, *map(paths.node_of, names)])


def sql_path(*names: str) -> str:
    """The same path for a statement. Every name has back quotes, because keywords need them."""
    return ".".join([paths.ROOT, *[f"`{name.replace('`', '``')}`" for name in names]])


def last_name(path: str) -> str:
    """The name of the last node of a path from a query result, without back quotes."""
    return paths.name_of(paths.nodes_of(paths.stored_path(path))[-1])
