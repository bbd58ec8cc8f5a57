"""All requests of the engine to the nodes. They use the user's own login, so the nodes enforce the grants."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.device_list import DeviceList
from iotdb_cluster.apps.standard_sql.engine.interruption import Interruption
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.devices import DeviceScan
from iotdb_cluster.types.paths import stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.relations import Relation


class NodeReader:
    """Reads databases, devices and rows from the nodes through the user's session.

    DuckDB may read several sources in its own threads, so a lock serializes the requests.
    """

    def __init__(self, session: InternalSession, interruption: Interruption) -> None:
        self._session = session
        self.interruption = interruption
        self._lock = threading.Lock()
        self.version_of_last_page: int | None = None
        """The schema version of the database of the latest page, if it is known from after that page was read."""

    @property
    def precision(self) -> Precision:
        with self._request():
            return self._session.precision

    def may_maintain(self) -> bool:
        with self._request():
            return self._session.may_maintain()

    def databases(self) -> list[str]:
        with self._request():
            return [stored_path(row[0]) for row in self._session.query("SHOW DATABASES")]

    def schema_version(self, database: str) -> int:
        """Return a number that changes whenever the database's devices and series, as this user may see them,
        change."""
        with self._request():
            return self._session.own_schema_version(f"{database}.**")

    def version_after_page(self, database: str) -> int:
        """Return the `schema_version` of the database whose page was read last. Usually that page has told it."""
        if self.version_of_last_page is None:
            self.version_of_last_page = self.schema_version(database)
        return self.version_of_last_page

    def devices(self, database: str) -> DeviceList:
        with self._request():
            found = self._session.devices(f"{database}.**")
        return DeviceList.of(found)

    def series(self, database: str) -> pa.Table:
        """Return the result of SHOW TIMESERIES for a whole database."""
        with self._request():
            return self._session.query(f"SHOW TIMESERIES {current_path_text(database)}.**").to_arrow()

    def relations(self, database: str) -> Sequence[Relation]:
        """Return the tables without time and the views of a database that the user may read."""
        with self._request():
            return self._session.relations.list(database)

    def stored_rows(self, table: Relation) -> tuple[Relation, pa.Table]:
        """Return the newest version of a table without time, and its rows."""
        with self._request():
            return self._session.relations.read_table(table.database, table.name)

    def store_view(self, view: Relation, *, replaces: bool) -> None:
        with self._request():
            self._session.relations.store_view(view.database, view.name, view.query, replace=replaces)

    def drop(self, relation: Relation) -> None:
        with self._request():
            self._session.relations.drop(relation.database, relation.name, relation.kind)

    def rows(self, request: DeviceScan) -> Iterator[DeviceBlock]:
        if not request.devices or request.first > request.last:
            return
        with self._request():
            blocks = self._session.query_devices(request, self._note_version)
        while True:
            with self._request():
                block = next(blocks, None)
            if block is None:
                return
            yield block

    def _note_version(self, version: int | None) -> None:
        self.version_of_last_page = version

    @contextmanager
    def _request(self) -> Iterator[None]:
        with self._lock, self.interruption.stoppable(self._session.cancel):
            yield
