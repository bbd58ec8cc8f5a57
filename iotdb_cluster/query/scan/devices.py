"""Scans many devices a page at a time, on this node or another one (docs/internals/reads.md, "Scans of devices")."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.values import TIME
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.remote.calls import ScanRequest
from iotdb_cluster.query.scan.routes import RouteFinder
from iotdb_cluster.query.scan.slot_checks import check_held, check_known, check_readable
from iotdb_cluster.timeseries.read.device_scan import PageLimits
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES, DeviceScan
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import check_device, is_prefix, split_series

PAGE_CELLS = 1 << 20
_CELL_BYTES = 9
"""The most bytes of a cell on the wire, apart from the content of a string."""
_LEAST_OFFERED = 16
"""Each page costs some work for all devices that are offered to it. So a cursor follows the number that fitted last."""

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


class _Home(NamedTuple):
    """Devices that agree in these values are read together. Those without a database have no group."""

    database: str | None
    group: GroupId | None
    readable: Readable


class ScannedDevices(NamedTuple):
    positions: Sequence[int]
    """The ascending positions in the request of the devices that were offered to the page. The first is 0."""
    page: DevicePage
    """It may end before the last of them."""


async def scan_devices(
    finder: RouteFinder, scan: DeviceScan, grants: ReadGrants | None, max_cells: int = PAGE_CELLS
) -> ScannedDevices:
    """A page with the first device of a scan, and with later ones of its region. Without `grants`, all is readable.

    Devices whose database this node does not know have no rows. So the caller must have synced the meta log.
    """
    return await finder.retry_while_moving(partial(_scan_once, finder, scan, grants, max_cells))


class DeviceCursor:
    """Reads all pages of a scan of any number of devices. It checks no grants.

    The rows of one device come in order of time, and on consecutive pages. The devices come region by region.
    """

    def __init__(self, finder: RouteFinder, scan: DeviceScan, max_cells: int = PAGE_CELLS) -> None:
        self._finder = finder
        self._scan = scan
        self._max_cells = max_cells
        self._waiting = np.arange(len(scan.devices))
        """The positions in the scan of the devices with unread rows. `_resume` applies to the first of them."""
        self._resume = scan.resume
        self._offered_count = SCAN_MAX_DEVICES

    @property
    def has_more(self) -> bool:
        return len(self._waiting) > 0 and self._scan.first <= self._scan.last

    async def next_page(self) -> tuple[NDArray[np.intp], DevicePage]:
        """The position in the scan of each device of the next page, and that page."""
        offered = [self._scan.devices[at] for at in self._waiting[: self._offered_count].tolist()]
        scan = replace(self._scan, devices=offered, resume=self._resume)
        in_region, page = await scan_devices(self._finder, scan, None, self._max_cells)
        read = np.array(in_region[: len(page.counts)])
        positions = self._waiting[read]
        # A page covers one region, so it may skip devices. These keep waiting.
        self._waiting = np.delete(self._waiting, read)
        self._resume = page.resume
        if page.resume is not None:
            # The page has ended within its last device, so that device must come first in the next request.
            self._waiting = np.insert(self._waiting, 0, positions[-1])
        self._offered_count = min(SCAN_MAX_DEVICES, max(_LEAST_OFFERED, 2 * int(read[-1] + 1)))
        return positions, page


async def _scan_once(
    finder: RouteFinder, scan: DeviceScan, grants: ReadGrants | None, max_cells: int
) -> ScannedDevices:
    node, context = finder.node, finder.context
    state = node.cluster.ready_state()
    home_of = _homes(state, grants)
    home = home_of(scan.devices[0])
    inside = (at for at, device in enumerate(scan.devices) if home.database is None or is_prefix(home.database, device))
    positions = [at for at in inside if home_of(scan.devices[at]) == home]
    if home.database is None or home.group is None or home.readable == frozenset():
        return ScannedDevices(positions, DevicePage(np.zeros(len(positions), ENDS), np.empty(0, TIME), {}))
    scan = replace(scan, devices=[scan.devices[at] for at in positions], readable=home.readable)
    request = ScanRequest(
        home.group,
        context.consistency,
        context.left_ms,
        database=home.database,
        scan=scan,
        max_cells=max_cells,
        slots=sorted(state.slot_map.slots_of_devices(home.database, scan.devices)),
        slot_count=state.slot_map.slot_count,
    )
    await finder.members.catch_up([home.group])
    member = finder.members.find(home.group)
    if member is None:
        _, page = await node.ask_remote_member(node.calls.scan_devices, request, context)
        return ScannedDevices(positions, page)
    await check_readable(node, member, request.slots, context.deadline, is_strong=context.is_strong)
    return ScannedDevices(positions, read_page(node, member, request, context))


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
    """Read a page from a member that may answer for its slots. Raises `SlotMoving` if one has left meanwhile."""
    half_response = node.page_max_bytes // 2
    cells = max(1, min(request.max_cells, PAGE_CELLS, half_response // _CELL_BYTES))
    page = member.store.scan_devices(request.scan, PageLimits(cells, text_bytes=half_response), context.check)
    check_held(member, request.slots)
    check_known(member, request.slots, request.slot_count)
    return page


def check_scan(scan: DeviceScan) -> None:
    """Raise `ValueRefused` or `PathIllegal` for an invalid request."""
    if not 0 < len(scan.devices) <= SCAN_MAX_DEVICES:
        raise ValueRefused(f"a scan of {len(scan.devices)} devices: ask for 1 to {SCAN_MAX_DEVICES} in one request")
    if len(set(scan.devices)) < len(scan.devices):
        raise ValueRefused("a scan names a device twice: name each once")
    for device in scan.devices:
        check_device(device)
