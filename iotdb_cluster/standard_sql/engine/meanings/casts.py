"""Casts to types that DuckDB lacks, and of strings that it reads differently."""

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.meanings.array_literals import array_of
from iotdb_cluster.standard_sql.engine.meanings.numbers import by_type
from iotdb_cluster.standard_sql.engine.meanings.rules import NUMBER, Rules
from iotdb_cluster.standard_sql.engine.templates import call, cast, without_parentheses

_MACROS = """
    CREATE MACRO pg_time(t) AS CASE
        WHEN typeof(t) = 'TIMESTAMP WITH TIME ZONE' THEN t::TIMESTAMP::TIME ELSE t::TIME END;
"""


def _cast(node: exp.Cast) -> exp.Expr:
    value = without_parentheses(node.this)
    if node.to.is_type(exp.DType.DECIMAL) and not node.to.expressions:
        if isinstance(value, exp.Literal) and NUMBER.fullmatch(value.name) and "." in value.name:
            return exp.paren(exp.Literal.number(value.name))
        return by_type("pg_numeric", node.this)
    if node.to.is_type(exp.DType.ARRAY) and value.is_string and value.name.lstrip().startswith("{"):
        node.set("this", array_of(value.name))
    elif node.to.is_type(exp.DType.VARBINARY) and value.is_string and value.name.startswith("\\x"):
        return call("unhex", exp.Literal.string(value.name[2:]))
    elif node.to.is_type(exp.DType.VARCHAR, exp.DType.CHAR) and node.to.expressions:
        return call("left", cast(node.this, "TEXT"), node.to.expressions[0].this)
    elif node.to.is_type(exp.DType.TIME):
        return call("pg_time", node.this)
    elif node.to.is_type(exp.DType.JSONB):
        return cast(node.this, "JSON")
    return node


RULES = Rules(
    nodes={exp.Cast: _cast},
    macros=_MACROS,
)
