"""The names that a FROM offers to the rest of its SELECT: relations, and their columns after USING has merged some."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumn, NamedColumns, Spelling
from iotdb_cluster.apps.standard_sql.engine.schemas import UserTable
from iotdb_cluster.apps.standard_sql.engine.templates import qualified
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

DECIDING_COUNT = "deciding count"
"""The `meta` key under which the `coalesce` for a column merged by USING stores how many of its operands can give the
value.

The remaining operands are there only to give the result the common type of both sides of the join."""

Origin = tuple[str, str]
"""A column in the resolved tree: the alias of its relation, and its unique name in that relation."""

VIEW_SCHEMA = "view_schema"
"""The key for a view's schema in the metadata of its subquery. Such a subquery sees no names of the query around it."""


class Value(NamedTuple):
    """What the name of a column stands for: a column of one relation, or several columns that USING has merged."""

    column: NamedColumn
    origins: tuple[Origin, ...]
    """The columns that give the value: the first non-null one wins. Only FULL JOIN with USING merges several."""
    wider_origins: tuple[Origin, ...] = ()
    """The columns that USING has found equal to the value, and whose types may be wider."""

    def expression(self) -> exp.Expr:
        first, *others = [qualified(*origin) for origin in (*self.origins, *self.wider_origins)]
        if not others:
            return first
        merged = exp.Coalesce(this=first, expressions=others)
        if self.wider_origins:
            merged.meta[DECIDING_COUNT] = len(self.origins)
        return merged


class Namespace(Protocol):
    """The relations and columns that a single relation or a join makes visible."""

    @property
    def relations(self) -> Sequence[Relation]: ...

    @property
    def is_known(self) -> bool:
        """False if the namespace may have columns that only DuckDB knows, such as those of PIVOT."""

    def find(self, written: Written, spelling: Spelling) -> list[Value]:
        """Return all columns that an unqualified name could mean."""

    def values(self) -> list[Value]:
        """Return the columns that `*` stands for."""


@dataclass(eq=False)
class Relation:
    """A table, a subquery or a function in FROM."""

    name: str
    """The name by which the query knows the relation."""
    alias: str
    """The relation's name in the resolved tree."""
    node: exp.Expr
    columns: NamedColumns | None
    """The relation's columns, or None if they are unknown."""
    table: UserTable | pa.Table | None = None
    """The table that the relation reads, or None if the query itself defines the relation."""
    presence_key: str | None = None
    """The name, in the resolved tree, of a column that is null only where an outer join has found no row of this
    relation."""

    @property
    def relations(self) -> Sequence[Relation]:
        return [self]

    @property
    def is_known(self) -> bool:
        return self.columns is not None

    def find(self, written: Written, spelling: Spelling) -> list[Value]:
        """Return the column that a name means, as a list of at most one.

        Of several columns with exactly the same name, the first one wins, although PostgreSQL would refuse the name.
        """
        if self.columns is None:
            return []
        found = [self.columns.all[at] for at in self.columns.find(written, spelling)]
        spellings = sorted({column.name for column in found})
        if len(spellings) > 1:
            text = f"the columns {' and '.join(spellings)} differ only in case: write the one you mean in quotes"
            raise PgError(SqlState.AMBIGUOUS_COLUMN, text)
        return [self._value_of(column) for column in found[:1]]

    def values(self) -> list[Value]:
        return [] if self.columns is None else [self._value_of(column) for column in self.columns.all]

    def _value_of(self, column: NamedColumn) -> Value:
        return Value(column, ((self.alias, column.key),))


class Joined:
    """The combined names of several relations or joins. The `merged` columns of USING come first, and hide the columns
    that they replace."""

    def __init__(self, parts: Sequence[Namespace], merged: Sequence[Value] = (), hidden: Sequence[Value] = ()) -> None:
        self._parts = parts
        self._merged = merged
        self._merged_columns = NamedColumns([value.column for value in merged])
        self._hidden = frozenset(hidden)
        self.relations = [relation for part in parts for relation in part.relations]
        self.is_known = all(part.is_known for part in parts)

    def find(self, written: Written, spelling: Spelling) -> list[Value]:
        merged = [self._merged[at] for at in self._merged_columns.find(written, spelling)]
        others = [value for part in self._parts for value in part.find(written, spelling)]
        return merged + self._without_hidden(others)

    def values(self) -> list[Value]:
        others = [value for part in self._parts for value in part.values()]
        return [*self._merged, *self._without_hidden(others)]

    def _without_hidden(self, values: list[Value]) -> list[Value]:
        return [value for value in values if value not in self._hidden] if self._hidden else values


class UnknownJoin(NamedTuple):
    """A USING or NATURAL join with a side whose columns are unknown. Only DuckDB can tell which columns the join
    merges."""

    relations: Sequence[Relation]
    is_known: bool = False

    def find(self, written: Written, spelling: Spelling) -> list[Value]:
        return []

    def values(self) -> list[Value]:
        return []


NO_NAMES = Joined(())


def side_by_side(*namespaces: Namespace) -> Namespace:
    parts = [each for each in namespaces if each is not NO_NAMES]
    if len(parts) > 1:
        return Joined(parts)
    return parts[0] if parts else NO_NAMES


def only_value(values: Sequence[Value], written: Written) -> Value:
    if len(values) > 1:
        text = f'column reference "{written.text}" is ambiguous: write it with the name of its table'
        raise PgError(SqlState.AMBIGUOUS_COLUMN, text)
    return values[0]
