"""The names that one place in a query can see, and what one pass over a statement keeps track of."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumn, NamedColumns, Spelling
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import NO_NAMES, Namespace
from iotdb_cluster.apps.standard_sql.engine.tables import Table

FindTable = Callable[[exp.Table], Table | pa.Table | None]
"""Gives the table of a name that the query does not define itself, or None if there is none."""


class Selected(NamedTuple):
    """An item of a SELECT, whose names are resolved."""

    column: NamedColumn
    value: exp.Expr
    position: int
    """The first item has the position 1."""
    has_alias: bool


class Scope(NamedTuple):
    """One SELECT as a place in it sees it, with the SELECTs around it.

    PostgreSQL knows only `names`. DuckDB also knows the `neighbours` and the `selected` aliases, and queries rely on
    that. So they count for a name that PostgreSQL would refuse.
    """

    names: Namespace
    outer: "Scope | None"
    neighbours: Namespace = NO_NAMES
    """The earlier relations of a FROM, where LATERAL is missing."""
    selected: Sequence[Selected] = ()
    shadowed: list[tuple[exp.Expr, Selected]] | None = None
    """If this is a list, it gets each use of a column of `names` that has the name of a selected alias."""

    def outwards(self) -> Iterator["Scope"]:
        """This scope and those around it, up to one with unknown columns, which might hide the further ones."""
        scope: Scope | None = self
        while scope is not None:
            yield scope
            scope = scope.outer if scope.names.is_known else None

    def aliased(self, written: Written) -> Selected | None:
        """The last selected item with this alias."""
        items: list[Selected] = [item for item in self.selected[::-1] if item.has_alias]
        for spelling in Spelling:
            for item in items:
                if spelling.matches(item.column.name, written):
                    return item
        return None


@dataclass
class Resolution:
    """The state of the pass over one statement."""

    find_table: FindTable
    resolve_query: Callable[[exp.Expr, Scope | None], NamedColumns | None]
    """Resolves a subquery, and returns its columns if they are known."""
    is_complete: bool = True
    """False once a name is left to DuckDB. That is an unknown name, or one in a form that only DuckDB has."""
    has_inner_star: bool = False
    """True once a star is written out in a query that does not name the columns of the result."""
    with_columns: dict[int, NamedColumns | None] = field(default_factory=dict)
    """The columns of each WITH query, by the `id` of its node."""
    copied_count: int = 0
    """The number of nodes that have replaced aliases."""
    _aliases: dict[str, int] = field(default_factory=dict)
    """How often each alias in lower case was asked for."""

    def new_alias(self, name: str) -> str:
        """An alias that no other relation has. The first keeps its name, because DuckDB's errors may show it."""
        alias = name
        while alias.lower() in self._aliases:
            self._aliases[name.lower()] += 1
            alias = f"{name} ({self._aliases[name.lower()]})"
        self._aliases[alias.lower()] = 1
        return alias


def written_name(identifier: exp.Expr) -> Written:
    return Written(identifier.name, is_quoted=bool(identifier.args.get("quoted")))
