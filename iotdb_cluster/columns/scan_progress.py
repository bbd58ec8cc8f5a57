"""Follows a scan of devices from page to page. The nodes keep nothing open, so the caller remembers what is left.

A *page* is one response. A request *offers* some devices, and the page has the rows of as many of them as fit.
"""

from dataclasses import dataclass, replace

import numpy as np

from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES, SCAN_MAX_LIMIT, DeviceScan, RowLimit

_LEAST_OFFER = 16
"""The fewest devices that a request names, if that many are left.

A node does some work for each device of a request, even if few fit into the response. So the number of devices per
request adapts to how many fitted before.
"""
_GROWTH = 4


@dataclass(slots=True)
class _Remainder:
    """The positions in the scan of some devices whose rows are unread from the time `first` on."""

    positions: Positions
    first: int


class ScanProgress:
    """Divides a scan of any number of devices into requests. Call `request` and `advance` alternately."""

    def __init__(self, scan: DeviceScan) -> None:
        self._scan = scan
        self._devices = np.fromiter(scan.devices, object, len(scan.devices))
        self._groups = None if scan.aggregation is None else np.array(scan.aggregation.groups, np.int64)
        order = np.arange(len(scan.devices)) if self._groups is None else self._groups.argsort(kind="stable")
        self._remainders = [_Remainder(order, scan.first)] if len(order) and scan.first <= scan.last else []
        """The devices that are still to be read, as a stack: the last item is read first."""
        self._offer = SCAN_MAX_DEVICES
        self._best_times = np.empty(0, TIME)
        """With a limit: the times of the newest or oldest rows so far, sorted."""

    @property
    def has_more(self) -> bool:
        return bool(self._remainders)

    def request(self) -> DeviceScan:
        scan = self._scan
        remainder = self._remainders[-1]
        offered = remainder.positions[: self._offer]
        aggregation = scan.aggregation
        if aggregation is not None and self._groups is not None:
            aggregation = replace(aggregation, groups=self._groups[offered].tolist())
        devices = tuple(self._devices[offered].tolist())
        return replace(scan, devices=devices, first=max(scan.first, remainder.first), aggregation=aggregation)

    def advance(self, places: Positions, page: DevicePage, *, is_full: bool) -> Positions:
        """Record the response to the last request, and return the positions of its devices in the whole scan.

        `places` are the positions of these devices in the request.
        """
        remainder = self._remainders[-1]
        read: Positions = remainder.positions[places]
        if page.resume is None and len(places) == len(remainder.positions) and len(self._remainders) == 1:
            self._remainders = []
            return read
        # A page covers one region, so it may skip devices. These keep waiting.
        remainder.positions = np.delete(remainder.positions, places)
        if self._groups is None:
            self._scan = replace(self._scan, resume=page.resume)
            if page.resume is not None:
                # The page has ended within its last device, so that device must come first in the next request.
                remainder.positions = np.insert(remainder.positions, 0, read[-1])
        elif page.resume is not None:
            self._remainders.append(_Remainder(read, page.resume))
        self._remainders = [each for each in self._remainders if len(each.positions)]
        offer = 2 * (int(places[-1]) + 1) if is_full else _GROWTH * self._offer
        self._offer = min(SCAN_MAX_DEVICES, max(_LEAST_OFFER, offer))
        limit = self._scan.limit
        if limit is not None and limit.count <= SCAN_MAX_LIMIT and self.has_more:
            self._narrow(limit, page.times)
        return read

    def _narrow(self, limit: RowLimit, times: Times) -> None:
        """Narrow the time range of the scan once its limit is reached, to the times that could still displace a row."""
        known = np.sort(np.concatenate((self._best_times, times)))
        self._best_times = known[-limit.count :] if limit.is_newest else known[: limit.count]
        if len(known) < limit.count:
            return
        if limit.is_newest:
            self._scan = replace(self._scan, first=int(self._best_times[0]))
        else:
            self._scan = replace(self._scan, last=int(self._best_times[-1]))
