"""Sends the requests of a rename to a cluster."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from iotdb_cluster.apps.copying.calls import CALL_TIMEOUT_MS, ClusterCalls, state_of
from iotdb_cluster.apps.copying.live_database import LiveDatabase
from iotdb_cluster.apps.copying.watched_writes import send_step
from iotdb_cluster.apps.rename.stages import paths_down_to
from iotdb_cluster.client.calls.device_calls import DeviceCalls
from iotdb_cluster.client.calls.sql_calls import SqlCalls
from iotdb_cluster.client.result import Result
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest, RenameResponse
from iotdb_cluster.protocol.payloads.schemas import decode_schemas
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import WILDCARD, path_above, series_path, stored_path
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.plans import ChangePropertiesPlan
from iotdb_cluster.types.schema import TimeseriesSchema

_DEVICES_AT_ONCE = 200
_CHANGES_AT_ONCE = 100
_LISTED_AT_ONCE = 10_000
_ROOTS_LISTED_ALONE = 8
"""The most paths whose devices are listed one by one. For more, one request lists all devices near them."""

Schemas = dict[str, TimeseriesSchema]
"""Series by their paths."""


class RenameCalls:
    """The requests with which a rename reads and changes a cluster. All may be repeated, and all reads are strong."""

    def __init__(self, calls: ClusterCalls) -> None:
        self._calls = calls
        self.devices = DeviceCalls(calls.logins)
        self.pause = calls.pause
        self.revision = 0
        """The revision of the rename under which points are read now (`record.py`)."""

    def state(self) -> MetaState:
        return state_of(self._calls)

    def database(self, path: str) -> LiveDatabase:
        return LiveDatabase(self._calls, path, self.revision)

    def execute(self, statement: str) -> None:
        SqlCalls(self._calls.logins, CALL_TIMEOUT_MS).start(statement, 1, is_query=False, repeatable=True)

    def step(self, request: RenameRequest) -> RenameResponse:
        """Send a request. Raises `WrittenMeanwhile` if a data group has refused it because of its watch."""
        return send_step(self._calls, request)

    def matching(self, patterns: Iterable[str]) -> Schemas:
        """Return the series that match patterns of the current dialect, by their names or their aliases."""
        distinct, found = tuple(dict.fromkeys(patterns)), Schemas()
        for low in range(0, len(distinct), _DEVICES_AT_ONCE):
            response = self.step(RenameRequest(RenameAction.LIST, paths=distinct[low : low + _DEVICES_AT_ONCE]))
            found |= {schema.path: schema for schema in decode_schemas(response.schemas)}
        return found

    def series_of(self, devices: Iterable[str]) -> Schemas:
        return self.matching(series_path(device, WILDCARD) for device in devices)

    def devices_below(self, path: str) -> tuple[str, ...]:
        """Return the devices at and below a path."""
        return self.devices.devices(path + BELOW).paths

    def series_below(self, *paths: str) -> Schemas:
        """Return the series at and below some paths."""
        wanted = set(paths)
        found = {path: schema for path, schema in self.matching(paths).items() if path in wanted}
        above = paths if len(paths) <= _ROOTS_LISTED_ALONE else [path_above(paths)]
        devices = (device for path in above for device in self.devices_below(path))
        return found | self.series_of(device for device in devices if not wanted.isdisjoint(paths_down_to(device)))

    def children(self, path: str) -> list[str]:
        """Return the paths on the level below a database or a path above databases."""
        return list(map(stored_path, self._first_column(f"SHOW CHILD PATHS {path_text(path)}")))

    def in_creation_order(self, series: Sequence[str]) -> list[str]:
        """Sort series of one database as the 2020 dialect lists them. Those that no longer exist come last.

        That is the order of their creation, except that a sharded database lists one device after the other.
        """
        if len(series) < 2:
            return list(series)
        listed = self._first_column(f"SHOW TIMESERIES {path_text(path_above(series))}")
        positions = {text: position for position, text in enumerate(listed)}
        return sorted(series, key=lambda path: positions.get(path_text(path), len(positions)))

    def _first_column(self, statement: str) -> list[str]:
        sql = SqlCalls(self._calls.logins, CALL_TIMEOUT_MS)
        ask = partial(sql.start, statement, _LISTED_AT_ONCE, is_query=True, repeatable=True)
        with Result(statement, _LISTED_AT_ONCE, ask) as listing:
            return list(map(str, listing.read().columns[0].to_list()))

    def change_properties(self, changes: Sequence[ChangePropertiesPlan]) -> None:
        for low in range(0, len(changes), _CHANGES_AT_ONCE):
            plans = tuple(map(encode_plan, changes[low : low + _CHANGES_AT_ONCE]))
            self.step(RenameRequest(RenameAction.CHANGE_PROPERTIES, plans=plans))

    @contextmanager
    def watching_exclusively(self, database: str, paths: Sequence[str]) -> Iterator[str]:
        """Watch the series at and below some paths, end all other watches on them, and yield the token."""
        token = self.step(RenameRequest(RenameAction.WATCH, database, tuple(paths), is_exclusive=True)).token
        ending = RenameRequest(RenameAction.END, database, token=token)
        try:
            yield token
        except CommandRefused:
            self.step(ending)
            raise
        self.step(ending)
