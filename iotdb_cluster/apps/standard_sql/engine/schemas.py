"""The schemas and tables that one user may see, and which of them a name means."""

from collections.abc import Callable, Mapping, Sequence
from hashlib import blake2b
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.names import Named, Names, Written, ambiguous
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.series_table import SeriesTable
from iotdb_cluster.apps.standard_sql.engine.stored_tables import StoredTable, View
from iotdb_cluster.apps.standard_sql.engine.tables import ALL_DEVICES, ALL_SERIES, Table, Tables
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.paths import name_of, nodes_of
from iotdb_cluster.types.relations import Relation, RelationKind

UserTable = Table | SeriesTable | StoredTable
"""A table in the schema of a database, as opposed to one of the catalog."""

Listed = UserTable | View
"""Anything that the schema of a database has."""

ListTables = Callable[[str, str, NodeReader], Tables]
"""A function that returns the tables of a schema, given the schema's name, its database path and a reader."""


class Change(NamedTuple):
    """What a transaction does to one name: the table or view that is stored under it, and the one that will be."""

    before: Relation | None
    after: Relation | None


Changes = Mapping[tuple[str, str], Change]
"""The changes of a transaction, by the path of the database and the name."""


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
    def __init__(
        self,
        reader: NodeReader,
        list_tables: ListTables,
        cached_tables: CachedTables,
        read_rows: Callable[[Relation], pa.Table],
    ) -> None:
        self.changes: Changes = {}
        """The changes that are not stored yet, but count as if they were. Call `expire` after replacing them."""
        self._read_rows = read_rows
        self._cached_tables = cached_tables
        self._depends_on_databases = False
        self._reader = reader
        self._list_tables = list_tables
        self._databases: _Databases | None = None
        self._tables: dict[str, Tables] = {}
        self._by_name: dict[str, Mapping[str, Listed]] = {}

    def expire(self) -> None:
        """Forget the cached schemas and tables. Between two such calls, a statement always sees the same tables."""
        self._databases = None
        self._depends_on_databases = False
        self._tables.clear()
        self._by_name.clear()

    def databases(self) -> Mapping[str, str]:
        """Return the database path of each schema."""
        return self._known().paths

    def tables(self, schema: str) -> Mapping[str, Listed]:
        """Return the tables and views of a schema, given by the exact name that the catalog shows for it. An unknown
        schema has none."""
        if schema not in self._by_name and schema in self.databases():
            _, of_points, relations = self._tables_of(schema)
            if self.changes:
                relations = self._with_changes(relations, self.databases()[schema])
            self._by_name[schema] = {
                **of_points,
                ALL_SERIES: SeriesTable(of_points[ALL_DEVICES], self._reader),
                **{name: self._stored(schema, name, relation) for name, relation in relations.items()},
            }
        return self._by_name.get(schema, {})

    def candidates(
        self, schema: Written | None, name: Written, search_path: Sequence[str], *, has_order: bool
    ) -> list[Listed]:
        """Return the tables and views that a name could mean.

        If the user has chosen the search path (`has_order`), the first schema with such a table wins, as in PostgreSQL.
        Otherwise all schemas count, because a new database could take any position.
        """
        found: list[Listed] = []
        for written in [schema] if schema else [Written(each, is_quoted=True) for each in search_path]:
            if (listed := self.schema_named(written)) is not None:
                names, tables = self._tables_of(listed).names, self.tables(listed)
                meant = [names.listed[at] for at in names.meanings(name)]
                if self.changes:
                    meant += [each for each in tables if each.lower() == name.text.lower() and each not in names.listed]
                found += [tables[each] for each in meant if each in tables]
            if found and has_order:
                break
        return found

    def find(self, schema: Written | None, name: Written, search_path: Sequence[str], *, has_order: bool) -> Listed:
        """Find the table or view that a query names. Raises `PgError` if the name is unknown or ambiguous."""
        found = self.candidates(schema, name, search_path, has_order=has_order)
        if name.is_quoted:
            found = [table for table in found if table.name == name.text] or found
        if len(found) > 1:
            raise ambiguous("relation", name, list(map(self._choice, found)), SqlState.AMBIGUOUS_ALIAS)
        if found:
            return found[0]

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
        others = {other: listed for other, listed in sources.listings.items() if other != schema}
        return tables.by_name[name] if self.are_current(sources._replace(listings=others)) else None

    def are_current(self, sources: NameSources) -> bool:
        """Tell whether the names that an earlier statement has resolved with `sources` still mean the same."""
        if sources.databases is not None and sources.databases != self.databases():
            return False
        return all(
            _version_of(self._tables.get(schema) or self._list_tables(schema, database, self._reader)) is version
            for schema, (database, version) in sources.listings.items()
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

    def _stored(self, schema: str, name: str, relation: Relation) -> StoredTable | View:
        if relation.kind is RelationKind.VIEW:
            return View(schema, name, relation)
        return StoredTable(schema, name, relation, self._read_rows)

    def _with_changes(self, relations: Mapping[str, Relation], database: str) -> Mapping[str, Relation]:
        names = {relation.name: name for name, relation in relations.items()}
        kept = {name: each for name, each in relations.items() if (database, each.name) not in self.changes}
        added = [after for _, after in self.changes.values() if after is not None and after.database == database]
        return kept | {names.get(view.name, view.name): view for view in added}

    def schema_named(self, written: Written) -> str | None:
        """Return the name that the catalog shows for a schema, or None if there is no such schema."""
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

    def _choice(self, table: Listed) -> str:
        """Return the name with which a query reaches a table or view, for the message about an ambiguous one."""
        schemas, names = self._known().names, self._tables_of(table.schema_name).names
        name = names.choice(names.listed.index(table.name)) if table.name in names.listed else f'"{table.name}"'
        remark = " (the points)" if isinstance(table, Table) and name.endswith("__table") else ""
        return f"{schemas.choice(schemas.listed.index(table.schema_name))}.{name}{remark}"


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
