"""The names and messages on which a node, its gateway and the process behind its PostgreSQL port agree."""

import json
from collections.abc import Sequence
from typing import NamedTuple

SETTINGS_VARIABLE = "IOTDB_STANDARD_SQL_SETTINGS"
"""The process gets the node's settings in this environment variable, as JSON and without the secret ones."""

SPILL_DIRECTORY = "standard_sql"
"""In the data directory. Queries that exceed their memory write temporary files there."""

EXIT_IDLE = 0
"""The exit status of a process that has had no connection for some minutes. That is no failure."""

TLS_REQUEST = 80_877_103
GSS_REQUEST = 80_877_104
"""The codes with which a client of the port asks for encryption."""

ARROW_OPTION = "iotdb_arrow_results"
"""With this startup option, a client gets each schema and batch as a CopyData message with Arrow's IPC format."""

STATEMENT_MAX_CHARACTERS = 2_000
"""The rest of a longer statement is not listed. This limits the memory for the statements of open queries."""


class QueryRequest(NamedTuple):
    """The node asks for the running queries of a user with an id; an empty string matches all. With `kill`, they end.

    Requests and responses are lines of JSON. A response repeats the `number`.
    """

    number: int
    user: str
    query_id: str
    kill: bool

    def encoded(self) -> bytes:
        return json.dumps(self).encode() + b"\n"

    @classmethod
    def decoded(cls, line: bytes) -> "QueryRequest":
        return cls(*json.loads(line))


class PortQuery(NamedTuple):
    """A statement that runs on the PostgreSQL port."""

    id: str
    elapsed_ms: int
    statement: str
    user: str
    address: str


def encode_response(number: int, queries: Sequence[PortQuery]) -> bytes:
    return json.dumps([number, queries]).encode() + b"\n"


def decode_response(line: bytes) -> tuple[int, list[PortQuery]]:
    """Raises `ValueError`."""
    try:
        number, rows = json.loads(line)
        return number, [_checked(PortQuery(*row)) for row in rows]
    except (TypeError, RecursionError) as error:
        raise ValueError(f"a malformed list of queries: {error}") from error


def _checked(query: PortQuery) -> PortQuery:
    if not isinstance(query.elapsed_ms, int) or not 0 <= query.elapsed_ms < 2**40:
        raise ValueError("a query has no valid duration")
    # This raises for other types than strings, and for strings that Thrift cannot carry.
    for text in (query.id, query.statement, query.user, query.address):
        str.encode(text)
    return query
