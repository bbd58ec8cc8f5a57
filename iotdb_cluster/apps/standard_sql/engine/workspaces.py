"""Passes the DuckDB of a closed connection on to the next one of the same user.

Some dashboards connect for each panel, and so does each request over HTTP. A new DuckDB and new translations cost
several times as much as such a query.
"""

from threading import Lock
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.duck import Duck, Limits
from iotdb_cluster.apps.standard_sql.engine.plans import Plans
from iotdb_cluster.apps.standard_sql.engine.schemas import NameSources
from iotdb_cluster.apps.standard_sql.engine.shapes import Shapes
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache

IDLE_MAX_COUNT = 10
"""The most DuckDB instances that are kept for reuse, for all users together. Each takes about as much memory as an idle
connection."""
_VIEW_COLUMNS_MAX_COUNT = 20_000
"""The most columns of views that a workspace keeps. Each listing that they depend on counts as one more."""


class ViewColumns(NamedTuple):
    schema: pa.Schema
    sources: NameSources


class Workspace:
    """A DuckDB instance with the queries that are bound in it. It holds no login, session setting or row of a table."""

    def __init__(self, limits: Limits) -> None:
        self.duck = Duck(limits)
        self.shapes = Shapes()
        self.plans = Plans()
        self.view_columns: BoundedCache[tuple[str, str], ViewColumns] = BoundedCache(_VIEW_COLUMNS_MAX_COUNT)
        """The columns that the catalog shows for each view, by its schema and its name."""

    def close(self) -> None:
        self.shapes.close()
        self.duck.close()


class Workspaces:
    """A pool of workspaces (DuckDB instances with their cached queries) that lends each to one engine at a time. Any
    thread may use it."""

    def __init__(self, limits: Limits, idle_max_count: int = IDLE_MAX_COUNT) -> None:
        self._limits = limits
        self._idle_max_count = idle_max_count
        self._lock = Lock()
        self._idle: list[tuple[str, Workspace]] = []
        """The idle workspaces with their users, with the one that has been idle longest first."""

    def take(self, user: str) -> Workspace:
        """Return the workspace that the user gave back most recently, or a new one."""
        with self._lock:
            for position in reversed(range(len(self._idle))):
                if self._idle[position][0] == user:
                    return self._idle.pop(position)[1]
        return Workspace(self._limits)

    def give_back(self, user: str, workspace: Workspace) -> None:
        """Take back a workspace in which no query is open. It is kept if it can be reused, and closed otherwise."""
        if not workspace.duck.is_as_new():
            workspace.close()
            return
        with self._lock:
            self._idle.append((user, workspace))
        self._close_oldest()

    def close(self) -> None:
        """Close the idle workspaces now, and the others when they come back."""
        self._idle_max_count = 0
        self._close_oldest()

    def _close_oldest(self) -> None:
        with self._lock:
            surplus = self._idle[: max(0, len(self._idle) - self._idle_max_count)]
            del self._idle[: len(surplus)]
        for _, workspace in surplus:
            workspace.close()
