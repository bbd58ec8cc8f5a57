"""A query of which a test carries out the steps one by one."""

from collections.abc import Coroutine, Sequence
from typing import Any

from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import Catalog, KnownSeries
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.scene import Scene

MINUTE_MS = 60_000


class PointQuery:
    """One query at a node. It finds series, and counts their points later."""

    def __init__(self, scene: Scene, node: SimNode) -> None:
        parts, context = node.node.parts().node, node.node.context
        self._scene, self._node = scene, node
        running = QueryContext(1, context.clock, context.settings, "strong")
        self._catalog = CatalogReader(parts, running)
        self._sources = Sources(self._catalog.finder)

    def find(self, path: str) -> Sequence[KnownSeries]:
        """The series below a path."""
        found: Catalog = self._run(self._catalog.find([path]))
        return found[path]

    def count(self, series: KnownSeries) -> int:
        """The number of points of a series."""
        self._sources.context.begin_call()
        return len(self._run(scan_rows(self._sources, [series], None, [0]).next_rows()))

    def _run(self, work: Coroutine[Any, Any, Any]) -> Any:
        over: list[Any] = []
        self._node.run(work, lambda answer, error: over.append(error or answer))
        self._scene.run_until(lambda: None if over else "a query hangs", 2 * MINUTE_MS, "a query")
        if isinstance(over[0], Exception):
            raise over[0]
        return over[0]
