"""Splits SQL text into statements and tokens, as far as the commands of a session need it."""

import re
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_TOKEN = re.compile(
    r"""
      (?P<space>  \s++ | --[^\n\r]*+ )
    | (?P<escaped>  [eE]'(?:[^'\\]++|\\.|'')*+' )
    | (?P<string>  '(?:[^']++|'')*+' )
    | (?P<quoted>  "(?:[^"]++|"")*+" )
    | (?P<dollars>  \$(?:[^\W\d]\w*+)?\$ )
    | (?P<word>  [^\W\d][\w$]*+ )
    | (?P<number>  [-+]?[0-9]++(?:\.[0-9]*+)? )
    | (?P<comment>  /\* )
    | (?P<open_quote>  ['"] )
    | (?P<symbol>  . )
    """,
    re.VERBOSE | re.DOTALL,
)
_PLAIN_STATEMENT = re.compile(r"""(?:[^'"$;/-]++|(?<![eE])'[^']*+'|"[^"]*+"|-(?!-)|/(?!\*))++""")
"""Matches a text without semicolons, comments, escapes or dollars outside its quotes, which need not be split."""
_COMMENT_MARK = re.compile(r"/\*|\*/")
_ESCAPE = re.compile(
    r"''|\\(?:(?P<octal>[0-7]{1,3})|x(?P<byte>[0-9A-Fa-f]{1,2})|(?P<code>u[0-9A-Fa-f]{4}|U[0-9A-Fa-f]{8})|(?P<sign>.))",
    re.DOTALL,
)
_CONTROL_CHARACTERS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


class Kind(Enum):
    WORD = "a keyword or a name, in lower case"
    QUOTED = "a name in double quotes"
    STRING = "a string"
    NUMBER = "a number"
    SYMBOL = "any other character"


class Token(NamedTuple):
    kind: Kind
    value: str
    """The token's text without quotes or escapes. An unquoted word is in lower case."""
    start: int
    end: int


def split_statements(text: str) -> list[str]:
    """Split text at semicolons into its non-empty statements.

    Raises `PgError` for a quote or comment that never ends, and for an invalid escape.
    """
    if _PLAIN_STATEMENT.fullmatch(stripped := text.strip()):
        return [stripped]
    statements = []
    start, end = None, 0
    for token in tokens_of(text):
        if token.kind != Kind.SYMBOL or token.value != ";":
            start, end = token.start if start is None else start, token.end
        elif start is not None:
            statements.append(text[start:end])
            start = None
    return statements if start is None else [*statements, text[start:end]]


def tokens_of(text: str) -> Iterator[Token]:
    at = 0
    while match := _TOKEN.match(text, at):
        start, at, found = match.start(), match.end(), match[0]
        match match.lastgroup:
            case "word":
                yield Token(Kind.WORD, found.lower(), start, at)
            case "quoted":
                yield Token(Kind.QUOTED, found[1:-1].replace('""', '"'), start, at)
            case "string":
                yield Token(Kind.STRING, found[1:-1].replace("''", "'"), start, at)
            case "escaped":
                yield Token(Kind.STRING, _unescaped(found[2:-1]), start, at)
            case "dollars":
                if (closing := text.find(found, at)) < 0:
                    raise _unterminated("string", text, start)
                content, at = text[at:closing], closing + len(found)
                yield Token(Kind.STRING, content, start, at)
            case "number":
                yield Token(Kind.NUMBER, found, start, at)
            case "symbol":
                yield Token(Kind.SYMBOL, found, start, at)
            case "comment":
                at = _end_of_comment(text, start)
            case "open_quote":
                raise _unterminated("string" if found == "'" else "name", text, start)


def _unescaped(content: str) -> str:
    """Decode the escapes of a string such as `E'a\\tb'` as PostgreSQL does. Raises `PgError` if they give invalid UTF-8
    or a zero byte."""
    try:
        # An escaped byte is part of a character in UTF-8, and two escaped surrogates are one character.
        data = _ESCAPE.sub(_character_of, content).encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")
        text = data.encode(errors="surrogateescape").decode()
    except ValueError, OverflowError:
        text = "\0"
    if "\0" in text:
        raise PgError(SqlState.CHARACTER_NOT_IN_REPERTOIRE, f"invalid escape sequence in E'{content[:40]}'")
    return text


def _character_of(escape: re.Match[str]) -> str:
    """Return the character that an escape stands for. A byte beyond ASCII becomes a surrogate."""
    if escape["code"]:
        return chr(int(escape["code"][1:], 16))
    if escape["octal"] or escape["byte"]:
        byte = int(escape["octal"], 8) % 256 if escape["octal"] else int(escape["byte"], 16)
        return bytes([byte]).decode(errors="surrogateescape")
    if escape["sign"] in ("u", "U"):
        raise ValueError("a Unicode escape lacks digits")
    return _CONTROL_CHARACTERS.get(escape["sign"], escape["sign"] or "'")


def _end_of_comment(text: str, start: int) -> int:
    """Return the position after the block comment that begins at `start`. In PostgreSQL, such comments nest."""
    depth = 0
    for mark in _COMMENT_MARK.finditer(text, start):
        depth += 1 if mark[0] == "/*" else -1
        if depth == 0:
            return mark.end()
    raise _unterminated("comment", text, start)


def _unterminated(what: str, text: str, start: int) -> PgError:
    return PgError(SqlState.SYNTAX_ERROR, f"unterminated {what} at or near {text[start : start + 40]}")
