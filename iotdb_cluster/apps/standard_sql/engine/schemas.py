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


CachedTables = Callable[[str, str], Tables | None]
"""A function that returns the tables that were listed last for a schema and its database path, if any."""


class _Listed(NamedTuple):
    database: str
    version: object
    """The `Table.version` of `all_devices`, which stands for the whole listing without keeping it alive."""


class NameSources(NamedTuple):
    """What the table names of a statement were resolved with."""

    databases: Mapping[str, str] | None
    """The database path of each schema, or None if no other database could change what the names mean."""
    listings: Mapping[str, _Listed]
    """The listing of each schema that was searched."""


class Schemas:
    def __init__(self, reader: NodeReader, list_tables: ListTables, cached_tables: CachedTables) -> None:
        self._cached_tables = cached_tables
        self._depends_on_databases = False
        self._reader = reader
        self._list_tables = list_tables
        self._databases: _Databases | None = None
        self._tables: dict[str, Tables] = {}
        self._by_name: dict[str, Mapping[str, UserTable]] = {}

    def expire(self) -> None:
        """Forget the cached schemas and tables. Between two such calls, a statement always sees the same tables."""
        self._databases = None
        self._depends_on_databases = False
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

    def name_sources(self) -> NameSources:
        """Return what the names that were looked up since `expire` depend on."""
        paths = self.databases()
        listings = {schema: _Listed(paths[schema], _version_of(tables)) for schema, tables in self._tables.items()}
        return NameSources(paths if self._depends_on_databases else None, listings)

    def unconfirmed_table(self, sources: NameSources, schema: str, name: str) -> Table | None:
        """Return a table that an earlier statement has found with `sources`, or None if they may have changed.

        The node is asked about everything except the table's own database. The caller must confirm the table's schema
        version, which costs no request if it reads the table anyway.
        """
        own = sources.listings[schema]
        tables = self._cached_tables(schema, own.database)
        if tables is None or _version_of(tables) is not own.version:
            return None
        if sources.databases is not None and sources.databases != self.databases():
            return None
        for other in sources.listings.keys() - {schema}:
            database, version = sources.listings[other]
            if _version_of(self._list_tables(other, database, self._reader)) is not version:
                return None
        return tables.by_name[name]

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
        schema = names.listed[found[0]] if found else None
        self._depends_on_databases |= schema is None or not self._always_means(written, schema)
        return schema

    def _always_means(self, written: Written, schema: str) -> bool:
        """Tell whether a name means this schema for as long as the listing of its database stays the same.

        A quoted name prefers its exact spelling, and only a spelling with a dot can belong to two databases. A database
        with readable devices is visible, whatever happens to the user's other privileges.
        """
        is_exact = written.is_quoted and written.text == _named(self.databases()[schema]).spelling
        return is_exact and "." not in written.text and len(self._tables_of(schema).by_name[ALL_DEVICES].devices) > 0

    def _full_name(self, schema: str, position: int) -> str:
        names = self._known().names
        return f"{names.choice(names.listed.index(schema))}.{self._tables_of(schema).names.choice(position)}"


def _version_of(tables: Tables) -> object:
    return tables.by_name[ALL_DEVICES].version


def _named(database: str) -> Named:
    """Return the `Named` entry from which the schema of a database gets its SQL name. Its `kind`, the label that tells
    equal spellings apart, is a hash of the path.

    The hash is needed because two databases can have the same spelling if one has a dot in a name: ``root.`a.b` `` and
    `root.a.b`.
    """
    mark = blake2b(database.encode(errors="surrogatepass"), digest_size=3).hexdigest()
    return Named(".".join(map(name_of, nodes_of(database)[1:])), mark)
