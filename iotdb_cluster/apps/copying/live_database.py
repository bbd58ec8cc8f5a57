"""Sends the requests with which `restore --merge` and `rename` read and write a database that is in use."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

import numpy as np

from iotdb_cluster.apps.copying.calls import ClusterCalls, state_of
from iotdb_cluster.apps.copying.series_scans import partial_aggregates
from iotdb_cluster.apps.copying.watched_writes import WatchedWriter
from iotdb_cluster.apps.copying.write_calls import block_calls, series_calls
from iotdb_cluster.client.calls.device_calls import DeviceCalls, rows_in
from iotdb_cluster.client.calls.row_calls import RowCalls
from iotdb_cluster.client.connections.statuses import check
from iotdb_cluster.client.tables.blocks import TableBlock
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import RangesChanged
from iotdb_cluster.cluster.metagroup.continuous.steps import IncompleteRangesChanged, RulesAdded
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.comparison import PointComparison
from iotdb_cluster.columns.expired_rows import count_expired_points
from iotdb_cluster.columns.sparse_rows import block_in_form_of
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.devices import PartialFunction, RowChoice
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.schema import DataType, LogicalType, Measurement

SeriesTypes = Mapping[str, DataType | LogicalType]
"""The type of each measurement of a device."""


class LiveDatabase:
    """A database in a running cluster, into which points are copied.

    Points are read and written as by any client, so continuous queries, TTLs and moves treat them as usual.
    """

    def __init__(self, calls: ClusterCalls, path: str, revision: int = 0) -> None:
        """A rename passes its `revision`, under which the watched writes are made."""
        self.path = path
        self._revision = revision
        self._calls = calls
        self._reads = DeviceCalls(calls.logins)
        self._writes = RowCalls(calls.logins, repeatable=True)

    def check_access(self) -> None:
        """Raise `RequestError` unless the logged-in user may merge a backup into this database.

        A user without these rights may be unable to read some points, and the merge would take them for missing.
        """
        self._calls.call("mergeSchema", self.path, [], None, True)

    def create(self, group_limit: int | None, tag_keys: Sequence[PathKeys]) -> None:
        """Create the database if it is missing, and add the tag keys that it lacks.

        `group_limit` is the most data groups over which a new database may be sharded. None lets the cluster decide.
        """
        self._calls.call("mergeSchema", self.path, [], group_limit, False)
        if claims := [structs.PathKeys(path=path, keys=keys) for path, keys in tag_keys]:
            check(self._calls.call("claimTagKeys", self.path, claims, 0, False).status)
            known = self.state().tag_keys
            for path, keys in tag_keys:
                if keys and not known.has(path, len(keys)):
                    # The first request skips the claims that it refuses. This one raises the reason.
                    check(self._calls.call("tagKeys", path, keys).status)

    def create_series(self, series: Iterable[tuple[str, Measurement]]) -> list[str]:
        """Create the given series, as pairs of a device and a measurement, unless their paths are already taken.

        Return the paths of the new series that got no alias because another series has that alias.
        """
        without_alias: list[str] = []
        for plans in series_calls(self.path, series):
            without_alias += self._calls.call("mergeSchema", self.path, plans, None, False)
        return without_alias

    def record_expiry(self, times: Mapping[str, int]) -> None:
        """Tell continuous queries and pipes that points up to these timestamps, by device or pattern, may be missing.

        No point is deleted.
        """
        step = RulesAdded(expired=tuple(times.items()), is_restore=True)
        self._calls.call("backupStep", step.encode(), None)

    def state(self) -> MetaState:
        return state_of(self._calls)

    def change_ranges(self, change: RangesChanged) -> None:
        self._calls.call("backupStep", IncompleteRangesChanged(change).encode(), None)

    def first_times(self, types: Mapping[str, SeriesTypes], first: int, last: int) -> dict[str, int]:
        """Return the first timestamp between `first` and `last` of each series in `types` that has a point there."""
        # Many devices may share one mapping, and then share its set of columns, too.
        distinct = {id(own): own for own in types.values()}
        keys = {number: {(name, _stored_type(kind)) for name, kind in own.items()} for number, own in distinct.items()}
        series = {device: keys[id(own)] for device, own in types.items()}
        found: dict[str, int] = {}
        for device, name, time in partial_aggregates(self._reads, PartialFunction.MIN_TIME, series, first, last):
            path = series_path(device, name)
            found[path] = min(time, found.get(path, time))
        return found

    def devices_with_points(self, devices: Sequence[str], first: int, last: int) -> set[str]:
        blocks = self._reads.scan(devices, None, first, last, RowChoice.NEWEST)
        return {device for block in blocks for device in block.devices}

    def types_below(self, path: str) -> dict[str, SeriesTypes]:
        """Return the types of the series at or below a path, by device.

        Devices with the same series share one mapping.
        """
        found = self._reads.devices(path + BELOW)
        kinds = [dict(kind.measurements) for kind in found.kinds]
        return {device: kinds[kind] for device, kind in zip(found.paths, found.kind_of.tolist(), strict=True)}

    def compare(self, rows: DeviceRows) -> PointComparison:
        """Compare sorted rows with the points that the database has now."""
        return PointComparison(rows, self.overlaps(rows))

    def overlaps(self, rows: DeviceRows) -> Iterator[DeviceRows]:
        """Read the rows that the database has for the devices, measurements and time ranges of some sorted rows."""
        names = sorted({name for name, _ in rows.columns})
        for low, high in _scanned_together(len(rows.devices)) if names else ():
            times = rows.times[rows.bounds(low)[0] : rows.bounds(high - 1)[1]]
            first, last = int(times.min()), int(times.max())
            blocks = self._reads.scan_pages(rows.devices[low:high], names, first, last, RowChoice.WITH_VALUES)
            yield from map(rows_in, blocks)

    def watched_writer(self, missing_of: Callable[[DeviceRows], DeviceRows]) -> WatchedWriter:
        return WatchedWriter(self._calls, self.path, missing_of, self._revision)

    def write(self, rows: DeviceRows) -> int:
        """Write rows, and return how many points the cluster has refused as expired. Any other refusal is raised."""
        expired = 0
        for piece, _ in block_calls(self.path, rows):
            refused = self._writes.insert_blocks(
                [TableBlock(block_in_form_of(piece), np.arange(len(piece)), piece.points)]
            )
            expired += count_expired_points(piece, refused)
        return expired


def _stored_type(kind: DataType | LogicalType) -> DataType:
    return kind.stored_as if isinstance(kind, LogicalType) else kind


def _scanned_together(device_count: int) -> list[tuple[int, int]]:
    """Divide the devices of a batch of rows into up to three scans: the first device, the middle ones, and the last.

    Each scan is a range of indexes that excludes its end. The rows of the first and the last device may continue in the
    neighbouring batches, so these two often need a scan of a much shorter time range.
    """
    borders = sorted({0, 1, device_count - 1, device_count})
    return list(pairwise(borders))
