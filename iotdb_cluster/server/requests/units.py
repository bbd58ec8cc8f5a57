"""Lets a collector that may only write learn the units of its series, and state those that are missing."""

from collections.abc import Mapping
from contextlib import suppress

from iotdb_cluster.errors import MalformedInput, MetadataRefused, PathIllegal, PathNotFound, TooManySeries
from iotdb_cluster.pending import gather
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.permissions import INSERT_TIMESERIES, Permissions
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.types.paths import check_series
from iotdb_cluster.types.plans import ChangePropertiesPlan, PlanKind
from iotdb_cluster.types.schema import ATTRIBUTE, TAG, TimeseriesSchema
from iotdb_cluster.types.write_limits import UNIT_CLAIMS_MAX, UNIT_MAX_CHARACTERS

_UNIT, _UNIT_AS_TAG = f"{ATTRIBUTE}unit", f"{TAG}unit"


async def claim_units(
    node: NodeParts, writes: Writes, permissions: Permissions, claims: Mapping[str, str]
) -> dict[str, str]:
    """Give each series without a unit the claimed one, and return the units that the series then have, by path.

    A series is left out if it does not exist, or if the user may not write to it. A unit is never replaced.
    """
    if len(claims) > UNIT_CLAIMS_MAX or any(not 0 < len(unit) <= UNIT_MAX_CHARACTERS for unit in claims.values()):
        raise MalformedInput(f"a call takes {UNIT_CLAIMS_MAX} units of up to {UNIT_MAX_CHARACTERS} characters")
    paths = [path for path in claims if _is_series_path(path) and permissions.has(INSERT_TIMESERIES, path)]

    async def read_series() -> dict[str, TimeseriesSchema]:
        context = node.strong_reads()
        catalog = await CatalogReader(node, context).named(paths) if paths else {}
        return {path: known.schema for path, found in catalog.items() for known in found}

    async def add_unit(series: TimeseriesSchema, unit: str) -> None:
        plan = ChangePropertiesPlan(series.path, series.props, tuple(sorted([*series.props, (_UNIT, unit)])))
        # Somebody else may have changed the series, or there is no memory for the unit. The second read tells.
        with suppress(MetadataRefused, PathNotFound, TooManySeries):
            await writes.execute(
                PlanKind.CHANGE_PROPERTIES, plan.path, encode_plan(plan), node.context.write_deadline()
            )

    found = await read_series()
    if additions := [add_unit(series, claims[path]) for path, series in found.items() if _unit_of(series) is None]:
        await gather(additions)
        found = await read_series()
    return {path: unit for path, series in found.items() if (unit := _unit_of(series)) is not None}


def _unit_of(series: TimeseriesSchema) -> str | None:
    properties = dict(series.props)
    return properties.get(_UNIT, properties.get(_UNIT_AS_TAG))


def _is_series_path(path: str) -> bool:
    try:
        check_series(path)
    except PathIllegal:
        return False
    return True
