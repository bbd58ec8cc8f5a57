"""Builds and inspects small parts of sqlglot's trees."""

import re
from collections.abc import Callable
from functools import lru_cache

import sqlglot
from sqlglot import exp

UNPARSED = "unparsed__"
"""The prefix that the parser adds to some function names, so that sqlglot leaves their arguments as they are."""

_READ_FIRST = {"with_": 0, "from_": 1, "this": 2, "joins": 3, "expressions": 4}
"""The order in which the parts of a query are visited: parts that define names come before those that use them."""


_LEAVES = (exp.Column, exp.Literal, exp.Identifier)

_PLACEHOLDER = re.compile(r"_(\d+)")


def filled(template: str, *arguments: exp.Expr) -> exp.Expr:
    """Return the expression for a template in DuckDB's dialect, in parentheses.

    In the template, `_0` stands for the first argument, `_1` for the second, and so on.
    """

    def fill(node: exp.Expr) -> exp.Expr:
        placeholder = _PLACEHOLDER.fullmatch(node.name) if isinstance(node, exp.Column) else None
        return exp.paren(arguments[int(placeholder[1])]) if placeholder else node

    return exp.paren(_parsed(template).transform(fill), copy=False)


def evaluated_once(template: str, **arguments: exp.Expr) -> exp.Expr:
    """Return the expression for a template in DuckDB's dialect that may use each named argument many times.

    Each argument is computed only once, so one such as `random()` has the same value in all its places.
    """
    parameters = {name: exp.to_identifier(f"<{name}>", quoted=True) for name in arguments}

    def parameter(node: exp.Expr) -> exp.Expr:
        return parameters[node.name].copy() if isinstance(node, exp.Column) and node.name in parameters else node

    return invoked(_parsed(template).transform(parameter), list(parameters.values()), list(arguments.values()))


def invoked(body: exp.Expr, parameters: list[exp.Identifier], arguments: list[exp.Expr]) -> exp.Expr:
    """Return an expression that calls a lambda with this body and these parameters on `arguments`."""
    return call("invoke", exp.Lambda(this=body, expressions=parameters, colon=True), *arguments)


def call(name: str, *arguments: exp.Expr) -> exp.Expr:
    """Return a function call that reaches DuckDB exactly as it is written here."""
    return exp.Anonymous(this=name, expressions=list(arguments))


def cast(value: exp.Expr, type_name: str) -> exp.Expr:
    """Return a cast of a value to one of DuckDB's types."""
    return exp.Cast(this=value, to=_type(type_name).copy())


def identifier(name: str) -> exp.Identifier:
    return exp.Identifier(this=name, quoted=True)


def column(name: str) -> exp.Expr:
    return exp.Column(this=identifier(name))


def qualified(relation: str, name: str) -> exp.Column:
    return exp.Column(this=identifier(name), table=identifier(relation))


def has_only(node: exp.Expr, *clauses: str) -> bool:
    """Tell whether a node has no clauses other than these.

    Rules use this to skip nodes with a clause that they do not know.
    """
    return all(key in clauses for key, value in node.args.items() if value)


def function_name(node: exp.Expr) -> str:
    """Return the name of a called function in lower case, or an empty string if the node is not a call.

    A function that sqlglot knows has sqlglot's name for it. Some syntax, such as CAST and CASE, counts as a call."""
    if isinstance(node, exp.Anonymous):
        return node.name.lower().removeprefix(UNPARSED)
    return node.sql_name().lower() if isinstance(node, exp.Func) else ""


def without_parentheses(node: exp.Expr) -> exp.Expr:
    while isinstance(node, exp.Paren):
        node = node.this
    return node


def nodes_in(tree: exp.Expr) -> list[exp.Expr]:
    """Return all nodes level by level, except the names inside columns. This is much faster than sqlglot's `walk`."""
    nodes = [tree]
    for node in nodes:
        if type(node) in _LEAVES:
            continue
        for value in node.args.values():
            if type(value) is list:
                nodes += [each for each in value if isinstance(each, exp.Expr)]
            elif isinstance(value, exp.Expr):
                nodes.append(value)
    return nodes


def find_all[Node: exp.Expr](tree: exp.Expr, *kinds: type[Node]) -> list[Node]:
    """Return all nodes of the given classes, except the names and stars inside columns.

    This is a faster version of sqlglot's `find_all`, for the searches that every statement makes in its whole tree.
    """
    return [node for node in nodes_in(tree) if isinstance(node, kinds)]


def put(parent: exp.Expr, key: str, index: int | None, child: exp.Expr) -> None:
    """Set the child of a node under `key`, at `index` if that holds a list.

    This is faster than sqlglot's `set`, which goes through the whole list. After IN, a list may have thousands of
    values."""
    if index is None:
        parent.set(key, child)
    else:
        # Any call of `set` makes sqlglot forget the hashes by which it compares nodes.
        parent.set("no such key", None)
        parent.args[key][index] = child
        child.parent, child.arg_key, child.index = parent, key, index


def rewritten(tree: exp.Expr, rule: Callable[[exp.Expr], exp.Expr]) -> exp.Expr:
    """Apply a rule to each node, children first, and return the new root. The tree is changed in place."""
    holder = exp.Paren(this=tree)
    for node in _children_first(tree):
        # A rule may make the node a child of its replacement, so its place is noted first.
        parent, key, index = node.parent, node.arg_key, node.index
        new = rule(node)
        if new is not node:
            assert parent is not None and key is not None
            put(parent, key, index, new)
    root: exp.Expr = holder.this.pop()
    return root


def _children_first(tree: exp.Expr) -> list[exp.Expr]:
    nodes, pending = [], [tree]
    while pending:
        nodes.append(pending.pop())
        pending += sorted(nodes[-1].iter_expressions(), key=lambda child: _READ_FIRST.get(child.arg_key or "", 5))
    return nodes[::-1]


def to_sql(node: exp.Expr) -> str:
    """Return the SQL for a tree in DuckDB's dialect.

    Raises `UnsupportedError` instead of dropping what DuckDB cannot do.
    """
    return node.sql("duckdb", comments=False, unsupported_level=sqlglot.ErrorLevel.RAISE)


@lru_cache(256)
def _parsed(template: str) -> exp.Expr:
    return sqlglot.parse_one(template, "duckdb")


@lru_cache(256)
def _type(name: str) -> exp.DataType:
    return exp.DataType.build(name, dialect="duckdb")
