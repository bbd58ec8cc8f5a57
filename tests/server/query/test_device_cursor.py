"""A cursor reads each row of a scan once, wherever the pages end and however the regions alternate."""

import asyncio

import numpy as np
import pytest

from iotdb_cluster.columns import scan_progress
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.server.query.scan import devices
from iotdb_cluster.server.query.scan.devices import DeviceCursor, ScannedDevices
from iotdb_cluster.types.devices import DeviceScan, RowChoice

MAX_DEVICES = 40
ROW_COUNTS = {f"root.plant.d{number}": number % 7 for number in range(100)}
SCAN = DeviceScan(list(ROW_COUNTS), None, 0, 10, RowChoice.WITH_VALUES)


def scanning(region_count):
    """Stands for the nodes. Neighbouring devices are in different regions, and each has rows from the time 0 on."""
    regions = {device: number % region_count for number, device in enumerate(ROW_COUNTS)}

    async def scan_devices(finder, scan, grants, max_cells):
        assert len(set(scan.devices)) == len(scan.devices) <= MAX_DEVICES
        positions = [at for at, device in enumerate(scan.devices) if regions[device] == regions[scan.devices[0]]]
        counts = []
        times = []
        for at in positions:
            first = scan.resume if at == 0 and scan.resume is not None else 0
            unread = range(first, ROW_COUNTS[scan.devices[at]])
            fitting = unread[: max_cells - len(times)]
            counts.append(len(fitting))
            times += fitting
            resume = unread[len(fitting)] if len(fitting) < len(unread) else None
            if len(times) == max_cells:
                break
        return ScannedDevices(positions, DevicePage(np.array(counts), np.array(times), {}, resume))

    return scan_devices


async def times_by_device(cursor):
    times = {device: [] for device in SCAN.devices}
    while cursor.has_more:
        positions, page = await cursor.next_page()
        for at, time in zip(positions.repeat(page.counts), page.times, strict=True):
            times[SCAN.devices[at]].append(time)
    return times


@pytest.mark.parametrize("region_count", [1, 3, 50])
@pytest.mark.parametrize("max_cells", [1, 5, 1_000])
def test_each_row_comes_once_and_in_order_of_time(monkeypatch, region_count, max_cells):
    monkeypatch.setattr(scan_progress, "SCAN_MAX_DEVICES", MAX_DEVICES)
    monkeypatch.setattr(devices, "scan_devices", scanning(region_count))

    times = asyncio.run(times_by_device(DeviceCursor(None, SCAN, max_cells)))

    assert {device: list(range(count)) for device, count in ROW_COUNTS.items()} == times


@pytest.mark.parametrize(("paths", "last"), [([], 10), (["root.plant.d1"], -1)])
def test_a_scan_without_devices_or_times_has_no_page(paths, last):
    assert not DeviceCursor(None, DeviceScan(paths, None, 0, last, RowChoice.WITH_VALUES)).has_more
