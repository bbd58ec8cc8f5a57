"""Runs the statements of the console.

Unlike the REST interface, it returns the first rows of a result that is too large, and sends a number as a string if
JavaScript would round it.
"""

import math
from collections.abc import Generator
from dataclasses import asdict
from http import HTTPStatus
from itertools import islice
from typing import Any

import pyarrow as pa
from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.console.downloads import download_of
from iotdb_cluster.apps.gateway.requests import Call, HttpRefused, StreamedResponse
from iotdb_cluster.apps.gateway.result_formats import CSV, JSON_MAX_BYTES, LongJsonResponse, shown_bytes
from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.apps.standard_sql.protocol.effects import may_change_cluster, question_before
from iotdb_cluster.apps.standard_sql.protocol.tokens import split_statements
from iotdb_cluster.client.base_session import FETCH_ROWS, first_words
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.interactive.advice import message_with_hints, notes_for
from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.interactive.script import Traits, may_have_password, statements_in, traits_of
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.dialect import STANDARD, SqlDialect

ROW_LIMIT = 1_000
SCRIPT_MAX_BYTES = 1024 * 1024
STATEMENTS_MAX_COUNT = 1_000
NUMBER_BYTES = 16
"""The estimated size of a number in JSON."""
SAFE_INTEGER = 2**53 - 1
"""The largest integer that JavaScript represents exactly. It rounds larger ones."""


def run(call: Call) -> Response:
    """Handle POST `/api/sql?limit=`, which runs the statement in the body. The response to a query has `columns`.

    With `advice=true`, the response also has `hints`. A statement that destroys data then does not run, and only
    returns the question `confirm`, until the request has `confirmed=true`.

    The tree and the charts set `skip_missing=true` for their own queries, and explain a missing series themselves.
    """
    limit = call.number("limit", ROW_LIMIT)
    kind = ClientKind.LIBRARY if call.parameter("skip_missing") == "true" else ClientKind.TOOL
    with call.session(for_user_sql=True, kind=kind) as session:
        sql = _text_of(call)
        if call.parameter("advice") != "true":
            return LongJsonResponse(_execute(session, sql, limit))
        return LongJsonResponse(_advised(session, sql, limit, is_confirmed=call.parameter("confirmed") == "true"))


def download(call: Call) -> Response:
    """Handle POST `/api/sql/download`, which returns the whole result of the query in the body as CSV.

    The session is always guarded, so a series that does not exist is an error, and not a missing column.
    """

    def parts() -> Generator[bytes]:
        with call.session(for_user_sql=True, kind=ClientKind.TOOL) as session:
            yield from download_of(session, _text_of(call))

    return StreamedResponse(call.gateway, parts(), CSV)


def split(call: Call) -> Response:
    """Handle POST `/api/sql/split?dialect=`, which splits and describes the script in the body without running it.

    The response lists the `statements`, each with its `sql` and its `Traits`, without the comments between them.
    `has_password` is true if the script may contain a password, so that the console must not store it. In standard
    SQL, a statement also has the question `confirm`, which is null unless the user must agree before it runs.
    """
    dialect = call.parameter("dialect", SqlDialect.CURRENT)
    with call.session():
        text = _text_of(call)
    if len(call.body) > SCRIPT_MAX_BYTES:
        raise _too_long(f"{SCRIPT_MAX_BYTES:,} bytes")
    statements = _statements_of(text, dialect)
    if len(statements) > STATEMENTS_MAX_COUNT:
        raise _too_long(f"{STATEMENTS_MAX_COUNT:,} statements")
    described = [{"sql": sql, **asdict(_traits_of(sql, dialect, call.account.user))} for sql in statements]
    if dialect == STANDARD:
        described = [{**each, "confirm": question_before(each["sql"])} for each in described]
    has_password = may_have_password(text, SqlDialect.CURRENT if dialect == STANDARD else SqlDialect(dialect))
    return JSONResponse({"statements": described, "has_password": has_password})


def _traits_of(sql: str, dialect: str, user: str) -> Traits:
    if dialect == STANDARD:
        return Traits(only_reads=not may_change_cluster(sql), changes_session=first_words(sql)[0] == "SET")
    return traits_of(sql, SqlDialect(dialect), user)


def _statements_of(text: str, dialect: str) -> list[str]:
    if dialect == STANDARD:
        try:
            return split_statements(text)
        except PgError as error:
            raise HttpRefused(HTTPStatus.BAD_REQUEST, error.message) from None
    if dialect not in tuple(SqlDialect):
        raise HttpRefused(HTTPStatus.BAD_REQUEST, f"dialect is {dialect[:40]!r}: choose current, 2020 or {STANDARD}")
    return list(islice(statements_in(text, SqlDialect(dialect)), STATEMENTS_MAX_COUNT + 1))


def _too_long(limit: str) -> HttpRefused:
    text = f"a script has at most {limit} here, so nothing has run: pipe it into iotdb-cluster sql"
    return HttpRefused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, text)


def _text_of(call: Call) -> str:
    try:
        return call.body.decode()
    except UnicodeDecodeError as error:
        raise HttpRefused(HTTPStatus.BAD_REQUEST, f"the statement is not UTF-8: {error}") from None


def _advised(session: InternalSession, sql: str, limit: int, *, is_confirmed: bool) -> dict[str, Any]:
    question = None if is_confirmed else confirmation_for(session, sql)
    if question is not None and question.series:
        return {"confirm": question.message}
    try:
        found = _execute(session, sql, limit)
    except RequestError as error:
        if is_transient(error):
            raise
        raise RequestError(message_with_hints(session, sql, error), code=error.code) from error
    hints = notes_for(session, sql, found_nothing=bool(found) and not any(found["columns"]))
    return {**found, "hints": hints}


def _execute(session: InternalSession, sql: str, limit: int) -> dict[str, Any]:
    """Run a statement, and return its result by column, limited to `limit` rows and about `JSON_MAX_BYTES`.

    The key `is_cut` tells whether the result has more rows.
    """
    result = session.execute(sql, fetch_size=min(limit + 1, FETCH_ROWS))
    if result is None:
        return {}
    fields = zip(result.schema.types[result.has_time :], result.type_names, strict=True)
    types = ["TIMESTAMP" if pa.types.is_timestamp(kind) else name for kind, name in fields]
    result.keeps_bytes = True
    kinds = ["TIMESTAMP"] * result.has_time + types
    columns: list[list[Any]] = [[] for _ in kinds]
    size, is_cut = 0, False
    with result:
        for number, row in enumerate(result):
            is_cut = number == limit or size > JSON_MAX_BYTES
            if is_cut:
                break
            for column, value, kind in zip(columns, row, kinds, strict=True):
                column.append(_exact(value, kind))
                size += len(value) if isinstance(value, str) else NUMBER_BYTES
    times = columns.pop(0) if result.has_time else None
    return {"names": result.columns, "types": types, "times": times, "columns": columns, "is_cut": is_cut}


def _exact(value: Any, kind: str) -> Any:
    """Convert a value for JSON without losing precision.

    A value that JSON or JavaScript cannot represent becomes a string, and the type of the column distinguishes it from
    a real string.
    """
    if isinstance(value, str):
        return shown_bytes(value, kind)
    return exact_number(value)


def exact_number(value: Any) -> Any:
    """Return a value unchanged, but as a string if it is NaN, infinite, or an integer that JavaScript would round."""
    if isinstance(value, float) and not math.isfinite(value):
        return str(value).replace("nan", "NaN").replace("inf", "Infinity")
    return str(value) if isinstance(value, int) and abs(value) > SAFE_INTEGER else value
