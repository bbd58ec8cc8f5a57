"""The inner nodes of the schema, with the counts and the order that listings need."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from iotdb_cluster.storage.timeseries.schema.templates import Template


@dataclass(frozen=True)
class SimilarLeaves:
    """Devices without children that have the same template."""

    template: Template
    created: Sequence[Sequence[int]]
    """The positions of the series of each device in the order of creation."""

    @cached_property
    def were_created_in_turn(self) -> bool:
        """True if whole devices were created one after the other, in the order of the template, and nothing between."""
        width, first = len(self.created[0]), self.created[0][0]
        starts = range(first, first + width * len(self.created), width)
        return all(own == range(start, start + width) for own, start in zip(self.created, starts, strict=True))


class Branch:
    """A node of the tree with devices below it. Changed by one thread, under the store's lock."""

    __slots__ = ("_kept_leaves", "_kept_until", "_oldest_first", "children", "devices", "series", "size_bytes")

    def __init__(self) -> None:
        self.children: dict[str, int] = {}
        """The paths of the devices and branches directly below. No series in one was created before its number."""
        self.devices = self.series = 0
        """The devices on all levels below, and their series."""
        self.size_bytes = 0
        """The memory of this branch and of all below it. A shared template counts where it was used first."""
        self._oldest_first: list[str] | None = []
        self._kept_leaves: dict[int, SimilarLeaves] = {}
        """What listings have found from some positions of `oldest_first` on. A new child leaves these valid."""
        self._kept_until = 0
        """No child with a greater number is among the kept leaves."""

    def oldest_first(self) -> Sequence[str]:
        """The children, sorted by their numbers. The result may grow while it is read."""
        if self._oldest_first is None:
            self._oldest_first = sorted(self.children, key=self.children.__getitem__)
        return self._oldest_first

    def kept_leaves(self, children: Sequence[str], begin: int) -> SimilarLeaves | None:
        """What `keep_leaves` has got for these children, unless one of them has changed since."""
        return self._kept_leaves.get(begin) if children is self._oldest_first else None

    def keep_leaves(self, children: Sequence[str], begin: int, leaves: SimilarLeaves) -> None:
        """Note that the children from `begin` on are these leaves. Any thread may call this under the store's lock."""
        if children is self._oldest_first:
            last = children[begin + len(leaves.created) - 1]
            self._kept_leaves[begin] = leaves
            self._kept_until = max(self._kept_until, self.children[last])

    def forget_leaves(self) -> None:
        self._kept_leaves.clear()
        self._kept_until = 0

    def add(self, child: str, created: int) -> None:
        """A series was created at or below a child."""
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
