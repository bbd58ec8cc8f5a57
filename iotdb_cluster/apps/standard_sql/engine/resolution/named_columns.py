"""The columns of one table or query, and which of them a name means."""

from collections import defaultdict
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.names import Names, Written, ambiguous
from iotdb_cluster.apps.standard_sql.errors import SqlState


class Spelling(Enum):
    """The ways in which a name can match a column, in the order in which they are tried.

    A name is first looked up everywhere with its exact spelling. A different case counts only if that finds nothing.
    """

    EXACT = auto()
    ANY_CASE = auto()
    OF_DUCKDB = auto()
    """A match with the column's `duckdb_name`, which is the last resort."""

    def matches(self, name: str, written: Written) -> bool:
        return name == written.text if self is Spelling.EXACT else name.lower() == written.text.lower()


class NamedColumn(NamedTuple):
    """A column of a table or a query."""

    name: str
    """The name by which the query knows the column."""
    key: str
    """The unique name by which the resolved tree refers to the column. It differs from `name` only if an earlier column
    has the same `name`, ignoring case."""
    type: pa.DataType | None = None
    """The column's type. It is known only for the columns of tables, and where queries pass them on."""
    needs_no_quotes: bool = False
    """Whether the name comes from a user's table. If so, an unquoted name in any case counts as its exact spelling."""
    table_names: Names | None = None
    """The names of all columns of the user's table from which this column comes, for detecting ambiguous names. It is
    None once a query has selected the column by name rather than with `*`."""
    duckdb_name: str = ""
    """A second name in lower case. DuckDB calls the first column of VALUES `col0`, and queries rely on that."""


class NamedColumns:
    """The columns of a relation, in their order."""

    def __init__(self, columns: Sequence[NamedColumn]) -> None:
        self.all = columns
        self._positions: dict[str, list[int]] = defaultdict(list)
        for at, column in enumerate(columns):
            self._positions[column.name.lower()].append(at)
        self._table_names = {column.table_names for column in columns if column.table_names is not None}

    def find(self, written: Written, spelling: Spelling) -> list[int]:
        """Return the positions of the columns that a name means.

        Raises `PgError` if the name is ambiguous within a user's table, as with series whose names differ only in case
        or that have incompatible types."""
        lower = written.text.lower()
        if spelling is Spelling.OF_DUCKDB:
            return [at for at, column in enumerate(self.all) if column.duckdb_name and column.duckdb_name == lower]
        similar = self._positions.get(lower, [])
        exact = [at for at in similar if self.all[at].name == written.text]
        is_alias = any(self.all[at].table_names is None for at in exact)
        contested = [names for names in self._table_names if lower in names.contested]
        if contested and not is_alias:
            listed = {(names, _listed_name(written, names)) for names in contested}
            meant = [at for at, column in enumerate(self.all) if (column.table_names, column.name) in listed]
            return meant + [at for at in similar if self.all[at].table_names not in contested]
        if contested:
            return [at for at in exact if self.all[at].table_names not in contested]
        if spelling is Spelling.ANY_CASE:
            return similar
        return exact or [at for at in similar if self.all[at].needs_no_quotes and not written.is_quoted]


def columns_of_schema(schema: pa.Schema, table_names: Names | None = None) -> NamedColumns:
    """Return the columns of an Arrow schema. Pass `table_names` only for a user's table."""
    is_users = table_names is not None
    return NamedColumns([NamedColumn(field.name, field.name, field.type, is_users, table_names) for field in schema])


def with_unique_keys(columns: Sequence[NamedColumn]) -> NamedColumns:
    """Give each column a unique `key`, the name by which the resolved tree refers to it. A second `time` gets `time_1`,
    as it would from DuckDB."""
    names = {column.name.lower() for column in columns}
    repeats: dict[str, int] = {}
    keyed = []
    for column in columns:
        key = column.name
        lower = key.lower()
        is_repeated = lower in repeats
        repeats.setdefault(lower, 0)
        while is_repeated and key.lower() in names:
            repeats[lower] += 1
            key = f"{column.name}_{repeats[lower]}"
        names.add(key.lower())
        keyed.append(column if key == column.key else column._replace(key=key))
    return NamedColumns(keyed)


def _listed_name(written: Written, names: Names) -> str:
    found = names.meanings(written)
    if len(found) > 1:
        raise ambiguous("column reference", written, list(map(names.choice, found)), SqlState.AMBIGUOUS_COLUMN)
    return names.listed[found[0]]
