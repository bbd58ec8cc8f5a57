"""Sorts the children of a node into the order of a Java hash map, with arrays instead of a loop over characters."""

from collections.abc import Iterable

import numpy as np

from iotdb_cluster.types.hash_order import bucket_of_hash, in_hash_order, table_size

_MANY_NAMES = 32
_LONGEST_NAME = 256
"""The longest name that is hashed with arrays. All names are padded to the longest one, which costs memory."""
_WEIGHTS = np.array([pow(31, exponent, 1 << 32) for exponent in reversed(range(_LONGEST_NAME))], np.uint32)
"""The weight of each character in Java's string hash: a power of 31, and 1 for the last character."""


def children_in_hash_order(parent: str, children: Iterable[str]) -> list[str]:
    """Return the paths of a node's children in the order of a Java hash map of their names (`in_hash_order`)."""
    begin, paths = len(parent) + 1, sorted(children)
    width = max(map(len, paths), default=begin) - begin
    if len(paths) < _MANY_NAMES or width > _LONGEST_NAME:
        return [f"{parent}.{name}" for name in in_hash_order([path[begin:] for path in paths])]
    padded = "".join([path[begin:].rjust(width, "\0") for path in paths]).encode("utf-32-le", "surrogatepass")
    hashes = np.frombuffer(padded, "<u4").reshape(-1, width) @ _WEIGHTS[-width:]
    order = np.argsort(bucket_of_hash(hashes, table_size(len(paths))), kind="stable")
    return [paths[at] for at in order.tolist()]
