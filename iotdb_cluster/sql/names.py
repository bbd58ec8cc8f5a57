"""Writes names and paths as SQL, with back quotes where they are needed."""

import re
from collections.abc import Sequence
from functools import cache

from iotdb_cluster.types.paths import name_of, nodes_of
from iotdb_cluster.types.patterns import WILDCARDS

_SCRIPTS = (
    "\u00c0-\u00d6\u00d8-\u00f6\u00f8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef"
    "\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
"""Letters beyond ASCII. They are listed because Python's own tables change with its version."""
LETTER = rf"A-Za-z_{_SCRIPTS}"
WORD = rf"{LETTER}0-9\u00b7\u0300-\u036f\u203f\u2040"
"""Character classes for regular expressions: the first character of a name, and the others."""

NOT_ALONE = frozenset({"AND", "FROM", "NOT", "OR", "ROOT", "SELECT", "TIME", "WHERE"})
"""In 2020, a measurement with such a name needs backticks, because the word alone means something else."""

_PLAIN = rf"[{LETTER}][{WORD}]*+|[0-9]++"
_CURRENT_PLAIN = rf"(?![0-9]+(?:[eE][0-9]+)?\Z)[{WORD}]++"
_PLAIN_PATH = rf"(?:[{LETTER}][{WORD}]*|[0-9]+|\*)(?:\.(?:[{LETTER}][{WORD}]*|[0-9]+|\*))*"

_WORDS = rf"[{LETTER}][{WORD}]*+(?:\.[{LETTER}][{WORD}]*+)*+"


@cache
def compiled(expression: str, is_ascii: bool, flags: int = 0) -> re.Pattern[str]:
    """Compile a regular expression that has `LETTER` or `WORD` in it, for ASCII texts or for all texts.

    Python needs up to 20 ms for each class with the letters of all scripts. They cannot match in an ASCII text, so
    they are left out for it, and most commands never pay for them.
    """
    return re.compile(expression.replace(_SCRIPTS, "") if is_ascii else expression, flags)


def _matches(expression: str, text: str) -> bool:
    return compiled(expression, text.isascii()).fullmatch(text) is not None


def is_plain(name: str) -> bool:
    """True for a name that needs no quotes in a path: a word or a whole number."""
    return _matches(_PLAIN, name)


def quoted(name: str) -> str:
    """A name in back quotes."""
    return f"`{name.replace('`', '``')}`"


def path_text(path: str) -> str:
    """Write a stored path or pattern as SQL. Names get back quotes unless they are words or whole numbers."""
    return path if _matches(_PLAIN_PATH, path) else _with_quotes(path, _PLAIN)


def current_path_text(path: str) -> str:
    """As `path_text`, but for the current dialect. Its names may begin with digits, but numbers need backticks."""
    return path if _matches(_WORDS, path) else _with_quotes(path, _CURRENT_PLAIN)


def are_words(paths: Sequence[str]) -> bool:
    """True if all nodes of these paths are words. Then no dialect writes one of them with quotes."""
    return _matches(_WORDS, ".".join(paths))


def name_text(node: str) -> str:
    """Write a single stored node as SQL. Some keywords need back quotes if they stand alone."""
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
    """The name that the user probably meant, such as `press-1` or `speed (km/h)`. `position` is inside it."""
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
    """Tell the user how to write a name that needs quotes."""
    return f"if this is a name, write it in backticks: {quoted(name)}"
