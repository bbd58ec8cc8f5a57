"""Rewrites PostgreSQL's session and catalog functions as expressions that the engine can compute."""

from collections.abc import Callable, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.catalog.casts import TYPE_NAME, type_oid
from iotdb_cluster.apps.standard_sql.catalog.context import Context
from iotdb_cluster.apps.standard_sql.catalog.names import KEYWORDS, PG_CATALOG, PLAIN_NAME, oid_of
from iotdb_cluster.apps.standard_sql.catalog.pg_catalog import RELATION_NAMES
from iotdb_cluster.apps.standard_sql.engine.templates import cast, filled, function_name
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.protocol.postgres.pg_types import SERVER_MAJOR
from iotdb_cluster.version import VERSION

Function = Callable[[Context, Sequence[exp.Expr]], exp.Expr]

_NULL = "CAST(NULL AS TEXT)"
_DESCRIPTIONS = ("obj_description", "col_description", "shobj_description")
_DEFINITIONS = (
    *("expr", "indexdef", "constraintdef", "serial_sequence", "partkeydef", "triggerdef"),
    *("function_result", "function_arguments"),
)
_SIZES = ("pg_total_relation_size", "pg_table_size", "pg_relation_size", "pg_indexes_size", "pg_database_size")
_PRIVILEGES = ("table", "column", "any_column", "schema", "database", "function")

_TEMPLATES = {
    "format_type": TYPE_NAME,
    "quote_ident": f"""CASE WHEN regexp_full_match(_0, '{PLAIN_NAME}') AND _0 NOT IN {KEYWORDS} THEN _0
                       ELSE '"' || replace(_0, '"', '""') || '"' END""",
    "parse_ident": """list_transform(regexp_extract_all(_0, '"([^"]|"")*"|[^". ]+'), lambda part:
                      CASE WHEN starts_with(part, '"') THEN replace(part[2:-2], '""', '"') ELSE lower(part) END)""",
    "array_lower": "CASE WHEN len(_0) > 0 AND _1 = 1 THEN 1 END",
    "array_upper": "CASE WHEN len(_0) > 0 AND _1 = 1 THEN CAST(len(_0) AS INTEGER) END",
    "to_regclass": f"(SELECT pg_shortest FROM {RELATION_NAMES} WHERE pg_name = _0)",
    "pg_get_viewdef": f"(SELECT pg_query FROM {RELATION_NAMES} WHERE pg_name = CAST(_0 AS TEXT))",
    "current_version": f"'PostgreSQL {SERVER_MAJOR}.0 (iotdb-cluster {VERSION})'",
    "pg_encoding_to_char": "'UTF8'",
    "pg_client_encoding": "'UTF8'",
    "pg_stat_get_numscans": "CAST(0 AS BIGINT)",
    "pg_my_temp_schema": "0",
    "pg_is_in_recovery": "false",
    "pg_is_other_temp_schema": "false",
    "pg_advisory_unlock_all": _NULL,
    "pg_tablespace_location": "''",
    "pg_size_pretty": "CAST(_0 AS TEXT) || ' bytes'",
    **dict.fromkeys(("pg_type_is_visible", "pg_function_is_visible", "pg_collation_is_visible"), "_0 IS NOT NULL"),
    **dict.fromkeys(_DESCRIPTIONS, _NULL),
    **dict.fromkeys((f"pg_get_{what}" for what in _DEFINITIONS), _NULL),
    **dict.fromkeys(_SIZES, "CAST(NULL AS BIGINT)"),
}
"""The replacement for each function, as a template in DuckDB's SQL. `_0` is the first argument."""


def rewritten_call(node: exp.Expr, context: Context) -> exp.Expr:
    """Return the replacement for a call of a session or catalog function. Other nodes are returned unchanged."""
    is_bare_name = isinstance(node, exp.Column) and not node.table and not node.this.args.get("quoted")
    name = "current_user" if is_bare_name and node.name in ("user", "current_role") else function_name(node)
    if name not in _TEMPLATES and name not in _FUNCTIONS:
        return node
    arguments = list(node.iter_expressions())
    try:
        return filled(_TEMPLATES[name], *arguments) if name in _TEMPLATES else _FUNCTIONS[name](context, arguments)
    except IndexError:
        raise PgError(SqlState.UNDEFINED_FUNCTION, f"the function {name} needs more arguments") from None


def _text(value: str | None) -> exp.Expr:
    return cast(exp.Null() if value is None else exp.Literal.string(value), "TEXT")


def _constant(node: exp.Expr, function: str) -> str | None:
    """Return the value of an argument that must be a constant string.

    The result is None for a null, which is also what a parameter is until it is bound.
    """
    while isinstance(node, exp.Cast | exp.Paren):
        node = node.this
    if isinstance(node, exp.Null):
        return None
    if not node.is_string:
        raise PgError(SqlState.FEATURE_NOT_SUPPORTED, f"the arguments of {function} must be constants")
    return node.name


def _current_setting(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    if arguments[0].find(exp.Column):
        # The prefix keeps the columns of the lookup from hiding those of the user.
        lookup = "(SELECT pg_value FROM pg_settings AS settings(pg_name, pg_value) WHERE pg_name = lower(_0))"
        return filled(lookup, arguments[0])
    name = _constant(arguments[0], "current_setting")
    value = context.variables().get((name or "").lower())
    may_be_missing = exp.true() in arguments[1:]
    if value is None and name is not None and not may_be_missing:
        raise PgError(SqlState.UNDEFINED_OBJECT, f'unrecognized configuration parameter "{name}"')
    return _text(value)


def _set_config(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    """Translate `set_config`, accepting only calls that leave the setting as it is.

    A query must not change anything, but drivers call this function to turn off what is already off.
    """
    name, value = _constant(arguments[0], "set_config"), _constant(arguments[1], "set_config")
    if name is not None and value not in (None, context.variables().get(name.lower())):
        raise PgError(SqlState.FEATURE_NOT_SUPPORTED, f"set_config cannot change {name}: use SET")
    return _text(value)


def _current_schemas(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    implicit = [PG_CATALOG] if arguments[0] == exp.true() else []
    names = [exp.Literal.string(name) for name in (*implicit, *context.searched_schemas())]
    return exp.paren(cast(exp.Array(expressions=names), "TEXT[]"))


def _table_is_visible(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    oids = [oid_of(table.schema_name, table.name) for table in context.visible_tables()]
    return exp.paren(exp.paren(arguments[0]).isin(*oids)) if oids else exp.false()


def _has_privilege(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    """Translate the `has_..._privilege` functions, which are true for SELECT, USAGE and CONNECT.

    The catalog lists only what the user may read, and nobody may change rows.
    """
    return filled("regexp_matches(lower(_0), 'select|usage|connect')", arguments[-1])


def _user(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    return _text(context.user)


def _database(context: Context, arguments: Sequence[exp.Expr]) -> exp.Expr:
    return _text(context.database)


_FUNCTIONS: dict[str, Function] = {
    **dict.fromkeys(("current_user", "session_user", "pg_get_userbyid"), _user),
    **dict.fromkeys(("current_database", "current_catalog"), _database),
    "current_schema": lambda context, arguments: _text(next(iter(context.searched_schemas()), None)),
    "pg_backend_pid": lambda context, arguments: cast(exp.Literal.number(context.backend.pid), "INTEGER"),
    "current_schemas": _current_schemas,
    "current_setting": _current_setting,
    "set_config": _set_config,
    "pg_table_is_visible": _table_is_visible,
    "to_regtype": lambda context, arguments: type_oid(_constant(arguments[0], "to_regtype")),
    **dict.fromkeys((f"has_{what}_privilege" for what in _PRIVILEGES), _has_privilege),
}
