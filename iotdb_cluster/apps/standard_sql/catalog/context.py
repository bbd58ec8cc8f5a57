"""The state of a connection that the catalog's tables and functions need."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from iotdb_cluster.apps.standard_sql.backends import Backend, Backends
from iotdb_cluster.apps.standard_sql.engine import Engine, UserTable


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

    def tables(self) -> Iterator[UserTable]:
        """Yield all tables that the user may see."""
        for schema in self.engine.schemas():
            yield from self.engine.tables(schema).values()

    def searched_schemas(self) -> list[str]:
        """Return the schemas of the search path that exist."""
        existing = set(self.engine.schemas())
        return [schema for schema in self.engine.search_path if schema in existing]

    def visible_tables(self) -> list[UserTable]:
        """Return the tables of the search path. Of several with the same name, only the first is returned.

        A query can name these without a schema, unless the name is ambiguous because the user has not chosen the path.
        """
        by_name: dict[str, UserTable] = {}
        for schema in self.searched_schemas():
            by_name = {**self.engine.tables(schema), **by_name}
        return list(by_name.values())
