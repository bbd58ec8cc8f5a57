"""Turns a test of a range, such as `time <@ tstzrange(a, b)`, into comparisons, which the pushdown understands."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import cast, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_BOUND_TYPES = {"tstzrange": "TIMESTAMPTZ", "tsrange": "TIMESTAMP", "daterange": "DATE"}
_TESTS: dict[str, type[exp.Expr]] = {"[": exp.GTE, "(": exp.GT, "]": exp.LTE, ")": exp.LT}


def replace_range_tests(tree: exp.Expr) -> None:
    """Raises `PgError` for any other use of a range."""
    for call in [node for node in tree.find_all(exp.Anonymous) if function_name(node) in _BOUND_TYPES]:
        operand: exp.Expr = call
        while isinstance(operand.parent, exp.Paren):
            operand = operand.parent
        test = operand.parent
        keys = {exp.ArrayContainsAll: ("this", "expression"), exp.ArrayContainedBy: ("expression", "this")}
        range_key, value_key = next((pair for kind, pair in keys.items() if isinstance(test, kind)), (None, ""))
        ends = without_parentheses(call.expressions[2]).name if len(call.expressions) == 3 else "[)"
        is_supported = len(call.expressions) in (2, 3) and ends in ("[)", "[]", "(]", "()")
        if test is None or operand.arg_key != range_key or not is_supported or _is_range(test.args[value_key]):
            text = f"{function_name(call)} can only test a value, as in time <@ {function_name(call)}(start, end, '[)')"
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
        value = exp.paren(test.args[value_key])
        bounds = zip(ends, call.expressions, strict=False)
        tests = [_test(value, end, bound, _BOUND_TYPES[function_name(call)]) for end, bound in bounds]
        test.replace(exp.paren(exp.and_(*tests), copy=False))


def _is_range(node: exp.Expr) -> bool:
    return function_name(without_parentheses(node)) in _BOUND_TYPES


def _test(value: exp.Expr, end: str, bound: exp.Expr, type_name: str) -> exp.Expr:
    """A bound that is null does not limit the range."""
    typed = cast(bound.copy(), type_name)
    if not (bound.is_string or (isinstance(bound, exp.Cast) and bound.this.is_string)):
        infinity = exp.Literal.string("-infinity" if end in "[(" else "infinity")
        typed = exp.Coalesce(this=typed, expressions=[cast(infinity, type_name)])
    return _TESTS[end](this=value.copy(), expression=typed)
