"""Infers the type of a constant in quotes or a parameter from its place in the query, as in `strokes > '6'`.

DuckDB has its own rules for this, but they round '6.6' to fit an integer, and find no type in `power * '2'`.
"""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.constants import typed_constant
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types, is_untyped
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import (
    BIGINT,
    BOOLEAN,
    DATE,
    DOUBLE,
    INTEGER,
    INTERVAL,
    TEXT,
    TIME,
    TIMESTAMPS,
    TIMESTAMPTZ,
)
from iotdb_cluster.apps.standard_sql.engine.relations import parts_of
from iotdb_cluster.apps.standard_sql.engine.templates import function_name, put, without_parentheses

Place = tuple[exp.Expr, str | None]
"""An untyped expression, and the type that it gets."""

COMPARISONS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.NullSafeEQ, exp.NullSafeNEQ)

_OF_NUMBERS = (exp.Abs, exp.Ceil, exp.Floor, exp.Sign, exp.Sqrt, exp.Cbrt, exp.Pow, exp.Exp, exp.Ln, exp.Log, exp.Neg)
_OF_ANGLES = (exp.Sin, exp.Cos, exp.Tan, exp.Asin, exp.Acos, exp.Atan, exp.Atan2, exp.Degrees, exp.Radians)

_BY_KEY: dict[type[exp.Expr], dict[str, str]] = {
    **{kind: {"this": DOUBLE, "expression": DOUBLE} for kind in (*_OF_NUMBERS, *_OF_ANGLES)},
    **{kind: {"this": DOUBLE, "decimals": INTEGER} for kind in (exp.Round, exp.Trunc)},
    **{kind: {"this": BOOLEAN, "expression": BOOLEAN} for kind in (exp.And, exp.Or, exp.Not, exp.Where, exp.Having)},
    **{kind: {"expression": BIGINT, "count": BIGINT} for kind in (exp.Limit, exp.Offset, exp.Fetch)},
    **{kind: {"expression": INTEGER} for kind in (exp.Left, exp.Right, exp.Pad)},
    **{kind: {"offset": INTEGER} for kind in (exp.Lag, exp.Lead, exp.NthValue)},
    **{kind: {"this": DOUBLE} for kind in (exp.PercentileCont, exp.PercentileDisc)},
    exp.WidthBucket: {"this": DOUBLE, "min_value": DOUBLE, "max_value": DOUBLE, "num_buckets": INTEGER},
    exp.Join: {"on": BOOLEAN},
    exp.Ntile: {"this": INTEGER},
    exp.Repeat: {"times": INTEGER},
    exp.SplitPart: {"part_index": INTEGER},
    exp.AtTimeZone: {"this": TIMESTAMPTZ},
    exp.Extract: {"expression": TIMESTAMPTZ},
    exp.TimestampFromParts: {**dict.fromkeys(("year", "month", "day", "hour", "min"), INTEGER), "sec": DOUBLE},
    exp.TimeFromParts: {"hour": INTEGER, "min": INTEGER, "sec": DOUBLE},
}
"""The type that each operand of a node must have, by the node's class and the operand's key."""

_BY_POSITION = {
    ("to_timestamp", 1): (DOUBLE,),
    ("to_char", 2): (TIMESTAMPTZ, TEXT),
    **dict.fromkeys((("date_part", 2), ("date_trunc", 2), ("timezone", 2)), (TEXT, TIMESTAMPTZ)),
    ("date_trunc", 3): (TEXT, TIMESTAMPTZ, TEXT),
    ("substr", 2): (TEXT, INTEGER),
    ("substr", 3): (TEXT, INTEGER, INTEGER),
    **dict.fromkeys((("gcd", 2), ("lcm", 2)), (BIGINT, BIGINT)),
    ("make_date", 3): (INTEGER,) * 3,
    ("make_timestamptz", 6): (*[INTEGER] * 5, DOUBLE),
    ("make_timestamptz", 7): (*[INTEGER] * 5, DOUBLE, TEXT),
}
"""The types of the arguments of functions that sqlglot does not parse."""


def give_types(node: exp.Expr, types: Types) -> None:
    """Replace the untyped operands of a node with typed constants, where their place decides a type other than text.

    The node's other operands must already be rewritten.
    """
    # An operand may have two places, as in BETWEEN. The first one counts.
    places = {id(operand): (operand, type_name) for operand, type_name in reversed(list(_places_in(node, types)))}
    for operand, type_name in reversed(places.values()):
        parent, key, index = operand.parent, operand.arg_key, operand.index
        assert parent is not None and key is not None
        put(parent, key, index, typed_constant(operand, type_name, types))


def _places_in(node: exp.Expr, types: Types) -> Iterator[Place]:
    for key, type_name in _BY_KEY.get(type(node), {}).items():
        yield from _fixed([node.args.get(key)], type_name)
    if isinstance(node, COMPARISONS):
        yield from _compared(node.this, node.expression, types)
    elif isinstance(node, exp.Between):
        yield from _alike([node.this, node.args["low"]], types)
        yield from _alike([node.this, node.args["high"]], types)
    elif isinstance(node, exp.In):
        yield from _alike([node.this, *node.expressions, node.args.get("query")], types)
    elif isinstance(node, exp.Add | exp.Sub | exp.Mul | exp.Div | exp.Mod | exp.IntDiv):
        yield from _in_arithmetic(node, types)
    elif isinstance(node, exp.Coalesce | exp.Greatest | exp.Least | exp.Nullif | exp.Array | exp.BitwiseAnd):
        yield from _alike(list(node.iter_expressions()), types)
    elif isinstance(node, exp.Lag | exp.Lead):
        yield from _alike([node.this, node.args.get("default")], types)
    elif isinstance(node, exp.Anonymous):
        yield from _in_call(node, types)
    else:
        yield from _in_other_nodes(node, types)


def _in_other_nodes(node: exp.Expr, types: Types) -> Iterator[Place]:
    if isinstance(node, exp.Case):
        tests, results = [[each.args[key] for each in node.args["ifs"]] for key in ("this", "true")]
        yield from _alike([node.this, *tests], types) if node.this else _fixed(tests, BOOLEAN)
        yield from _alike([*results, node.args.get("default")], types)
    elif isinstance(node, exp.GenerateSeries):
        yield from _in_series(node, types)
    elif isinstance(node, exp.Window) and node.args.get("spec"):
        yield from _in_frame(node, types)
    elif isinstance(node, exp.Substring) and node.args.get("length"):
        yield from _fixed([node.args.get("start"), node.args["length"]], INTEGER)
    elif isinstance(node, exp.ArrayPosition | exp.ArrayAppend | exp.ArrayPrepend | exp.ArrayRemove):
        array = types.of(node.this)
        yield from _fixed([node.expression], array and array.removesuffix("[]"))
    elif isinstance(node, exp.Values):
        for cells in zip(*[row.expressions for row in node.expressions], strict=False):
            yield from _alike(cells, types)
    elif isinstance(node, exp.SetOperation) and not isinstance(node.parent, exp.SetOperation):
        selects = [part for part in parts_of(node) if isinstance(part, exp.Select)]
        for items in () if node.is_star else zip(*[select.expressions for select in selects], strict=False):
            yield from _alike([item.unalias() for item in items], types)


def _fixed(operands: Sequence[exp.Expr | None], type_name: str | None) -> Iterator[Place]:
    return ((each, type_name) for each in operands if isinstance(each, exp.Expr) and is_untyped(each))


def _alike(operands: Sequence[exp.Expr | None], types: Types) -> Iterator[Place]:
    """Yield the untyped ones among operands that share a type, each with the type that the typed operands decide.

    Rows are matched position by position.
    """
    present = [each for each in operands if each is not None]
    if all(isinstance(each, exp.Tuple) for each in present):
        for values in zip(*[row.expressions for row in present], strict=False):
            yield from _alike(values, types)
    elif any(map(is_untyped, present)):
        yield from _fixed(present, types.common(present))


def _compared(left: exp.Expr, right: exp.Expr, types: Types) -> Iterator[Place]:
    if not isinstance(right, exp.Any | exp.All):
        yield from _alike([left, right], types)
    elif isinstance(without_parentheses(right.this), exp.Query):
        yield from _alike([left, right.this], types)
    elif is_untyped(right.this):
        element = types.common([left])
        yield right.this, element and f"{element}[]"
    elif is_untyped(left):
        array = types.of(right.this)
        yield left, array and array.removesuffix("[]")


def _in_arithmetic(node: exp.Expr, types: Types) -> Iterator[Place]:
    """Yield the untyped operand of an arithmetic operator with its type.

    PostgreSQL assumes the type of the other operand, unless there is no such operator.
    """
    left, right = node.this, node.expression
    if is_untyped(left) == is_untyped(right):
        return
    operand, other = (left, types.of(right)) if is_untyped(left) else (right, types.of(left))
    if not isinstance(node, exp.Add | exp.Sub):
        yield operand, DOUBLE if other == INTERVAL else other
    elif other == INTERVAL:
        yield operand, TIMESTAMPTZ if _must_be_a_time(node, types) else INTERVAL
    elif other == DATE and isinstance(node, exp.Add):
        yield operand, INTEGER
    elif other in (TIME, *TIMESTAMPS) and (isinstance(node, exp.Add) or _must_be_a_time(node, types)):
        yield operand, INTERVAL
    else:
        yield operand, other


def _must_be_a_time(node: exp.Expr, types: Types) -> bool:
    """Tell whether the context requires an expression to be a timestamp, as on the right of `time > now() - $1`.

    PostgreSQL refuses that example, although only an interval fits `$1`.
    """
    while isinstance(node.parent, exp.Paren):
        node = node.parent
    parent = node.parent
    if isinstance(parent, exp.GenerateSeries):
        return node.arg_key != "step"
    if isinstance(parent, (*COMPARISONS, exp.Between)):
        others = [without_parentheses(each) for each in parent.iter_expressions()]
        return any(isinstance(each, exp.Column) and types.of(each) in (DATE, *TIMESTAMPS) for each in others)
    return parent is not None and function_name(parent) in ("date_trunc", "date_bin", "time_bucket") and node.index == 1


def _in_call(node: exp.Anonymous, types: Types) -> Iterator[Place]:
    name, arguments = function_name(node), node.expressions
    for argument, type_name in zip(arguments, _BY_POSITION.get((name, len(arguments)), ()), strict=False):
        yield from _fixed([argument], type_name)
    if name == "date_bin":
        yield from _fixed(arguments[:1], INTERVAL)
    if name in ("date_bin", "age"):
        yield from _times(arguments[-2:], types)


def _times(operands: Sequence[exp.Expr], types: Types) -> Iterator[Place]:
    if any(map(is_untyped, operands)):
        found = types.common(operands)
        yield from _fixed(operands, found if found in TIMESTAMPS else TIMESTAMPTZ)


def _in_series(node: exp.GenerateSeries, types: Types) -> Iterator[Place]:
    ends, step = [node.args["start"], node.args["end"]], node.args.get("step")
    if step is not None and (types.common([step]) == INTERVAL or types.common(ends) in (DATE, *TIMESTAMPS)):
        yield from _times(ends, types)
        yield from _fixed([step], INTERVAL)
    else:
        found = types.common([*ends, step] if step else ends)
        yield from _fixed([*ends, step], INTEGER if found == TEXT else found)


def _in_frame(node: exp.Window, types: Types) -> Iterator[Place]:
    """Yield the untyped bounds of a window frame with their types.

    RANGE measures a distance between values, while ROWS and GROUPS count.
    """
    frame, order = node.args["spec"], node.args.get("order")
    distances = [each for each, _ in _fixed([frame.args.get("start"), frame.args.get("end")], None)]
    if distances and frame.text("kind").upper() == "RANGE":
        # A window may take its order from a named one. That is nearly always the time.
        ordered = types.of(order.expressions[0].this) if order else TIMESTAMPTZ
        yield from _fixed(distances, INTERVAL if ordered in (DATE, TIME, *TIMESTAMPS) else ordered)
    else:
        yield from _fixed(distances, BIGINT)
