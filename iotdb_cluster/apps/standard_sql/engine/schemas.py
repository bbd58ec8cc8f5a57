"""The schemas and tables that one user may see, and which of them a name means."""

from collections.abc import Callable, Mapping, Sequence
from hashlib import blake2b
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.engine.names import Named, Names, Written, ambiguous
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.series_table import SeriesTable
from iotdb_cluster.apps.standard_sql.engine.tables import ALL_DEVICES, ALL_SERIES, Table, Tables
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.paths import name_of, nodes_of

UserTable = Table | SeriesTable
"""A table in the schema of a database, as opposed to one of the catalog."""

ListTables = Callable[[str, str, NodeReader], Tables]
"""A function that returns the tables of a schema, given the schema's name, its database path and a reader."""


class _Databases(NamedTuple):
    names: Names
    paths: Mapping[str, str]
    """The database path of each schema, by the name that the catalog shows for the schema."""


class Schemas:
    def __init__(self, reader: NodeReader, list_tables: ListTables) -> None:
        self._reader = reader
        self._list_tables = list_tables
        self._databases: _Databases | None = None
        self._tables: dict[str, Tables] = {}
        self._by_name: dict[str, Mapping[str, UserTable]] = {}

    def expire(self) -> None:
        """Forget the cached schemas and tables. Between two such calls, a statement always sees the same tables."""
        self._databases = None
        self._tables.clear()
        self._by_name.clear()

    def databases(self) -> Mapping[str, str]:
        """Return the database path of each schema."""
        return self._known().paths

    def tables(self, schema: str) -> Mapping[str, UserTable]:
        """Return the tables of a schema, given by the exact name that the catalog shows for it. An unknown schema has
        no tables."""
        if schema not in self._by_name and schema in self.databases():
            of_points = self._tables_of(schema).by_name
            self._by_name[schema] = {**of_points, ALL_SERIES: SeriesTable(of_points[ALL_DEVICES], self._reader)}
        return self._by_name.get(schema, {})

    def find(self, schema: Written | None, name: Written, search_path: Sequence[str], *, has_order: bool) -> UserTable:
        """Find the table that a query names. Raises `PgError` if the name is unknown or ambiguous.

        If the user has chosen the search path (`has_order`), the first schema with such a table wins, as in PostgreSQL.
        Otherwise all schemas count, because a new database could take any position.
        """
        found: list[tuple[int, UserTable]] = []
        for written in [schema] if schema else [Written(each, is_quoted=True) for each in search_path]:
            if (listed := self._schema_named(written)) is not None:
                names, tables = self._tables_of(listed).names, self.tables(listed)
                found += [(at, tables[names.listed[at]]) for at in names.meanings(name)]
            if found and has_order:
                break
        if name.is_quoted:
            found = [(at, table) for at, table in found if table.name == name.text] or found
        if len(found) > 1:
            choices = [self._full_name(table.schema_name, at) for at, table in found]
            raise ambiguous("relation", name, choices, SqlState.AMBIGUOUS_ALIAS)
        if found:
            return found[0][1]

        if schema:
            raise PgError(SqlState.UNDEFINED_TABLE, f'relation "{schema.text}.{name.text}" does not exist')
        raise PgError(
            SqlState.UNDEFINED_TABLE,
            f'relation "{name.text}" does not exist in the search path ({", ".join(search_path)}): '
            "to read another database, write schema.table, such as works.press for root.works.press",
        )

    def _known(self) -> _Databases:
        if self._databases is None:
            paths = sorted(self._reader.databases())
            names = Names(list(map(_named, paths)), fold=str)
            self._databases = _Databases(names, dict(zip(names.listed, paths, strict=True)))
        return self._databases

    def _tables_of(self, schema: str) -> Tables:
        if schema not in self._tables:
            self._tables[schema] = self._list_tables(schema, self.databases()[schema], self._reader)
        return self._tables[schema]

    def _schema_named(self, written: Written) -> str | None:
        names = self._known().names
        found = names.meanings(written)
        if len(found) > 1:
            raise ambiguous("schema", written, list(map(names.choice, found)), SqlState.AMBIGUOUS_ALIAS)
        return names.listed[found[0]] if found else None

    def _full_name(self, schema: str, position: int) -> str:
        names = self._known().names
        return f"{names.choice(names.listed.index(schema))}.{self._tables_of(schema).names.choice(position)}"


def _named(database: str) -> Named:
    """Return the `Named` entry from which the schema of a database gets its SQL name. Its `kind`, the label that tells
    equal spellings apart, is a hash of the path.

    The hash is needed because two databases can have the same spelling if one has a dot in a name: ``root.`a.b` `` and
    `root.a.b`.
    """
    mark = blake2b(database.encode(errors="surrogatepass"), digest_size=3).hexdigest()
    return Named(".".join(map(name_of, nodes_of(database)[1:])), mark)
