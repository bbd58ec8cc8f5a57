"""Casts to the types that only PostgreSQL's catalog has: `oid`, `name`, `"char"`, `regclass` and its relatives."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.catalog import pg_catalog
from iotdb_cluster.apps.standard_sql.catalog.context import Context
from iotdb_cluster.apps.standard_sql.catalog.names import PG_CATALOG, oid_of
from iotdb_cluster.apps.standard_sql.engine import Query
from iotdb_cluster.apps.standard_sql.engine.templates import cast, filled
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.protocol.postgres.pg_types import OID, TYPES, PgType

TYPE_NAME = "CASE _0 " + " ".join(f"WHEN {oid} THEN '{kind.sql_name}'" for oid, kind in TYPES.items()) + " END"
"""An SQL template that gives the name of the type whose oid is the argument `_0`."""

_OIDS_OF_TYPES = {name: oid for oid, kind in TYPES.items() for name in (kind.name, kind.sql_name)}
_ENGINE_TYPES = {"oid": "BIGINT", "oid[]": "BIGINT[]", "name": "TEXT", "name[]": "TEXT[]", '"char"': "TEXT"}


def rewritten_cast(node: exp.Cast, context: Context) -> exp.Expr:
    """Translate a cast to one of the catalog's types for the engine. Any other cast is returned unchanged.

    A value of a `reg` type, such as `regclass`, is an oid that is displayed as a name. The position of the cast in the
    query decides whether we produce the oid or the name.
    """
    target, value = _target_of(node), node.this
    if target in _ENGINE_TYPES:
        return cast(value, _ENGINE_TYPES[target])
    if target == "regclass":
        return _relation(value, context, as_name=_is_shown(node))
    if target == "regtype":
        oid = type_oid(value.name) if value.is_string else value
        return filled(TYPE_NAME, oid) if _is_shown(node) else oid
    if target == "regnamespace" and value.is_string and not _is_shown(node):
        return exp.Literal.number(oid_of(exp.parse_identifier(value.name, "postgres").name))
    if target == "regnamespace" and not value.is_string and _is_shown(node):
        return filled("(SELECT pg_name FROM pg_namespace AS schemas(pg_oid, pg_name) WHERE pg_oid = _0)", value)
    if target.startswith("reg"):
        return exp.Literal.string(value.name.removeprefix(f"{PG_CATALOG}.")) if value.is_string else exp.paren(value)
    return node


def type_oid(name: str | None) -> exp.Expr:
    """Return an SQL constant with the oid of the named type, or a null if the type does not exist."""
    oid = _OIDS_OF_TYPES.get((name or "").removeprefix(f"{PG_CATALOG}."))
    return cast(exp.Null() if oid is None else exp.Literal.number(oid), "INTEGER")


def oid_parameters(query: Query) -> dict[int, PgType]:
    """Return the types of the parameters that the query casts to `oid` or `oid[]`, by their position from 0.

    The engine cannot infer them, because it has no oid type.
    """
    kinds = {kind.sql_name: kind for kind in (OID, OID.array)}
    casts = [node for node in query.tree.find_all(exp.Cast) if isinstance(node.this, exp.Parameter | exp.Placeholder)]
    return {int(node.this.name) - 1: kinds[_target_of(node)] for node in casts if _target_of(node) in kinds}


def _target_of(node: exp.Cast) -> str:
    """Return the name of a cast's target type in lower case.

    The engine's parser reads `oid[]` as an array of unsigned integers, which is undone here.
    """
    name = node.to.sql("postgres").lower()
    return "oid[]" if name == "uint[]" else name


def _is_shown(node: exp.Cast) -> bool:
    parent = node.parent
    return isinstance(parent, exp.Alias) or (isinstance(parent, exp.Cast) and _target_of(parent) in ("text", "varchar"))


def _relation(value: exp.Expr, context: Context, *, as_name: bool) -> exp.Expr:
    if value.is_string and not value.name.isdigit():
        schema, name = _find_relation(value.name, context)
        if as_name and schema == PG_CATALOG:
            return exp.Literal.string(name)
        value = exp.Literal.number(oid_of(schema, name))
        if not as_name:
            return value
    column = "pg_shortest" if as_name else "pg_oid"
    return filled(f"(SELECT {column} FROM {pg_catalog.RELATION_NAMES} WHERE pg_name = CAST(_0 AS TEXT))", value)


def _find_relation(text: str, context: Context) -> tuple[str, str]:
    """Return the schema and the name of the table that `text` refers to in SQL syntax."""
    *qualifiers, name = [part.name if part.args.get("quoted") else part.name.lower() for part in _parts_of(text)]
    schema = qualifiers[-1] if qualifiers else None
    if name in pg_catalog.RELATIONS and schema in (None, PG_CATALOG):
        return PG_CATALOG, name
    table = context.engine.find_table(schema, name)
    return table.schema_name, table.name


def _parts_of(text: str) -> list[exp.Expr]:
    if not text.strip() or not (parts := exp.to_table(text, dialect="postgres").parts):
        raise PgError(SqlState.SYNTAX_ERROR, f'"{text}" is not the name of a table')
    return parts
