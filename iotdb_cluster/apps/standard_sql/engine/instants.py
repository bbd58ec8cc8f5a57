"""Replaces the timestamp literals ("instants") in a query's text with placeholders, and restores them in the tree.

A dashboard panel sends the same query with a different time range at each refresh. Without its timestamps the text
stays the same, so it usually needs to be parsed only once.
"""

import re
from collections.abc import Mapping

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import find_all

_INSTANT = re.compile(r"(?<=')\d{4}-\d\d-\d\d[T ][\d:.]{8,18}(?:Z|[-+][\d:]{2,5})?(?=')", re.ASCII)

_PLACEHOLDER = "\0"
"""The first character of a placeholder, which is followed by a number. No client can send this character."""

_PLAIN_PLACES = (exp.Between, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.EQ, exp.Cast)
"""The parent nodes under which the parser does not interpret a string. After INTERVAL, for example, it does."""


def without_instants(text: str) -> tuple[str, Mapping[str, str]]:
    """Return the text with placeholders instead of timestamp literals, and the timestamp for each placeholder.

    Only ISO timestamps with seconds, such as `2024-03-05 08:00:00`, are replaced.
    """
    instants: dict[str, str] = {}

    def placeholder_for(instant: re.Match[str]) -> str:
        placeholder = f"{_PLACEHOLDER}{len(instants)}"
        instants[placeholder] = instant[0]
        return placeholder

    return _INSTANT.sub(placeholder_for, text), instants


def with_instants(tree: exp.Expr, instants: Mapping[str, str]) -> exp.Expr | None:
    """Return a copy of a tree with the timestamps in place of their placeholders.

    Returns None unless each placeholder is a whole string constant in a comparison or a cast (`_PLAIN_PLACES`).
    Anywhere else, such as inside a name or a longer string, the placeholder cannot safely be replaced."""
    tree = tree.copy()
    strings = [node for node in find_all(tree, exp.Literal) if node.name in instants]
    has_each_once = sorted(node.name for node in strings) == sorted(instants)
    if not has_each_once or not all(isinstance(node.parent, _PLAIN_PLACES) for node in strings):
        return None
    for node in strings:
        node.set("this", instants[node.name])
    return tree
