"""Parses the commands of a session. All other statements go to the engine's parser."""

import re
from collections.abc import Callable

from iotdb_cluster.apps.standard_sql.engine import Query
from iotdb_cluster.apps.standard_sql.engine.definitions import RelationName
from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol import commands
from iotdb_cluster.apps.standard_sql.protocol.commands import Command, Statement
from iotdb_cluster.apps.standard_sql.protocol.tokens import Kind, Token, tokens_of
from iotdb_cluster.types.processes.sql_process import ALL_DATABASES
from iotdb_cluster.types.relations import RelationKind

_SPELLED_OUT = {
    "time zone": "timezone",
    "transaction isolation level": "transaction_isolation",
    "session authorization": "session_authorization",
    "schema": "search_path",
    "names": "client_encoding",
    "role": "role",
}
"""The variables that SQL names by keywords. SET takes their value without `TO`."""

_UNSUPPORTED = {
    "prepare": "use the prepared statements of your driver",
    "execute": "use the prepared statements of your driver",
    "listen": "repeat a query instead",
}
_COUNT_MAX_DIGITS = 18

_EXPLAIN_DETAILS = ("verbose", "costs", "settings", "generic_plan", "buffers", "wal", "timing", "summary", "memory")
"""The options of EXPLAIN that choose among details which the plans of this port do not have."""
_QUERIES_IN_PARENTHESES = ("( select", "( with", "( values", "( table", "( (")
_BOOLEANS = dict.fromkeys(("true", "on", "1"), True) | dict.fromkeys(("false", "off", "0"), False)

_OFFSET = re.compile(r"(?i)\s*([-+]?)([0-9]{1,2})(?::([0-9]{2})(?::00)?|\s*hours?)\s*")


def parse_statement(text: str, parse_query: Callable[[str], Query], database: str) -> Statement:
    """Parse one statement, without its semicolon, as a session command or else as a query. Raises `PgError`.

    `database` is the name with which the client has connected.
    """
    parser = _Parser(text, parse_query, database)
    return parser.explain() or parser.command() or parser.query(text)


class _Parser:
    def __init__(self, text: str, parse_query: Callable[[str], Query], database: str) -> None:
        self._database = database
        self._parse_query = parse_query
        self._text = text
        self._tokens = tokens_of(text)
        self._ahead: list[Token] = []

    def explain(self) -> Statement | None:
        """Parse EXPLAIN with its options, or return None for another statement. The engine knows only plain EXPLAIN."""
        if not self._accept("explain"):
            return None
        is_json = self._explain_options()
        if self._accept("execute"):
            return commands.ExplainPrepared(self._name(), self._null_arguments(), is_json)
        query = self.query(f"EXPLAIN {self._text[self._take().start :]}")
        return commands.ExplainAsJson(query) if is_json else query

    def _explain_options(self) -> bool:
        """Parse the options of EXPLAIN, and tell whether they ask for JSON."""
        options: dict[str, str] = {}
        if self._is_next("(") and not any(map(self._is_next, _QUERIES_IN_PARENTHESES)):
            self._take()
            while not options or self._expect(",", ")") == ",":
                name = self._name()
                options[name] = "true" if self._is_next(",") or self._is_next(")") else self._value().lower()
        else:
            while name_alone := self._accept("analyze", "analyse", "verbose"):
                options[name_alone] = "true"
        return _is_json_explain(options)

    def _null_arguments(self) -> int:
        """Parse the rest of EXECUTE, and return the number of its arguments."""
        count = 0
        if self._accept("("):
            while not count or self._expect(",", ")") == ",":
                if not self._accept("null"):
                    raise _unsupported("EXECUTE with an argument other than NULL", "explain the query with its values")
                count += 1
        if self._peek() is not None:
            raise self._syntax_error()
        return count

    def query(self, text: str) -> Query:
        query = self._parse_query(text)
        for parts in query.full_names:
            self._check_database(*parts)
        return query

    def command(self) -> Command | None:
        first = self._take()
        command = self._command_after(first.value) if first.kind == Kind.WORD else None
        if (
            command is not None
            and not isinstance(command, commands.Declare | commands.CreateView)
            and self._peek() is not None
        ):
            raise self._syntax_error()
        return command

    def _command_after(self, keyword: str) -> Command | None:
        match keyword:
            case "begin" | "start":
                self._accept("work", "transaction")
                return commands.Begin(*self._transaction_modes())
            case "commit" | "end":
                self._accept("work", "transaction")
                return commands.Commit()
            case "rollback" | "abort":
                self._accept("work", "transaction")
                return commands.RollbackTo(self._savepoint()) if self._accept("to") else commands.Rollback()
            case "savepoint":
                return commands.Savepoint(self._name())
            case "release":
                return commands.Release(self._savepoint())
            case "set":
                return self._set()
            case "reset":
                return commands.Reset(None if self._accept("all") else self._variable())
            case "show":
                return commands.Show(None if self._accept("all") else self._variable())
            case "declare":
                return self._declare()
            case "fetch" | "move":
                return self._fetch(only_moves=keyword == "move")
            case "close":
                return commands.Close(None if self._accept("all") else self._name())
            case "deallocate":
                self._accept("prepare")
                return commands.Deallocate(None if self._accept("all") else self._name())
            case "discard":
                what = self._expect("all", "plans", "sequences", "temp", "temporary")
                return commands.DiscardAll() if what == "all" else commands.NoEffect(f"DISCARD {what.upper()}")
            case "unlisten":
                self._take()
                return commands.NoEffect("UNLISTEN")
            case "copy":
                return self._copy()
            case "create":
                return self._create_view()
            case "drop":
                return self._drop()
        if keyword in _UNSUPPORTED:
            raise _unsupported(keyword.upper(), _UNSUPPORTED[keyword])
        return None

    def _create_view(self) -> Command | None:
        """Parse the rest of CREATE VIEW. Returns None for any other CREATE, which the engine refuses like any write."""
        replaces = self._accept("or replace") is not None
        if kind := self._accept("temp view", "temporary view", "materialized view", "recursive view"):
            raise _unsupported(f"CREATE {kind.upper()}", "use CREATE VIEW, WITH in a query, or a continuous query")
        if not self._accept("view"):
            return None
        name = self._relation_name()
        columns: list[str] = []
        if self._accept("("):
            while not columns or self._expect(",", ")") == ",":
                columns.append(self._name())
        self._expect("as")
        text = self._text[self._take().start :]
        query = self.query(text)
        if query.is_explain or query.parameter_count:
            raise PgError(SqlState.SYNTAX_ERROR, "a view needs a query without parameters and without EXPLAIN")
        return commands.CreateView(name, tuple(columns), text, replaces)

    def _drop(self) -> Command | None:
        if (kind := self._accept("table", "view")) is None:
            return None
        may_be_missing = self._accept("if exists") is not None
        names = [self._relation_name()]
        while self._accept(","):
            names.append(self._relation_name())
        if self._accept("cascade", "restrict"):
            raise _unsupported("DROP with CASCADE or RESTRICT", "leave it out. Views that read what you drop stay")
        return commands.Drop(RelationKind[kind.upper()], tuple(names), may_be_missing)

    def _relation_name(self) -> RelationName:
        parts: list[Written] = []
        while not parts or (len(parts) < 3 and self._accept(".")):
            token = self._take(Kind.WORD, Kind.QUOTED)
            parts.append(Written(token.value, is_quoted=token.kind == Kind.QUOTED))
        if len(parts) == 3:
            self._check_database(*(part.text for part in parts))
        return RelationName(parts[-2] if len(parts) > 1 else None, parts[-1])

    def _check_database(self, database: str, schema: str, name: str) -> None:
        """Refuse a name in three parts, unless it begins with the connection's database or, like a path, with root."""
        if database not in (self._database, ALL_DATABASES):
            remedy = (
                f'write schema.name, with quotes around a schema that has a dot, as in "{database}.{schema}".{name}'
            )
            raise _unsupported(f"the cross-database reference {database}.{schema}.{name}", remedy)

    def _transaction_modes(self) -> tuple[bool, bool | None]:
        """Parse the modes after BEGIN or SET TRANSACTION.

        Returns whether they ask for a snapshot (REPEATABLE READ or SERIALIZABLE), and whether they say READ ONLY.
        """
        wants_snapshot = False
        is_read_only = None
        while self._peek() is not None:
            if self._accept("isolation level repeatable read", "isolation level serializable"):
                wants_snapshot = True
            elif access := self._accept("read only", "read write"):
                is_read_only = access == "read only"
            elif not self._accept("isolation level read committed", "isolation level read uncommitted"):
                self._expect("deferrable", "not deferrable", ",")
        return wants_snapshot, is_read_only

    def _savepoint(self) -> str:
        self._accept("savepoint")
        return self._name()

    def _set(self) -> Command:
        if scope := self._accept("transaction", "session characteristics as transaction"):
            return commands.SetTransaction(*self._transaction_modes(), is_for_session=scope != "transaction")
        is_local = not self._is_next("session authorization") and self._accept("session", "local") == "local"
        is_spelled_out = any(map(self._is_next, _SPELLED_OUT))
        name = self._variable()
        if not self._accept("=", "to") and not is_spelled_out:
            raise self._syntax_error()
        if self._accept("default", "local"):
            return commands.Set(name, None, is_local)
        if name == "timezone" and self._accept("interval"):
            return commands.Set(name, (self._zone_of_interval(),), is_local)
        values = [self._value()]
        while self._accept(","):
            values.append(self._value())
        return commands.Set(name, tuple(values), is_local)

    def _zone_of_interval(self) -> str:
        """Parse the rest of an interval such as `'+02:00' HOUR TO MINUTE`, and return the zone with that offset."""
        text = self._take(Kind.STRING).value
        if self._accept("hour to minute", "hour") == "hour":
            text = f"{text} hours"
        offset = _OFFSET.fullmatch(text)
        if offset is None:
            advice = "write the offset from UTC as in INTERVAL '+02:00' HOUR TO MINUTE, or use the name of a zone"
            raise PgError(SqlState.INVALID_PARAMETER_VALUE, f'invalid time zone "{text[:40]}": {advice}')
        sign, hours, minutes = offset.groups("00")
        # An interval counts to the east, but the names of zones count to the west.
        return f"GMT{'+' if sign == '-' else '-'}{hours}:{minutes}"

    def _variable(self) -> str:
        if keywords := self._accept(*_SPELLED_OUT):
            return _SPELLED_OUT[keywords]
        name = self._name()
        while self._accept("."):
            name += f".{self._name()}"
        return name.lower()

    def _value(self) -> str:
        return self._take(Kind.WORD, Kind.QUOTED, Kind.STRING, Kind.NUMBER).value

    def _declare(self) -> Command:
        name, options = self._name(), set()
        while option := self._accept("binary", "asensitive", "insensitive", "no scroll", "scroll"):
            options.add(option)
        self._expect("cursor")
        is_held = self._accept("with hold", "without hold") == "with hold"
        self._expect("for")
        query = self.query(self._text[self._take().start :])
        return commands.Declare(name, query, is_binary="binary" in options, is_held=is_held)

    def _fetch(self, *, only_moves: bool) -> Command:
        if self._accept("prior", "first", "last", "absolute", "relative", "backward"):
            raise _only_forward()
        self._accept("forward", "next")
        count = None if self._accept("all") else self._count()
        self._accept("from", "in")
        return commands.Fetch(self._name(), count, only_moves)

    def _count(self) -> int:
        token = self._peek()
        if token is None or token.kind != Kind.NUMBER:
            return 1
        if "." in token.value or len(token.value) > _COUNT_MAX_DIGITS:
            raise self._syntax_error()
        if (count := int(self._take().value)) < 0:
            raise _only_forward()
        return count

    def _copy(self) -> Command | None:
        """Parse `COPY ... TO STDOUT`. Returns None for COPY FROM or a file, which the engine refuses like any write."""
        if self._is_next("("):
            query = self._in_parentheses()
        else:
            start = self._peek()
            end = self._take(Kind.WORD, Kind.QUOTED)
            while self._accept("."):
                end = self._take(Kind.WORD, Kind.QUOTED)
            columns = self._in_parentheses() if self._is_next("(") else "*"
            query = f"SELECT {columns}\nFROM {self._text[(start or end).start : end.end]}"
        if not self._accept("to stdout"):
            return None
        return commands.CopyOut(self.query(query), _copy_format(self._copy_options()))

    def _in_parentheses(self) -> str:
        opening, depth = self._take(), 1
        while depth:
            token = self._take()
            depth += {"(": 1, ")": -1}.get(token.value, 0) if token.kind == Kind.SYMBOL else 0
        return self._text[opening.end : token.start]

    def _copy_options(self) -> dict[str, str]:
        """Parse the options of COPY, written as `WITH (FORMAT csv, HEADER true)` or the older `WITH CSV HEADER`."""
        self._accept("with")
        is_list, options = self._accept("(") is not None, {}
        while self._peek() is not None and not self._is_next(")"):
            name = self._name()
            self._accept("as")
            if name in ("csv", "binary") and not is_list:
                options["format"] = name
            elif name not in ("format", "header", "delimiter", "null"):
                raise _unsupported(f"the option {name.upper()} of COPY", "use FORMAT, HEADER, DELIMITER and NULL")
            elif name == "header" and (not is_list or self._is_next(",") or self._is_next(")")):
                options[name] = "true"
            else:
                options[name] = self._value()
            self._accept(",")
        if is_list:
            self._expect(")")
        return options

    def _name(self) -> str:
        return self._take(Kind.WORD, Kind.QUOTED).value

    def _peek(self, distance: int = 0) -> Token | None:
        while len(self._ahead) <= distance and (token := next(self._tokens, None)) is not None:
            self._ahead.append(token)
        return self._ahead[distance] if distance < len(self._ahead) else None

    def _take(self, *kinds: Kind) -> Token:
        """Consume and return the next token. If `kinds` are given, the token must be of one of them."""
        token = self._peek()
        if token is None or (kinds and token.kind not in kinds):
            raise self._syntax_error()
        return self._ahead.pop(0)

    def _is_next(self, phrase: str) -> bool:
        for distance, word in enumerate(phrase.split()):
            token = self._peek(distance)
            if token is None or token.kind not in (Kind.WORD, Kind.SYMBOL) or token.value != word:
                return False
        return True

    def _accept(self, *phrases: str) -> str | None:
        """Consume and return the first of the phrases that matches the next tokens, or return None."""
        found = next(filter(self._is_next, phrases), None)
        if found is not None:
            del self._ahead[: len(found.split())]
        return found

    def _expect(self, *phrases: str) -> str:
        if (found := self._accept(*phrases)) is None:
            raise self._syntax_error()
        return found

    def _syntax_error(self) -> PgError:
        token = self._peek()
        place = "end of input" if token is None else f'or near "{self._text[token.start : token.end][:40]}"'
        return PgError(SqlState.SYNTAX_ERROR, f"syntax error at {place}")


def _is_json_explain(options: dict[str, str]) -> bool:
    """Check the options of EXPLAIN, and tell whether they ask for JSON. Raises `PgError`."""
    form = options.pop("format", "text")
    if form not in ("text", "json"):
        raise _unsupported(f'the format "{form[:40]}" of EXPLAIN', "use text or json")
    for name, value in options.items():
        if name not in (*_EXPLAIN_DETAILS, "analyze", "analyse"):
            raise PgError(SqlState.SYNTAX_ERROR, f'unrecognized EXPLAIN option "{name[:40]}"')
        if value not in _BOOLEANS:
            raise PgError(SqlState.SYNTAX_ERROR, f'{name} requires a Boolean value, not "{value[:40]}"')
        if _BOOLEANS[value] and name not in _EXPLAIN_DETAILS:
            raise _unsupported("EXPLAIN ANALYZE", "EXPLAIN without it shows the plan, but measures nothing")
    return form == "json"


def _copy_format(options: dict[str, str]) -> commands.CopyFormat:
    name, header = options.get("format", "text").lower(), options.get("header", "false").lower()
    delimiter = options.get("delimiter", "," if name == "csv" else "\t")
    null = options.get("null", "" if name == "csv" else "\\N")
    if name not in ("text", "csv", "binary"):
        raise _unsupported(f'the format "{name[:40]}" of COPY', "use text, csv or binary")
    if name == "binary" and len(options) > 1:
        raise _unsupported("a binary COPY with further options", "leave them out")
    if header not in _BOOLEANS:
        raise _unsupported(f"HEADER {header[:40]}", "use true or false")
    if len(delimiter) != 1 or not delimiter.isascii() or delimiter.isalnum() or delimiter in f'\r\n\\".{null}':
        raise _unsupported(f'the delimiter "{delimiter[:40]}"', "use one sign, such as a comma, a semicolon or a tab")
    return commands.CopyFormat(name, delimiter, null, has_header=_BOOLEANS[header])


def _unsupported(what: str, remedy: str) -> PgError:
    return PgError(SqlState.FEATURE_NOT_SUPPORTED, f"{what} is not supported: {remedy}")


def _only_forward() -> PgError:
    return _unsupported("this direction", "a cursor only moves forward, with NEXT, FORWARD, a count or ALL")
