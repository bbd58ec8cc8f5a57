"""The tables without time and the views, as the meta group stores them (docs/internals/relations.md).

The rows of a table arrive in pieces, each in a log entry of its own. They gather in an *upload*, which no reader sees.
The entry with the last piece turns the upload into the table. So a table is replaced in one step.
"""

from dataclasses import dataclass, replace
from functools import cached_property
from typing import Annotated

from iotdb_cluster.errors import Busy, MalformedInput, RequestError, ValueRefused
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.protocol.payloads.records import encode_record, read_record
from iotdb_cluster.protocol.payloads.relations import DropRequest, StoreRequest
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.helpers.sizes import size_text
from iotdb_cluster.types.relations import (
    PIECE_BYTES,
    NoSuchRelation,
    Relation,
    RelationExists,
    RelationKind,
    WrongRelationKind,
    full_name,
)

UPLOAD_IDLE_MS = 60_000
"""The time without a piece after which an upload counts as abandoned. The next piece of another one removes it."""
TOKENS_MAX_COUNT = 256
"""How many finished changes are remembered, so that their repetitions have no effect."""

_RELATION_BYTES = 1_000
_COLUMN_BYTES = 200
"""The estimated memory of a description and of each of its columns, without their texts."""


@dataclass(frozen=True)
class PieceStored:
    """The log entry of a `StoreRequest`, with what the node that has received the request knows."""

    request: Annotated[StoreRequest, 1]
    incarnation: Annotated[int, 2]
    """The incarnation of the database, so that a late entry does not change a newer database at the same path."""
    at_ms: Annotated[int, 3]
    room_bytes: Annotated[int, 4]
    """The limit on all relations together. One table may take half of it, and so may all uploads together."""


@dataclass(frozen=True)
class DatabaseRenamed:
    """The last step of a rename: drops the emptied database, and gives its relations to the database `heir`.

    Because that is one entry, the rename cannot miss a table that is stored meanwhile.
    """

    database: Annotated[str, 1]
    incarnation: Annotated[int, 2]
    heir: Annotated[str, 3]


RelationChange = PieceStored | DropRequest | DatabaseRenamed

_CHANGES: tuple[type[RelationChange], ...] = (PieceStored, DropRequest, DatabaseRenamed)
"""The body of an entry is a position in this list as one byte, and then the record."""


def relation_payload(change: RelationChange) -> Payload:
    return Payload(EntryKind.RELATION, bytes((_CHANGES.index(type(change)),)) + encode_record(change))


def read_relation_change(reader: PayloadReader) -> RelationChange:
    if (number := reader.u8()) >= len(_CHANGES):
        raise MalformedInput(f"{number} is not a change of a table or view")
    return read_record(_CHANGES[number], reader)


def relation_bytes(relation: Relation, rows_bytes: int) -> int:
    """Return how much a relation counts against the limits, if its compressed rows have this size."""
    texts = "".join([relation.database, relation.name, relation.query, *[column.name for column in relation.columns]])
    return _RELATION_BYTES + _COLUMN_BYTES * len(relation.columns) + len(texts.encode(errors="replace")) + rows_bytes


@dataclass(frozen=True)
class StoredRelation:
    relation: Annotated[Relation, 1]
    pieces: Annotated[tuple[bytes, ...], 2] = ()

    @property
    def rows(self) -> bytes:
        return b"".join(self.pieces)

    @cached_property
    def size_bytes(self) -> int:
        return relation_bytes(self.relation, sum(map(len, self.pieces)))


@dataclass(frozen=True)
class Upload:
    token: Annotated[int, 1]
    received: Annotated[StoredRelation, 2]
    size_bytes: Annotated[int, 3]
    """The size that the table will have."""
    at_ms: Annotated[int, 4]


@dataclass(frozen=True)
class DatabaseRelations:
    database: Annotated[str, 1]
    changed_at: Annotated[int, 2] = 0
    """The index of the last entry that has stored or dropped one of them. Readers notice a change by it."""
    stored: Annotated[tuple[StoredRelation, ...], 3] = ()
    """The relations, sorted by name."""

    def find(self, name: str) -> StoredRelation | None:
        return next((stored for stored in self.stored if stored.relation.name == name), None)

    def get(self, name: str, kind: RelationKind) -> StoredRelation:
        """Return a relation of this kind. Raises `NoSuchRelation` or `WrongRelationKind`."""
        stored, shown = self.find(name), full_name(self.database, name)
        if stored is None:
            raise NoSuchRelation(f"the {kind.noun} {shown} does not exist")
        if stored.relation.kind is not kind:
            actual = stored.relation.kind
            raise WrongRelationKind(f"{shown} is a {actual.noun}, not a {kind.noun}: DROP {actual.name} removes it")
        return stored


@dataclass(frozen=True)
class Relations:
    databases: Annotated[tuple[DatabaseRelations, ...], 1] = ()
    """The databases that have or had relations, sorted by path."""
    uploads: Annotated[tuple[Upload, ...], 2] = ()
    tokens: Annotated[tuple[int, ...], 3] = ()
    """The tokens of the last finished changes, oldest first."""

    def of(self, database: str) -> DatabaseRelations:
        return self._by_database.get(database) or DatabaseRelations(database)

    @cached_property
    def _by_database(self) -> dict[str, DatabaseRelations]:
        return {relations.database: relations for relations in self.databases}

    @cached_property
    def stored_bytes(self) -> int:
        return sum(stored.size_bytes for relations in self.databases for stored in relations.stored)

    @cached_property
    def size_bytes(self) -> int:
        """The size of all relations and uploads, which is at least that of their section in a snapshot."""
        return self.stored_bytes + sum(upload.received.size_bytes for upload in self.uploads)

    def growth_bytes(self, request: StoreRequest) -> int:
        """Return how much `stored_bytes` grows if the relation is stored. The result may be negative."""
        old = self.of(request.relation.database).find(request.relation.name)
        return relation_bytes(request.relation, request.size_bytes) - (0 if old is None else old.size_bytes)

    def without_database(self, database: str) -> Relations:
        return replace(
            self,
            databases=tuple([relations for relations in self.databases if relations.database != database]),
            uploads=tuple([upload for upload in self.uploads if upload.received.relation.database != database]),
        )

    def for_copies(self, *, with_rows: bool) -> Relations:
        """Return the relations for a backup or another command, without uploads and tokens."""
        if with_rows:
            return Relations(self.databases)
        return Relations(
            tuple(
                replace(relations, stored=tuple(StoredRelation(stored.relation) for stored in relations.stored))
                for relations in self.databases
            )
        )

    def after_move(self, database: str, heir: str, index: int) -> Relations:
        """Return the state in which `heir` has the relations of a database, too. Raises `RelationExists`."""
        stored = list(self.of(heir).stored)
        for moved in self.of(database).stored:
            if self.of(heir).find(moved.relation.name) is not None:
                raise RelationExists(name_clash_text(moved.relation, heir))
            stored.append(replace(moved, relation=replace(moved.relation, database=heir)))
        return self._with_stored(heir, stored, index).without_database(database)

    def after_drop(self, drop: DropRequest, index: int) -> Relations:
        if drop.token in self.tokens:
            return self
        self.of(drop.database).get(drop.name, drop.kind)
        return self._after_change(drop.token, drop.database, drop.name, None, index)

    def after_piece(self, change: PieceStored, index: int) -> Relations:
        request, relation = change.request, change.request.relation
        if request.token in self.tokens:
            return self
        self.check_fits(change)
        upload = next((upload for upload in self.uploads if upload.token == request.token), None)
        pieces = () if upload is None or upload.received.relation != relation else upload.received.pieces
        if request.offset < len(pieces) * PIECE_BYTES:
            return self
        if request.offset > len(pieces) * PIECE_BYTES:
            raise RequestError(
                f"the table {relation.full_name} was not stored, because another import of it has begun, or its rows "
                "did not arrive for a minute: import it again"
            )
        if request.piece:
            pieces += (request.piece,)
        others = self._other_uploads(change)
        if request.is_last:
            stored = StoredRelation(replace(relation, version=index), pieces)
            after = replace(self, uploads=others)
            return after._after_change(request.token, relation.database, relation.name, stored, index)
        size_bytes = relation_bytes(relation, request.size_bytes)
        if size_bytes + sum(other.size_bytes for other in others) > change.room_bytes // 2:
            raise Busy("other large tables are being stored: try again in a minute")
        upload = Upload(request.token, StoredRelation(relation, pieces), size_bytes, change.at_ms)
        return replace(self, uploads=(*others, upload))

    def _other_uploads(self, change: PieceStored) -> tuple[Upload, ...]:
        """Return the uploads that continue beside this one. An import that a user has stopped does not hold up its
        repetition, because only the latest upload of a table continues."""
        return tuple(
            [
                upload
                for upload in self.uploads
                if upload.received.relation.path != change.request.relation.path
                and abs(change.at_ms - upload.at_ms) < UPLOAD_IDLE_MS
            ]
        )

    def check_fits(self, change: PieceStored) -> None:
        """Raise an error if the name is taken, or the relation is too large. So the first piece fails already."""
        request, relation = change.request, change.request.relation
        relations = self.of(relation.database)
        if (old := relations.find(relation.name)) is not None:
            if not request.replaces:
                remedy = "pass --replace" if relation.kind is RelationKind.TABLE else "use CREATE OR REPLACE VIEW"
                way = f"to exchange it, {remedy}" if old.relation.kind is relation.kind else "choose another name"
                raise RelationExists(f"the {old.relation.kind.noun} {relation.full_name} exists already: {way}")
            relations.get(relation.name, relation.kind)
        size_bytes = relation_bytes(relation, request.size_bytes)
        takes = f"the {relation.kind.noun} {relation.full_name} takes {size_text(size_bytes)} in compressed form"
        if size_bytes > change.room_bytes // 2:
            raise ValueRefused(f"{takes}, but the limit is {size_text(change.room_bytes // 2)}: store less")
        growth_bytes = self.growth_bytes(request)
        if growth_bytes > 0 and self.stored_bytes + growth_bytes > change.room_bytes:
            raise ValueRefused(
                f"{takes}. All tables and views together may take {size_text(change.room_bytes)}, and they have "
                f"{size_text(self.stored_bytes)} already: remove a table with DROP TABLE"
            )

    def _after_change(self, token: int, database: str, name: str, new: StoredRelation | None, index: int) -> Relations:
        stored = [stored for stored in self.of(database).stored if stored.relation.name != name]
        after = self._with_stored(database, stored if new is None else [*stored, new], index)
        return replace(after, tokens=(*self.tokens, token)[-TOKENS_MAX_COUNT:])

    def _with_stored(self, database: str, stored: list[StoredRelation], index: int) -> Relations:
        by_name = tuple(sorted(stored, key=lambda one: one.relation.name))
        by_database = self._by_database | {database: DatabaseRelations(database, index, by_name)}
        return replace(self, databases=tuple([by_database[path] for path in sorted(by_database)]))


def name_clash_text(relation: Relation, heir: str) -> str:
    """Return the refusal of a rename whose new database has a relation with the same name."""
    return (
        f"the {relation.kind.noun} {relation.full_name} cannot follow its database, because "
        f"{full_name(heir, relation.name)} exists. First remove one of them with DROP TABLE or DROP VIEW"
    )
