"""Scans many devices a page at a time, on this node or another one (docs/internals/reads.md, "Scans of devices")."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import islice, repeat
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.numbering import numbered
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.scan_progress import ScanProgress
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote.calls import ScanRequest
from iotdb_cluster.server.query.scan.routes import GroupVersion, RouteFinder
from iotdb_cluster.server.query.scan.slot_checks import check_held, check_known, check_readable
from iotdb_cluster.server.query.scan.store_pages import page_of_store
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, empty_page
from iotdb_cluster.types.devices import DeviceScan, RowLimit
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.path_columns import depths_of, paths_at
from iotdb_cluster.types.paths import is_prefix, split_series
from iotdb_cluster.types.spans import Span

PAGE_CELLS = 1 << 20
_CELL_BYTES = 9
"""The maximum size of a cell on the wire, apart from the content of a string."""
_CACHED_CHARACTERS = 1 << 21
_CACHED_REGIONS = 64
"""The maximum number of `_Region`s in the cache.

It is small, because each keeps a whole state of the meta group in memory.
"""

Readable = frozenset[str] | None
"""The measurements of a device that a user may read. None stands for all."""


class ReadGrants:
    """The paths at and below which a user may read."""

    def __init__(self, places: Iterable[str]) -> None:
        self.places = frozenset(places)
        self._names: dict[str, frozenset[str]] = {}
        for device, name in map(split_series, self.places):
            self._names[device] = self._names.get(device, frozenset()) | {name}

    def of_device(self, device: str) -> Readable:
        path = device
        while path:
            if path in self.places:
                return None
            path = split_series(path)[0]
        return self._names.get(device, frozenset())

    def of_devices(self, devices: Sequence[str]) -> tuple[list[Readable], Positions]:
        """Return the different results of `of_device` for some valid paths, and the position of each one's result."""
        readable = np.fromiter(map(self._names.get, devices, repeat(frozenset())), object, len(devices))
        for level in set(depths_of(list(self.places))):
            readable[np.fromiter(map(self.places.__contains__, paths_at(devices, level)), np.bool_)] = None
        return numbered(readable.tolist())


class _Home(NamedTuple):
    """The database, data group and readable measurements of a device.

    Devices that agree in these values are read together. A device without a database has no group.
    """

    database: str | None
    group: GroupId | None
    readable: Readable


class _Region(NamedTuple):
    """The devices of a request that have the same database, data group and readable measurements as the first one.

    `positions` are their positions in the request. The result is valid only for this `state` of the meta group.
    """

    state: MetaState
    home: _Home
    positions: Sequence[int]
    slots: Sequence[Slot]


class RegionCache(BoundedCache[tuple[tuple[str, ...], frozenset[str] | None], _Region]):
    """A cache of which devices of a request are read together with the first one (`_Region`).

    Its keys are the request's devices and the user's grants, because dashboards repeat both. Its size is measured in
    characters.
    """

    def __init__(self) -> None:
        super().__init__(_CACHED_CHARACTERS)


class ScannedDevices(NamedTuple):
    positions: Sequence[int]
    """The ascending positions, in the request, of the devices that the page was asked for. The first is 0."""
    page: DevicePage
    """The page, which may end before the last of the devices at `positions`."""
    group: GroupId | None = None
    """The data group that has read the page, or None if no group was asked."""

    @property
    def is_full(self) -> bool:
        """Tell whether the page has ended before the last row of its devices, for example because of its size."""
        return len(self.page.counts) < len(self.positions) or self.page.resume is not None


async def scan_devices(
    finder: RouteFinder, scan: DeviceScan, grants: ReadGrants | None, max_cells: int = PAGE_CELLS
) -> ScannedDevices:
    """Read a page with the first device of a scan, and with later devices of the same database and data group.

    Without `grants`, everything is readable. Devices whose database this node does not know have no rows, so the caller
    must have synced the meta log. Raises `TypeChanged` if a series that the finder expects no longer exists.
    """
    scanned = await finder.retry_while_moving(partial(_scan_once, finder, scan, grants, max_cells))
    if finder.check_series is not None:
        positions, page, group = scanned
        version = None if group is None or page.schema_version is None else GroupVersion(group, page.schema_version)
        await finder.check_series(version, map(scan.devices.__getitem__, islice(positions, len(page.counts))))
    return scanned


class DeviceCursor:
    """Reads all pages of a scan of any number of devices. It checks no grants.

    The rows of one device come in order of time and, unless the scan aggregates, on consecutive pages. Each page has
    devices of only one database and data group.
    """

    def __init__(self, finder: RouteFinder, scan: DeviceScan, max_cells: int = PAGE_CELLS) -> None:
        self._finder = finder
        self._progress = ScanProgress(scan)
        self._max_cells = max_cells

    @property
    def has_more(self) -> bool:
        return self._progress.has_more

    async def next_page(self) -> tuple[NDArray[np.intp], DevicePage]:
        """Read the next page. Return the position in the scan of each of its devices, and the page itself."""
        scanned = await scan_devices(self._finder, self._progress.request(), None, self._max_cells)
        count = len(scanned.page.counts)
        places = np.arange(count) if scanned.positions[count - 1] == count - 1 else np.array(scanned.positions[:count])
        return self._progress.advance(places, scanned.page, is_full=scanned.is_full), scanned.page


async def edge_times(finder: RouteFinder, scans: Iterable[DeviceScan], span: Span, limit: RowLimit) -> Times:
    """Return the ascending times of the newest or oldest `limit.count` rows that some scans have in a time range."""
    times = np.empty(0, TIME)
    for scan in scans:
        cursor = DeviceCursor(finder, replace(scan, first=span[0], last=span[1], limit=limit))
        while cursor.has_more:
            _, page = await cursor.next_page()
            times = np.sort(np.concatenate((times, page.times)))
            times = times[-limit.count :] if limit.is_newest else times[: limit.count]
    return times


async def _scan_once(
    finder: RouteFinder, scan: DeviceScan, grants: ReadGrants | None, max_cells: int
) -> ScannedDevices:
    node, context = finder.node, finder.context
    state, home, positions, slots = _first_region(node, tuple(scan.devices), grants)
    if home.database is None or home.group is None or home.readable == frozenset():
        return ScannedDevices(positions, empty_page(len(positions)))
    scan = scan.of_devices(positions)
    if scan.readable != home.readable:
        scan = replace(scan, readable=home.readable)
    request = ScanRequest(
        home.group,
        context.consistency,
        context.left_ms,
        database=home.database,
        scan=scan,
        max_cells=max_cells,
        slots=slots,
        slot_count=state.slot_map.slot_count,
    )
    member = finder.members.find(home.group)
    if member is None:
        await finder.members.catch_up([home.group])
        member = finder.members.find(home.group)
    if member is None:
        _, page = await node.ask_remote_member(node.calls.scan_devices, request, context)
        return ScannedDevices(positions, page, home.group)
    await check_readable(node, member, request.slots, context.deadline, is_strong=context.is_strong)
    return ScannedDevices(positions, read_page(node, member, request, context), home.group)


def _first_region(node: NodeParts, devices: tuple[str, ...], grants: ReadGrants | None) -> _Region:
    state = node.cluster.ready_state()
    regions = node.caches.of(RegionCache)
    key = devices, None if grants is None else grants.places
    region = regions.get(key)
    if region is not None and region.state is state:
        return region
    home_of = _homes(state, grants)
    home = home_of(devices[0])
    positions: Sequence[int] = range(len(devices))
    if not _is_home_of_all(state, home, devices, grants):
        inside = (at for at in positions if home.database is None or is_prefix(home.database, devices[at]))
        positions = [at for at in inside if home_of(devices[at]) == home]
    own = map(devices.__getitem__, positions)
    slots = [] if home.database is None else sorted(state.slot_map.slots_of_devices(home.database, own))
    size = max(sum(map(len, devices)), _CACHED_CHARACTERS // _CACHED_REGIONS)
    return regions.put(key, _Region(state, home, list(positions), slots), size)


def _is_home_of_all(state: MetaState, home: _Home, devices: Sequence[str], grants: ReadGrants | None) -> bool:
    """Tell whether all devices lie in one unsharded database that the user may read entirely.

    That is the usual case, in which no device needs to be looked up by itself.
    """
    if home.database is None or state.slot_map.is_spread(home.database):
        return False
    if grants is not None and grants.of_device(home.database) is not None:
        return False
    return all(device.startswith(f"{home.database}.") for device in (min(devices), max(devices)))


def _homes(state: MetaState, grants: ReadGrants | None) -> Callable[[str], _Home]:
    table = state.table
    assert table is not None, "a node that serves series has a partition table"
    database_above = cache(state.database_of)

    def home_of(device: str) -> _Home:
        # Many devices have the same parent. A device may also be a database itself.
        database = database_above(split_series(device)[0]) or state.database_of(device)
        if database is None:
            return _Home(None, None, None)
        readable = None if grants is None else grants.of_device(device)
        return _Home(database, table.region_of(database, device).group, readable)

    return home_of


def read_page(node: NodeParts, member: DataGroupMember, request: ScanRequest, context: QueryContext) -> DevicePage:
    """Read one page of a scan from a local replica that may serve the request's hash slots.

    Raises `SlotMoving` if one of the slots has left the data group during the read, or if the caller does not know yet
    that a database in them was sharded.
    """
    half_response = node.page_max_bytes // 2
    cells = max(1, min(request.max_cells, PAGE_CELLS, half_response // _CELL_BYTES))
    limits = PageLimits(cells, text_bytes=min(half_response, node.result_page_bytes))
    page = page_of_store(member.store, request.database, request.scan, limits, context.check)
    check_held(member, request.slots)
    check_known(member, request.slots, request.slot_count)
    return replace(page, schema_version=member.store.schema.version)
