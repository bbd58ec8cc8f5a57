"""The state of a connection that the catalog's tables and functions need."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from iotdb_cluster.apps.standard_sql.backends import Backend, Backends
from iotdb_cluster.apps.standard_sql.engine import Engine, Listed
from iotdb_cluster.apps.standard_sql.engine.stored_tables import StoredTable, View


@dataclass(frozen=True, slots=True)
class Context:
    engine: Engine
    backend: Backend
    backends: Backends
    variables: Callable[[], Mapping[str, str]]

    @property
    def user(self) -> str:
        return self.backend.user

    @property
    def database(self) -> str:
        """The database name with which the client connected. The catalog reports it as the database of all schemas."""
        return self.backend.database

    def tables(self) -> Iterator[Listed]:
        """Yield all tables and views that the user may see."""
        for schema in self.engine.schemas():
            yield from self.engine.tables(schema).values()

    def views(self) -> Iterator[View]:
        return (table for table in self.tables() if isinstance(table, View))

    def searched_schemas(self) -> list[str]:
        """Return the schemas of the search path that exist."""
        existing = set(self.engine.schemas())
        return [schema for schema in self.engine.search_path if schema in existing]

    def visible_tables(self) -> list[Listed]:
        """Return the tables of the search path. Of several with the same name, only the first is returned.

        A query can name these without a schema, unless the name is ambiguous because the user has not chosen the path.
        """
        by_name: dict[str, Listed] = {}
        for schema in self.searched_schemas():
            by_name = {**self.engine.tables(schema), **by_name}
        return list(by_name.values())


def is_never_null(table: Listed, number: int) -> bool:
    """Tell whether the column with this number, counted from 1, is the time of points or the device of a series."""
    return number == 1 and not isinstance(table, StoredTable | View)
