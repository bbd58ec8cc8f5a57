"""Lists, reads, stores and drops tables without time and views (docs/internals/relations.md)."""

import secrets
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pyarrow as pa

from iotdb_cluster.errors import MalformedInput, RemoteError
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.relations import DropRequest, FindRequest, FoundRelations, StoreRequest
from iotdb_cluster.protocol.payloads.table_rows import decode_table, encode_table
from iotdb_cluster.types.relations import (
    PIECE_BYTES,
    NoSuchRelation,
    Relation,
    RelationExists,
    RelationKind,
    WrongRelationKind,
)

_ERRORS = {error.code: error for error in (RelationExists, NoSuchRelation, WrongRelationKind)}


def _new_token() -> int:
    return secrets.randbits(63)


class RelationCalls:
    """Sends the requests about relations. `database` is always a path in stored form, and `name` a bare name.

    `call` gets the name of a method and its request. It may repeat any call, because a change has its effect only once.
    """

    def __init__(self, call: Callable[[str, bytes], Any], new_token: Callable[[], int] = _new_token) -> None:
        self._send = call
        self._new_token = new_token

    def list(self, database: str) -> tuple[Relation, ...]:
        """Return the tables and views that the user may read, by name. `own_schema_version` changes with them."""
        return self._find(FindRequest(database)).relations

    def read_table(self, database: str, name: str) -> tuple[Relation, pa.Table]:
        """Return the present version of a table with its rows. Raises `NoSuchRelation` or `WrongRelationKind`."""
        relation, rows = self.read_encoded(database, name)
        return relation, decode_table(relation, rows)

    def read_encoded(self, database: str, name: str) -> tuple[Relation, bytes]:
        """Return a table like `read_table`, but its rows as the cluster stores them."""
        found = self._find(FindRequest(database, name))
        if len(found.relations) != 1:
            raise MalformedInput(f"a node has sent {len(found.relations)} tables instead of one")
        return found.relations[0], found.rows

    def store_table(self, database: str, name: str, rows: pa.Table, *, replace: bool = False) -> Relation:
        """Store a table, and return its description. A missing database is created, as by a write.

        Raises `RelationExists` if the name is taken, unless the table is to be replaced.
        """
        relation, encoded = encode_table(database, name, rows)
        self._store(StoreRequest(self._new_token(), relation, replace), encoded)
        return relation

    def check_table(self, database: str, name: str, rows: pa.Table, *, replace: bool = False) -> None:
        """Raise the error that `store_table` would raise now, and change nothing."""
        relation, encoded = encode_table(database, name, rows)
        request = StoreRequest(
            self._new_token(), relation, replace, len(encoded), 0, encoded[:PIECE_BYTES], is_trial=True
        )
        self._call("storeRelation", request)

    def store_view(self, database: str, name: str, query: str, *, replace: bool = False) -> None:
        """Store the text of a view in an existing database. The errors are those of `store_table`."""
        view = Relation(database, name, RelationKind.VIEW, query=query)
        self._store(StoreRequest(self._new_token(), view, replace), b"")

    def store_copy(self, relation: Relation, rows: bytes, *, replace: bool = False) -> None:
        """Store a relation from a backup or another database, as the main account.

        Its database may still be being restored, and a table of points may have the same name.
        """
        self._store(StoreRequest(self._new_token(), relation, replace, is_copy=True), rows)

    def drop(self, database: str, name: str, kind: RelationKind) -> None:
        """Remove a table or a view. Raises `NoSuchRelation` or `WrongRelationKind`."""
        self._call("dropRelation", DropRequest(self._new_token(), database, name, kind))

    def _store(self, request: StoreRequest, rows: bytes) -> None:
        for offset in range(0, len(rows) or 1, PIECE_BYTES):
            piece = rows[offset : offset + PIECE_BYTES]
            self._call("storeRelation", replace(request, size_bytes=len(rows), offset=offset, piece=piece))

    def _find(self, request: FindRequest) -> FoundRelations:
        return decode_message(FoundRelations, self._call("findRelations", request))

    def _call(self, method: str, request: object) -> Any:
        try:
            return self._send(method, encode_record(request))
        except RemoteError as error:
            if error.code in _ERRORS:
                raise _ERRORS[error.code](error.message) from None
            raise
