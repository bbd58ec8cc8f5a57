"""Turns a test of a range, such as `time <@ tstzrange(a, b)`, into comparisons, which the pushdown understands."""

import re

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_BOUND_TYPES = {"tstzrange": "TIMESTAMPTZ", "tsrange": "TIMESTAMP", "daterange": "DATE"}
_TESTS: dict[str, type[exp.Expr]] = {"[": exp.GTE, "(": exp.GT, "]": exp.LTE, ")": exp.LT}
_RANGE_TEXT = re.compile(r'([\[(])"?([^",]*)"?,"?([^",]*)"?([\])])')


def replace_range_tests(tree: exp.Expr) -> None:
    """Replace each test whether a `tstzrange`, `tsrange` or `daterange` contains a value with comparisons. Raises
    `PgError` for any other use of these ranges, and for an unsupported form, such as `'empty'::daterange`."""
    for node in list(tree.find_all(exp.Cast)):
        name = node.to.this.name.lower() if isinstance(node.to.this, exp.DType) else ""
        if name in _BOUND_TYPES:
            node.replace(_constructor_of(name, node.this))
    for constructor in list(filter(_is_range, tree.find_all(exp.Anonymous))):
        _replace_test(constructor)


def _constructor_of(name: str, constant: exp.Expr) -> exp.Expr:
    """Return the constructor call that equals a range constant such as `'[2024-01-01,2024-02-01)'::daterange`."""
    parts = _RANGE_TEXT.fullmatch(constant.name.strip()) if constant.is_string else None
    if parts is None:
        raise _refusal(name)
    bounds = [exp.Literal.string(text) if text else exp.Null() for text in (parts[2], parts[3])]
    return call(name, *bounds, exp.Literal.string(parts[1] + parts[4]))


def _replace_test(constructor: exp.Expr) -> None:
    name, arguments = function_name(constructor), constructor.expressions
    operand = constructor
    while isinstance(operand.parent, exp.Paren):
        operand = operand.parent
    test = operand.parent
    if isinstance(test, exp.ArrayContainsAll) and operand is test.this:
        value = test.expression
    elif isinstance(test, exp.ArrayContainedBy) and operand is test.expression:
        value = test.this
    else:
        raise _refusal(name)
    ends = without_parentheses(arguments[2]).name if len(arguments) == 3 else "[)"
    if len(arguments) not in (2, 3) or ends not in ("[)", "[]", "(]", "()") or _is_range(value):
        raise _refusal(name)
    bounds = zip(ends, arguments, strict=False)
    comparisons = [_test(exp.paren(value), end, bound, _BOUND_TYPES[name]) for end, bound in bounds]
    test.replace(exp.paren(exp.and_(*comparisons), copy=False))


def _refusal(name: str) -> PgError:
    text = f"{name} can only test a value, as in time <@ {name}(start, end, '[)')"
    return PgError(SqlState.FEATURE_NOT_SUPPORTED, text)


def _is_range(node: exp.Expr) -> bool:
    return function_name(without_parentheses(node)) in _BOUND_TYPES


def _test(value: exp.Expr, end: str, bound: exp.Expr, type_name: str) -> exp.Expr:
    """Return the comparison of a value with one bound of a range. A null bound does not limit the range."""
    typed = cast(bound.copy(), type_name)
    if not (bound.is_string or (isinstance(bound, exp.Cast) and bound.this.is_string)):
        infinity = exp.Literal.string("-infinity" if end in "[(" else "infinity")
        typed = exp.Coalesce(this=typed, expressions=[cast(infinity, type_name)])
    return _TESTS[end](this=value, expression=typed)
