"""Looks up paths in the schema for the warnings and the suggestions of a statement."""

from collections.abc import Callable, Iterator
from itertools import islice

import structlog

from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.storage.timeseries.schema.listing import Listed, Listing

log = structlog.get_logger()

PROBE_TIMEOUT_MS = 2_000
"""The time limit for all lookups of one `SchemaProbe` together."""


class SchemaProbe:
    """Looks up paths in the schema for a warning, and returns None if a lookup fails.

    A warning must not make its statement fail or wait for long.
    """

    def __init__(self, node: NodeParts, session: Session) -> None:
        clock, settings = node.context.clock, node.context.settings
        context = QueryContext(0, clock, settings, session.consistency, timeout_ms=PROBE_TIMEOUT_MS)
        self._catalog = CatalogReader(node, context)

    async def first(self, listing: Listing, accepts: Callable[[str], bool] | None = None) -> str | None:
        """Return the first path of a listing that `accepts` allows, "" if there is none, or None after a failure."""
        found = await self.paths(listing, accepts, 1)
        return None if found is None else "".join(found)

    async def paths(self, listing: Listing, accepts: Callable[[str], bool] | None, count: int) -> list[str] | None:
        """Return the first `count` paths of a listing that `accepts` allows, or None if the lookup fails."""

        def take(rows: Iterator[Listed]) -> list[str]:
            return list(islice(filter(accepts, (row.path for row in rows)), count))

        try:
            return await self._catalog.listings.listed(listing, take)
        except RequestError as error:
            log.debug("warning_not_checked", reason=error.message)
            return None
