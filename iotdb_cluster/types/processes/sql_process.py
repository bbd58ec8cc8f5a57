"""The names and messages on which a node, its gateway and the process behind its PostgreSQL port agree."""

import json
from collections.abc import Sequence
from typing import NamedTuple

SETTINGS_VARIABLE = "IOTDB_STANDARD_SQL_SETTINGS"
"""The environment variable in which the process gets the node's settings, as JSON and without the secret ones."""

SPILL_DIRECTORY = "standard_sql"
"""The subdirectory of the data directory to which queries that exceed their memory write temporary files."""

EXIT_IDLE = 0
"""The exit status of a process that has had no connection for some minutes. That is no failure."""

ALL_DATABASES = "root"
"""The name of a database with which a client of the port gets all databases on its search path."""

TLS_REQUEST = 80_877_103
GSS_REQUEST = 80_877_104
"""The codes with which a client of the port asks for encryption."""

BROWSER_OPTION = "for_browser"
"""The startup option with which the gateway says that its client is a browser, which waits for no lost quorum."""
ARROW_OPTION = "iotdb_arrow_results"
"""The startup option with which a client gets each schema and batch as a CopyData message in Arrow's IPC format."""

STATEMENT_MAX_CHARACTERS = 2_000
"""The length at which a statement is cut off in the list of queries.

This limits the memory for the statements of open queries.
"""


class QueryRequest(NamedTuple):
    """A node's request to list the running queries with a given user and id, or with `kill` to end them.

    An empty string matches all.

    Requests and responses are lines of JSON. A response repeats the `number`.
    """

    number: int
    user: str
    query_id: str
    kill: bool

    def encoded(self) -> bytes:
        return json.dumps(self).encode() + b"\n"

    @classmethod
    def decoded(cls, line: bytes) -> QueryRequest:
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
    """Decode the response to a `QueryRequest` into the number of the request and the running queries.

    Raises `ValueError`.
    """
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
