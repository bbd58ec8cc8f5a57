"""Answers the pushdown's questions about the relations of a resolved tree.

A *relation* is anything in FROM or after JOIN.
"""

from collections.abc import Callable
from itertools import count

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.resolution.outputs import Output, outputs_of, relation_named_by
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, has_only, identifier, qualified


class Bindings:
    """Name lookup in the syntax tree of one statement, for the rules that push work down to the nodes.

    A *relation* is an item of a FROM clause, such as a table name or a subquery. This class finds the relation to which
    a column belongs, and the user's table or the in-memory rows that a relation names. It also makes up unique names
    for the relations that the rules add.
    """

    def __init__(self, find: Callable[[exp.Table], Table | pa.Table]) -> None:
        self._find = find
        self._numbers = count(1)

    def new_name(self, stem: str) -> str:
        """Return a name that no other part of the statement has. The name is the same in each run of the statement."""
        return f"{stem} <{next(self._numbers)}>"

    def rename(self, relation: exp.Expr) -> str:
        """Give a relation (a table or subquery in FROM) a new, unique alias, and return the alias."""
        alias = relation.args.get("alias") or exp.TableAlias()
        alias.set("this", identifier(self.new_name(relation.alias)))
        relation.set("alias", alias)
        return alias.name

    def select_all(self, relation: exp.Expr) -> exp.Select:
        """Return a resolved query that selects all rows and columns of a relation which is not yet part of a tree."""
        alias = self.rename(relation)
        items = [qualified(alias, output.name) for output in self.outputs(relation)]
        return exp.Select(expressions=items, from_=exp.From(this=relation))

    def source_of(self, relation: exp.Expr) -> Table | pa.Table | None:
        """Return the user's table or the in-memory rows that a relation names, or None for any other relation."""
        if not isinstance(relation, exp.Table) or not isinstance(relation.this, exp.Identifier):
            return None
        return self._find(relation) if cte_of(relation) is None else None

    def table_of(self, relation: exp.Expr) -> Table | None:
        """Return the user's table that a relation in FROM names. Returns None for other relations, and for a table with
        renamed columns or with clauses such as TABLESAMPLE."""
        source = self.source_of(relation)
        is_plain = has_only(relation, "this", "db", "catalog", "alias") and not relation.alias_column_names
        return source if isinstance(source, Table) and is_plain else None

    def relation_of(self, column: exp.Column) -> exp.Expr | None:
        """Return the table or subquery in FROM to which a column belongs.

        Returns None if that relation is part of a join in parentheses, because no pushdown rule knows what such a join
        does to the relation's rows."""
        relation = relation_named_by(column)
        if relation is None or relation.args.get("joins"):
            return None
        clause = relation.parent
        return relation if isinstance(clause, exp.From | exp.Join) and isinstance(clause.parent, exp.Select) else None

    def type_of(self, column: exp.Column) -> pa.DataType | None:
        """Return the type of a column of one of the user's tables. Returns None for any other column, and wherever
        `relation_of` or `table_of` does, such as for a table with renamed columns."""
        relation = self.relation_of(column)
        table = None if relation is None else self.table_of(relation)
        return None if table is None else table.schema.field(column.name).type

    def only_relation_of(self, expression: exp.Expr) -> exp.Expr | None:
        """Return the one relation to which all columns of an expression belong. Returns None if there is none, or if it
        is part of a join in parentheses."""
        columns = list(expression.find_all(exp.Column))
        is_one = columns and all(column.table == columns[0].table for column in columns)
        return self.relation_of(columns[0]) if is_one else None

    def is_self_contained(self, part: exp.Expr) -> bool:
        """Tell whether all columns in a part of the statement belong to relations inside that part."""
        aliases = {alias.name for alias in find_all(part, exp.TableAlias) if not isinstance(alias.parent, exp.CTE)}
        return all(column.table in aliases for column in find_all(part, exp.Column))

    def outputs(self, relation: exp.Expr) -> list[Output]:
        """Return the columns of a relation or a query, under the names that its alias gives them."""
        return outputs_of(relation, lambda node: self._find(node).schema)

    def output(self, relation: exp.Expr, name: str) -> Output | None:
        return next((output for output in self.outputs(relation) if output.name == name), None)
