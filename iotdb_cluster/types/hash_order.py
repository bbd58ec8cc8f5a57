"""The order in which Apache IoTDB lists names where a statement asks for none: that of Java's hash tables.

In the current dialect, columns under a wildcard come in this order, so that SLIMIT takes the same ones.
"""

from collections.abc import Collection, Sequence
from typing import Any

from iotdb_cluster.types.helpers.name_caches import cache_of_names
from iotdb_cluster.types.paths import split_series

_LEAST_SIZE = 16
_NAMES_KEPT = 1 << 16
_UINT32 = 0xFFFF_FFFF


@cache_of_names(_NAMES_KEPT)
def _hash(name: str) -> int:
    value = 0
    for character in name:
        value = (31 * value + ord(character)) & _UINT32
    return value


def bucket_of_hash[Hashes: Any](value: Hashes, size: int) -> Hashes:
    """Return the bucket of a hash in a Java hash table with `size` buckets. For an array of hashes, return an array."""
    bucket: Hashes = (value ^ (value >> 16)) & (size - 1)
    return bucket


def table_size(count: int, size: int = _LEAST_SIZE) -> int:
    """Return the number of buckets of a Java hash table that began with `size`, once it holds `count` names."""
    while 4 * count > 3 * size:
        size *= 2
    return size


def in_hash_order(names: Collection[str], size: int = _LEAST_SIZE) -> list[str]:
    """Sort names as a Java `HashMap` lists them, whose table begins with `size` buckets and grows.

    Names in the same bucket are sorted.
    """
    size = table_size(len(names), size)
    return sorted(sorted(names), key=lambda name: bucket_of_hash(_hash(name), size))


def lists_in_hash_order(lists: Collection[tuple[str | None, ...]]) -> list[tuple[str | None, ...]]:
    """Sort lists of names as a Java `HashMap` with these lists as keys would. None stands for Java's null."""

    def bucket(names: tuple[str | None, ...]) -> int:
        value = 1
        for name in names:
            value = (31 * value + (0 if name is None else _hash(name))) & _UINT32
        return bucket_of_hash(value, size)

    size = table_size(len(lists))
    return sorted(lists, key=bucket)


def tree_order(paths: Sequence[str]) -> list[int]:
    """Return the positions in `paths` in depth-first order of the path tree, with the children of a node in Java's hash
    order.
    """
    positions: dict[str, list[int]] = {}
    children: dict[str, dict[str, str]] = {}
    for position, path in enumerate(paths):
        positions.setdefault(path, []).append(position)
        child = path
        while child:
            above, name = split_series(child)
            siblings = children.setdefault(above, {})
            siblings[name], child = child, "" if siblings else above
    order: list[int] = []
    waiting = [""]
    while waiting:
        order += positions.get(node := waiting.pop(), ())
        if below := children.get(node):
            waiting += [below[name] for name in reversed(in_hash_order(below))]
    return order
