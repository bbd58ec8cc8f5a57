"""Refuses written timestamps that are in the wrong unit. Every write of a client passes through this module.

A *late* time lies after the year 2286, as nanoseconds do in a cluster with milliseconds. It would stay the newest point
of its series for ever, so it is always refused.

A *suspect* (`mistaken_units.py`) is harder: day 20 of a recording that counts from zero is 1.7e9 in milliseconds, and
so is the year 2024 in seconds. The suspects of a device are written if

- the request has another early time of that device, which is no suspect, or
- the newest point of one of their series is early, so that the series counts from zero. For new series, the other
  series of the device decide.

For a device without points, only the numbers can decide. They are refused if they are recent in another unit, and no
recording of the request reaches them. Our own tools refuse all suspects then, because `elapsed_times` lets them say
otherwise, whereas a collector would lose its values.

Only a request with suspects reads points, and a recording does so about once a minute.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

import numpy as np
from numpy.typing import DTypeLike

from iotdb_cluster.columns.block_rows import chosen_rows, filled_cells
from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.mistaken_units import LEAST_SUSPECT, LIKELY_YEARS, recent_years, suspect_refusal
from iotdb_cluster.columns.values import PACKED_TIME, TIME, Times
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.newest_times import newest_times
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, Positions, RowBlocks
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.client_kinds import ELAPSED_TIMES, ClientKind
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series
from iotdb_cluster.types.precision import LEAST_TIME, Precision

_TRUSTED_MS = 60_000
"""How long a node remembers that some series count from zero."""
_REMEMBERED_SERIES = 200_000
_ANY_SERIES = frozenset[str]()

_BEGIN_AT_ZERO = "begin it with a point at the time 0"
_REMEDIES = {
    ClientKind.TOOL: f"{_BEGIN_AT_ZERO}, or open the session with {ELAPSED_TIMES}=True",
    ClientKind.GENERATED: f"{_BEGIN_AT_ZERO}, or add the key {ELAPSED_TIMES} to the configuration of openSession",
}
_USUAL_TIMES = {unit: (unit.elapsed_max, unit.latest) for unit in Precision}
"""The times between these two need no check. Each single row is compared with them, and properties would be slower."""


def needs_check(time: int, session: Session, precision: Precision) -> bool:
    """Tell whether the timestamp of a single row may be refused. Such a row must not take a shortcut."""
    last_early, latest = _USUAL_TIMES[precision]
    if last_early < time <= latest or time < LEAST_SUSPECT:
        return False
    return time > latest or (session.checks_time_units and _is_suspect(time, precision))


def any_needs_check(oldest: int, newest: int, session: Session, precision: Precision) -> bool:
    """Tell whether a request with timestamps in this range may be refused. Such a request must not take a shortcut."""
    if oldest == newest:
        return needs_check(oldest, session, precision)
    last_early, latest = _USUAL_TIMES[precision]
    return newest > latest or (session.checks_time_units and oldest <= last_early and newest >= LEAST_SUSPECT)


def _is_suspect(time: int, precision: Precision) -> bool:
    return LIKELY_YEARS.other_unit(time, precision) is not None or LIKELY_YEARS.has_digit_date(time)


def have_usual_times(rows: RowBlocks, precision: Precision) -> bool:
    """Tell whether a request certainly has neither late times nor suspects. That is the usual case."""
    for each in rows.blocks:  # noqa: SIM110 - a generator would cost each request more than the check itself
        if not are_usual(each.block.times, precision, TIME):
            return False
    return True


def are_usual(packed_times: Packed, precision: Precision, layout: DTypeLike = PACKED_TIME) -> bool:
    """Tell whether some timestamps, of which there must be at least one, certainly need no check."""
    last_early, latest = _USUAL_TIMES[precision]
    times = np.frombuffer(packed_times, layout)
    # `argmax` takes a third of the time of `max`.
    greatest: int = times.item(times.argmax())
    return greatest <= latest and (greatest < LEAST_SUSPECT or times.item(times.argmin()) > last_early)


@dataclass(slots=True)
class _Suspects:
    """The rows of one device whose times are suspects."""

    times: list[Times] = field(default_factory=list)
    rows: list[Positions] = field(default_factory=list)
    measurements: set[str] = field(default_factory=set)


class _Recordings:
    """The series that are known to count from zero, each with the time until which a node trusts that."""

    def __init__(self) -> None:
        self.trusted_until_ms: BoundedCache[tuple[str, frozenset[str]], int] = BoundedCache(_REMEMBERED_SERIES)


class TimeUnitCheck:
    """Checks the timestamps of one write request. `new_context` creates the context of a strong read."""

    def __init__(self, node: NodeParts, session: Session, new_context: Callable[[], QueryContext]) -> None:
        self._node = node
        self._session = session
        self._new_context = new_context
        self._precision = node.precision

    async def checked(self, rows: RowBlocks, dates: Collection[int] = ()) -> RowBlocks:
        """Return the request with its rows in a wrong unit refused. A tablet of IoTDB's clients is refused as a whole.

        `dates` are times that were written as dates, and are therefore no suspects. Call this after the privileges have
        been checked.
        """
        refusals = list(self._late_rows(rows.blocks))
        if self._session.checks_time_units:
            refusals += await self._suspect_rows(rows.blocks, dates)
        if not refusals:
            return rows
        refused = [row for _, positions in refusals for row in positions]
        blocks: list[PlacedBlock] = []
        for each in rows.blocks:
            kept = np.flatnonzero(~np.isin(each.rows, refused))
            if len(kept):
                blocks.append(PlacedBlock(chosen_rows(each.block, kept), each.rows[kept]))
        return RowBlocks(rows.count, blocks, [*rows.refusals, *refusals])

    async def check_whole(self, rows: RowBlocks) -> None:
        """Raise the first refusal of a request that is written whole or not at all."""
        for error, _ in (await self.checked(rows)).refusals:
            raise error

    async def recordings_among(self, devices: Sequence[str]) -> list[str]:
        """Return the devices of which a series counts from zero."""
        trusted_until_ms = self._node.caches.of(_Recordings).trusted_until_ms
        now_ms = self._node.context.clock.now_ms()
        unknown = [device for device in devices if trusted_until_ms.get((device, _ANY_SERIES), now_ms) <= now_ms]
        for device, stored in (await self._newest_times(unknown)).items():
            if min(stored.values()) <= self._precision.elapsed_max:
                trusted_until_ms.put((device, _ANY_SERIES), now_ms + _TRUSTED_MS)
        return [device for device in devices if trusted_until_ms.get((device, _ANY_SERIES), now_ms) > now_ms]

    def _late_rows(self, blocks: Iterable[PlacedBlock]) -> Iterator[tuple[RequestError, Sequence[int]]]:
        for each in blocks:
            if self._session.refuses_late_times or each.block.rules.checks_time_unit:
                times = np.frombuffer(each.block.times, TIME)
                late = np.flatnonzero(times > self._precision.latest)
                if len(late):
                    yield self._precision.refusal(int(times[late[0]])), np.unique(each.rows[late]).tolist()

    async def _suspect_rows(
        self, blocks: Sequence[PlacedBlock], dates: Collection[int]
    ) -> list[tuple[RequestError, Sequence[int]]]:
        suspects, reach = self._suspects_in(blocks, dates)
        trusted_until_ms = self._node.caches.of(_Recordings).trusted_until_ms
        now_ms = self._node.context.clock.now_ms()
        keys = {device: (device, frozenset(own.measurements)) for device, own in suspects.items()}
        unknown = [device for device, key in keys.items() if trusted_until_ms.get(key, now_ms) <= now_ms]
        newest = await self._newest_times(unknown)
        remedy = _REMEDIES.get(self._session.kind, _BEGIN_AT_ZERO)
        refusals: list[tuple[RequestError, Sequence[int]]] = []
        for device in unknown:
            own, stored = suspects[device], newest.get(device, {})
            times = np.concatenate(own.times)
            deciding = [stored[name] for name in own.measurements if name in stored] or list(stored.values())
            if deciding and min(deciding) <= self._precision.elapsed_max:
                trusted_until_ms.put(keys[device], now_ms + _TRUSTED_MS, len(own.measurements))
            elif deciding or (times.min() > reach and self._are_refused_alone(times)):
                error = suspect_refusal(int(times[0]), self._precision, remedy)
                refusals.append((error, np.unique(np.concatenate(own.rows)).tolist()))
        return refusals

    def _are_refused_alone(self, suspects: Times) -> bool:
        """Tell whether the suspects of a device without points are refused."""
        recent = recent_years(self._node.context.clock.wall_ns())
        return self._session.kind is ClientKind.TOOL or bool(recent.suspects(suspects, self._precision).all())

    def _suspects_in(self, blocks: Sequence[PlacedBlock], dates: Collection[int]) -> tuple[dict[str, _Suspects], int]:
        """Return the suspects of the devices that have no other early time, and the latest early time of the others."""
        precision = self._precision
        all_times = [np.frombuffer(each.block.times, TIME) for each in blocks]
        masks = [LIKELY_YEARS.suspects(times, precision) for times in all_times]
        if dates:
            masks = [mask & ~np.isin(times, list(dates)) for times, mask in zip(all_times, masks, strict=True)]
        if not any(mask.any() for mask in masks):
            return {}, LEAST_TIME
        suspects: dict[str, _Suspects] = {}
        recordings: set[str] = set()
        latest_early: dict[str, int] = {}
        for each, times, is_suspect in zip(blocks, all_times, masks, strict=True):
            block, is_early = each.block, times <= precision.elapsed_max
            bounds = [0, *np.frombuffer(block.row_ends, ENDS).tolist()]
            is_recording = np.logical_or.reduceat(is_early & ~is_suspect, bounds[:-1]).tolist()
            latest = np.maximum.reduceat(np.where(is_early, times, LEAST_TIME), bounds[:-1]).tolist()
            cells = None
            for at, (low, high) in enumerate(pairwise(bounds)):
                device = block.devices[at]
                latest_early[device] = max(latest[at], latest_early.get(device, LEAST_TIME))
                if is_recording[at]:
                    recordings.add(device)
                elif latest[at] != LEAST_TIME:
                    names, rows_of_cells, name_of = cells = cells or filled_cells(block)
                    first, end = rows_of_cells.searchsorted((low, high))
                    rows = low + np.flatnonzero(is_suspect[low:high])
                    own = suspects.setdefault(device, _Suspects())
                    own.times.append(times[rows])
                    own.rows.append(each.rows[rows])
                    own.measurements.update(map(names.__getitem__, set(name_of[first:end].tolist())))
        reach = max(map(latest_early.__getitem__, recordings), default=LEAST_TIME)
        return {device: own for device, own in suspects.items() if device not in recordings}, reach

    async def _newest_times(self, devices: Sequence[str]) -> Mapping[str, Mapping[str, int]]:
        """Return the time of the newest point of each series of some devices, by device and measurement."""
        if not devices:
            return {}
        patterns = [series_path(device, WILDCARD) for device in devices]
        by_device: dict[str, dict[str, int]] = {}
        for path, time in (await newest_times(self._node, self._new_context, patterns, CURRENT)).items():
            device, name = split_series(path)
            by_device.setdefault(device, {})[name] = time
        return by_device
