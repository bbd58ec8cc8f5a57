"""The classes of sqlglot's syntax nodes that the pushdown knows. It leaves an expression with a node of any other class
to DuckDB.

So an unknown class, such as that of a rare function, can make a query slower, but cannot change its result.
"""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import is_pure
from iotdb_cluster.apps.standard_sql.engine.templates import nodes_in

_LEAVES = """
    Identifier Var Literal Null Boolean RawString ByteString UnicodeString HexString BitString Interval IntervalSpan
    DataType DataTypeParam JSONPath JSONPathKey JSONPathRoot JSONPathSubscript
"""
_OPERATORS = """
    Paren Tuple Array Bracket Slice Cast TryCast Collate AtTimeZone Kwarg PropertyEQ Case If Coalesce Nullif
    And Or Not Xor EQ NEQ LT LTE GT GTE NullSafeEQ NullSafeNEQ Is Between In Any All Greatest Least
    Add Sub Mul Div IntDiv Mod Neg Pos Pow DPipe Like ILike Escape RegexpLike RegexpILike RegexpFullMatch
    BitwiseAnd BitwiseOr BitwiseXor BitwiseNot BitwiseLeftShift BitwiseRightShift
"""
_OF_NUMBERS = """
    Abs Sign Ceil Floor Round Trunc Sqrt Cbrt Exp Ln Log Factorial Pi Degrees Radians IsInf IsNan WidthBucket
    Sin Cos Tan Cot Asin Acos Atan Atan2 Sinh Cosh Tanh Asinh Acosh Atanh Getbit
"""
_OF_STRINGS = """
    Lower Upper Initcap Length BitLength Left Right Substring Trim Pad Repeat Reverse Replace Translate Overlay Format
    Concat ConcatWs Split SplitPart StringToArray StrPosition StartsWith EndsWith Contains Levenshtein Ascii Chr Unicode
    RegexpExtract RegexpExtractAll RegexpReplace Hex Unhex MD5 SHA Encode Decode FromBase64 ToBase64 Typeof
    JSONExtract JSONExtractScalar JSONBExtract JSONBExtractScalar JSONObject JSONKeyValue
"""
_OF_TIMES = """
    Extract Date DateFromParts TimeFromParts TimestampFromParts DateDiff LastDay Year Quarter Month Week WeekOfYear
    Day DayOfMonth DayOfWeek DayOfWeekIso DayOfYear Hour Minute Second Dayname Monthname
"""
_OF_ARRAYS = """
    ArraySize ArrayPosition ArrayContains ArrayContainsAll ArrayContainedBy ArrayOverlaps ArrayAppend ArrayPrepend
    ArrayRemove ArrayConcat ArraySlice ArrayToString Struct
"""
_CLAUSES = """
    Alias Where Group Having Rollup Cube GroupingSets Distinct Order Ordered Limit Offset Fetch LimitOptions
    From Join Table TableAlias
"""
_OF_SEVERAL_ROWS = "Filter WithinGroup IgnoreNulls RespectNulls"
_QUERIES = """
    Select Subquery Union Intersect Except Values With CTE Lateral Exists Qualify
    Unnest Explode GenerateSeries ExplodingGenerateSeries List
"""

Kinds = frozenset[type[exp.Expr]]


def _kinds(*lists: str) -> Kinds:
    return frozenset(getattr(exp, name) for names in lists for name in names.split())


_AGGREGATES = frozenset(kind for kind in exp.ALL_FUNCTIONS if issubclass(kind, exp.AggFunc))

CONSTANT = _kinds(_LEAVES, _OPERATORS, _OF_NUMBERS, _OF_STRINGS, _OF_TIMES, _OF_ARRAYS, _CLAUSES)
"""The node classes that always give the same value for the same operands."""
SCALAR = CONSTANT | {exp.Column, exp.Star}
AGGREGATED = SCALAR | _AGGREGATES | _kinds(_OF_SEVERAL_ROWS)
WINDOWED = AGGREGATED | {exp.Window, exp.WindowSpec, exp.RowNumber}
REPEATABLE = WINDOWED | _kinds(_QUERIES)


def consists_of(node: exp.Expr, kinds: Kinds) -> bool:
    """Tell whether each part of a tree is of one of these classes, or calls a pure function unknown to sqlglot."""
    return all(type(part) in kinds or (isinstance(part, exp.Anonymous) and is_pure(part)) for part in nodes_in(node))
