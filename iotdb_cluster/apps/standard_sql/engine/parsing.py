"""Turns the text of a query into a tree, and refuses all other statements."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import pairwise
from math import inf

import sqlglot
from sqlglot import exp
from sqlglot.parsers.postgres import PostgresParser
from sqlglot.tokens import Token, TokenType  # type: ignore[attr-defined]

from iotdb_cluster.apps.standard_sql.engine.column_names import name_columns
from iotdb_cluster.apps.standard_sql.engine.literals import has_plain_placeholders, without_literals
from iotdb_cluster.apps.standard_sql.engine.ranges import replace_range_tests
from iotdb_cluster.apps.standard_sql.engine.templates import UNPARSED, find_all, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.zone_warnings import zones_in
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState, write_refused

MAX_PARAMETERS = 65_535
"""The most parameters that a statement can have. The protocol counts them in 16 bits."""

_CACHED_CHARACTERS = 20_000
_NODES_A_TOKEN = 20
"""The most tree nodes that the parser may create per token. sqlglot parses some forms twice, such as `ARRAY[...]`.

If such forms nest, only this limit bounds its work.
"""

_TOKEN_BYTES = 4_000
"""The memory that each token of a statement takes while it is parsed, translated and planned, as measured for IN."""
_ELEMENT_BYTES = 17_000
"""The same for each element of an array, as measured for `= ANY($1)`."""

_POSTGRES = sqlglot.Dialect.get_or_raise("postgres")

_QUERIES = frozenset({"SELECT", "WITH", "VALUES", "TABLE", "("})
_WRITES = frozenset(
    {"INSERT", "UPDATE", "DELETE", "MERGE", "COPY", "TRUNCATE", "CREATE", "ALTER", "DROP", "COMMENT", "GRANT", "REVOKE"}
    | {"VACUUM", "ANALYZE", "REINDEX", "CLUSTER", "REFRESH", "LOCK", "CALL", "DO", "NOTIFY", "IMPORT", "CHECKPOINT"}
    | {"LOAD", "INSTALL", "ATTACH", "DETACH", "EXPORT", "PRAGMA"}
)

_UNPARSED_FUNCTIONS = frozenset(
    {"date_bin", "date_part", "date_trunc", "make_interval", "substr", "to_char", "to_date", "to_timestamp", "to_hex"}
)
"""The functions that we hide from sqlglot's parser, because it would lose or change their arguments."""

_PRECISION = [TokenType.L_PAREN, TokenType.NUMBER, TokenType.R_PAREN]
_NO_TYPES = {TokenType.NULL, TokenType.UNION}
_STRINGS = (TokenType.STRING, TokenType.BYTE_STRING, TokenType.HEREDOC_STRING, TokenType.UNICODE_STRING)


class _Parser(PostgresParser):
    """The parser for PostgreSQL's dialect, with DuckDB's joins and QUALIFY.

    PostgreSQL would take their first words for aliases, so that `a ANTI JOIN b` became an inner join.
    """

    TABLE_ALIAS_TOKENS = PostgresParser.TABLE_ALIAS_TOKENS - {
        TokenType.ANTI,
        TokenType.ASOF,
        TokenType.QUALIFY,
        TokenType.SEMI,
    }


@dataclass(frozen=True, slots=True)
class Query:
    """A parsed query. Connections share it, so its `tree` must not be changed."""

    tree: exp.Expr
    """The tree of the query's form. It has a placeholder for each of the `literals`."""
    parameter_count: int
    is_explain: bool = False
    zones: frozenset[str] = frozenset()
    """The time zones that the query names."""
    form: str | None = None
    """The text from which the tree was parsed, or None if it is too long to be cached."""
    literals: tuple[str, ...] = ()
    full_names: tuple[tuple[str, str, str], ...] = ()
    """The database, the schema and the name of each table for which the query gives all three."""


def check_arrays(values: Iterable[object], most_bytes: float) -> None:
    """Raise `PgError` if the translation of the arrays among some values would need more than `most_bytes` of memory.

    An array is a list, or a string such as `{1,2}`.
    """
    count = 0
    for value in values:
        if isinstance(value, list):
            count += len(value)
        elif isinstance(value, str) and value.lstrip().startswith("{"):
            count += value.count(",") + 1
    if count * _ELEMENT_BYTES > most_bytes:
        raise PgError(
            SqlState.OUT_OF_MEMORY,
            f"the arrays of the statement have {count:,} elements, but pg_memory_limit_mb leaves memory for "
            f"{int(most_bytes // _ELEMENT_BYTES):,}: divide it into several queries",
        )


def parse(text: str, most_bytes: float = inf) -> Query:
    """Parse one query, or EXPLAIN of one. Raises `PgError` for anything else.

    A long query is refused before it is parsed if its translation would need more than `most_bytes` of memory.
    """
    if len(text) > _CACHED_CHARACTERS:
        return _parse(text, most_bytes)
    form, literals = without_literals(text)
    query = _parsed_form(form, len(literals)) if literals else None
    return _parsed_text(text) if query is None else replace(query, literals=literals)


def tree_as_written(text: str) -> exp.Expr:
    """Parse a query into a new tree that has its literals, and whose names know their positions in the text."""
    return (_parse(text) if len(text) > _CACHED_CHARACTERS else _parsed_text(text)).tree.copy()


@lru_cache(256)
def _parsed_form(form: str, placeholder_count: int) -> Query | None:
    """Parse a text with placeholders. Returns None if the query must be parsed with its literals."""
    try:
        query = _parse(form)
    except PgError:
        return None  # The message must quote the user's own text.
    return replace(query, form=form) if has_plain_placeholders(query.tree, placeholder_count) else None


@lru_cache(256)
def _parsed_text(text: str) -> Query:
    return replace(_parse(text), form=text)


def nested_too_deeply() -> PgError:
    return PgError(SqlState.STATEMENT_TOO_COMPLEX, "the statement is nested too deeply: divide it with WITH")


def _parse(text: str, most_bytes: float = inf) -> Query:
    try:
        return _query_of(text, most_bytes)
    except sqlglot.ParseError as error:
        if isinstance(error.__context__, RecursionError) or str(error).startswith("Maximum number of AST nodes"):
            raise nested_too_deeply() from None
        near = error.errors[0].get("highlight") if error.errors else None
        message = f'syntax error at or near "{near}"' if near else f"syntax error: {error}"
        raise PgError(SqlState.SYNTAX_ERROR, message) from None
    except sqlglot.TokenError:
        raise PgError(SqlState.SYNTAX_ERROR, "syntax error: a quote or a comment is not closed") from None
    except RecursionError:
        raise nested_too_deeply() from None


def _query_of(text: str, most_bytes: float) -> Query:
    tokens = _POSTGRES.tokenize(text)
    is_explain = bool(tokens) and _word(tokens[0]) == "EXPLAIN"
    if is_explain:
        # sqlglot takes all that follows EXPLAIN for one string.
        text = text[tokens[0].end + 1 :]
        tokens = _POSTGRES.tokenize(text)
    while tokens and tokens[-1].token_type is TokenType.SEMICOLON:
        tokens.pop()
    _check_first_word(tokens)
    check_arrays([token.text for token in tokens if token.token_type in _STRINGS], most_bytes)
    if len(tokens) * _TOKEN_BYTES > most_bytes:
        raise PgError(
            SqlState.OUT_OF_MEMORY,
            f"the statement has {len(tokens):,} words, numbers and signs, but pg_memory_limit_mb leaves memory for "
            f"{int(most_bytes // _TOKEN_BYTES):,}: divide it into several queries",
        )

    tree, *others = _Parser(dialect=_POSTGRES, max_nodes=_NODES_A_TOKEN * (100 + len(tokens))).parse(
        _prepared(tokens, text), text
    )
    if others:
        raise PgError(SqlState.SYNTAX_ERROR, "only one statement is possible here")
    assert tree is not None, "the statement has a first word"
    _check_only_reads(tree)
    for identifier in tree.find_all(exp.Identifier):
        if not identifier.quoted:
            identifier.set("this", identifier.name.lower())
    _unify_memberships(tree)
    name_columns(tree, text)
    replace_range_tests(tree)
    full_names = tuple(
        (node.catalog, node.db, node.table if isinstance(node, exp.Column) else node.name)
        for node in tree.walk()
        if isinstance(node, exp.Table | exp.Column) and node.catalog
    )
    return Query(tree, _parameter_count(tree), is_explain, frozenset(zones_in(tree)), full_names=full_names)


def _unify_memberships(tree: exp.Expr) -> None:
    """Normalize the right side of IN, ANY and ALL in a tree: VALUES and SELECT go into a `Subquery`, and an array into
    parentheses."""
    for function in find_all(tree, exp.Anonymous):
        # sqlglot takes `ALL(array)` and `SOME(array)` for the calls of functions.
        kind = {"all": exp.All, "some": exp.Any}.get(function_name(function))
        if kind is not None and len(function.expressions) == 1:
            function.replace(kind(this=exp.Paren(this=function.expressions[0])))
    for node in find_all(tree, exp.In, exp.Any, exp.All):
        if not isinstance(node, exp.In):
            members = without_parentheses(node.this)
            if isinstance(members, exp.Values | exp.Select | exp.SetOperation):
                node.set("this", exp.Subquery(this=members))
        elif len(node.expressions) == 1 and isinstance(node.expressions[0], exp.Values):
            node.set("query", exp.Subquery(this=node.expressions[0]))
            node.set("expressions", None)


def _check_first_word(tokens: Sequence[Token]) -> None:
    if not tokens:
        raise PgError(SqlState.SYNTAX_ERROR, "syntax error at end of input")
    first = _word(tokens[0])
    if first in _WRITES:
        raise write_refused(first)
    if first not in _QUERIES:
        raise PgError(SqlState.SYNTAX_ERROR, f'syntax error at or near "{tokens[0].text[:100]}"')


def _check_only_reads(tree: exp.Expr) -> None:
    for node in tree.walk():
        if isinstance(node, exp.Into):
            raise write_refused("SELECT INTO")
        if isinstance(node, exp.Lock):
            raise write_refused("SELECT FOR UPDATE")
        if isinstance(node, exp.DML | exp.DDL | exp.Command):
            raise write_refused(node.key.upper())
    if not isinstance(tree, exp.Query | exp.Values):
        raise PgError(SqlState.SYNTAX_ERROR, "syntax error: the statement is no query")


def _prepared(tokens: Sequence[Token], text: str) -> list[Token]:
    _read_prefixed_integers(tokens, text)
    _rename_position_calls(tokens)
    prepared = list(_unqualified(tokens))
    _check_interval_fields(prepared)
    for token, following in pairwise(prepared):
        if following.token_type is TokenType.L_PAREN and _word(token).lower() in _UNPARSED_FUNCTIONS:
            token.text = UNPARSED + token.text
        if following.token_type is TokenType.L_BRACKET and token.token_type is TokenType.OBJECT_IDENTIFIER:
            # sqlglot cannot parse `oid[]`. An oid is an unsigned integer, which PostgreSQL has under no other name.
            token.token_type, token.text = TokenType.UINT, "UINT"
        if token.token_type is TokenType.ALIAS and following.token_type is TokenType.SELECT:
            # In a query, this can only be the name of a column. Metabase has one.
            following.token_type = TokenType.VAR
    return _with_enclosed_constants(prepared)


def _read_prefixed_integers(tokens: Sequence[Token], text: str) -> None:
    """Turn tokens such as `0x0F` into number tokens.

    `0x0F` is an integer and `x'0F'` is a bit string, but sqlglot has one kind of token for both.
    """
    for token in tokens:
        base = {TokenType.HEX_STRING: 16, TokenType.BIT_STRING: 2}.get(token.token_type)
        if base is not None and text[token.start] == "0" and len(token.text) <= 64:
            token.token_type, token.text = TokenType.NUMBER, str(int(token.text, base))


def _with_enclosed_constants(tokens: Sequence[Token]) -> list[Token]:
    """Put a typed constant such as `timestamptz '...'` in parentheses if a `::` cast follows. sqlglot would apply the
    `::` cast to the bare string first."""
    enclosed: list[Token] = []
    for token, following in zip(tokens, [*tokens[1:], None], strict=True):
        is_cast = token.token_type in _STRINGS and following is not None and following.token_type is TokenType.DCOLON
        start = _start_of_type(enclosed) if is_cast else None
        enclosed.append(token)
        if start is not None:
            enclosed.insert(start, Token(TokenType.L_PAREN, "("))
            enclosed.append(Token(TokenType.R_PAREN, ")"))
    return enclosed


def _start_of_type(tokens: Sequence[Token]) -> int | None:
    """Return the position at which a type name starts if the tokens end with one, or else None."""
    end = len(tokens)
    if [_word(token) for token in tokens[-3:]] in (["WITH", "TIME", "ZONE"], ["WITHOUT", "TIME", "ZONE"]):
        end -= 3
    if end > 3 and [token.token_type for token in tokens[end - 3 : end]] == _PRECISION:
        end -= 3
    return end - 1 if end and tokens[end - 1].token_type in _Parser.TYPE_TOKENS - _NO_TYPES else None


def _rename_position_calls(tokens: Sequence[Token]) -> None:
    """Rename a quoted or schema-qualified call `position(string, part)` to `strpos`, which is what it means.

    sqlglot would swap its arguments.
    """
    for previous, name, following in zip(tokens, tokens[1:], tokens[2:], strict=False):
        is_plain_name = name.token_type is TokenType.IDENTIFIER or previous.token_type is TokenType.DOT
        if is_plain_name and _word(name) == "POSITION" and following.token_type is TokenType.L_PAREN:
            name.text = "strpos"


def _check_interval_fields(tokens: Sequence[Token]) -> None:
    """Raise `PgError` for an interval such as `interval '1.5' hour`, whose value is not a whole number.

    PostgreSQL truncates it to whole hours, but in sqlglot's tree it equals `interval '1.5 hour'`.
    """
    for keyword, value, field in zip(tokens, tokens[1:], tokens[2:], strict=False):
        is_interval = keyword.token_type is TokenType.INTERVAL and value.token_type is TokenType.STRING
        is_cut = is_interval and _word(field) in ("YEAR", "MONTH", "DAY", "HOUR", "MINUTE")
        if is_cut and field.token_type is not TokenType.IDENTIFIER and not value.text.strip(" +-").isdigit():
            text = f"only a whole number may stand before {_word(field)}: put the unit in the string, as in '1.5 hours'"
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)


def _unqualified(tokens: Sequence[Token]) -> Iterator[Token]:
    """Yield the tokens without the prefix `pg_catalog.`, and with `OPERATOR(pg_catalog.~)` reduced to `~`."""
    words = [_word(token) for token in tokens]
    at = 0
    while at < len(tokens):
        if words[at : at + 4] == ["OPERATOR", "(", "PG_CATALOG", "."] and ")" in words[at:]:
            end = words.index(")", at)
            yield from tokens[at + 4 : end]
            at = end + 1
        elif words[at : at + 2] == ["PG_CATALOG", "."]:
            at += 2
        else:
            yield tokens[at]
            at += 1


def _word(token: Token) -> str:
    return "" if token.token_type in _STRINGS else token.text.upper()


def _parameter_count(tree: exp.Expr) -> int:
    count = 0
    for node in tree.find_all(exp.Parameter, exp.Placeholder):
        if not (node.name.isascii() and node.name.isdigit() and 1 <= int(node.name) <= MAX_PARAMETERS):
            raise PgError(SqlState.SYNTAX_ERROR, f'syntax error at or near "{node.sql()}": parameters are $1, $2, ...')
        count = max(count, int(node.name))
    return count
