"""Keeps the size of a translated statement in proportion to its text.

Rules, macros, sqlglot and DuckDB all write some operands several times: `nullif(a, b)` becomes `CASE WHEN a = b THEN
NULL ELSE a END`. If such forms nest, the copies multiply. So an operand that would get too many is computed once where
possible, as the argument of a lambda. Ordinary queries stay below the limit, and are not changed.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from itertools import count
from typing import NamedTuple

from sqlglot import exp
from sqlglot.errors import SqlglotError

from iotdb_cluster.apps.standard_sql.engine.parsing import nested_too_deeply
from iotdb_cluster.apps.standard_sql.engine.templates import column, function_name, invoked, to_sql

COPIES_MAX_COUNT = 32
_REFUSED_COUNT = 4_096
"""The number of copies of one operand above which a statement is refused.

This limit is needed because some operands cannot be moved into a lambda's argument, such as one next to a subquery.
"""

REPEATING_MACROS = frozenset(
    {"nullif", "split_part", "array_to_string", "array_to_string_comma_default", "array_pop_back", "fmod"}
    | {"map_contains_entry", "format_type", "format_pg_type", "map_to_pg_oid", "pg_get_constraintdef"}
)
"""DuckDB's own scalar macros that repeat an argument. Ours begin with `pg_`."""
_MACRO_COPIES = 5

_MARK = "repetition"
_VALUES = (exp.Func, exp.Binary, exp.Unary, exp.Between, exp.In, exp.Bracket, exp.AtTimeZone, exp.Window, exp.Subquery)
_NO_VALUES = (exp.If, exp.Kwarg, exp.PropertyEQ, exp.Any, exp.All, exp.Collate, exp.UDTF, exp.AggFunc)
"""The nodes that are no values by themselves, and so cannot be separated from their parent. An aggregate, for example,
may belong to an OVER or a FILTER."""
_OF_OTHER_ROWS = (exp.AggFunc, exp.Window, exp.Filter, exp.WithinGroup, exp.Query, exp.Lambda)
"""The nodes out of which an operand cannot be moved into a lambda's argument, because they evaluate the operand for
other rows or values."""


class _Mark(NamedTuple):
    """The number that identifies a rewritten expression, and a count of the copies inside it.

    The mark is stored in the sqlglot node's `meta`, where it survives a copy of the node."""

    number: int
    copies: int
    """How often the expression's most repeated part occurs once DuckDB has expanded everything."""


_LEAF = _Mark(-1, 1)
"""The mark that all columns and constants of an expression share. Only the most repeated of them is counted."""


class _Use(NamedTuple):
    operand: exp.Expr
    times: int
    can_move: bool


class RepetitionLimit:
    """Limits how often the rewrite rules duplicate an operand in one tree, whose expressions are rewritten from the
    inside out."""

    def __init__(self) -> None:
        self._numbers = count()
        self._written_times: dict[tuple[object, ...], dict[str, int]] = {}

    def applied(self, rule: Callable[[exp.Expr], exp.Expr], node: exp.Expr) -> exp.Expr:
        """Apply a rewrite rule to a node, and return the result.

        If the result repeats operands too often, they are computed once where possible, as the arguments of a lambda.
        Raises `PgError` if too many copies remain even so."""
        new = rule(node)
        if not isinstance(new, _VALUES) or isinstance(new, _NO_VALUES) or _MARK in new.meta:
            return new
        uses = self._uses_in(new)
        copies = {mark: mark.copies * sum(use.times for use in own) for mark, own in uses.items()}
        repeated = {mark: own for mark, own in uses.items() if copies[mark] > mark.copies}
        if any(copies[mark] > COPIES_MAX_COUNT and mark.copies > 1 for mark in repeated):
            moved = {mark: own for mark, own in repeated.items() if _can_move(own)}
            if moved and not _has_other_query(new, moved):
                new = _with_lambda(new, list(moved.values()))
                copies |= {mark: mark.copies for mark in moved}
        most = max(copies.values(), default=1)
        if most > _REFUSED_COUNT:
            raise nested_too_deeply()
        new.meta[_MARK] = _Mark(next(self._numbers), most)
        return new

    def _uses_in(self, root: exp.Expr) -> dict[_Mark, list[_Use]]:
        """Find the operands in `root`, an expression that a SQL rewrite rule has produced, and where each is used.

        A rewrite may repeat an operand, as when `nullif(a, b)` becomes a CASE with `a` twice. The operands are the
        subexpressions that were rewritten and marked before. All columns and constants share the one entry `_LEAF`,
        which counts the copies of the most repeated of them.
        """
        uses = defaultdict(list)
        pending, leaf_times = [_Use(root, 1, can_move=True)], 1
        while pending:
            node, times, can_move = use = pending.pop()
            if isinstance(node, exp.Column | exp.Literal | exp.DataType):
                # A column is an operand, too, but it is cheaper to repeat than to move.
                leaf_times = max(leaf_times, times)
            elif (mark := node.meta.get(_MARK)) is not None:
                uses[mark].append(use)
            else:
                can_move &= not isinstance(node, _OF_OTHER_ROWS)
                pending += [_Use(each, times * self._times(node, each), can_move) for each in node.iter_expressions()]
        return {**uses, _LEAF: [_Use(root, leaf_times, can_move=False)]}

    def _times(self, node: exp.Expr, operand: exp.Expr) -> int:
        """Estimate how often sqlglot and DuckDB write out an operand of this node."""
        if isinstance(node, exp.Anonymous):
            return _MACRO_COPIES if _is_repeating_macro(function_name(node)) else 1
        if isinstance(node, exp.Case):
            return len(node.args["ifs"]) if operand.arg_key == "this" else 1
        if isinstance(node, exp.Between | exp.In):
            return 3 if operand.arg_key == "this" and not node.args.get("query") else 1
        if isinstance(node, exp.IntDiv):
            return 2
        if not isinstance(node, exp.Func) or isinstance(node, (*_NO_VALUES, exp.Cast, exp.Connector)):
            return 1
        form = (type(node), *(key for key, value in node.args.items() if value))
        if form not in self._written_times:
            self._written_times[form] = _written_times(node)
        return self._written_times[form].get(operand.arg_key or "", 1)


def _is_repeating_macro(name: str) -> bool:
    return name.startswith("pg_") or name in REPEATING_MACROS


def _written_times(node: exp.Expr) -> dict[str, int]:
    """Return how often each argument of a function occurs in the SQL that sqlglot generates.

    sqlglot writes the functions that DuckDB lacks as long expressions. Each count is at least 1, and is multiplied by
    `_MACRO_COPIES` if that SQL calls a macro that repeats its arguments.
    """

    def stand_in(key: str, value: object) -> object:
        if isinstance(value, list):
            return [stand_in(key, each) for each in value[:1]]
        if isinstance(value, (*_VALUES, exp.Column)):
            return column(f"<{key}>")
        return value.copy() if isinstance(value, exp.Expr) else value

    try:
        sql = to_sql(type(node)(**{key: stand_in(key, value) for key, value in node.args.items()}))
    except SqlglotError:
        # Then the whole statement fails in the same way.
        return {}
    in_macros = _MACRO_COPIES if any(map(_is_repeating_macro, re.findall(r"(\w+)\(", sql.lower()))) else 1
    return {key: max(1, sql.count(f'"<{key}>"')) * in_macros for key in node.args}


def _can_move(uses: Sequence[_Use]) -> bool:
    """Tell whether all copies of an operand can be replaced by one parameter of a lambda.

    None of them may be inside an aggregate or a similar node, and they must still be equal, because a rewrite rule may
    have changed one copy."""
    return all(use.can_move and (use is uses[0] or use.operand == uses[0].operand) for use in uses)


def _has_other_query(root: exp.Expr, moved: Collection[_Mark]) -> bool:
    """Tell whether a subquery would remain after the operands are moved out. DuckDB allows no subquery in a lambda."""

    def is_moved(node: exp.Expr) -> bool:
        return node.meta.get(_MARK) in moved

    return any(isinstance(node, exp.Query) and not is_moved(node) for node in root.walk(prune=is_moved))


def _with_lambda(body: exp.Expr, operands: Sequence[Sequence[_Use]]) -> exp.Expr:
    parameters = [exp.to_identifier(f"<operand {number}>", quoted=True) for number in range(len(operands))]
    for parameter, uses in zip(parameters, operands, strict=True):
        for use in uses:
            use.operand.replace(parameter.copy())
    return invoked(body, parameters, [uses[0].operand for uses in operands])
