"""Parses a whole statement. A table maps its first words to the function that parses the rest."""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import tzinfo
from functools import lru_cache

from iotdb_cluster.errors import SqlError
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.continuous import DropContinuousQuery
from iotdb_cluster.sql.limits import MAX_CACHED_CHARACTERS, MAX_CACHED_STATEMENTS, MAX_STATEMENT_CHARACTERS
from iotdb_cluster.sql.parse_error import ParseError
from iotdb_cluster.sql.parser import accounts, continuous, data, deletes, schema, select, show, unsupported
from iotdb_cluster.sql.parser.reader import Reader, Source, raise_semantic_error
from iotdb_cluster.sql.rules import CURRENT, PLAIN_2020, Rules
from iotdb_cluster.sql.statements import ClearPipeLosses, DropJob, DropPipe, Statement
from iotdb_cluster.sql.tree import ExplainQuery
from iotdb_cluster.sql.v2020 import STRING
from iotdb_cluster.types.precision import Precision

_CACHED = ("SELECT", "SHOW", "COUNT", "EXPLAIN")
_NOW = re.compile(r"now", re.IGNORECASE)
_FILE = rf"""\s*+ (?: {STRING} | (?<!\w) [a-z:]*+ [\\/] [\w.:\\/-]*+ )"""
_FILE_COMMAND = re.compile(
    rf"\s*+ (?: LOAD\b {_FILE} (?: \s*+ [\w`]++ \s*+ \d*+ )? | REMOVE\b {_FILE} | MOVE\b {_FILE} {_FILE} ) [\s;]*+ \Z",
    re.IGNORECASE | re.VERBOSE | re.DOTALL,
)
"""Matches LOAD, REMOVE and MOVE of files.

File names are not valid tokens, so these statements are recognised from the raw text.
"""
_ALSO_AS_IN_2020 = re.compile(r"\s*+(?:FLUSH|GRANT|REVOKE|LIST|LINK|UNLINK|(?:CREATE|ALTER)\s++USER)\b", re.IGNORECASE)
"""Matches the statements that may use the quotes and escapes of the 2020 dialect in the current dialect, too."""


def parse(text: str, rules: Rules, *, zone: tzinfo, now: int, precision: Precision = Precision.MS) -> Statement:
    """Parse a statement. Times without an offset are in `zone`. `now()` is `now`, which counts in `precision`.

    Equal texts may return the same object, which threads can share.

    Raises `SqlError`, with line and column, for wrong syntax. Raises `RequestError` for statements without a valid
    meaning, and `Unsupported` for most features of Apache IoTDB that this project does not have. A few of those, such
    as LOAD of a file, return `NotSupported` instead, and for clients of IoTDB 0.10 the rest are syntax errors.
    """
    if len(text) > MAX_STATEMENT_CHARACTERS:
        raise SqlError(f"the statement is longer than {MAX_STATEMENT_CHARACTERS} characters", line=1, column=1)
    # The cache is for queries. Clients rarely repeat other statements, which may also contain passwords.
    if len(text) <= MAX_CACHED_CHARACTERS and text.lstrip()[:7].upper().startswith(_CACHED) and not _NOW.search(text):
        return _parse_cached(Source(text, rules, zone, 0, precision))
    return _parse(Source(text, rules, zone, now, precision))


def _parse(source: Source) -> Statement:
    if _FILE_COMMAND.match(source.text):
        return sql.NotSupported(unsupported.NO_FILE_COMMANDS)
    reader = Reader(source)
    try:
        return _statement(reader)
    except ParseError as error:
        if not source.rules.has_2020_syntax and _ALSO_AS_IN_2020.match(source.text):
            with suppress(ParseError):
                return _statement(Reader(source._replace(rules=PLAIN_2020)))
        raise unsupported.explained(error, reader).to_error(source.text) from None


_parse_cached = lru_cache(MAX_CACHED_STATEMENTS)(_parse)


def _statement(reader: Reader) -> Statement:
    if not reader.is_strict and reader.next.key == "CREATE" and reader.peek(1).key in ("CQ", "CONTINUOUS"):
        reader = Reader(reader.source._replace(rules=CURRENT))  # It is stored, and has one meaning for all sessions.
    rest = next((rest for words, rest in (_OF_2020 if reader.is_strict else _ALL) if reader.accept(*words)), None)
    statement = rest(reader) if rest else None
    if statement is None:
        reader.refuse()
    if reader.next.kind != "end":
        reader.refuse("the end")
    reader.refuse_doubts()
    return statement


def _explain_changes(reader: Reader) -> Statement:
    query = select.query(reader)
    if not query.into:
        raise_semantic_error("EXPLAIN CHANGES needs a SELECT with INTO, because it compares the rows with the targets")
    return ExplainQuery(query, counts_changes=True)


def _explain_effects(reader: Reader) -> Statement:
    change = _statement(reader) if reader.next.key in ("DELETE", "DROP", "ALTER") else None
    if not isinstance(change, sql.SeriesChange):
        raise_semantic_error("EXPLAIN CHANGES needs a SELECT with INTO, a DELETE, DELETE TIMESERIES or SET DATA TYPE")
    return sql.ExplainEffects(change)


# ---- administration


def _flush(reader: Reader) -> Statement:
    databases = reader.patterns() if reader.has_pattern else ()
    is_boolean = reader.next.kind in ("word", "quoted") and reader.next.content.upper() in ("TRUE", "FALSE")
    if is_boolean and (databases or not reader.is_strict):
        reader.take()  # IoTDB has two kinds of files, and this chooses one of them.
    _skip_nodes(reader)
    return sql.Flush(databases)


def _maintenance(reader: Reader) -> Statement:
    _skip_nodes(reader)
    return sql.Maintenance()


def _skip_nodes(reader: Reader) -> None:
    """Parse and ignore `[ON CLUSTER | ON LOCAL]`. A flush is an entry of a data group's Raft log, so it always reaches
    all replicas."""
    if reader.accept_new("ON"):
        reader.expect_one_of("CLUSTER", "LOCAL")


def _sql_dialect(reader: Reader) -> Statement:
    """Parse the rest of `SET SQL_DIALECT = TREE`, which has no effect because every session uses the tree model."""
    reader.expect("=", "TREE")
    return sql.NoEffect()


def _consistency(reader: Reader) -> Statement:
    return sql.SetConsistencyLevel(sql.ConsistencyLevel[reader.expect_one_of(*sql.ConsistencyLevel.__members__)])


def _time_zone(reader: Reader) -> Statement:
    reader.accept("=")
    return sql.SetTimeZone(reader.string())


def _kill(reader: Reader) -> Statement:
    query_id = reader.string()
    if not query_id:
        raise_semantic_error("the id of the query is empty: SHOW QUERIES lists the ids")
    return sql.KillQueries(query_id)


def _without_effect(*parts: str) -> Callable[[Reader], Statement]:
    """Return a parser for a statement about properties and labels, which had no visible effect in IoTDB 0.10 either.

    `parts` describes the rest of the statement. `name`, `pattern` and `label` stand for a token of that kind, and
    anything else is a keyword."""

    def rest(reader: Reader) -> Statement:
        for part in parts:
            if part == "name":
                reader.name()
            elif part == "pattern":
                reader.pattern()
            elif part == "label":
                if reader.has_pattern or not (reader.next.kind == "path" or reader.next.key == "*"):
                    reader.refuse("a label")
                reader.take()
            else:
                reader.expect(part)
        return sql.NoEffect()

    return rest


# ---- the statements

_Table = list[tuple[list[str], Callable[[Reader], Statement | None]]]


def _table(parsers: dict[str, Callable[[Reader], Statement | None]]) -> _Table:
    return [(words.split(), rest) for words, rest in parsers.items()]


def _drop_job(reader: Reader) -> DropJob:
    """Parse the rest of `DROP JOB kind name [OF USER user]`."""
    kind, name = reader.name().lower(), reader.text_or_name()
    return DropJob(kind, name, accounts.user(reader) if reader.accept("OF", "USER") else None)


def _drop_pipe(reader: Reader) -> DropPipe:
    """Parse the rest of `DROP PIPE [IF EXISTS] name`."""
    if_exists = reader.accept("IF", "EXISTS")
    return DropPipe(reader.text_or_name(), if_exists)


def _alter_pipe(reader: Reader) -> ClearPipeLosses:
    """Parse the rest of `ALTER PIPE name CLEAR LOSSES`. There is no CREATE PIPE: its sender creates a pipe."""
    name = reader.text_or_name()
    reader.expect("CLEAR", "LOSSES")
    return ClearPipeLosses(name)


_OF_2020 = _table({
    "SELECT": select.query,
    "INSERT INTO": data.insert,
    "SHOW": show.show,
    "COUNT": show.count,
    "EXPLAIN SELECT": lambda reader: ExplainQuery(select.query(reader)),
    "CREATE DATABASE": schema.create_database,
    "CREATE TIMESERIES": schema.create_series,
    "CREATE USER": lambda reader: account_sql.CreateUser(accounts.user(reader), reader.string()),
    "CREATE ROLE": lambda reader: account_sql.CreateRole(reader.name()),
    "CREATE PROPERTY": _without_effect("name"),
    "DELETE FROM": deletes.delete,
    "DELETE TIMESERIES": schema.delete_series,
    "DELETE DATABASE": schema.delete_databases,
    "DELETE STORAGE GROUP": schema.delete_databases,
    "DELETE LABEL": _without_effect("name", "FROM", "PROPERTY", "name"),
    "DROP USER": lambda reader: account_sql.DropUser(accounts.user(reader)),
    "DROP ROLE": lambda reader: account_sql.DropRole(reader.name()),
    "ALTER USER": accounts.alter_user,
    "SET STORAGE GROUP TO": schema.create_database,
    "SET TTL TO": schema.set_ttl,
    "SET TIME_ZONE": _time_zone,
    "SET CONSISTENCY LEVEL": _consistency,
    "UNSET TTL TO": schema.unset_ttl,
    "GRANT": accounts.grant_or_revoke,
    "REVOKE": accounts.grant_or_revoke,
    "LIST": accounts.list_accounts,
    "FLUSH": _flush,
    "MERGE": _maintenance,
    "FULL MERGE": _maintenance,
    "LOAD CONFIGURATION": lambda reader: sql.NotSupported(unsupported.NO_RELOAD),
    "ADD LABEL": _without_effect("name", "TO", "PROPERTY", "name"),
    "LINK": _without_effect("pattern", "TO", "label"),
    "UNLINK": _without_effect("pattern", "FROM", "label"),
})  # fmt: skip
_ALL = _OF_2020 + _table({
    "EXPLAIN VERBOSE SELECT": lambda reader: ExplainQuery(select.query(reader), is_verbose=True),
    "EXPLAIN CHANGES SELECT": _explain_changes,
    "EXPLAIN CHANGES": _explain_effects,
    "CREATE STORAGE GROUP": schema.create_database,
    "CREATE ALIGNED TIMESERIES": schema.create_aligned,
    "DROP TIMESERIES": schema.delete_series,
    "DROP DATABASE": schema.delete_databases,
    "DROP STORAGE GROUP": schema.delete_databases,
    **dict.fromkeys(("ALTER DATABASE", "ALTER STORAGE GROUP"), schema.alter_database),
    "ALTER TIMESERIES": schema.alter,
    "UNSET TTL FROM": schema.unset_ttl,
    **dict.fromkeys(("CREATE CONTINUOUS QUERY", "CREATE CQ"), continuous.create),
    **dict.fromkeys(("ALTER CONTINUOUS QUERY", "ALTER CQ"), continuous.alter),
    **dict.fromkeys(("DROP CONTINUOUS QUERY", "DROP CQ"), lambda reader: DropContinuousQuery(reader.name())),
    "DROP JOB": _drop_job,
    "DROP PIPE": _drop_pipe,
    "DROP UNUSED TAG KEYS": lambda reader: sql.DropUnusedTagKeys(reader.patterns()),
    "ALTER PIPE": _alter_pipe,
    "ORDER HISTORY": lambda reader: sql.OrderHistory(),
    "ACCEPT REPLACEMENT": lambda reader: sql.AcceptReplacement(),
    "ACCEPT CLOCK": lambda reader: sql.AcceptClock(reader.timestamp() if reader.accept("AT") else None),
    "KILL QUERY": _kill,
    "KILL ALL QUERIES": lambda reader: sql.KillQueries(),
    **dict.fromkeys(("CLEAR CACHE", "CLEAR SCHEMA CACHE", "CLEAR QUERY CACHE", "CLEAR ALL CACHE"), _maintenance),
    "SET SQL_DIALECT": _sql_dialect,
})  # fmt: skip
