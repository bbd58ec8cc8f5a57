"""The schemas and tables that one user may see."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.standard_sql.engine.reader import NodeReader
from iotdb_cluster.standard_sql.engine.tables import FreeNames, Table, tables_of
from iotdb_cluster.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.paths import name_of, nodes_of


class _Listing(NamedTuple):
    database: str
    version: int
    tables: Mapping[str, Table]


class Schemas:
    """Keeps the tables of a database until its schema version changes, because listing its devices is slow."""

    def __init__(self, reader: NodeReader) -> None:
        self._reader = reader
        self._listings: dict[str, _Listing] = {}
        self._databases: dict[str, str] | None = None
        self._checked: set[str] = set()

    def expire(self) -> None:
        """Ask the node again at the next use. Between two such calls, a statement sees the same tables."""
        self._databases = None
        self._checked.clear()

    def databases(self) -> Mapping[str, str]:
        """The database of each schema."""
        if self._databases is None:
            self._databases = {}
            for path in sorted(self._reader.databases()):
                name = ".".join(map(name_of, nodes_of(path)[1:]))
                if name in self._databases:
                    name = FreeNames(map(str.lower, self._databases)).take(name)
                self._databases[name] = path
            self._listings = {name: each for name, each in self._listings.items() if name in self._databases}
        return self._databases

    def tables(self, schema: str) -> Mapping[str, Table]:
        """The tables of a schema. An unknown schema has none."""
        database = self.databases().get(schema)
        if database is None:
            return {}
        if schema not in self._checked:
            # The version comes first. If a series is created in between, the next statement lists again.
            version = self._reader.schema_version(database)
            known = self._listings.get(schema)
            if known is None or (known.database, known.version) != (database, version):
                tables = tables_of(schema, database, self._reader.devices(database), self._reader.precision)
                self._listings[schema] = _Listing(database, version, tables)
            self._checked.add(schema)
        return self._listings[schema].tables

    def find(self, schema: str | None, name: str, search_path: Sequence[str]) -> Table:
        """The table that a query names. Raises `PgError`."""
        searched = [schema] if schema else search_path
        for written in searched:
            tables = self.tables(_matching(written, self.databases()))
            if (found := tables.get(_matching(name, tables))) is not None:
                return found

        if schema:
            raise PgError(SqlState.UNDEFINED_TABLE, f'relation "{schema}.{name}" does not exist')
        raise PgError(
            SqlState.UNDEFINED_TABLE,
            f'relation "{name}" does not exist in the search path ({", ".join(search_path)}): '
            "to read another database, write schema.table, such as works.press for root.works.press",
        )


def _matching(written: str, names: Mapping[str, object]) -> str:
    """The name as it is written, or else the only one that differs just in case. So `Press` needs no quotes."""
    if written in names:
        return written
    alike = [name for name in names if name.lower() == written.lower()]
    return alike[0] if len(alike) == 1 else written
