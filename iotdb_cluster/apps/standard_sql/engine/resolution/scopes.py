"""The names that one place in a query can see, and what one pass over a statement keeps track of."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumn, NamedColumns, Spelling
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import NO_NAMES, Namespace
from iotdb_cluster.apps.standard_sql.engine.schemas import UserTable

FindTable = Callable[[exp.Table], UserTable | pa.Table | None]
"""A function that returns the table for a name which the query does not define itself, or None if there is none."""


class Selected(NamedTuple):
    """An item of a SELECT, whose names are resolved."""

    column: NamedColumn
    value: exp.Expr
    position: int
    """The item's position in the select list, counted from 1."""
    has_alias: bool


class Scope(NamedTuple):
    """The names that are visible from one place in a SELECT, with a link to the enclosing SELECT's scope.

    PostgreSQL sees only `names`, which come from the FROM clause. DuckDB also sees the earlier relations of the same
    FROM (`neighbours`) and the aliases of the select list (`selected`), and queries rely on that. So these two are
    consulted for a name that PostgreSQL would refuse."""

    names: Namespace
    outer: Scope | None
    neighbours: Namespace = NO_NAMES
    """The earlier relations of the same FROM, in a place where no LATERAL makes them visible."""
    selected: Sequence[Selected] = ()
    shadowed: list[tuple[exp.Expr, Selected]] | None = None
    """An optional list that collects each use of a column of `names` which has the same name as a selected alias."""

    def outwards(self) -> Iterator[Scope]:
        """Yield this scope and the enclosing ones.

        Stop after one with unknown columns, which might hide outer names.
        """
        scope: Scope | None = self
        while scope is not None:
            yield scope
            scope = scope.outer if scope.names.is_known else None

    def aliased(self, written: Written) -> Selected | None:
        """Return the last selected item with this alias, if any. An exact spelling wins over another case."""
        items: list[Selected] = [item for item in self.selected[::-1] if item.has_alias]
        for spelling in Spelling:
            for item in items:
                if spelling.matches(item.column.name, written):
                    return item
        return None


@dataclass
class Resolution:
    """The state of the pass that resolves the names of one statement."""

    find_table: FindTable
    resolve_query: Callable[[exp.Expr, Scope | None], NamedColumns | None]
    """A callback that resolves a subquery, and returns its columns if they are known."""
    is_complete: bool = True
    """False once a name is left to DuckDB, because it is unknown or stands in a construct that only DuckDB has."""
    has_inner_star: bool = False
    """True once a `*` has been expanded in a SELECT other than the one that names the result's columns, such as a
    subquery."""
    with_columns: dict[int, NamedColumns | None] = field(default_factory=dict)
    """The columns of each WITH query, by the `id` of its node."""
    copied_count: int = 0
    """The number of nodes that have been copied to replace aliases."""
    _aliases: dict[str, int] = field(default_factory=dict)
    """How often each alias has been requested, by the alias in lower case."""

    def new_alias(self, name: str) -> str:
        """Return an alias that no other relation of the statement has. The first relation with this name keeps the
        name, because DuckDB's errors may show it."""
        alias = name
        while alias.lower() in self._aliases:
            self._aliases[name.lower()] += 1
            alias = f"{name} ({self._aliases[name.lower()]})"
        self._aliases[alias.lower()] = 1
        return alias


def written_name(identifier: exp.Expr) -> Written:
    return Written(identifier.name, is_quoted=bool(identifier.args.get("quoted")))
