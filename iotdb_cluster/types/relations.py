"""Tables without time, and views: the *relations* that the meta group stores (docs/internals/relations.md)."""

from collections import Counter
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated

from iotdb_cluster.errors import MalformedInput, MetadataRefused, PathExists, PathNotFound, ValueRefused
from iotdb_cluster.types.helpers.sizes import KIB, MIB, size_text
from iotdb_cluster.types.paths import check_database, check_series, name_of, node_of, nodes_of

ROWS_MAX_COUNT = 250_000
COLUMNS_MAX_COUNT = 1_600
"""The most columns of a table, as in PostgreSQL."""
COLUMN_NAME_MAX_CHARACTERS = 250
PLAIN_MAX_BYTES = 64 * MIB
"""The largest size of a table's values before they are compressed."""
QUERY_MAX_BYTES = 64 * KIB
DECIMAL_MAX_DIGITS = 38

PIECE_BYTES = 512 * KIB
"""How many bytes of a table's compressed rows one call carries, and so one log entry.

A node syncs its log in the thread that sends its heartbeats. A piece must not delay them, even on a memory card.
"""

PERMANENT_TABLES = ("all_devices", "all_series")
"""The tables that standard SQL shows in every database."""

_SMALLER = "Store fewer rows or columns, or import rows that have a time as points"


class RelationExists(PathExists):
    """A table, a view or a table of points has this name already."""


class NoSuchRelation(PathNotFound):
    """No table without time, and no view, has this name."""


class WrongRelationKind(MetadataRefused):
    """The request is for a table, but the name is that of a view, or the reverse."""


class RelationKind(IntEnum):
    TABLE = 1
    VIEW = 2

    @property
    def noun(self) -> str:
        return self.name.lower()


class ColumnType(IntEnum):
    """The type of a table's column, named as in PostgreSQL. Times have microseconds."""

    BOOLEAN = 1
    BIGINT = 2
    REAL = 3
    DOUBLE_PRECISION = 4
    NUMERIC = 5
    TEXT = 6
    BYTEA = 7
    DATE = 8
    TIME = 9
    TIMESTAMPTZ = 10


@dataclass(frozen=True)
class RelationColumn:
    name: Annotated[str, 1]
    type: Annotated[ColumnType, 2]
    precision: Annotated[int, 3] = 0
    scale: Annotated[int, 4] = 0
    """For `NUMERIC`, the number of all digits, and of those after the decimal point."""

    @property
    def type_text(self) -> str:
        """The type as SQL writes it, such as `numeric(10,2)`."""
        name = self.type.name.lower().replace("_", " ")
        return f"{name}({self.precision},{self.scale})" if self.type is ColumnType.NUMERIC else name


@dataclass(frozen=True)
class Relation:
    """The description of a table without its rows, or a view. Both kinds share the names of a database."""

    database: Annotated[str, 1]
    """The path of the database, in stored form."""
    name: Annotated[str, 2]
    """The bare name, without quotes. Names that differ in case are different."""
    kind: Annotated[RelationKind, 3]
    version: Annotated[int, 4] = 0
    """The index of the log entry that has stored it, which no other relation of the cluster ever has."""
    columns: Annotated[tuple[RelationColumn, ...], 5] = ()
    row_count: Annotated[int, 6] = 0
    plain_bytes: Annotated[int, 7] = 0
    """The size of a table's values when they are not compressed."""
    query: Annotated[str, 8] = ""
    """The text of a view. The nodes never parse it."""

    @property
    def path(self) -> str:
        """The path on which users need privileges."""
        return relation_path(self.database, self.name)

    @property
    def full_name(self) -> str:
        return full_name(self.database, self.name)

    def check(self) -> None:
        """Raise a `RequestError` unless the description is valid and within the limits."""
        check_name(self.database, self.name)
        if self.kind is RelationKind.TABLE:
            self._check_table()
        elif self.columns or self.row_count or self.plain_bytes or not self.query:
            raise MalformedInput("a view has a query, and no rows")
        elif len(self.query.encode(errors="replace")) > QUERY_MAX_BYTES:
            raise ValueRefused(
                f"the query of the view {self.full_name} is longer than {size_text(QUERY_MAX_BYTES)}: "
                "move a part of it into another view, or a list of values into a table"
            )

    def _check_table(self) -> None:
        if self.query or self.row_count < 0 or self.plain_bytes < 0:
            raise MalformedInput("a table has rows, and no query")
        check_table_size(self.row_count, self.plain_bytes)
        check_column_names([column.name for column in self.columns])
        for column in self.columns:
            has_digits = 0 <= column.scale <= column.precision <= DECIMAL_MAX_DIGITS and column.precision > 0
            if column.type is ColumnType.NUMERIC and not has_digits:
                raise MalformedInput(f"the column {column.name!r} cannot have the type {column.type_text}")


def relation_path(database: str, name: str) -> str:
    return f"{database}.{node_of(name)}"


def full_name(database: str, name: str) -> str:
    """Return the name of a relation with its schema, for messages: `shop.machines`."""
    return ".".join([*map(name_of, nodes_of(database)[1:]), name])


def check_name(database: str, name: str) -> None:
    """Raise `PathIllegal` or `RelationExists` if no relation can ever have this name."""
    check_database(database)
    check_series(relation_path(database, name))
    if name in PERMANENT_TABLES:
        raise RelationExists(f"every database has the table {name} already: choose another name")


def check_table_size(row_count: int, plain_bytes: int) -> None:
    """Raise `ValueRefused` if a table is too large. A reader may call this with the rows that it has so far."""
    if row_count > ROWS_MAX_COUNT:
        raise ValueRefused(f"a table without time may have at most {ROWS_MAX_COUNT:,} rows. {_SMALLER}")
    if plain_bytes > PLAIN_MAX_BYTES:
        raise ValueRefused(f"a table without time may have at most {size_text(PLAIN_MAX_BYTES)} of values. {_SMALLER}")


def check_column_names(names: list[str]) -> None:
    if not 0 < len(names) <= COLUMNS_MAX_COUNT:
        raise ValueRefused(f"a table must have between 1 and {COLUMNS_MAX_COUNT:,} columns, not {len(names):,}")
    for name, count in Counter(names).items():
        if count > 1:
            raise ValueRefused(f"{count} columns are called {name!r}: give each a name of its own")
        if not 0 < len(name) <= COLUMN_NAME_MAX_CHARACTERS or "\0" in name:
            raise ValueRefused(
                f"{name[:40]!r} cannot be the name of a column: it needs 1 to {COLUMN_NAME_MAX_CHARACTERS} characters"
            )
