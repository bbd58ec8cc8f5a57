"""All requests of the engine to the nodes. They use the user's own login, so the nodes enforce the grants."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from iotdb_cluster.client.device_calls import DeviceBlock
from iotdb_cluster.client.pages import Page
from iotdb_cluster.client.session import Session
from iotdb_cluster.standard_sql.engine.interruption import Interruption
from iotdb_cluster.standard_sql.engine.tables import Device
from iotdb_cluster.standard_sql.engine.times import TimeRange
from iotdb_cluster.types.paths import is_prefix, stored_path
from iotdb_cluster.types.precision import Precision

_FETCH_ROWS = 65_536


class NodeReader:
    """DuckDB may read several sources in threads of its own, so the requests take turns on the session."""

    def __init__(self, session: Session, interruption: Interruption) -> None:
        self._session = session
        self._interruption = interruption
        self._lock = threading.Lock()
        self._versions: dict[str, int] = {}

    @property
    def precision(self) -> Precision:
        with self._request():
            return self._session.precision

    def databases(self) -> list[str]:
        with self._request():
            return [stored_path(row[0]) for row in self._session.query("SHOW DATABASES")]

    def schema_version(self, database: str) -> int:
        """A number that changes with the result of `devices`."""
        with self._request():
            self._versions.pop(database, None)
            self._versions[database] = self._session.schema_version(f"{database}.**")
            return self._versions[database]

    def listed_version(self, device: str) -> tuple[str, int]:
        """The database of a listed device, and its last `schema_version`. That is the version of a new statement."""
        return next(each for each in reversed(self._versions.items()) if is_prefix(each[0], device))

    def devices(self, database: str) -> list[Device]:
        with self._request():
            found = self._session.devices(f"{database}.**")
        series = [dict(kind.measurements) for kind in found.kinds]
        kinds = zip(found.paths, found.kind_of.tolist(), strict=True)
        return [Device(path, series[kind], found.kinds[kind].tag_keys) for path, kind in kinds]

    def rows(
        self, devices: Sequence[str], measurements: Sequence[str], times: TimeRange, *, only_newest: bool
    ) -> Iterator[DeviceBlock]:
        """A row exists if any series of its device has a value, also one that is not among `measurements`."""
        with self._request():
            if only_newest:
                blocks = self._session.newest_rows(devices, measurements, times.first, times.last)
            else:
                blocks = self._session.scan(devices, measurements, times.first, times.last, all_rows=True)
        while True:
            with self._request():
                block = next(blocks, None)
            if block is None:
                return
            yield block

    def query(self, sql: str) -> tuple[tuple[str, ...], Page]:
        """The labels and all rows of a query in IoTDB's SQL."""
        with self._request(), self._session.query(sql, fetch_size=_FETCH_ROWS) as result:
            return result.columns, result.read()

    @contextmanager
    def _request(self) -> Iterator[None]:
        with self._lock, self._interruption.stoppable(self._session.cancel):
            yield
