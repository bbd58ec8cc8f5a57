"""The inner nodes of the schema, with the counts and the order that listings need.

A series' *creation number* is its position in the order in which all series were created. A *leaf* is a device without
children, and its *template* is its set of measurements.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from iotdb_cluster.storage.timeseries.schema.templates import Template


@dataclass(frozen=True)
class SimilarLeaves:
    """Devices without children that have the same template (set of measurements)."""

    template: Template
    created: Sequence[Sequence[int]]
    """For each device, the positions of its series in the order in which all series were created."""

    @cached_property
    def were_created_in_turn(self) -> bool:
        """True if the devices were created whole, one after the other, with their series in the template's order.

        No other series may have been created in between.
        """
        width, first = len(self.created[0]), self.created[0][0]
        starts = range(first, first + width * len(self.created), width)
        return all(own == range(start, start + width) for own, start in zip(self.created, starts, strict=True))


class Branch:
    """An inner node of the schema tree, with devices below it. One thread changes it, under the store's lock."""

    __slots__ = ("_kept_leaves", "_kept_until", "_oldest_first", "children", "devices", "series", "size_bytes")

    def __init__(self) -> None:
        self.children: dict[str, int] = {}
        """The paths of the devices and branches directly below, each with a creation number.

        Series are numbered in the order of their creation, and no series at or below a child has a lower number than
        the child.
        """
        self.devices = self.series = 0
        """The number of devices on all levels below, and the number of their series."""
        self.size_bytes = 0
        """The memory of this branch and of all below it. A shared template counts where it was used first."""
        self._oldest_first: list[str] | None = []
        self._kept_leaves: dict[int, SimilarLeaves] = {}
        """The stretches of childless devices with equal measurements that listings have found among the children.

        They are keyed by their first position in `oldest_first`, and stay valid when a child is added at its end.
        """
        self._kept_until = 0
        """The greatest creation number of any child among the cached leaves."""

    def oldest_first(self) -> Sequence[str]:
        """Return the paths of the children, sorted by their creation numbers. The list may grow while it is read."""
        if self._oldest_first is None:
            self._oldest_first = sorted(self.children, key=self.children.__getitem__)
        return self._oldest_first

    def kept_leaves(self, children: Sequence[str], begin: int) -> SimilarLeaves | None:
        """Return the cached stretch of devices with equal measurements that begins at position `begin` of `children`.

        The result is None if there is none, or if `children` is no longer the current result of `oldest_first`.
        """
        return self._kept_leaves.get(begin) if children is self._oldest_first else None

    def keep_leaves(self, children: Sequence[str], begin: int, leaves: SimilarLeaves) -> None:
        """Cache that the children from position `begin` on are these similar devices.

        Nothing is cached if `children` is no longer the current result of `oldest_first`. Any thread may call this
        method under the store's lock.
        """
        if children is self._oldest_first:
            last = children[begin + len(leaves.created) - 1]
            self._kept_leaves[begin] = leaves
            self._kept_until = max(self._kept_until, self.children[last])

    def forget_leaves(self) -> None:
        self._kept_leaves.clear()
        self._kept_until = 0

    def add(self, child: str, created: int) -> None:
        """Record that a series with the creation number `created` was created at or below a child."""
        known, order = self.children.get(child), self._oldest_first
        if known is None and order is not None and (not order or self.children[order[-1]] < created):
            self.children[child] = created
            order.append(child)
        elif known is None or created < known:
            self.children[child] = created
            self._oldest_first = None
            self.forget_leaves()
        elif known <= self._kept_until:
            self.forget_leaves()

    def remove(self, child: str) -> None:
        del self.children[child]
        self._oldest_first = None


NO_BRANCH = Branch()
