"""Describes the contents of a database, so that the sender of a pipe can compare the source with its copy.

The description consists of the schema, and of *range digests*: the count and checksum of the points of a device or
series in a time range.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.controllers.clocks.guarded_time import without_jumps_ns
from iotdb_cluster.cluster.metagroup.continuous.state import latest_expiry
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.checksums import digests_of
from iotdb_cluster.server.query.scan.device_kinds import schema_versions
from iotdb_cluster.server.query.scan.devices import PAGE_CELLS, DeviceCursor
from iotdb_cluster.server.requests.pipes.call import PipeCall
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.pipes import (
    DIGEST_MAX_POINTS,
    Database,
    DigestRequest,
    DigestResponse,
    DigestTable,
    ExpiredTimes,
    PipeSchema,
    RangeDigest,
    Scope,
    add_digests,
)
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import Measurement

_CACHED_DEVICES = 200_000
_DIGESTS_MAX = 100_000

Columns = Mapping[str, frozenset[ColumnKey]]
"""The names and types of the series of each device, by the device's path relative to its database."""


class _Known(NamedTuple):
    version: int
    columns: Columns


class _ColumnsCache(BoundedCache[Database, _Known]):
    def __init__(self) -> None:
        super().__init__(_CACHED_DEVICES)


async def schema_of(call: PipeCall, database: Database) -> PipeSchema:
    state = await call.state_with(database)
    begin = len(database.path)

    def by_device(rows: Iterable[Listed]) -> dict[str, tuple[Measurement, ...]]:
        # Similar devices share their runs. `runs` keeps the ids valid.
        runs: dict[int, tuple[Measurement, ...]] = {}
        runs_of: dict[str, list[int]] = {}
        for row in rows:
            runs[id(row.run)] = row.run
            runs_of.setdefault(row.path[begin:], []).append(id(row.run))
        joined = cache(
            lambda ids: tuple(sorted((series for run in ids for series in runs[run]), key=attrgetter("name")))
        )
        return {device: joined(tuple(ids)) for device, ids in runs_of.items()}

    listing = Listing(database.path + BELOW, matches_below=False, kind=Kind.SERIES, in_runs=True)
    devices = await call.catalog.listings.listed(listing, by_device)
    return PipeSchema(devices, tuple((path[begin:], keys) for path, keys in state.tag_keys.below(database.path)))


async def columns_of(call: PipeCall, database: Database) -> Columns:
    """Return the names and types of a database's series, by device. They are cached until the schema changes."""
    known_columns = call.node.caches.of(_ColumnsCache)
    version = (await schema_versions(call.catalog.finder, database.path + BELOW, None)).common
    known = known_columns.get(database)
    if known is None or known.version != version:
        devices = (await schema_of(call, database)).devices
        kinds = {id(kind): kind for kind in devices.values()}
        keys = {key: frozenset((series.name, series.data_type) for series in kind) for key, kind in kinds.items()}
        known = _Known(version, {device: keys[id(kind)] for device, kind in devices.items()})
        known_columns.put(database, known, len(devices))
    return known.columns


async def digests(call: PipeCall, request: DigestRequest) -> DigestResponse:
    database = request.database
    await call.state_with(database)
    known = await columns_of(call, database)
    every = [database.path + device for device in sorted(known)]
    by_scope: list[tuple[RangeDigest, ...]] = []
    points_left = min(max(1, request.max_points), DIGEST_MAX_POINTS)
    is_complete = True
    for scope in request.scopes:
        named = None if scope.devices is None else sorted(known.keys() & set(scope.devices))
        devices = every if named is None else [database.path + device for device in named]
        counted, is_whole = await _count(call, request._replace(max_points=points_left), scope, devices)
        if is_whole or not by_scope:
            by_scope.append(counted)
            is_complete = is_whole
        points_left -= sum(digest.points for digest in counted)
        if not is_whole or points_left <= 0 or sum(map(len, by_scope)) > _DIGESTS_MAX:
            break
    # Expiry goes on during the scan, and so may a DROP.
    state = await call.state_with(database)
    # The sender skips the points that the centre would refuse. So a jump of the clock must not count.
    guarded_ns = without_jumps_ns(call.node.context, call.node.cluster, call.node.agreed_time_ns())
    by_ttl = expiry_in(database.path, expiry_of(state, guarded_ns))
    deleted = _relative(database, _deleted_in(state, database.path, by_ttl))
    refused = _relative(database, by_ttl)
    return DigestResponse(tuple(by_scope), is_complete, deleted, refused)


async def _count(
    call: PipeCall, request: DigestRequest, scope: Scope, devices: Sequence[str]
) -> tuple[tuple[RangeDigest, ...], bool]:
    """Compute the count and checksum of these devices' points in the time range of `scope`.

    Return these digests, and False if the scan has stopped early because there were too many points or digests.
    """
    totals = DigestTable()
    points = 0
    begin = len(request.database.path)
    scan = DeviceScan(devices, None, scope.first, scope.last, RowChoice.WITH_VALUES, takes_sparse_pages=True)
    cursor = DeviceCursor(call.catalog.finder, scan, min(PAGE_CELLS, 2 * request.max_points))
    while cursor.has_more:
        if (points > request.max_points or len(totals) > _DIGESTS_MAX) and scope.first < scope.last:
            return tuple(totals.values()), False
        positions, page = await cursor.next_page()
        filled = np.flatnonzero(page.counts)
        relative_paths = tuple([devices[at][begin:] for at in positions[filled].tolist()])
        rows = DeviceRows(relative_paths, np.cumsum(page.counts[filled], dtype=ENDS), page.times, page.columns)
        counted = list(digests_of(rows, by_series=request.by_series))
        add_digests(totals, counted)
        points += sum(digest.points for digest in counted)
    return tuple(totals.values()), True


def _deleted_in(state: MetaState, database: str, by_ttl: Mapping[str, int]) -> dict[str, int]:
    """Return how far expiry may have deleted points of a database, by device or pattern.

    If its expiry waits for continuous queries or pipes, a database deletes only as far as the meta log has recorded.
    Any other database may also have deleted up to the times in `by_ttl`.
    """
    recorded = expiry_in(database, dict(state.continuous_queries.expired))
    return recorded if state.continuous_queries.guard_of(database) else latest_expiry(recorded, by_ttl)


def _relative(database: Database, times: Mapping[str, int]) -> ExpiredTimes:
    if all(time == LEAST_TIME for time in times.values()):
        return ExpiredTimes()
    return ExpiredTimes({rule[len(database.path) :]: time for rule, time in times.items()})
