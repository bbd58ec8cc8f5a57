"""Lists the tag keys that a user may see. Tag keys name the levels of the device paths that line protocol writes."""

from collections.abc import Iterator

from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys
from iotdb_cluster.cluster.metagroup.privileges import READ_SCHEMA
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.types.paths import WILDCARD, is_prefix, nodes_of


async def visible_tag_keys(node: NodeParts, session: Session, path: str) -> list[PathKeys]:
    """Return the lists of tag keys that are registered at and below a path, as far as the user may see them.

    A list names the levels of some devices' paths. It is visible if the user may see the schema of all these devices,
    or of an existing series of one.
    """
    known = node.cluster.ready_state().tag_keys.below(path)
    permissions = Permissions(node, session)
    if permissions.visible() is None:
        return list(known)
    places = permissions.places(READ_SCHEMA)
    context = QueryContext(0, node.context.clock, node.context.settings, session.consistency)
    catalog = CatalogReader(node, context)

    async def is_seen(above: str, key_count: int) -> bool:
        if any(is_prefix(place, above) for place in places):
            return True
        series_depth = len(nodes_of(above)) + key_count + 1
        for place in sorted(places):
            missing_levels = series_depth - len(nodes_of(place))
            if is_prefix(above, place) and missing_levels >= 0:
                pattern = ".".join([place, *[WILDCARD] * missing_levels])
                if await catalog.listings.listed(Listing(pattern, False, Kind.SERIES, limit=1), _has_any):
                    return True
        return False

    return [(above, keys) for above, keys in known if await is_seen(above, len(keys))]


def _has_any(rows: Iterator[Listed]) -> bool:
    return next(rows, None) is not None
