"""Finds the series and values in which replicas differ, without fetching the points that are equal.

Each replica sends a digest (point count and checksum) of each series, in the order of the devices. The time range of a
series whose digests differ is halved until its values fit into a response. So memory holds only about one response of
each replica for each halving, however many points the range has.
"""

import heapq
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, islice

from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.apps.disputes.replicas import Dispute, Replicas
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.disputes import (
    LISTED_VALUES,
    Action,
    DigestPage,
    DisputeRequest,
    ListedValue,
    ValuePage,
)
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.pipes import DigestTable, RangeDigest, SeriesKey, add_digests, times_of


@dataclass(frozen=True, slots=True)
class DifferingPoint:
    time: int
    values: Mapping[int, ListedValue | None]
    """The value that each node has at this timestamp, or None if its replica has no point there."""


@dataclass(frozen=True, slots=True)
class DifferingSeries:
    path: str
    counts: Mapping[int, int]
    """For each node, the number of points that the series has in the time range where the replicas differ."""
    points: Sequence[DifferingPoint]
    """The oldest of the points in which the replicas differ."""
    has_more: bool


class DifferenceSearch:
    """Finds the series and points in which the responding replicas differ within a disputed time range.

    Writes may go on meanwhile. Its methods raise `ReplicaFailed`.
    """

    def __init__(self, replicas: Replicas, dispute: Dispute, progress: Progress) -> None:
        self._replicas = replicas
        self._dispute = dispute
        self._progress = progress
        self._nodes = replicas.responding(dispute)

    def series(self, point_limit: int) -> Iterator[DifferingSeries]:
        """Yield the series that differ between the replicas, each with at most `point_limit` differing points.

        The replicas are read only as far as the caller iterates.
        """
        request = self._dispute.request(Action.DIGESTS)
        for (device, measurement), digests in self._differing_digests(request):
            of_series = replace(request, device=device, measurement=measurement)
            points = list(islice(self._points(of_series), point_limit + 1))
            if points:
                counts = {node: digests[node].points if node in digests else 0 for node in self._nodes}
                path = series_path(device, measurement)
                yield DifferingSeries(path, counts, points[:point_limit], has_more=len(points) > point_limit)

    def _points(self, request: DisputeRequest) -> Iterator[DifferingPoint]:
        for _, digests in self._differing_digests(request):
            first, last = times_of(list(digests.values()))
            are_few = all(digest.points <= LISTED_VALUES for digest in digests.values())
            points = self._listed_points(replace(request, action=Action.VALUES)) if are_few else None
            if points is not None:
                yield from points
            elif request.first <= first < last <= request.last:
                middle = (first + last) // 2
                yield from self._points(replace(request, first=first, last=middle))
                yield from self._points(replace(request, first=middle + 1, last=last))

    def _listed_points(self, request: DisputeRequest) -> list[DifferingPoint] | None:
        """Fetch one series from all nodes, and return the points that differ, or None if it has too many values.

        The replicas respond one after the other, so a write or an expiry in between looks like a difference. But each
        replica has applied all that was committed before its request. So the series is fetched twice, and only the
        points that differ in the same way both times are returned.
        """
        looks: list[list[DifferingPoint]] = []
        for _ in range(2):
            pages = {node: self._replicas.ask(node, request, ValuePage) for node in self._nodes}
            if any(page.has_more for page in pages.values()):
                return None
            looks.append(list(_differing_points(pages)))
        return [point for point in looks[0] if point in looks[1]]

    def _differing_digests(self, request: DisputeRequest) -> Iterator[tuple[SeriesKey, dict[int, RangeDigest]]]:
        """Yield each series whose point count or checksum differs between the replicas.

        It comes with these digests by node. A node without points of the series has none.
        """
        streams = [self._digests(node, request) for node in self._nodes]
        for key, with_nodes in groupby(heapq.merge(*streams), key=lambda pair: pair[0].key):
            digests = {node: digest for digest, node in with_nodes}
            if len({digests.get(node) for node in self._nodes}) > 1:
                yield key, digests

    def _digests(self, node: int, request: DisputeRequest) -> Iterator[tuple[RangeDigest, int]]:
        """Yield one node's digest (point count and checksum) of each series, sorted by device and measurement.

        The node sends the digests in pages, and a series may continue on the next page. Its partial digests are added
        up, because each replica ends its pages at different rows.
        """
        parts = (listed.digest() for page in self._pages(node, request) for listed in page.digests)
        for _, of_device in groupby(parts, key=lambda digest: digest.device):
            totals = DigestTable()
            for digest in of_device:
                add_digests(totals, [digest])
            yield from ((totals[key], node) for key in sorted(totals))

    def _pages(self, node: int, request: DisputeRequest) -> Iterator[DigestPage]:
        shows_progress = node == self._nodes[0] and not request.device
        devices_left: int | None = None
        while True:
            page = self._replicas.ask(node, request, DigestPage)
            if shows_progress:
                self._show_progress(devices_left, page.devices_left)
                devices_left = page.devices_left
            yield page
            if not page.resume.device:
                return
            if (page.resume.device, page.resume.time) <= (request.resume.device, request.resume.time):
                raise MalformedInput(f"the pages of {self._replicas.address_of(node)} do not advance")
            request = replace(request, resume=page.resume)

    def _show_progress(self, devices_before: int | None, devices_left: int) -> None:
        if devices_before is None:
            self._progress.begin(f"comparing {self._dispute.database}", devices_left)
        else:
            self._progress.advance(devices_before - devices_left)


def _differing_points(pages: Mapping[int, ValuePage]) -> Iterator[DifferingPoint]:
    by_time = {node: {value.time: value for value in page.values} for node, page in pages.items()}
    for time in sorted(set[int]().union(*by_time.values())):
        values = {node: own.get(time) for node, own in by_time.items()}
        if len(set(values.values())) > 1:
            yield DifferingPoint(time, values)
