"""Splits the text of a statement into tokens, and gives the parser functions to read them."""

import re
from datetime import tzinfo
from typing import NamedTuple, NoReturn

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.sql.limits import MAX_DEPTH, MAX_TOKENS
from iotdb_cluster.sql.names import WORD, name_around, quotes_hint
from iotdb_cluster.sql.parse_error import ParseError, shown
from iotdb_cluster.sql.times import (
    GREATEST_TIME,
    LEAST_TIME,
    UNITS_NS,
    BadTime,
    CalendarDuration,
    add_months,
    duration_of,
    timestamp_of,
)
from iotdb_cluster.types.paths import MAX_LEVELS, ROOT, node_of
from iotdb_cluster.types.precision import Precision

_TOKEN = re.compile(
    rf"""
    \s*+ (?:
        (?P<timestamp>   [0-9]+([-/.])[0-9]+\2[0-9]+
                      (?: (?:T|\s+)[0-9]+:[0-9]+:[0-9]+ (?:\.[0-9]+)? (?:[+-][0-9]+:[0-9]+ | Z)? )? )
      | (?P<duration> (?: [0-9]++ (?:mo|ms|us|ns|[ywdhms]) )++ (?![{WORD}:@\#$]) )
      | (?P<real>     (?<![{WORD}`*]) (?: [0-9]++\.[0-9]*+ | \.[0-9]++ ) (?:[eE][+-]?[0-9]++)? (?![{WORD}])
                    | [0-9]++[eE][+-]?[0-9]++ (?![{WORD}]) )
      | (?P<binary>   X'[^']*+' )
      | (?P<placeholder> :: | [{WORD}]*+ (?: \$\{{[0-9]++\}} [{WORD}]*+ )++ )
      | (?P<word>     [{WORD}:@\#$\u2e80-\u9fff]++ )
      | (?P<quoted>   `(?:[^`]|``)++` )
      | (?P<string>   '(?:[^']|'')*+' | "(?:[^"]|"")*+" )
      | (?P<sign>     <= | >= | <> | != | == | && | \|\| | \*\* | [=<>&|!(),\[\]+*/%.-] )
      | (?P<end>      ;? \s*+ \Z )
      | (?P<unknown>  . )
    )
    """,
    re.VERBOSE | re.DOTALL | re.IGNORECASE,
)  # fmt: skip


_MONTHS = re.compile("([0-9]+)(mo|y)")

_NEED_QUOTES = frozenset(":@#$")
"""Names may contain these characters, but a node of a path needs back quotes then."""


class Token(NamedTuple):
    """A token. `kind` is the name of its group in `_TOKEN`."""

    kind: str
    text: str
    start_pos: int
    end_pos: int

    @property
    def upper(self) -> str:
        """The text of a word in capitals; empty for other tokens."""
        return self.text.upper() if self.kind == "word" else ""


class Tokens:
    """The tokens of a statement, and the position of the parser."""

    def __init__(self, text: str, zone: tzinfo, now: int, precision: Precision) -> None:
        self.text = text
        self.precision = precision
        self._now = now
        self._zone = zone
        self._tokens = _split(text)
        self.position = 0
        """The index of the next token."""
        self._depth = 0

    # ---- single tokens

    @property
    def next(self) -> Token:
        """The next token. The position does not change."""
        return self._tokens[self.position]

    def peek(self, distance: int) -> Token:
        """The token `distance` tokens after the next one; negative distances go back."""
        return self._tokens[min(self.position + distance, len(self._tokens) - 1)]

    def take(self) -> Token:
        """Return the next token and go on to the one after it."""
        token = self.next
        if token.kind != "end":
            self.position += 1
        return token

    def accept(self, *words: str) -> bool:
        """Skip these words or signs if they come next. Returns False, without a change, if they do not."""
        if any(
            (each.upper or each.text) != word for each, word in zip(self._tokens[self.position :], words, strict=False)
        ):
            return False
        if self.position + len(words) >= len(self._tokens):
            return False
        self.position += len(words)
        return True

    def expect(self, *words: str) -> None:
        """Skip these words or signs; raises an error if others come next."""
        for word in words:
            if not self.accept(word):
                self.refuse(word)

    def expect_one_of(self, *words: str) -> str:
        """Skip one of these words or signs and return it; raises an error if another one comes next."""
        found = next((word for word in words if self.accept(word)), None)
        return found if found is not None else self.refuse(*words)

    def refuse(self, *expected: str) -> NoReturn:
        """Raise an error about the next token."""
        token = self.next
        problem = f"unexpected {shown(token.text)}" if token.text else "unexpected end of the statement"
        if expected:
            problem += f", expected {' or '.join(expected)}"
        name = name_around(self.text, token.start_pos)
        if name and token.text and token.text in "-/(°":
            problem += f"; {quotes_hint(name)}"
        raise ParseError.at(token, problem, expected=expected)

    def finish(self) -> None:
        """Raise an error if any tokens are left."""
        if self.next.kind != "end":
            self.refuse("the end")

    def enter(self) -> None:
        """Begin a nested expression. The limit keeps the recursion of the parser small."""
        self._depth += 1
        if self._depth > MAX_DEPTH:
            raise ParseError.at(self.next, f"more than {MAX_DEPTH} nested expressions")

    def leave(self) -> None:
        """End a nested expression."""
        self._depth -= 1

    # ---- names and numbers

    def name(self) -> str:
        """Parse a name: a word, or any text in back quotes."""
        token = self.take()
        match token.kind:
            case "word" | "duration" if token.upper != "ROOT" and not token.text.isdigit():
                return token.text
            case "quoted":
                return token.text[1:-1].replace("``", "`")
        self.position -= token.kind != "end"
        self.refuse("a name")

    def text_or_name(self) -> str:
        """Parse a name, a text in quotes or a number. Returns its text without quotes."""
        token = self.next
        if token.kind == "string":
            return content_of(self.take())
        if token.kind in ("real", "word", "duration") and token.text:
            return self.take().text
        return self.name()

    def integer(self, what: str = "an integer") -> int:
        """Parse a whole number without a sign. `what` names it in errors."""
        if not self.next.text.isdecimal():
            self.refuse(what)
        number = int(self.take().text[:25])
        if number > GREATEST_TIME:
            raise_semantic_error(f"{what} {number} is too large")
        return number

    def timestamp(self) -> int:
        """Parse a time: a number, or what `time_expression` parses."""
        sign = -1 if self.accept("-") else 1
        if self.next.text.isdecimal():
            return sign * self.integer("a time")
        found = self.time_expression()
        return self.refuse("a time") if found is None else found

    def time_expression(self) -> int | None:
        """Parse a date or `now()`, with durations as in `now() - 1d`. None if neither comes next."""
        token = self.next
        if token.kind == "timestamp":
            self.take()
            try:
                time = timestamp_of(_iso_time(token.text), self._zone, self.precision)
            except BadTime as error:
                raise ParseError.at(token, f"{shown(token.text)}: {error}") from None
        elif self.accept("NOW", "(", ")"):
            time = self._now
        else:
            return None
        while self.next.text in ("+", "-") and self.peek(1).kind == "duration":
            sign = 1 if self.take().text == "+" else -1
            length = self.calendar_duration()
            if length.months:
                try:
                    time = add_months(time, sign * length.months, self._zone, self.precision)
                except OverflowError:
                    raise_semantic_error("a time with months or years must lie in the years 1 to 9998")
            time += sign * length.fixed
        if not LEAST_TIME <= time <= GREATEST_TIME:
            raise_semantic_error("the time does not fit in 64 bits")
        return time

    def duration(self, precision: Precision | None = None) -> int:
        """Parse a duration. The result counts in `precision`, by default in the unit of the cluster."""
        token = self.next
        if token.kind != "duration":
            self.refuse("a duration such as 1d2h")
        try:
            length = duration_of(token.text, precision or self.precision)
        except BadTime as error:
            raise_semantic_error(f"{shown(token.text)}: {error}")
        self.take()
        return length

    def calendar_duration(self) -> CalendarDuration:
        """Parse a duration. Months and years follow the calendar, so their length depends on the date."""
        text = self.next.text.lower()
        fixed, months = self.duration(), 0
        for number, unit in _MONTHS.findall(text):
            fixed -= int(number) * self.precision.from_ns(UNITS_NS[unit])
            months += int(number) * (12 if unit == "y" else 1)
        return CalendarDuration(months, fixed)

    # ---- paths

    def pattern(self) -> str:
        """Parse a path from root, which may have wildcards. Returns its stored form."""
        if self.next.text != ROOT and self.next.upper != "ROOT":
            self.refuse("a path from root")
        self.take()
        nodes = [ROOT]
        while self.accept("."):
            nodes.append(self.node(in_pattern=True))
        return self._joined(nodes)

    def patterns(self) -> tuple[str, ...]:
        """Parse paths with commas between them."""
        found = [self.pattern()]
        while self.accept(","):
            found.append(self.pattern())
        return tuple(found)

    def node(self, *, in_pattern: bool) -> str:
        """Parse one node of a path.

        In an expression, `a*` is a wildcard, but `a*b` is a product. So `*` after a name is a wildcard only if no
        operand follows.
        """
        parts = ""
        while True:
            token = self.next
            is_first = not parts
            touches = is_first or token.start_pos == self.peek(-1).end_pos
            if not touches:
                break
            ends_in_star = parts[-1:] == "*" != parts[-2:-1]
            is_wildcard = token.text in ("*", "**") and (is_first or in_pattern or not self._multiplies())
            if is_wildcard or (token.kind in ("word", "duration") and (is_first or ends_in_star)):
                parts += checked_node(self.take().text)
            elif token.kind == "quoted" and is_first:
                return node_of(self.name())
            else:
                break
        return parts or self.refuse("a name")

    def _multiplies(self) -> bool:
        """True if an operand follows the next token, which is a `*`."""
        after = self.peek(1)
        return after.text == "(" or (after.kind in ("word", "real", "quoted") and after.start_pos == self.next.end_pos)

    def _joined(self, nodes: list[str]) -> str:
        if len(nodes) > MAX_LEVELS:
            raise ParseError.at(self.next, f"the path has more than {MAX_LEVELS} levels")
        return ".".join(nodes)


def checked_node(name: str) -> str:
    """Return the name of a node that has no back quotes; raises an error if it needs them."""
    if not _NEED_QUOTES.isdisjoint(name):
        raise_semantic_error(
            f"{name[:60]} is illegal, unquoted node name can only consist of digits, characters and underscore, "
            f"or start or end with wildcard; with back quotes it is a name: `{name[:60]}`"
        )
    return name


def raise_semantic_error(message: str) -> NoReturn:
    """Raise the error for a statement that follows the grammar but has no valid meaning."""
    raise RequestError(message, code=StatusCode.SQL_PARSE_ERROR)


def content_of(token: Token) -> str:
    """The text between the quotes. A doubled quote in it means a single one."""
    quote = token.text[0]
    return token.text[1:-1].replace(quote * 2, quote)


_TIMESTAMP = re.compile(
    r"(\d+)[-/.](\d+)[-/.](\d+)(?:[Tt\s]+(\d+):(\d+):(\d+)(?:\.(\d+))?)?(?:([+-])(\d+):(\d+)|([Zz]))?", re.ASCII
)


def _iso_time(text: str) -> str:
    """The time in the form that `timestamp_of` expects. Clients may leave out leading zeros and write more digits."""
    found = _TIMESTAMP.fullmatch(text)
    assert found is not None, "the token has this form"
    year, month, day, hour, minute, second, fraction, sign, hours, minutes, is_utc = found.groups()
    date = f"{year:0>4}-{month:0>2}-{day:0>2}"
    if hour is None:
        return date
    offset = "Z" if is_utc else f"{sign}{hours:0>2}:{minutes:0>2}" if sign else ""
    return f"{date}T{hour:0>2}:{minute:0>2}:{second:0>2}.{(fraction or '0')[:9]:0<9}{offset}"


def _split(text: str) -> list[Token]:
    tokens: list[Token] = []
    at = 0
    while True:
        found = _TOKEN.match(text, at)
        assert found is not None, "unknown and end match whatever is left"
        kind = found.lastgroup or ""
        start, at = found.span(kind)
        if kind == "unknown":
            name = name_around(text, start)
            hint = f"; {quotes_hint(name)}" if name else ""
            raise ParseError(f"unexpected {shown(text[start:at])}{hint}", start, at)
        tokens.append(Token(kind, text[start:at] if kind != "end" else "", start, at))
        if kind == "end":
            return tokens
        if len(tokens) > MAX_TOKENS:
            raise ParseError(f"the statement has more than {MAX_TOKENS} parts", start, at)
