"""Finds the windows of a continuous query whose raw points are partly missing, for another reason than expiry.

See docs/internals/retention.md, "Incomplete ranges".
"""

from collections.abc import Mapping, Sequence

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.continuous.results import Incomplete
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import MarkedSpan, within


class IncompleteWindows:
    """Finds the windows of one run whose raw points are known to be incomplete, for example after a lost file.

    `known` has the sources of the query, by path.
    """

    def __init__(
        self,
        query: ContinuousQuery,
        statement: CreateContinuousQuery,
        reader: WindowReader,
        known: Mapping[str, KnownSeries],
        windows: range,
    ) -> None:
        self._query = query
        self._schedule = statement.schedule
        self._has_windows = statement.query.grouping is not None
        self._reader = reader
        self._known = known
        start = self._schedule.start_of(windows.start)
        end = self._schedule.end_of(max(windows.start, windows.stop - 1))
        self._needed = MarkedSpan(start - query.reach.longest_gap, end + query.reach.line_gap)
        """The time range of all points that can affect the windows of the run."""

    async def of(self, copies: Sequence[Copy], records: Sequence[IncompleteRecord]) -> dict[str, Incomplete]:
        """Return the windows that lack raw points, for each output series by its path.

        A series without such windows may be left out.
        """
        near = [record for record in (each.near(self._needed) for each in records) if record.ranges]
        if not near:
            return {}
        sources = {path for copy in copies for path in copy.reads}
        spans = {
            path: [span for record in near for span in within(record.spans_of(path), self._needed)]
            for path in sorted(sources)
        }
        reached = await self._reached_until(spans)
        cuts = [one for record in near for one in record.ranges if one.is_cut]
        found: dict[str, Incomplete] = {}
        for copy in copies:
            windows = [
                (self._first_window(span.first, self._query.reach.line_gap), reached[path, span.last])
                for path in copy.reads
                for span in spans[path]
            ]
            if windows:
                times = {one.last for one in cuts if any(map(one.parsed.matches, copy.reads))}
                found[copy.path] = Incomplete(windows, [(self._first_window(time + 1, 0), time) for time in times])
        return found

    async def _reached_until(self, spans: Mapping[str, Sequence[MarkedSpan]]) -> dict[tuple[str, int], int]:
        """Return, for each time range with missing points, the latest time at which an affected window may begin.

        `spans` has these ranges by source series. The result is keyed by the source's path and the end of the range.

        The value of a missing point would have held at most until the next remaining point.
        """
        by_end: dict[int, list[str]] = {}
        for path, own in spans.items():
            for span in own:
                by_end.setdefault(span.last, []).append(path)
        reached: dict[tuple[str, int], int] = {}
        for last, paths in by_end.items():
            latest = min(GREATEST_TIME, last + self._query.reach.longest_gap)
            firsts: Mapping[str, int] = {}
            if latest > last:
                series = [self._known[path] for path in dict.fromkeys(paths)]
                firsts = await self._reader.first_times(series, last + 1, latest)
            reached |= {(path, last): firsts.get(path, latest) for path in paths}
        return reached

    def _first_window(self, time: int, line_gap: int) -> int:
        """Return the start of the first window whose result a point at `time` affects.

        With linear interpolation, a point also affects the `line_gap` of time before it. The result is `LEAST_TIME` if
        the query has windows and `time` is not after the first time that the run needs.
        """
        if not self._has_windows:
            return time
        if time <= self._needed.first:
            return LEAST_TIME
        window = self._schedule.window_at(time - line_gap - self._query.look_back)
        while self._schedule.end_of(window) <= time - line_gap:
            window += 1
        return self._schedule.start_of(window)
