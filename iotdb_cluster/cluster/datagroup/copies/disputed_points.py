"""Describes the points that one replica has in a time range, so that a person can see where replicas differ.

It reads as a query does, and keeps no state between requests. The points are read one page at a time.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.columns.checksums import bits_of_values, digests_of
from iotdb_cluster.protocol.payloads.disputes import (
    LISTED_VALUES,
    DigestPage,
    DisputeRequest,
    ListedDigest,
    ListedValue,
    Position,
    ValuePage,
)
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES, DeviceScan, RowChoice
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.pipes import DigestTable, add_digests

SCAN_LIMITS = PageLimits(cells=1 << 21, text_bytes=8 * MIB)

PAGE_SERIES = SCAN_MAX_DEVICES
"""The size of one response with digests: it ends with the device at which it reaches this number of series."""

SHOWN_CHARACTERS = 60


def digest_page(store: GroupStore, request: DisputeRequest, has_time: Callable[[], bool]) -> DigestPage:
    widths = {request.device: 1} if request.device else _widths_from(store, request.database, request.resume.device)
    devices = sorted(widths)
    count = bisect_left(list(accumulate(widths[device] for device in devices)), PAGE_SERIES) + 1
    cursor = _Cursor(store, request, devices, min(count, len(devices)))
    totals = DigestTable()
    while cursor.has_more:
        add_digests(totals, list(digests_of(cursor.next_rows(), by_series=True)))
        if not has_time():
            break
    digests = tuple(ListedDigest.of(totals[key]) for key in sorted(totals))
    return DigestPage(digests, cursor.position, cursor.devices_left)


def value_page(store: GroupStore, request: DisputeRequest) -> ValuePage:
    cursor = _Cursor(store, request, [request.device], 1)
    values: list[ListedValue] = []
    while cursor.has_more and len(values) <= LISTED_VALUES:
        values += _first_values(cursor.next_rows(), LISTED_VALUES + 1)
    return ValuePage(tuple(values[:LISTED_VALUES]), has_more=len(values) > LISTED_VALUES)


def _widths_from(store: GroupStore, database: str, least: str) -> Mapping[str, int]:
    """Return the number of series of each device whose path sorts at or after `least`."""
    widths = Counter[str]()
    for row in store.schema.listed(
        database, Listing(database + BELOW, matches_below=False, kind=Kind.SERIES, in_runs=True)
    ):
        if row.path >= least:
            widths[row.path] += len(row.run)
    return widths


class _Cursor:
    """Reads the requested time range of the first `count` of the sorted `devices`, one page of rows at a time."""

    def __init__(self, store: GroupStore, request: DisputeRequest, devices: Sequence[str], count: int) -> None:
        self._count = count
        self._store = store
        self._request = request
        self._devices = devices
        self._at = 0
        self._resume = request.resume.time if request.resume.device in devices[:1] else None

    @property
    def has_more(self) -> bool:
        return self._at < self._count

    @property
    def devices_left(self) -> int:
        return len(self._devices) - self._at

    @property
    def position(self) -> Position:
        if not self.devices_left:
            return Position()
        return Position(self._devices[self._at], self._request.first if self._resume is None else self._resume)

    def next_rows(self) -> DeviceRows:
        request = self._request
        devices = tuple(self._devices[self._at : self._count])
        names = frozenset([request.measurement]) if request.device else None
        scan = DeviceScan(devices, names, request.first, request.last, RowChoice.WITH_VALUES, self._resume)
        page = self._store.reads.scanner(scan, lambda: None).page(SCAN_LIMITS)
        self._resume = page.resume
        self._at += len(page.counts) if page.resume is None else len(page.counts) - 1
        filled = np.flatnonzero(page.counts)
        ends = np.cumsum(page.counts[filled], dtype=ENDS)
        return DeviceRows(tuple([devices[at] for at in filled.tolist()]), ends, page.times, page.columns)


def _first_values(rows: DeviceRows, count: int) -> Iterator[ListedValue]:
    """Yield the first `count` values of one series. All rows belong to that series, so each has a value."""
    for (_, data_type), column in rows.columns.items():
        values = column.values[:count]
        all_bits = bits_of_values(values, data_type).tolist()
        for time, value, bits in zip(rows.times[:count].tolist(), values, all_bits, strict=True):
            yield ListedValue(time, _text_of(value), f"{data_type.name} {bits:x}")


def _text_of(value: object) -> str:
    if not isinstance(value, bytes):
        return str(value).lower()
    text = value.decode(errors="replace")
    # `repr` escapes control characters, which a terminal would carry out.
    return repr(text[:SHOWN_CHARACTERS]) + ("..." if len(text) > SHOWN_CHARACTERS else "")
