"""Rewrite rules for pattern matching and substrings."""

import re

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, string_in, unsupported
from iotdb_cluster.apps.standard_sql.engine.templates import (
    call,
    cast,
    evaluated_once,
    filled,
)

_WORD = r"\pL\p{Nd}_"
_CLASSES = {
    r"\w": _WORD,
    "[:alpha:]": r"\pL",
    "[:alnum:]": r"\pL\p{Nd}",
    "[:upper:]": r"\p{Lu}",
    "[:lower:]": r"\p{Ll}",
}
_ESCAPE_OR_SET = re.compile(r"\\.|\[\^?+\]?+(?:\[:\w++:\]|\\.|[^\]])*+\]?", re.DOTALL)


def _like(node: exp.Like | exp.ILike) -> exp.Expr:
    """Add `ESCAPE` to a LIKE whose pattern may contain a backslash, which is PostgreSQL's default escape character.
    LIKE ANY and LIKE ALL stay as they are."""
    pattern = string_in(node.expression)
    is_plain = pattern is not None and "\\" not in pattern
    if is_plain or isinstance(node.parent, exp.Escape) or isinstance(node.expression, exp.Any | exp.All):
        return node
    return exp.paren(exp.Escape(this=node, expression=exp.Literal.string("\\")), copy=False)


def _similar_to(node: exp.SimilarTo) -> exp.Expr:
    raise unsupported("SIMILAR TO is not supported: use LIKE, or ~ with a regular expression")


def _with_all_letters(pattern: exp.Expr) -> exp.Expr:
    """Extend the letter classes of a constant regular expression, such as `[:alpha:]`, to Unicode. DuckDB's have only
    ASCII letters."""
    text = string_in(pattern)
    if text is None:
        return pattern

    def widened(part: re.Match[str]) -> str:
        if part[0].startswith("["):
            return re.sub(r"\\.|\[:\w+:\]", lambda each: _CLASSES.get(each[0], each[0]), part[0])
        return {r"\w": f"[{_WORD}]", r"\W": f"[^{_WORD}]"}.get(part[0], part[0])

    return exp.Literal.string(_ESCAPE_OR_SET.sub(widened, text))


def _regular_expression(node: exp.Expr) -> exp.Expr:
    node.set("expression", _with_all_letters(node.expression))
    return node


def _replacement(node: exp.RegexpReplace) -> exp.Expr:
    """Translate `regexp_replace`, removing a cast from its flags.

    sqlglot recognizes the flags only without a cast, and postgres_fdw casts every string.
    """
    for key in ("position", "modifiers"):
        argument = node.args.get(key)
        if isinstance(argument, exp.Cast) and (flags := string_in(argument)) is not None:
            node.set(key, None)
            node.set("modifiers", exp.Literal.string(flags))
    return _regular_expression(node)


def _all_matches(*arguments: exp.Expr) -> exp.Expr:
    raise unsupported("regexp_matches is not supported: use ~ to test, or substring(s FROM 'pattern') to extract")


def _substring(node: exp.Substring) -> exp.Expr:
    start = node.args.get("start")
    if start is None:
        return node
    if (pattern := string_in(start)) is not None and not node.args.get("length"):
        start = _with_all_letters(start)
        group = exp.Literal.number(1 if re.search(r"(?<!\\)\((?!\?)", pattern) else 0)
        match = call("regexp_extract", node.this.copy(), start.copy(), group)
        return filled("CASE WHEN regexp_matches(_0, _1) THEN _2 END", node.this, start, match)
    if isinstance(start, exp.Literal) and start.is_int and int(start.name) > 0:
        return node
    # DuckDB counts a negative start from the end of the string.
    first = filled("CASE WHEN _0 < 1 THEN 1 ELSE _0 END", start)
    if (length := node.args.get("length")) is None:
        return call("substring", node.this, first)
    end = filled("_0 + _1", start, length)
    return call("substring", node.this, first, filled("CASE WHEN _0 < _1 THEN 0 ELSE _0 - _1 END", end, first))


def _split(node: exp.StringToArray) -> exp.Expr:
    """Translate `string_to_array`.

    DuckDB splits into single characters for an empty separator, while PostgreSQL does so for a null separator.
    """
    if node.args.get("null") is not None:
        raise unsupported("string_to_array takes a string and a separator: use nullif on its elements")
    if isinstance(node.parent, exp.Table | exp.Lateral):
        # Tools have this call in FROM, where `relations` must still recognize it.
        return node
    parts = "CASE WHEN s = '' THEN [] WHEN d = '' AND s IS NOT NULL THEN [s] ELSE string_split(s, coalesce(d, '')) END"
    return evaluated_once(parts, s=cast(node.this, "TEXT"), d=cast(node.expression or exp.Null(), "TEXT"))


def _split_part(node: exp.SplitPart) -> exp.Expr:
    """Translate `split_part`. An empty separator leaves the string whole, while DuckDB splits it into characters."""
    separator, number = node.args.get("delimiter"), node.args.get("part_index")
    if separator is None or number is None or string_in(separator):
        return node
    part = """CASE WHEN s IS NULL OR d IS NULL OR n IS NULL THEN NULL
        WHEN d <> '' THEN split_part(s, d, n) WHEN n IN (1, -1) THEN s ELSE '' END"""
    return evaluated_once(part, s=cast(node.this, "TEXT"), d=cast(separator, "TEXT"), n=number)


def _overlay(node: exp.Overlay) -> exp.Expr:
    length = node.args.get("for_") or call("length", node.expression.copy())
    start = node.args["from_"]
    rest = _substring(exp.Substring(this=node.this.copy(), start=filled("_0 + _1", start, length)))
    return filled("substring(_0, 1, _1 - 1) || _2 || _3", node.this, start, node.expression, rest)


RULES = Rules(
    nodes={
        exp.Like: _like,
        exp.ILike: _like,
        exp.SimilarTo: _similar_to,
        exp.Substring: _substring,
        exp.StringToArray: _split,
        exp.SplitPart: _split_part,
        exp.Overlay: _overlay,
        exp.RegexpLike: _regular_expression,
        exp.RegexpILike: _regular_expression,
        exp.RegexpReplace: _replacement,
    },
    functions={
        ("substr", 2): lambda text, start: _substring(exp.Substring(this=text, start=start)),
        ("substr", 3): lambda text, start, length: _substring(exp.Substring(this=text, start=start, length=length)),
        ("regexp_matches", 2): _all_matches,
        ("regexp_matches", 3): _all_matches,
        ("regexp_split_to_array", 2): lambda text, by: call("regexp_split_to_array", text, _with_all_letters(by)),
    },
)
