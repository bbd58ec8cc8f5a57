"""Finds the type of an expression, for the rules that depend on it.

A column has the type that its relation gives it. For the rest, DuckDB binds the expression with typed nulls in place
of its columns. So no list of functions and operators is needed, and the type is the one that the query will have.
"""

import re
from collections import deque
from collections.abc import Callable, Iterable

from sqlglot import exp
from sqlglot.errors import SqlglotError

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.resolution.outputs import Output, Schemas, outputs_of, relation_named_by
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, find_all, to_sql, without_parentheses

PARAMETER = "parameter"
"""The key in a sqlglot node's `meta` under which the constant that replaces an untyped parameter stores the parameter's
number."""

_TYPE = "type"
"""The `meta` key under which an expression caches its type, so that each part of a query is bound only once."""

_RELATION = "relation"
"""The `meta` key under which a column stores the `id` of its relation. Unlike parent links, it survives a copy."""

_DECIMAL = re.compile(r"(\d{1,18})\.(\d{1,18})")

_CAST_TYPES = {
    exp.DType.BOOLEAN: type_names.BOOLEAN,
    exp.DType.SMALLINT: type_names.SMALLINT,
    exp.DType.INT: type_names.INTEGER,
    exp.DType.BIGINT: type_names.BIGINT,
    exp.DType.FLOAT: type_names.REAL,
    exp.DType.DOUBLE: type_names.DOUBLE,
    exp.DType.TEXT: type_names.TEXT,
    exp.DType.VARCHAR: type_names.TEXT,
    exp.DType.VARBINARY: type_names.BLOB,
    exp.DType.DATE: type_names.DATE,
    exp.DType.TIME: type_names.TIME,
    exp.DType.TIMESTAMP: type_names.TIMESTAMP,
    exp.DType.TIMESTAMPNTZ: type_names.TIMESTAMP,
    exp.DType.TIMESTAMPTZ: type_names.TIMESTAMPTZ,
    exp.DType.INTERVAL: type_names.INTERVAL,
}

Binder = Callable[[str], str | None]
"""A function that returns DuckDB's type for an expression without columns, or None if DuckDB refuses it."""


class Types:
    """Finds and caches the types of the expressions in one tree, using DuckDB's type names.

    Ask for the type of an expression only after the rewrite rules have translated it for DuckDB."""

    def __init__(self, tree: exp.Expr, schemas: Schemas, bind: Binder) -> None:
        self.of_parameters: dict[int, str] = {}
        """For each parameter without a type, the type that its first use has given it."""
        self._bind = bind
        self._bound: dict[str, str | None] = {}
        self._open: set[int] = set()
        self._of_outputs: dict[int, str] = {}
        self._schemas = schemas
        self._outputs: dict[int, tuple[exp.Expr, list[Output]]] = {}
        """The columns of each query, by its `id`.

        The entry keeps the query alive, so that no other node gets this `id`.
        """
        self._columns: dict[int | None, dict[str, Output]] = {None: {}}
        """The columns of the relations, by the `id` of their relation and then by name."""
        for column in find_all(tree, exp.Column):
            relation = relation_named_by(column)
            column.meta[_RELATION] = None if relation is None else id(relation)
            if relation is not None and id(relation) not in self._columns:
                self._columns[id(relation)] = {output.name: output for output in self.outputs(relation)}

    def outputs(self, query: exp.Expr) -> list[Output]:
        """Return the columns of a query or a relation."""
        if id(query) not in self._outputs:
            self._outputs[id(query)] = query, outputs_of(query, self._schemas)
        return self._outputs[id(query)][1]

    def of(self, node: exp.Expr) -> str | None:
        """Return the type of an expression, or None if it is unknown. DuckDB then nearly always refuses the query."""
        node = without_parentheses(node)
        if _TYPE not in node.meta:
            node.meta[_TYPE] = self._find(node)
        found: str | None = node.meta[_TYPE]
        return found

    def common(self, nodes: Iterable[exp.Expr]) -> str | None:
        """Return the type that can hold the values of all the expressions.

        Constants in quotes count only if there are no other expressions.
        """
        typed = [node for node in nodes if not is_untyped(node)]
        names = dict.fromkeys(name for node in typed if (name := self.of(node)) != type_names.NULL)
        if len(names) <= 1 or None in names:
            return None if None in names else next(iter(names), type_names.TEXT)
        common = self._ask(call("coalesce", *[_null_of(name, is_query=False) for name in names if name]))
        if common != type_names.DOUBLE or not type_names.FLOATS.isdisjoint(names):
            return common
        scales = [scale for name in names if (scale := type_names.scale_of(name)) is not None]
        return type_names.inexact(max(scales) if len(scales) == len(names) else None)

    def noted(self, node: exp.Expr, name: str) -> exp.Expr:
        """Record a type for an expression, and return the expression. This is for types that DuckDB cannot report, such
        as `INEXACT` (a double that stands in for a numeric)."""
        without_parentheses(node).meta[_TYPE] = name
        return node

    def of_output(self, output: Output) -> str | None:
        if isinstance(output.origin, str):
            return output.origin
        # A recursive query may define a column by itself.
        key = id(output.origin)
        if key not in self._of_outputs and key not in self._open:
            self._open.add(key)
            if (found := self.common(output.origin())) is not None:
                self._of_outputs[key] = found
            self._open.remove(key)
        return self._of_outputs.get(key)

    def _find(self, node: exp.Expr) -> str | None:
        if isinstance(node, exp.Column):
            output = self._columns[node.meta.get(_RELATION)].get(node.name)
            return None if output is None else self.of_output(output)
        if isinstance(node, exp.Query):
            return next(map(self.of_output, self.outputs(node)), None)
        if isinstance(node, exp.Predicate | exp.Connector | exp.Not | exp.Boolean):
            return type_names.BOOLEAN
        if isinstance(node, exp.Interval):
            return type_names.INTERVAL
        if isinstance(node, exp.Cast):
            return plain_type(node.to) or self._ask(exp.Cast(this=exp.Null(), to=node.to.copy()))
        if node.is_string:
            return type_names.TEXT
        if isinstance(node, exp.Literal) and node.is_int and len(node.name) < 19:
            return type_names.INTEGER if int(node.name) < 2**31 else type_names.BIGINT
        if isinstance(node, exp.Literal) and (digits := _DECIMAL.fullmatch(node.name)):
            return f"{type_names.NUMERIC}({len(digits[1]) + len(digits[2])},{len(digits[2])})"
        try:
            probe = self._without_columns(node)
        except SqlglotError:
            # sqlglot cannot write each of DuckDB's nested types.
            return None
        return None if probe is None else self._ask(probe)

    def _without_columns(self, root: exp.Expr) -> exp.Expr | None:
        """Return a copy of an expression in which typed nulls replace the columns, the subqueries and the
        subexpressions whose type is cached. Returns None if the type of one of these is unknown."""
        holder = exp.Paren()
        pending: deque[tuple[exp.Expr, exp.Expr]] = deque([(exp.Paren(), holder)])
        pending[0][0].args["this"] = root
        while pending:
            original, copy = pending.popleft()
            for key, value in original.args.items():
                # The frame of a window does not change the type, and may name a window that the copy lacks.
                if isinstance(original, exp.Window) and key not in ("this", "over"):
                    continue
                parts = []
                for part in value if isinstance(value, list) else [value]:
                    if not isinstance(part, exp.Expr):
                        parts.append(part)
                    elif part is root or not _is_replaced(part):
                        parts.append(type(part)())
                        pending.append((part, parts[-1]))
                    elif (name := self.of(part)) is None:
                        return None
                    else:
                        parts.append(_null_of(name, is_query=isinstance(part, exp.Select | exp.SetOperation)))
                copy.set(key, parts if isinstance(value, list) else parts[0])
        return holder

    def _ask(self, probe: exp.Expr) -> str | None:
        sql = to_sql(probe)
        if sql not in self._bound:
            self._bound[sql] = self._bind(sql)
        return self._bound[sql]


def is_untyped(node: exp.Expr) -> bool:
    """Tell whether a node is a constant in quotes or an untyped parameter, which gets its type from its context."""
    node = without_parentheses(node)
    if isinstance(node, exp.Null):
        return PARAMETER in node.meta
    return node.is_string or isinstance(node, exp.RawString | exp.ByteString)


def plain_type(target: exp.Expr) -> str | None:
    """Return the name of a cast's target type if it is a common one without a precision, or else None."""
    return None if target.expressions else _CAST_TYPES.get(target.this)


def _is_replaced(node: exp.Expr) -> bool:
    """Tell whether a typed null replaces this node when DuckDB is asked for a type.

    Constants stay, because some functions need them, such as `round` for its digits.
    """
    is_constant = isinstance(node, exp.Literal | exp.Null)
    return isinstance(node, exp.Column | exp.Query) or (_TYPE in node.meta and not is_constant)


def _null_of(name: str, *, is_query: bool) -> exp.Expr:
    null = exp.Null() if name == type_names.NULL else cast(exp.Null(), type_names.duckdb_name(name))
    return exp.Select(expressions=[null]) if is_query else null
