"""The inner nodes of the schema, with the counts and the order that listings need.

A series' *creation number* is its position in the order in which all series were created.
"""

from collections.abc import Sequence


class Branch:
    """An inner node of the schema tree, with devices below it. One thread changes it, under the store's lock."""

    __slots__ = ("_oldest_first", "children", "devices", "series", "size_bytes")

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
        self._oldest_first: list[str] | None = None
        """None until a listing needs it. A list for every branch would double the time of a garbage collection."""

    def oldest_first(self) -> Sequence[str]:
        """Return the paths of the children, sorted by their creation numbers. The list may grow while it is read."""
        if self._oldest_first is None:
            self._oldest_first = sorted(self.children, key=self.children.__getitem__)
        return self._oldest_first

    def add(self, child: str, created: int) -> None:
        """Record that a series with the creation number `created` was created at or below a child."""
        known, order = self.children.get(child), self._oldest_first
        if known is None and order is not None and (not order or self.children[order[-1]] < created):
            self.children[child] = created
            order.append(child)
        elif known is None or created < known:
            self.children[child] = created
            self._oldest_first = None

    def remove(self, child: str) -> None:
        del self.children[child]
        self._oldest_first = None


NO_BRANCH = Branch()
