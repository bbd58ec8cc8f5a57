"""Lists devices, and reads their rows in blocks."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.logins import Login, Logins
from iotdb_cluster.client.statuses import check
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.device_pages import Devices
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import MalformedInput, RemoteError, Unsupported, ValueRefused
from iotdb_cluster.payloads.devices import decode_devices, decode_page
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES, RowChoice
from iotdb_cluster.types.formats import FIRST_RELEASES, Feature
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.wire import structs
from iotdb_cluster.wire.codec import ApplicationError

_FIRST_OFFER = 512
_LEAST_OFFER = 8
"""The node looks at all devices of a request, even if few fit into the page. So their number follows the pages."""
_GROWTH = 4


@dataclass(frozen=True, slots=True, eq=False)
class DeviceBlock:
    """Rows of some devices, by device and then by time. The rows of a device may continue in the next block."""

    devices: tuple[str, ...]
    positions: NDArray[np.int32]
    """The position of each device among those of the scan."""
    counts: NDArray[np.int32]
    """The number of rows of each device, at least one."""
    times: Times
    columns: Mapping[ColumnKey, Column]
    """By measurement and stored type. Strings are bytes. A column that none of the devices has may be missing."""

    def __len__(self) -> int:
        return len(self.times)


class DeviceCalls:
    """The node keeps nothing between these calls, so each one can be repeated at another node."""

    def __init__(self, logins: Logins) -> None:
        self._logins = logins

    def schema_version(self, pattern: str) -> int:
        return int(self._call("schemaVersion", pattern).version)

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
        if isinstance(measurements, str):
            raise ValueRefused(f"measurements: a list of names is needed, not the string {measurements!r}")
        paths = self.devices(devices).paths if isinstance(devices, str) else tuple(devices)
        if len(set(paths)) < len(paths):
            raise ValueRefused("a scan names a device twice: name each once")
        waiting, offer, resume = np.arange(len(paths), dtype=np.int32), _FIRST_OFFER, None
        while len(waiting):
            request = structs.DeviceScan(
                devices=[paths[at] for at in waiting[:offer].tolist()],
                measurements=None if measurements is None else list(measurements),
                first=LEAST_TIME if first is None else first,
                last=GREATEST_TIME if last is None else last,
                rows=int(rows),
                resume=resume,
            )
            answer = self._call("scanDevices", request)
            page, places = decode_page(answer.page), np.array(answer.positions, np.intp)
            if len(places) != len(page.counts) or places.min() != 0 or places.max() >= len(request.devices):
                raise MalformedInput(f"a page of {len(page.counts)} devices that were not all requested")
            read, resume = waiting[places], page.resume
            waiting = np.delete(waiting, places)
            if resume is not None:
                waiting = np.insert(waiting, 0, read[-1])
            offer = max(_LEAST_OFFER, offer // 2) if answer.isFull else min(SCAN_MAX_DEVICES, offer * _GROWTH)
            if len(page.times):
                positions, counts = read[page.counts > 0], page.counts[page.counts > 0]
                names = tuple([paths[at] for at in positions.tolist()])
                yield DeviceBlock(names, positions, counts, page.times, page.columns)

    def _call(self, method: str, argument: object) -> Any:
        def attempt(login: Login, timeout_ms: int) -> Any:
            answer = login.client.call(method, (login.session_id, argument), timeout_ms)
            check(answer.status)
            return answer

        try:
            return self._logins.failover_for().run(attempt, repeatable=True, patient=True)
        except RemoteError as error:
            if error.type != ApplicationError.UNKNOWN_METHOD:
                raise
            feature = Feature.DEVICE_SCANS
            raise Unsupported(
                f"{feature.description} need release {FIRST_RELEASES[feature.first_format]} on all nodes: "
                "finish the upgrade ('iotdb-cluster status')"
            ) from error
