"""Reads by `queryDevices`. A scan takes its pages between other operations, so it meets moves and loses its node."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.errors import StatusCode
from iotdb_cluster.protocol.payloads.device_scans import encode_scan
from iotdb_cluster.protocol.payloads.devices import decode_page
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from tests.sim.cluster.clients import Client
from tests.sim.cluster.oracle import Reading, Summary

PAGES_AT_ONCE = 3

Rows = dict[int, dict[str, object]]
"""The rows of a device: for each time, the values by measurement."""


class Scanner:
    """One scan after the other.

    Pages are not one snapshot, so each is a read of its own. It claims all times of its devices from where the last
    page ended to where the next one begins. So the oracle misses a point that the pages skip.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._space = client.around.space
        self._left: DeviceScan | None = None
        """What remains of the scan that is under way."""

    async def read_on(self) -> bool:
        """Read some pages; True if all were answered. One that was not is asked for again the next time."""
        for _ in range(self._client.random.randint(1, PAGES_AT_ONCE)):
            if not await self._read_page(self._left or self._new_scan()):
                return False
        return True

    def _new_scan(self) -> DeviceScan:
        random, space = self._client.random, self._space
        rows = random.choice(list(RowChoice))
        names = [name for name, _ in space.measurements]
        # If only one measurement is left out, a row without values must have a value there.
        fewest = 1 if rows is RowChoice.WITH_VALUES else max(1, len(names) - 1)
        chosen = random.choice([None, frozenset(random.sample(names, random.randint(fewest, len(names))))])
        first, last = random.choice([(LEAST_TIME, GREATEST_TIME), sorted(random.choices(space.times, k=2))])
        return DeviceScan(random.sample(space.devices, len(space.devices)), chosen, first, last, rows)

    async def _read_page(self, scan: DeviceScan) -> bool:
        client, around = self._client, self._client.around
        self._left = scan
        offered = list(scan.devices[: client.random.choice([2, len(scan.devices)])])
        request = replace(scan, devices=offered)
        began_us = around.scheduler.now_us
        answer = await client.call_in_session("queryDevices", encode_scan(request), False)
        if isinstance(answer, Exception) or answer.status.statusType.code != StatusCode.SUCCESS_STATUS:
            around.trace.note(client.place, "scan failed", client.host, answer)
            client.hang_up()
            return False
        page, positions = decode_page(answer.page), answer.positions
        around.trace.note(client.place, "scans", request, "and gets", positions, "up to", page.resume)
        if positions[0] != 0 or not _ascend([*positions, len(offered)]) or len(positions) != len(page.counts):
            around.fault(f"a page has {len(page.counts)} devices at the positions {positions} of {len(offered)}")
            return False
        read = [offered[at] for at in positions]
        for device, rows in zip(read, self._rows_of(page), strict=True):
            first = scan.resume if device == read[0] and scan.resume is not None else scan.first
            last = page.resume - 1 if device == read[-1] and page.resume is not None else scan.last
            if last < first:
                around.fault(f"a scan of {device} does not get beyond {first}")
            self._judge(replace(scan, first=first, last=last), device, rows, began_us)
        waiting = ([] if page.resume is None else read[-1:]) + [each for each in scan.devices if each not in read]
        self._left = replace(scan, devices=waiting, resume=page.resume) if waiting else None
        return True

    def _rows_of(self, page: DevicePage) -> list[Rows]:
        """The rows of each device of a page."""
        cells: list[dict[str, object]] = [{} for _ in page.times]
        for (name, _), column in page.columns.items():
            for row, value in enumerate(column.values.tolist()):
                if column.valid is None or column.valid[row]:
                    cells[row][name] = value
        found = []
        for begin, end in pairwise([0, *page.counts.cumsum().tolist()]):
            times = page.times[begin:end].tolist()
            if not _ascend(times):
                self._client.around.fault(f"a page has the times {times} for one device")
            found.append(dict(zip(times, cells[begin:end], strict=True)))
        return found

    def _judge(self, scan: DeviceScan, device: str, rows: Rows, began_us: int) -> None:
        """Tell the oracle what the rows claim of each series of the device, from `first` to `last`."""
        client, around = self._client, self._client.around
        times = tuple(time for time in self._space.times if scan.first <= time <= scan.last)
        if scan.rows is RowChoice.NEWEST and rows:
            times = tuple(time for time in times if time >= max(rows))

        def reading(name: str, at: Sequence[int]) -> Reading:
            values = {time: row[name] for time, row in rows.items() if name in row}
            ended_us = around.scheduler.now_us
            return Reading(client.place, client.host, f"{device}.{name}", began_us, ended_us, values, tuple(at))

        may_be_empty = False
        for name, _ in self._space.measurements:
            if scan.measurements is None or name in scan.measurements:
                client.saw(reading(name, times))
            elif scan.rows is RowChoice.WITH_VALUES:
                client.saw(reading(name, ()))
            else:
                may_be_empty = True
                client.saw(reading(name, [time for time in times if time not in rows]))
                for time in (time for time, row in rows.items() if not row):
                    client.saw_summary(Summary(reading(name, [time]), {"count": 1}, "an empty row of a scan"))
        if stray := [time for time, row in rows.items() if time not in times or not (row or may_be_empty)]:
            around.fault(f"{scan.rows.name} of {device} has rows at {stray} that are empty or were not asked for")


def _ascend(numbers: Sequence[int]) -> bool:
    return all(one < other for one, other in pairwise(numbers))
