"""Lists devices, and reads their rows in blocks."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.calls.series_check import SeriesCheck
from iotdb_cluster.client.calls.sparse_blocks import ExpandingColumns, block_bounds
from iotdb_cluster.client.connections.logins import Login, Logins
from iotdb_cluster.client.connections.one_thread import UNCHECKED, Turn
from iotdb_cluster.client.connections.statuses import check
from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, counts_of
from iotdb_cluster.columns.device_pages import DevicePage, Devices
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.listed_series import measurements_of_devices
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.scan_progress import ScanProgress
from iotdb_cluster.columns.sparse import Cells, SparseColumns, cells_of
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.protocol.payloads.device_scans import encode_scan
from iotdb_cluster.protocol.payloads.devices import decode_devices, decode_page
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import check_device, stored_nodes, stored_path
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType


@dataclass(frozen=True, slots=True, eq=False)
class DeviceBlock:
    """Rows of some devices, by device and then by time. The rows of a device may continue in the next block."""

    devices: tuple[str, ...]
    positions: NDArray[np.int32]
    """The position of each device in the scan's list of devices."""
    counts: NDArray[np.int32]
    """The number of rows of each device, at least one."""
    times: Times
    columns: Mapping[ColumnKey, Column]
    """The columns, by measurement and stored type.

    Strings are bytes. A column that none of the devices has may be missing. If most cells of a scan are empty,
    iterating skips the columns without a value in this block, but they can still be looked up.
    """

    def __len__(self) -> int:
        return len(self.times)

    def points(self) -> dict[DataType, Cells]:
        """Return the values of each stored type without the empty cells, in the order of their rows.

        Value i is `values[i]`. It belongs to the row `rows[i]`, and to the measurement `names[columns[i]]`.
        """
        return dict(cells_of(self.columns, len(self)))


def rows_in(block: DeviceBlock) -> DeviceRows:
    """Return a block of a scan as `DeviceRows`. The devices keep the order of the scan."""
    return DeviceRows(block.devices, block.counts.cumsum(dtype=ENDS), block.times, block.columns)


type _CheckPage = Callable[[Positions, DevicePage, bool], None]
"""Gets the positions of a page's devices in the scan, the page, and whether more pages follow."""


class DeviceCalls:
    """Sends the requests that list devices and read their rows.

    The node keeps no state between these requests, so each one can be repeated at another node.
    """

    def __init__(self, logins: Logins, turn: Turn = UNCHECKED) -> None:
        self._logins = logins
        self._turn = turn

    def schema_version(self, pattern: str) -> int:
        return int(self._call("schemaVersion", pattern).version)

    def own_version(self, pattern: str) -> int:
        answer = self._call("schemaVersion", pattern)
        return int(answer.version if answer.ownVersion is None else answer.ownVersion)

    def devices(self, pattern: str) -> Devices:
        return decode_devices(self._call("listDevices", pattern).devices)

    def scan(
        self,
        devices: Sequence[str] | str,
        measurements: Sequence[str] | None,
        first: int | None,
        last: int | None,
        rows: RowChoice,
    ) -> Iterator[DeviceBlock]:
        """Yield blocks for programs: their columns are plain ones that can be compared, copied and pickled.

        Raises `TypeChanged` instead of missing rows of a series that is deleted or renamed meanwhile.
        """
        # The newest rows say what exists now, as SELECT LAST does.
        for block in self.scan_pages(devices, measurements, first, last, rows, is_whole=rows is not RowChoice.NEWEST):
            if isinstance(block.columns, SparseColumns):
                yield from _small_blocks(block, block.columns)
            else:
                yield replace(block, columns={key: column.expanded() for key, column in block.columns.items()})

    def scan_pages(
        self,
        devices: Sequence[str] | str,
        measurements: Sequence[str] | None,
        first: int | None,
        last: int | None,
        rows: RowChoice,
        *,
        for_collisions: bool = False,
        is_whole: bool = False,
    ) -> Iterator[DeviceBlock]:
        """Yield a block for each response. It may have `SparseColumns`, which are too large to be expanded.

        For `for_collisions`, see `queryDevices` in the IDL. With `is_whole`, the scan fails if a series is deleted
        between its responses before all its rows are read.
        """
        if isinstance(measurements, str):
            raise ValueRefused(f"measurements: a list of names is needed, not the string {measurements!r}")
        listed = self.devices(devices) if isinstance(devices, str) else None
        written = tuple(devices) if listed is None else listed.paths
        paths = tuple(map(stored_path, written))
        if len(set(paths)) < len(paths):
            raise ValueRefused("a scan names a device twice: name each once")
        for path in paths:
            check_device(path)  # The request has one device per line, so a line break would make two of one.
        scan = DeviceScan(
            devices=paths,
            measurements=None if measurements is None else frozenset(stored_nodes(list(measurements))),
            first=LEAST_TIME if first is None else first,
            last=GREATEST_TIME if last is None else last,
            rows=rows,
            takes_sparse_pages=True,
        )
        check_page = _WholeScan(self, scan, listed).check_page if is_whole else None
        for block in self.query(scan, for_collisions=for_collisions, check_page=check_page):
            # Programs get the devices in their own spelling.
            yield replace(block, devices=tuple(map(written.__getitem__, block.positions.tolist())))

    def query(
        self,
        scan: DeviceScan,
        note_version: Callable[[int | None], None] = lambda version: None,
        *,
        for_collisions: bool = False,
        check_page: _CheckPage | None = None,
    ) -> Iterator[DeviceBlock]:
        def ask(request: DeviceScan) -> Any:
            answer = self._call("queryDevices", encode_scan(request), for_collisions)
            note_version(answer.ownVersion)
            return answer

        return _blocks(scan, ask, check_page)

    def _call(self, method: str, *arguments: object) -> Any:
        def attempt(login: Login, timeout_ms: int) -> Any:
            answer = login.client.call(method, (login.session_id, *arguments), timeout_ms)
            check(answer.status)
            return answer

        with self._turn:
            return self._logins.failover_for().run(attempt, repeatable=True, patient=True)


class _WholeScan:
    """Checks that the devices of each later page still have the series that they had when the scan began.

    Most scans have one page, which is one snapshot. So the series are listed only when a second page is needed.
    """

    def __init__(self, calls: DeviceCalls, scan: DeviceScan, matches: Devices | None) -> None:
        self._calls = calls
        self._scan = scan
        self._matches = matches
        """The list from which the devices were taken, if the scan was given a pattern."""
        self._check: SeriesCheck | None = None
        self._expected: dict[str, frozenset[str]] = {}

    def check_page(self, positions: Positions, page: DevicePage, has_more: bool) -> None:
        devices = list(map(self._scan.devices.__getitem__, positions.tolist()))
        if self._check is not None:
            self._check.check(devices, self._expected)
        elif has_more:
            self._check = SeriesCheck(self._calls, self._scan.devices)
            self._expected = self._check.present(self._scan.devices)
            # A series may have been deleted between the first requests and this list.
            earlier = {} if self._matches is None else measurements_of_devices(self._matches)
            if count := int(page.counts[-1]):
                rows = DeviceRows(tuple(devices), page.counts.cumsum(dtype=ENDS), page.times, page.columns)
                names = [name for name, _ in rows.slice(len(rows) - count, len(rows)).with_values().columns]
                earlier[devices[-1]] = earlier.get(devices[-1], frozenset()).union(names)
            self._expected |= {device: self._expected[device] | names for device, names in earlier.items()}
            if (wanted := self._scan.measurements) is not None:
                self._expected = {device: names & wanted for device, names in self._expected.items()}


def _small_blocks(block: DeviceBlock, columns: SparseColumns) -> Iterator[DeviceBlock]:
    """Divide a sparse block into blocks that stay small even if a program expands all their non-empty columns."""
    ends = block.counts.cumsum(dtype=np.int32)
    for low, high in block_bounds(columns):
        first, last = ends.searchsorted((low, high - 1), "right").tolist()
        own = slice(first, last + 1)
        counts = counts_of(np.minimum(ends[own], high) - np.int32(low))
        cells = {data_type: each.of_rows(low, high) for data_type, each in columns.cells.items()}
        expanding = ExpandingColumns(high - low, cells)
        yield DeviceBlock(block.devices[own], block.positions[own], counts, block.times[low:high], expanding)


def _blocks(scan: DeviceScan, ask: Callable[[DeviceScan], Any], check_page: _CheckPage | None) -> Iterator[DeviceBlock]:
    """Yield each page of a scan that has rows. `ask` sends one request, and returns its `ScanAnswer`."""
    progress = ScanProgress(scan)
    while progress.has_more:
        request = progress.request()
        answer = ask(request)
        page = decode_page(answer.page)
        places = np.array(answer.positions, np.int64)
        if len(places) != len(page.counts) or places.min() != 0 or places.max() >= len(request.devices):
            raise MalformedInput(f"a page of {len(page.counts)} devices that were not all requested")
        read = progress.advance(places, page, is_full=answer.isFull)
        if check_page is not None:
            check_page(read, page, progress.has_more)
        if len(page.times):
            has_rows = page.counts > 0
            positions = read[has_rows].astype(np.int32)
            names = tuple(map(scan.devices.__getitem__, positions.tolist()))
            yield DeviceBlock(names, positions, page.counts[has_rows], page.times, page.columns)
