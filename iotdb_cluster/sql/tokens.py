"""Splits the text of a statement into tokens."""

import re
from collections.abc import Iterator
from functools import cache

from iotdb_cluster.sql import v2020
from iotdb_cluster.sql.limits import MAX_TOKENS, MAX_TOKENS_OF_ROWS, MAX_WORD_CHARACTERS
from iotdb_cluster.sql.names import WORD, compiled, name_around, quotes_hint
from iotdb_cluster.sql.parse_error import SHOWN_CHARACTERS, ParseError, shown
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.helpers.frozen import value

_NAME = rf"{WORD}:@\#$\u2e80-\u3000"
# A greedy group needs about 200 bytes for each repetition. So a repeated group is possessive, or has an upper bound.
# Digits after a dot continue a path, as in `root.a.7.*` and `root.net.10.0.0.1`, so no date or real begins there.
_CURRENT = rf"""
      (?P<timestamp> (?<!\.) [0-9]++ (?P<between>[-/.]) [0-9]++ (?P=between) [0-9]++
                     (?: (?:T|\s++) [0-9]+:[0-9]+ (?: :[0-9]+ (?:\.[0-9]+)? )? (?: [+-][0-9]+:[0-9]+ | Z )? )? )
    | (?P<duration>  (?: [0-9]++ (?:mo|ms|us|ns|[ywdhms]) ){{1,{MAX_WORD_CHARACTERS}}} (?![{_NAME}]) )
    | (?P<real>      (?: (?<![{WORD}`*.]) (?: [0-9]++\.[0-9]*+ | \.[0-9]++ ) | (?<=\*) [0-9]++\.[0-9]++ )
                     (?:E[+-]?[0-9]++)? (?![{WORD}])
                   | (?<!\.) [0-9]++E[+-]?[0-9]++ (?![{WORD}]) )
    | (?P<integer>   [0-9]++ (?![{_NAME}]) )
    | (?P<binary>    X'[^']*+' )
    | (?P<word>      (?! :: | [{WORD}]*+\$\{{ ) [{_NAME}]++ )
    | (?P<string>    '[^']*+(?:''[^']*+)*+' | "[^"]*+(?:""[^"]*+)*+" )
    | (?P<quoted>    `[^`]*+(?:``[^`]*+)*+` )
"""
# `a--1` and `a --1` are differences, and `a/*` is a quotient.
_COMMENT = rf"(?P<comment> (?: (?<!\S)--(?![0-9.(]) | --(?!\S) ) [^\n]*+ | (?<![{WORD}`)*])/\* .*? (?:\*/|\Z) )"
_SHARED = rf"""
      (?P<placeholder> :: | [{WORD}]*+ (?: \$\{{[0-9]++\}} [{WORD}]*+ ){{1,{MAX_WORD_CHARACTERS}}} )
    | (?P<sign>        <= | >= | <> | != | == | && | \|\| | \*\* | [=<>&|!(),\[\]+*/%.-] )
    | (?P<semicolon>   ;[\s;]*+ )
    | (?P<unknown>     [{WORD}]++ | . )
    | (?P<end>         \Z )
"""
_NUMBER_IN_PATH = re.compile(r"(?<=\.)[0-9]++(?:\.(?![^\W\d])|E[+-]?[0-9])", re.IGNORECASE)
_SYNONYMS = {"==": "=", "<>": "!=", "&": "AND", "&&": "AND", "|": "OR", "||": "OR", "!": "NOT"}
_CURLY_QUOTES = frozenset("\u2018\u2019\u201c\u201d")
"""Typographic quotes, which word processors, web pages and Chinese input methods put into statements."""
_OF_LIMITED_LENGTH = frozenset({"word", "quoted", "integer", "duration"})


@value
class Token:
    """One token of a statement. `kind` is the name of its group in the regular expression, or `invalid`.

    For a path, `text` is the stored form. `key` is a word, in upper case if it is ASCII, or a sign in its usual
    spelling, such as `AND` for `&&`. It is empty for other tokens.
    """

    kind: str
    text: str
    key: str
    start_pos: int
    end_pos: int

    @property
    def content(self) -> str:
        """The text without its quotes. A doubled quote in it means a single one."""
        if self.kind not in ("string", "quoted"):
            return self.text
        quote = self.text[0]
        return self.text[1:-1].replace(quote * 2, quote)

    def error(self, problem: str, *, is_semantic: bool = False) -> ParseError:
        return ParseError(problem, self.start_pos, self.end_pos, is_semantic=is_semantic)


def has_doubled_quotes(texts: bytes) -> bool:
    """Tell whether `with_single_quotes` may change one of the values in some encoded texts."""
    return b"''" in texts or b'""' in texts


def with_single_quotes(text: str) -> str:
    """Undo the doubling of the quotes inside a value, if it is a string in quotes. The enclosing quotes stay."""
    quote = text[:1]
    is_string = len(text) > 2 and quote in "'\"" and text[-1] == quote
    return quote + text[1:-1].replace(quote * 2, quote) + quote if is_string else text


def has_number_in_path(text: str, rules: Rules) -> bool:
    """Tell whether a level of a path could also be read as the start of a decimal or a date, as in `root.a.7.*`.

    Release 0.13.0 cannot parse such a path. Delete when the minimum format is 14.
    """
    starts = [start for kind, start, _ in pieces(text, rules) if kind in ("integer", "word")]
    return any(_NUMBER_IN_PATH.match(text, start) for start in starts)


def pieces(text: str, rules: Rules, start: int = 0) -> Iterator[tuple[str, int, int]]:
    """Yield the kind, start and end of each token and comment. Any text is accepted, and the last kind is `end`."""
    for found in _expression(text.isascii(), is_2020=rules.has_2020_syntax).finditer(text, start):
        kind = found.lastgroup or ""
        yield kind, *found.span(kind)
        if kind == "end":
            return


def split(text: str, rules: Rules) -> tuple[list[Token], ParseError | None]:
    """Return the tokens of one statement without its comments, and any error. The last token has the kind `end`.

    If a token is invalid, the list ends with that token instead, which has the kind `invalid`. The parser raises the
    error only when it reaches that token, so the user is told about the first mistake in the statement.
    """
    tokens: list[Token] = []
    try:
        _read(text, rules, tokens)
    except ParseError as error:
        return [*tokens, Token("invalid", "", "", error.start, error.end)], error
    while tokens and tokens[-1].kind == "semicolon":
        tokens.pop()
    end = tokens[-1].end_pos if tokens else 0
    return [*tokens, Token("end", "", "", end, end)], None


def _read(text: str, rules: Rules, tokens: list[Token]) -> None:
    is_2020 = rules.has_2020_syntax
    if is_2020:
        v2020.check_characters(text)
    limit = MAX_TOKENS
    for count, found in enumerate(_expression(text.isascii(), is_2020=is_2020).finditer(text)):
        kind = found.lastgroup or ""
        start, end = found.span(kind)
        word, key = text[start:end], ""
        if count > limit:
            raise ParseError(f"the statement has more than {limit} parts: send it in several", start, end)
        if end - start > MAX_WORD_CHARACTERS and kind in _OF_LIMITED_LENGTH:
            raise ParseError(f"longer than {MAX_WORD_CHARACTERS} characters: {shown(word)}", start, end)
        if kind == "sign":
            key = _SYNONYMS.get(word, word)
        elif kind == "word":
            # `upper` turns some other letters into ASCII, such as the long s.
            key = word.upper() if word.isascii() else word
            if key == "ROOT" and is_2020:
                v2020.check_root(word, start)
            elif key == "VALUES" and tokens and tokens[0].key == "INSERT" and not rules.is_strict:
                limit = MAX_TOKENS_OF_ROWS
        elif kind == "path":
            word = v2020.stored_path(word, start)
        elif kind == "end":
            break
        elif kind == "comment" and not rules.is_strict and (word[0] == "-" or word[2:].endswith("*/")):
            continue
        elif kind in ("unknown", "comment") or word == "``":
            raise _unexpected(text, word, start)
        tokens.append(Token(kind, word, key, start, end))


@cache
def _expression(is_ascii: bool, *, is_2020: bool) -> re.Pattern[str]:
    """Return the regular expression for the tokens of a dialect, either for ASCII texts or for all texts."""
    alternatives = f"{_COMMENT} | {v2020.TOKENS if is_2020 else _CURRENT} | {_SHARED}"
    return compiled(rf"\s*+ (?: {alternatives} )", is_ascii, re.VERBOSE | re.DOTALL | re.IGNORECASE)


def _unexpected(text: str, word: str, start: int) -> ParseError:
    if word in ("'", '"', "`") or word[:2] == "/*":
        opening, closing = (word, word) if len(word) == 1 else ("/*", "*/")
        return ParseError(
            f"the closing {closing} is missing for the text that begins here", start, start + len(opening)
        )
    if word in _CURLY_QUOTES:
        return ParseError(f"unexpected {shown(word)}; write straight quotes: ' or \"", start, start + len(word))
    name = name_around(text, start) or (word if word[0].isdigit() and len(word) <= SHOWN_CHARACTERS else None)
    hint = f"; {quotes_hint(name)}" if name else ""
    return ParseError(f"unexpected {shown(word)}{hint}", start, start + len(word))
