"""All requests of the engine to the nodes. They use the user's own login, so the nodes enforce the grants."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import numpy as np

from iotdb_cluster.client.pages import Page
from iotdb_cluster.client.session import Session
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.standard_sql.engine.interruption import Interruption
from iotdb_cluster.standard_sql.engine.tables import Device
from iotdb_cluster.standard_sql.engine.times import TimeRange
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, split_series, stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType

_FETCH_ROWS = 65_536


@dataclass(frozen=True, slots=True)
class DeviceBlock:
    """Rows of some devices. `positions` are their places among the requested ones."""

    positions: Any
    counts: Any
    times: Any
    columns: dict[tuple[str, DataType], Column]

    def __len__(self) -> int:
        return len(self.times)


class NodeReader:
    """DuckDB may read several sources in threads of its own, so the requests take turns on the session."""

    def __init__(self, session: Session, interruption: Interruption) -> None:
        self._session = session
        self._interruption = interruption
        self._lock = threading.Lock()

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
            return hash(tuple(self._session.query(f"SHOW TIMESERIES {_written(database)}.**")))

    def devices(self, database: str) -> list[Device]:
        with self._request():
            owners = self._session.tag_keys(database)
            rows = list(self._session.query(f"SHOW TIMESERIES {_written(database)}.**"))
        series: dict[str, dict[str, DataType | LogicalType]] = {}
        for row in rows:
            device, measurement = split_series(stored_path(row[0]))
            series.setdefault(device, {})[measurement] = LogicalType.__members__.get(row[3]) or DataType[row[3]]
        depth = len(nodes_of(database)) + 1
        devices = []
        for path, own in series.items():
            nodes = nodes_of(path)
            keys = [each for each in owners.get(".".join(nodes[:depth]), ()) if len(each) == len(nodes) - depth]
            devices.append(Device(path, own, keys[0] if keys else ()))
        return devices

    def rows(
        self, devices: Sequence[str], measurements: Sequence[str], times: TimeRange, *, only_newest: bool
    ) -> Iterator[DeviceBlock]:
        """A row exists if any series of its device has a value, also one that is not among `measurements`."""
        where = f"WHERE time >= {max(times.first, -(1 << 62))} AND time <= {times.last}"
        order = "ORDER BY time DESC LIMIT 1" if only_newest else ""
        for position, device in enumerate(devices):
            with self._request(), self._session.query(f"SELECT * FROM {_written(device)} {where} {order}") as result:
                result.keeps_bytes = True
                page = result.read()
            columns = {}
            for label, kind, column in zip(result.columns, result.types, page.columns, strict=True):
                values = column.values
                if kind is DataType.TEXT:
                    values = np.array([(each or "").encode(errors="surrogateescape") for each in values], object)
                elif len(values):
                    values = values.astype(values.dtype.newbyteorder("="))
                columns[split_series(stored_path(label))[1], kind] = Column(values, column.valid)
            if len(page):
                yield DeviceBlock(np.array([position]), np.array([len(page)]), page.times.astype(np.int64), columns)

    def query(self, sql: str) -> tuple[tuple[str, ...], Page]:
        """The labels and all rows of a query in IoTDB's SQL."""
        with self._request(), self._session.query(sql, fetch_size=_FETCH_ROWS) as result:
            return result.columns, result.read()

    @contextmanager
    def _request(self) -> Iterator[None]:
        with self._lock, self._interruption.stoppable(self._session.cancel):
            yield


def _written(path: str) -> str:
    return ".".join([ROOT, *["`" + name_of(node).replace("`", "``") + "`" for node in nodes_of(path)[1:]]])
