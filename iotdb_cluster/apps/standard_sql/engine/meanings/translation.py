"""Applies all rewrite rules to a tree, so that DuckDB computes what PostgreSQL would."""

from functools import partial

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import (
    arithmetic,
    casts,
    comparisons,
    interval_aggregates,
    numbers,
    numerics,
    rows,
    strings,
    time_buckets,
    times,
    value_texts,
)
from iotdb_cluster.apps.standard_sql.engine.meanings.common_types import give_common_types
from iotdb_cluster.apps.standard_sql.engine.meanings.constants import null_of
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import PARAMETER, Types
from iotdb_cluster.apps.standard_sql.engine.meanings.filters import guard_filtered_arguments
from iotdb_cluster.apps.standard_sql.engine.meanings.places import give_types
from iotdb_cluster.apps.standard_sql.engine.meanings.repetition import RepetitionLimit
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules
from iotdb_cluster.apps.standard_sql.engine.templates import function_name, rewritten
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_ALL: list[Rules] = [
    module.RULES
    for module in (arithmetic, casts, comparisons, numbers, numerics, rows, strings, times, time_buckets, value_texts)
]
_NODES = {kind: rule for rules in _ALL for kind, rule in rules.nodes.items()}
_FUNCTIONS = {signature: rule for rules in _ALL for signature, rule in rules.functions.items()}
_TYPED = {key: rule for rules in _ALL for key, rule in rules.typed.items()}

_TIMESCALE_RECIPES = {
    **dict.fromkeys(("time_bucket_gapfill", "locf", "interpolate"), "Filling gaps"),
    "time_weight": "A time-weighted mean",
    "counter_agg": "A counter's increase",
    "state_agg": "Time in each state",
    "percentile_agg": "Percentiles",
}
"""Functions of TimescaleDB, and the headings of the recipes that replace them."""

_IOTDB_RECIPES = {
    "time_weighted_avg": "A time-weighted mean",
    "time_weighted_sum": "Energy from power",
    "increase": "A counter's increase",
    "time_in_state": "Time in each state",
}

_RENAMED = {"json_build_object": "json_object", "json_build_array": "json_array", "btrim": "trim"}

MACROS = "".join(rules.macros for rules in _ALL) + interval_aggregates.MACROS


def with_postgres_meanings(tree: exp.Expr, types: Types) -> exp.Expr:
    """Rewrite a tree in place so that DuckDB gives PostgreSQL's results, and return the tree's new root."""
    guard_filtered_arguments(tree)
    return rewritten(tree, partial(RepetitionLimit().applied, partial(_meaning_of, types=types)))


def _meaning_of(node: exp.Expr, types: Types) -> exp.Expr:
    if isinstance(node, exp.Null) and (known := types.of_parameters.get(node.meta.get(PARAMETER, 0))) is not None:
        return null_of(known, types)
    give_types(node, types)
    give_common_types(node, types)
    comparisons.give_compared_types(node, types)
    if (aggregate := interval_aggregates.of_intervals(node, types)) is not None:
        return aggregate
    stand_in_type = numerics.stand_in_type(node, types)
    rewritten_node = numbers.with_result_type(node, _by_its_rule(node, types))
    if stand_in_type is None:
        return rewritten_node
    return numerics.as_stand_in(node, rewritten_node, stand_in_type, types)


def _by_its_rule(node: exp.Expr, types: Types) -> exp.Expr:
    typed_rule = _TYPED.get(function_name(node) if isinstance(node, exp.Anonymous) else type(node))
    if typed_rule is not None and (replacement := typed_rule(node, types)) is not node:
        return replacement
    if not isinstance(node, exp.Anonymous):
        return _NODES[type(node)](node) if type(node) in _NODES else node
    name = function_name(node)
    _refuse_for_recipe(name)
    if (rule := _FUNCTIONS.get((name, len(node.expressions)))) is not None:
        return rule(*node.expressions)
    node.set("this", _RENAMED.get(name, name))
    return node


def _refuse_for_recipe(name: str) -> None:
    for origin, recipes in (("TimescaleDB", _TIMESCALE_RECIPES), ("IoTDB's SQL", _IOTDB_RECIPES)):
        if name in recipes:
            text = f'{name} is a function of {origin}: use the recipe "{recipes[name]}" in docs/standard-sql-recipes.md'
            raise PgError(SqlState.UNDEFINED_FUNCTION, text)
