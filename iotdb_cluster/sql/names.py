"""Writes names and paths as SQL, with backticks where they are needed."""

import re
from collections.abc import Sequence
from functools import cache

from iotdb_cluster.types.paths import name_of, nodes_of
from iotdb_cluster.types.patterns import WILDCARDS

_SCRIPTS = (
    "\u00c0-\u00d6\u00d8-\u00f6\u00f8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef"
    "\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
"""The ranges of letters beyond ASCII. They are listed here because Python's own tables change with its version."""
LETTER = rf"A-Za-z_{_SCRIPTS}"
WORD = rf"{LETTER}0-9\u00b7\u0300-\u036f\u203f\u2040"
"""Character classes for regular expressions: `LETTER` for the first character of a name, `WORD` for the others."""

NOT_ALONE = frozenset({"AND", "FROM", "NOT", "OR", "ROOT", "SELECT", "TIME", "WHERE"})
"""The keywords that need backticks in the 2020 dialect when they name a measurement on their own, without a path before
them."""

_PLAIN = rf"[{LETTER}][{WORD}]*+|[0-9]++"
_CURRENT_PLAIN = rf"(?![0-9]+(?:[eE][0-9]+)?\Z)[{WORD}]++"
_PLAIN_PATH = rf"(?:[{LETTER}][{WORD}]*|[0-9]+|\*)(?:\.(?:[{LETTER}][{WORD}]*|[0-9]+|\*))*"

_WORDS = rf"[{LETTER}][{WORD}]*+(?:\.[{LETTER}][{WORD}]*+)*+"


@cache
def compiled(expression: str, is_ascii: bool, flags: int = 0) -> re.Pattern[str]:
    """Compile a regular expression that contains `LETTER` or `WORD`, either for ASCII texts or for all texts.

    Python needs up to 20 ms to compile each character class with the letters of all scripts. These letters cannot match
    in an ASCII text, so they are left out if `is_ascii` is set, and most commands never pay that cost.
    """
    return re.compile(expression.replace(_SCRIPTS, "") if is_ascii else expression, flags)


def _matches(expression: str, text: str) -> bool:
    return compiled(expression, text.isascii()).fullmatch(text) is not None


def is_plain(name: str) -> bool:
    """Tell whether a name needs no quotes in a path of the 2020 dialect, because it is a word or an integer."""
    return _matches(_PLAIN, name)


def quoted(name: str) -> str:
    """Return a name in backticks."""
    return f"`{name.replace('`', '``')}`"


def path_text(path: str) -> str:
    """Write a stored path or pattern as SQL. Names get backticks unless they are words or integers."""
    return path if _matches(_PLAIN_PATH, path) else _with_quotes(path, _PLAIN)


def current_path_text(path: str) -> str:
    """Write a stored path as SQL in the current dialect, where a name may begin with digits.

    A name that is a number needs backticks.
    """
    return path if _matches(_WORDS, path) else _with_quotes(path, _CURRENT_PLAIN)


def are_words(paths: Sequence[str]) -> bool:
    """Tell whether all nodes of these paths are plain words, which no dialect writes with quotes."""
    return _matches(_WORDS, ".".join(paths))


def name_text(node: str) -> str:
    """Write one level of a stored path as SQL, for use on its own. Keywords such as TIME and FROM then get
    backticks."""
    return quoted(name_of(node)) if node.upper() in NOT_ALONE else path_text(node)


def v2020_path_text(path: str) -> str:
    """Write a full path or a measurement for the name of a column, in the 2020 dialect."""
    return path_text(path) if "." in path else name_text(path)


def _with_quotes(path: str, plain: str) -> str:
    names = [(node, name_of(node)) for node in nodes_of(path)]
    return ".".join([node if node in WILDCARDS or _matches(plain, name) else quoted(name) for node, name in names])


_NAME_ENDS = re.compile(r"[\s.,;()\[\]=<>!&|\"'`]")
_LONGEST_HINT = 60


_WITH_PARENTHESES = rf"[{WORD}]+ *\([^()'\"`,]{{1,{_LONGEST_HINT}}}\)"


def name_around(text: str, position: int) -> str | None:
    """Return the name around `position` that the user probably meant, such as `press-1` or `speed (km/h)`, or None."""
    calls = compiled(_WITH_PARENTHESES, text.isascii())
    for call in calls.finditer(text, max(0, position - 2 * _LONGEST_HINT), position + _LONGEST_HINT):
        if call.start() < position < call.end():
            return call.group()
    first = max(0, position - _LONGEST_HINT)
    begin = max([end.end() for end in _NAME_ENDS.finditer(text, first, position)], default=first)
    found = _NAME_ENDS.search(text, position)
    name = text[begin : found.start() if found else len(text)]
    return name if begin < position and len(name) <= _LONGEST_HINT else None


def quotes_hint(name: str) -> str:
    """Return a hint for an error message that tells the user to write this name in backticks."""
    return f"if this is a name, write it in backticks: {quoted(name)}"
