"""Applies all rules to a tree."""

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.meanings import casts, numbers, rows, strings, times
from iotdb_cluster.standard_sql.engine.templates import function_name, rewritten

_ALL = (casts.RULES, numbers.RULES, rows.RULES, strings.RULES, times.RULES)
_NODES = {kind: rule for rules in _ALL for kind, rule in rules.nodes.items()}
_FUNCTIONS = {signature: rule for rules in _ALL for signature, rule in rules.functions.items()}

_RENAMED = {"json_build_object": "json_object", "json_build_array": "json_array", "btrim": "trim"}

MACROS = "".join(rules.macros for rules in _ALL)


def with_postgres_meanings(tree: exp.Expr) -> exp.Expr:
    """Rewrite a tree in place, and return its new root."""
    return rewritten(tree, _meaning_of)


def _meaning_of(node: exp.Expr) -> exp.Expr:
    if not isinstance(node, exp.Anonymous):
        return _NODES[type(node)](node) if type(node) in _NODES else node
    name = function_name(node)
    if (rule := _FUNCTIONS.get((name, len(node.expressions)))) is not None:
        return rule(*node.expressions)
    node.set("this", _RENAMED.get(name, name))
    return node
