"""Parses a statement of today's clients.

The functions of this package return None for statements that are the same as in 2020. The grammar of 2020 parses those.
"""

from datetime import tzinfo

from iotdb_cluster.errors import SqlError, Unsupported
from iotdb_cluster.sql.current import accounts, data, schema, select
from iotdb_cluster.sql.current.tokens import Tokens, content_of, raise_semantic_error
from iotdb_cluster.sql.limits import MAX_STATEMENT_CHARACTERS
from iotdb_cluster.sql.parse import parse as parse_common
from iotdb_cluster.sql.parse_error import ParseError
from iotdb_cluster.sql.statements import Statement
from iotdb_cluster.sql.tree import ExplainQuery, KillQueries, StatementSequence
from iotdb_cluster.types.precision import Precision

_UNSUPPORTED = {
    "TEMPLATE": "device templates are", "TEMPLATES": "device templates are", "TRIGGER": "triggers are",
    "TRIGGERS": "triggers are", "FUNCTION": "user-defined functions are", "PIPE": "pipes are", "PIPES": "pipes are",
    "PIPEPLUGIN": "pipes are", "PIPEPLUGINS": "pipes are", "TOPIC": "subscriptions are", "TOPICS": "subscriptions are",
    "SUBSCRIPTIONS": "subscriptions are", "CQ": "continuous queries are", "CQS": "continuous queries are",
    "CONTINUOUS": "continuous queries are", "MODEL": "models are", "MODELS": "models are", "VIEW": "views are",
    "TABLE": "the table model is", "TABLES": "the table model is",
}  # fmt: skip
_VERBS = frozenset({"CREATE", "DROP", "DELETE", "SHOW", "ALTER", "SET", "UNSET", "START", "STOP", "DEACTIVATE"})


def parse(text: str, *, zone: tzinfo, now: int, precision: Precision = Precision.MS) -> Statement:
    """Parse a statement. Times without an offset are in `zone`. `now()` is `now`, which counts in `precision`.

    Raises `SqlError` for wrong syntax, `RequestError` for statements without a valid meaning, and `Unsupported` for
    features of Apache IoTDB that this project does not have.
    """
    if len(text) > MAX_STATEMENT_CHARACTERS:
        raise SqlError(f"the statement is longer than {MAX_STATEMENT_CHARACTERS} characters", line=1, column=1)
    try:
        tokens = Tokens(text, zone, now, precision)
        statement = _statement(tokens)
        if statement is not None:
            tokens.finish()
            return statement
        _check_supported(tokens)
    except ParseError as error:
        raise error.to_error(text) from None
    return parse_common(text, zone=zone, now=now, precision=precision)


def _statement(tokens: Tokens) -> Statement | None:
    """The statement, or None if the grammar of 2020 parses it."""
    match tokens.next.upper:
        case "SELECT":
            tokens.take()
            return select.query(tokens)
        case "EXPLAIN" if tokens.accept("EXPLAIN", "SELECT"):
            return ExplainQuery(select.query(tokens))
        case "INSERT":
            tokens.take()
            return data.insert(tokens)
        case "DELETE" if tokens.accept("DELETE", "FROM"):
            return data.delete(tokens)
        case "KILL":
            tokens.take()
            return _kill(tokens)
    return _about_schema(tokens)


def _kill(tokens: Tokens) -> Statement:
    if tokens.accept("ALL", "QUERIES"):
        return KillQueries()
    tokens.expect("QUERY")
    if tokens.next.kind != "string":
        tokens.refuse("the id of a query in quotes")
    query_id = content_of(tokens.take())
    if not query_id:
        raise_semantic_error("the id of the query is empty: SHOW QUERIES lists the ids")
    return KillQueries(query_id)


def _about_schema(tokens: Tokens) -> Statement | None:
    start = tokens.position
    found: Statement | None = None
    if tokens.accept("CREATE"):
        found = schema.create(tokens)
    elif tokens.accept("DELETE") or tokens.accept("DROP"):
        found = schema.delete(tokens)
    elif tokens.accept("ALTER", "TIMESERIES"):
        found = schema.alter(tokens)
    elif tokens.accept("SET", "STORAGE", "GROUP", "TO"):
        found = schema.set_storage_group(tokens)
    elif tokens.accept("SET", "TTL", "TO"):
        found = schema.set_ttl(tokens)
    elif tokens.accept("UNSET", "TTL"):
        found = schema.unset_ttl(tokens)
    elif tokens.accept("SHOW"):
        found = schema.show(tokens)
    elif tokens.accept("CLEAR", "CACHE"):
        found = StatementSequence(())  # There are no caches that a user could need to clear.
    elif tokens.accept("COUNT"):
        found = schema.count(tokens)
    else:
        found = accounts.account(tokens)
    if found is None:
        tokens.position = start
    return found


def _check_supported(tokens: Tokens) -> None:
    """Raise `Unsupported` for features that only Apache IoTDB has."""
    if tokens.next.upper in _VERBS:
        for distance in (1, 2):
            what = _UNSUPPORTED.get(tokens.peek(distance).upper)
            if what:
                raise Unsupported(f"{what} not supported")
