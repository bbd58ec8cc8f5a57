"""The parser's cursor over the tokens, which also parses the common parts: names, numbers, timestamps and paths."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, tzinfo
from typing import NamedTuple, NoReturn

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.sql import v2020
from iotdb_cluster.sql.expressions import Expression
from iotdb_cluster.sql.limits import MAX_DEPTH, MAX_PATHS
from iotdb_cluster.sql.local_clock import reading_at
from iotdb_cluster.sql.names import name_around, quotes_hint
from iotdb_cluster.sql.parse_error import ParseError, shown
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.slips import Slips, WrittenDate, doubt_about_capital_m, doubt_about_factor, slips_in
from iotdb_cluster.sql.times import (
    BadTime,
    CalendarDuration,
    add_duration,
    doubt_about_local_time,
    duration_of,
    has_offset,
    is_timestamp,
    timestamp_of,
    window_length,
)
from iotdb_cluster.sql.tokens import Token, split
from iotdb_cluster.types.paths import MAX_LEVELS, ROOT, node_of, nodes_of
from iotdb_cluster.types.patterns import WILDCARDS
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

GREATEST_INT32 = 2**31 - 1
NO_QUOTES = "write a time without quotes"

_NEED_QUOTES = frozenset(":@#$")
"""The characters that a name may contain without quotes, but that need backticks in a level of a path."""
_AFTER_OPERAND = frozenset({
    "FROM", "AS", "INTO", "AND", "OR", "NOT", "IS", "IN", "CONTAINS", "BETWEEN", "LIKE", "REGEXP", "GROUP", "HAVING",
    "ORDER", "FILL", "LIMIT", "OFFSET", "SLIMIT", "SOFFSET", "ALIGN", "ASC", "DESC", "NULLS", "WHEN", "THEN", "ELSE",
    "END", "FOR",
})  # fmt: skip


class Source(NamedTuple):
    """The text of a statement, and everything else that its syntax tree depends on."""

    text: str
    rules: Rules
    zone: tzinfo
    now: int
    precision: Precision


class Reader:
    """Reads the tokens of one statement from left to right.

    One parser implements three grammars. `accept_2020` marks the clauses that only the 2020 dialect has. `accept_new`
    marks the clauses that were added later. This project's own clients may use those in both dialects, but a *strict*
    session, which is one of a client of IoTDB 0.10, may not.
    """

    def __init__(self, source: Source) -> None:
        self.source = source
        self.is_2020 = source.rules.has_2020_syntax
        self.is_strict = source.rules.is_strict
        self.is_continuous = False
        """Whether the statement is a continuous query, whose GROUP BY has no time range."""
        self.has_read_now = False
        self.dates: dict[int, WrittenDate] = {}
        """The times that have been read as a date or with `now()`, and not as a number."""
        self.date_texts: list[str] = []
        """The dates that have been read, as the statement spells them."""
        self.position = 0
        """The index of the next token."""
        self.tokens, self._invalid = split(source.text, source.rules)
        self.starts: dict[str, Token] = {}
        """The first token of each clause that `begins` has accepted, by the clause's first word. Error messages point
        to these tokens."""
        self._doubts: dict[str, Token] = {}
        """The doubts about durations that `take_slips` has not returned yet, each with its duration."""
        self._depth = 0
        self._farthest = 0
        self._expected: list[str] = []
        """The words that the parser has looked for without success at the farthest position that it has reached. A
        syntax error lists them."""

    # ---- single tokens

    @property
    def next(self) -> Token:
        """The next token. The position does not change."""
        return self.tokens[self.position]

    def peek(self, distance: int) -> Token:
        """Return the token `distance` tokens after the next one. A negative distance looks back."""
        return self.tokens[min(self.position + distance, len(self.tokens) - 1)]

    def take(self) -> Token:
        """Return the next token, and go on to the one after it unless it is the last."""
        token = self.tokens[self.position]
        self.position += token is not self.tokens[-1]
        return token

    def accept(self, *words: str) -> bool:
        """Skip these words or signs if they come next. Returns False, without a change, if they do not."""
        at = self.position
        for word in words:
            if self.tokens[at].key != word:
                self._missed(at, word)
                return False
            at += 1
        self.position = at
        return True

    def accept_new(self, *words: str) -> bool:
        """Skip these words as `accept` does, but not in a strict session, since they were added after IoTDB 0.10."""
        return not self.is_strict and self.accept(*words)

    def accept_2020(self, *words: str) -> bool:
        """Skip these words as `accept` does, but only in the 2020 dialect, since the current one has dropped them."""
        return self.is_2020 and self.accept(*words)

    def begins(self, *words: str) -> bool:
        """Skip the first words of a clause as `accept` does, and record the clause's first token in `starts`."""
        is_there = self.accept(*words)
        if is_there:
            self.starts[words[0]] = self.peek(-len(words))
        return is_there

    def expect(self, *words: str) -> None:
        """Skip these words or signs; raises an error if others come next."""
        if not self.accept(*words):
            self.refuse()

    def expect_one_of(self, *words: str) -> str:
        """Skip one of these words or signs and return it; raises an error if another one comes next."""
        return next((word for word in words if self.accept(word)), None) or self.refuse()

    def list_of[T](self, item: Callable[[Reader], T]) -> tuple[T, ...]:
        """Parse one or more items with commas between them."""
        found = [item(self)]
        while self.accept(","):
            found.append(item(self))
        return tuple(found)

    @contextmanager
    def nested(self) -> Iterator[None]:
        """Enter a nested expression for the duration of the block.

        A limit on the depth keeps the parser's recursion small.
        """
        if self._depth == MAX_DEPTH:
            raise self.next.error(f"more than {MAX_DEPTH} nested expressions")
        self._depth += 1
        yield
        self._depth -= 1

    # ---- errors

    def refuse(self, *expected: str) -> NoReturn:
        """Raise an error about the farthest token that the parser has reached. It lists what could stand there."""
        for each in expected:
            self._missed(self.position, each)
        token, text = self.tokens[self._farthest], self.source.text
        written = text[token.start_pos : token.end_pos]
        if token.kind == "invalid" and self._invalid:
            raise self._invalid
        if token.kind == "semicolon":
            raise ParseError("unexpected ';': send one statement at a time", token.start_pos, token.start_pos + 1)
        listed = tuple([each if each[0].isalpha() else repr(each) for each in dict.fromkeys(self._expected)])
        problem = f"unexpected {shown(written)}" if written else "unexpected end of the statement"
        if token.key in v2020.RESERVED and "a name" in listed:
            problem += ", a keyword, which cannot be a name"
        problem += f", expected {', '.join(listed[:-1])}{' or ' * (len(listed) > 1)}{listed[-1]}"
        if token.key in ("-", "+", "/", "(") or token.kind == "duration":
            name = name_around(text, token.start_pos)
            problem += f"; {quotes_hint(name)}" if name else ""
        elif token.kind == "string" and "a time" in listed and is_timestamp(token.content):
            problem += f"; {NO_QUOTES}"
        raise ParseError(problem, token.start_pos, token.end_pos, expected=listed)

    def _missed(self, at: int, expected: str) -> None:
        if at > self._farthest:
            self._farthest, self._expected = at, [expected]
        elif at == self._farthest:
            self._expected.append(expected)

    def invalid(self, token: Token, problem: str, *, is_literal: bool = False) -> NoReturn:
        """Raise the error for a statement that follows the grammar but has no valid meaning.

        In the 2020 dialect, the error points to `token`, and has a different status code if the cause is a bad literal
        (`is_literal`)."""
        if self.next.kind == "invalid" and self._invalid:
            raise self._invalid
        if self.is_2020:
            raise token.error(problem, is_semantic=is_literal)
        raise_semantic_error(problem)

    # ---- names and numbers

    def name(self) -> str:
        """Parse a name: a word other than `root`, or any text in backticks.

        In a strict session, no reserved word is a name without backticks.
        """
        token = self.next
        if self.is_strict:
            is_name = token.kind == "word" and token.key not in v2020.RESERVED
        else:
            is_name = token.kind in ("word", "duration") and token.key != "ROOT"
        return self.take().content if is_name or token.kind == "quoted" else self.refuse("a name")

    def string(self) -> str:
        """Parse a string. In the 2020 dialect, its content is exactly the text between the quotes."""
        if self.next.kind != "string":
            self.refuse("a string in quotes")
        return self.take().text[1:-1] if self.is_2020 else self.take().content

    def text_or_name(self) -> str:
        """Parse a name, a string or a number. Returns its text without quotes."""
        if self.next.key == "-" and self.peek(1).kind in ("integer", "real"):
            return self.take().text + self.take().text
        if self.next.kind in ("integer", "real", "word"):
            return self.take().text
        return self.string() if self.next.kind == "string" else self.name()

    def integer(self, what: str = "the number", least: int = 0, greatest: int = GREATEST_TIME) -> int:
        """Parse a whole number without a sign. `what` names it in errors."""
        token = self.take() if self.next.kind == "integer" else self.refuse("an integer")
        if not least <= int(token.text) <= greatest:
            self.invalid(token, f"{what} {shown(token.text)} is not between {least} and {greatest}")
        return int(token.text)

    def count(self, what: str, least: int = 0) -> int:
        """Parse a number of rows or levels. For clients of IoTDB 0.10, it must fit in 32 bits."""
        return self.integer(what, least, GREATEST_INT32 if self.is_strict else GREATEST_TIME)

    # ---- times

    def timestamp(self) -> int:
        """Parse a time: a number, or what `time_expression` parses. In a strict session, no durations may follow."""
        sign = -1 if self.accept_new("-") else 1
        if self.next.kind == "integer" or sign < 0:
            return sign * self.integer("the time")
        found = self.time_expression(with_durations=not self.is_strict)
        return self.refuse("an integer", "a time") if found is None else found

    def time_expression(self, *, with_durations: bool = True) -> int | None:
        """Parse a date or `now()`, with durations as in `now() - 1d`. Return None if neither comes next."""
        token, source = self.next, self.source
        if token.kind == "timestamp" or (token.kind == "string" and not self.is_2020 and is_timestamp(token.content)):
            time = self._date(self.take())
        elif token.key == "NOW" and self.peek(1).key == "(":
            self.expect("NOW", "(", ")")
            self.has_read_now = True
            time = source.now
        else:
            return None
        start, literal = (None, "") if token.key == "NOW" else (time, token.content)
        durations: list[str] = []
        while with_durations and self.next.key in ("+", "-") and (self.peek(1).kind == "duration" or self.is_strict):
            sign = 1 if self.take().key == "+" else -1
            if source.rules.calendar_times:
                length = self.calendar_duration()
            else:
                length = CalendarDuration(0, self.duration(is_literal=True))
            durations.append(self.peek(-1).text)
            try:
                time = add_duration(time, length, sign, source.zone, source.precision)
            except OverflowError:
                self.invalid(token, "a time with months or years must lie in the years 1 to 9998")
        if durations and self.next.key in ("*", "/", "%") and not self.is_strict:
            self._doubts.setdefault(doubt_about_factor(durations[-1], self.next.key), self.next)
        if not LEAST_TIME <= time <= GREATEST_TIME:
            self.invalid(token, "the time does not fit in 64 bits", is_literal=True)
        self.dates[time] = WrittenDate(start, tuple(durations), literal)
        return time

    def local_reading(self, time: int) -> int:
        """Return the reading of the local clock (see `local_clock.py`) that was meant by a time of the statement.

        A local time counts as it was written, even if the clocks skip it, as they skip midnight in some zones.
        """
        written, source = self.dates.get(time), self.source
        if written and written.literal and not written.durations and not has_offset(written.literal):
            return timestamp_of(written.literal, UTC, source.precision)
        return reading_at(time, source.zone, source.precision)

    def doubt_about_dates(self, *, are_bounds: bool) -> str:
        """Return a message about the first date read so far that the clocks repeat or skip, or "" if there is none."""
        doubts = (doubt_about_local_time(text, self.source.zone, is_bound=are_bounds) for text in self.date_texts)
        return next(filter(None, doubts), "")

    def _date(self, token: Token) -> int:
        try:
            if self.is_strict and not v2020.EXACT_TIME.fullmatch(token.text):
                raise BadTime("a time looks like 2020-02-03 04:05:06, with .789 and +08:00 where needed")
            self.date_texts.append(token.content)
            return timestamp_of(token.content, self.source.zone, self.source.precision)
        except BadTime as error:
            raise token.error(f"{shown(token.text)}: {error}", is_semantic=self.is_2020) from None

    def duration(self, precision: Precision | None = None, *, is_literal: bool = False) -> int:
        """Parse a duration, and return it in the unit `precision`, which defaults to that of the cluster."""
        token = self.take() if self.next.kind == "duration" else self.refuse("a duration such as 1d2h")
        self.judge_duration(token)
        try:
            return duration_of(token.text, precision or self.source.precision)
        except BadTime as error:
            self.invalid(token, f"{shown(token.text)}: {error}", is_literal=is_literal)

    def calendar_duration(self) -> CalendarDuration:
        """Parse a duration whose days and months may follow the calendar.

        Months do so only in the current dialect, and days only if the duration has no shorter unit.
        """
        self.duration()
        source = self.source
        return window_length(self.peek(-1).text, source.precision, calendar_months=source.rules.calendar_months)

    # ---- slips

    def judge_duration(self, token: Token) -> None:
        """Note a doubt about the unit of a duration, which may be in quotes. Clients of IoTDB 0.10 get none."""
        if not self.is_strict and (doubt := doubt_about_capital_m(token.content)):
            self._doubts.setdefault(doubt, token)

    def take_slips(self, *expressions: Expression | None) -> Slips:
        """Return the slips in some expressions and in all durations so far. The caller must refuse or report them."""
        slips, doubts = slips_in(self.dates, *expressions), tuple(self._doubts)
        self._doubts.clear()
        return slips._replace(doubts=(*doubts, *slips.doubts)) if doubts else slips

    def refuse_doubts(self) -> None:
        """Raise an error for a doubtful duration that `take_slips` has not returned, so that none passes in silence."""
        for doubt, token in self._doubts.items():
            self.invalid(token, doubt)

    # ---- paths

    @property
    def has_pattern(self) -> bool:
        """Whether a path that begins with `root` comes next."""
        token = self.next
        return token.key == "ROOT" or (token.kind == "path" and token.text.startswith(f"{ROOT}."))

    def pattern(self) -> str:
        """Parse a path from root, which may have wildcards. Returns its stored form."""
        if not self.has_pattern:
            self.refuse("a path from root")
        if self.is_2020:
            return self.take().text
        self.take()
        return self.rest_of_path(ROOT, in_pattern=True)

    def rest_of_path(self, first: str, *, in_pattern: bool) -> str:
        """Parse the levels of a path that follow its first one, `first`, and return the whole path."""
        nodes = [first]
        while self.next.key == ".":
            self.take()
            nodes.append(self.node(in_pattern=in_pattern))
        if len(nodes) > MAX_LEVELS:
            raise self.next.error(f"the path has more than {MAX_LEVELS} levels")
        return ".".join(nodes)

    def patterns(self) -> tuple[str, ...]:
        """Parse a comma-separated list of paths from root, which may have wildcards."""
        found = self.list_of(Reader.pattern)
        if self.is_strict and len(found) > MAX_PATHS:
            raise self.peek(-1).error(f"the list has more than {MAX_PATHS} items")
        return found

    def path(self) -> str:
        """Parse the path of one device or series. Only in the 2020 dialect are wildcards refused here."""
        token, path = self.next, self.pattern()
        if self.is_2020 and not WILDCARDS.isdisjoint(nodes_of(path)):
            raise token.error(f"unexpected {shown(path)}, a path with '*', expected a path from root")
        return path

    def node(self, *, in_pattern: bool) -> str:
        """Parse one node of a path. In the 2020 dialect, a single token may hold several nodes.

        In an expression, `a*` is a wildcard, but `a*b` is a product. So `*` after a name is a wildcard only if no
        operand follows.
        """
        if self.next.kind == "quoted":
            return node_of(self.name())
        if self.next.kind == "path":
            return self.take().text
        parts = ""
        while not parts or (self.next.start_pos == self.peek(-1).end_pos and not self.is_2020):
            token = self.next
            is_wildcard = token.key in WILDCARDS and (not parts or in_pattern or not self._multiplies())
            ends_in_star = parts[-1:] == "*" != parts[-2:-1]
            if not is_wildcard and not (token.kind in ("word", "duration", "integer") and (not parts or ends_in_star)):
                break
            parts += checked_node(self.take().text)
        return parts or self.refuse("a name")

    def _multiplies(self) -> bool:
        """Tell whether the next token, a `*`, is a multiplication.

        That is the case if a name, a number or `(` follows, or a `+` or `-` with no space before it. After a space, a
        keyword such as FROM does not count as a name.
        """
        after = self.peek(1)
        touches = after.start_pos == self.next.end_pos
        if after.kind == "word":
            return touches or after.key not in _AFTER_OPERAND
        return after.key == "(" or after.kind in ("integer", "real", "quoted") or (touches and after.key in ("-", "+"))


def checked_node(name: str) -> str:
    """Return a level of a path that was written without backticks. Raises an error if it contains `:`, `@`, `#` or `$`,
    which need them."""
    if not _NEED_QUOTES.isdisjoint(name):
        raise_semantic_error(
            f"{name[:60]} is illegal, unquoted node name can only consist of digits, characters and underscore, "
            f"or start or end with wildcard; with backticks it is a name: `{name[:60]}`"
        )
    return name


def raise_semantic_error(message: str) -> NoReturn:
    """Raise the error for a statement that follows the grammar but has no valid meaning."""
    raise RequestError(message, code=StatusCode.SQL_PARSE_ERROR)
