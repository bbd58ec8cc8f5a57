"""Names the columns of a result as PostgreSQL does: `avg` for `avg(x)`, and `?column?` for `x + 1`."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import function_name

NO_NAME = "?column?"

_NAMES: dict[type[exp.Expr], str] = {
    exp.Array: "array",
    exp.Exists: "exists",
    exp.AtTimeZone: "timezone",
}

_TYPE_NAMES = {
    "boolean": "bool",
    "char": "bpchar",
    "smallint": "int2",
    "int": "int4",
    "bigint": "int8",
    "real": "float4",
    "double precision": "float8",
    "decimal": "numeric",
}

_WRAPPERS = (exp.Paren, exp.Window, exp.Filter, exp.WithinGroup, exp.IgnoreNulls, exp.Collate, exp.Bracket)


def name_columns(tree: exp.Expr, text: str) -> None:
    """Give PostgreSQL's column name, as an alias, to each computed expression without one in the SELECT lists of a
    tree.

    `text` is the query from which the tree was parsed. Subqueries get aliases too, because outer queries may use these
    names, and the unnamed columns of a VALUES that is the whole query or has an alias become `column1`, `column2` and
    so on. With its alias, a column keeps its name through later rewrites."""
    for select in list(tree.find_all(exp.Select)):
        select.set("expressions", [_named(item, text) for item in select.expressions])
    for values in tree.find_all(exp.Values):
        if not values.alias_column_names and (values is tree or values.alias):
            width = len(values.expressions[0].expressions)
            names = [exp.to_identifier(f"column{number}") for number in range(1, width + 1)]
            values.set("alias", exp.TableAlias(this=exp.to_identifier(values.alias or "list"), columns=names))


def _named(item: exp.Expr, text: str) -> exp.Expr:
    if isinstance(item, exp.Alias | exp.Column | exp.Star) or (isinstance(item, exp.Dot) and item.is_star):
        return item
    name = _own_name(item, text) or _default_name(item)
    return exp.Alias(this=item, alias=exp.to_identifier(name, quoted=True))


def _own_name(node: exp.Expr, text: str) -> str | None:
    """Return the column or function name that an expression passes on to its result column, even through a cast."""
    if isinstance(node, (*_WRAPPERS, exp.Cast)):
        return _own_name(node.this, text)
    if isinstance(node, exp.Case):
        default = node.args.get("default")
        return _own_name(default, text) if default else None
    if isinstance(node, exp.Subquery):
        first = next(iter(node.selects), None)
        return None if first is None else first.alias or _own_name(first, text)
    if isinstance(node, exp.Column | exp.Dot):
        return node.name
    if type(node) in _NAMES:
        return _NAMES[type(node)]
    # sqlglot has one class for functions with several names, but it remembers where the name was.
    if "start" in node.meta and isinstance(node, exp.Func | exp.Mod):
        return text[node.meta["start"] : node.meta["end"] + 1].strip('"').lower()
    if not isinstance(node, exp.Func) or isinstance(node, exp.Binary | exp.Predicate):
        return None
    if isinstance(node, exp.Trim):
        return {"LEADING": "ltrim", "TRAILING": "rtrim"}.get(node.text("position").upper(), "btrim")
    if isinstance(node, exp.Extract | exp.Anonymous):
        return function_name(node)
    return node.sql("postgres").partition("(")[0].lower()


def _default_name(node: exp.Expr) -> str:
    node = node.unnest() if isinstance(node, exp.Paren) else node
    if isinstance(node, exp.Cast):
        name = node.to.sql("postgres").lower().partition("(")[0].removesuffix("[]")
        return _TYPE_NAMES.get(name, name)
    if isinstance(node, exp.Case | exp.Interval):
        return node.key
    return NO_NAME
