"""Finds the paths whose series take most of the memory, and the level at which they differ.

Usually a collector has put an id into a tag, or into the name of a field. The work depends on the depth of the tree,
but not on the number of series.
"""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.schema.branches import NO_BRANCH
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.paths import ROOT, nodes_of

_LEAST_SHARE = 10
"""A path is reported only if its series take more than the total memory divided by this number."""

_MOST_CHILDREN = 100
"""The search does not descend into a path with more children than this."""


class Crowd(NamedTuple):
    """A path whose series take much of the schema's memory, with their number and size."""

    path: str
    series: int
    size_bytes: int
    example: str
    """The path of one of the devices below `path`."""
    level: int
    """The level, from `path` down to `example`, that has the most different names. The level of `root` is 0.

    It may be the level of the measurements.
    """


def crowds(tree: SchemaTree) -> list[Crowd]:
    """Return paths whose series take a large share of the schema's memory. The caller must hold the store's lock."""
    paths = _largest(tree, ROOT, tree.size_bytes // _LEAST_SHARE) if tree.devices else ()
    return [_crowd_at(tree, path) for path in paths]


def _largest(tree: SchemaTree, path: str, least_bytes: int) -> Iterator[str]:
    """Yield the deepest paths whose series take more than `least_bytes`.

    A device has no size of its own, so its parent stands for it. The descent also ends at a path with more than
    `_MOST_CHILDREN` children, or with most of its bytes outside of its large children.
    """
    children = tree.branches[path].children
    large = []
    if len(children) <= _MOST_CHILDREN:
        large = [child for child in children if tree.branches.get(child, NO_BRANCH).size_bytes > least_bytes]
    rest_bytes = tree.branches[path].size_bytes - sum([tree.branches[child].size_bytes for child in large])
    if not large or 2 * rest_bytes > tree.branches[path].size_bytes:
        yield path
        return
    for child in large:
        yield from _largest(tree, child, least_bytes)


def _crowd_at(tree: SchemaTree, path: str) -> Crowd:
    name_counts: list[int] = []
    example = path
    while (branch := tree.branches.get(example)) is not None:
        name_counts.append(len(branch.children))
        newest = islice(reversed(branch.children), _MOST_CHILDREN)
        example = max(newest, key=lambda child: _series_at(tree, child))
    name_counts.append(_series_at(tree, example))
    level = len(nodes_of(path)) + name_counts.index(max(name_counts))
    return Crowd(path, tree.branches[path].series, tree.branches[path].size_bytes, example, level)


def _series_at(tree: SchemaTree, path: str) -> int:
    device = tree.devices.get(path)
    return tree.branches.get(path, NO_BRANCH).series + (0 if device is None else len(device.created))
