"""The requests and the response of the calls `findRelations`, `storeRelation` and `dropRelation`."""

from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.relations import PIECE_BYTES, Relation, RelationKind


@dataclass(frozen=True)
class FindRequest:
    database: Annotated[str, 1]
    table: Annotated[str, 2] = ""
    """The name of the one table whose rows are wanted. Without it, all relations are listed without their rows."""


@dataclass(frozen=True)
class FoundRelations:
    relations: Annotated[tuple[Relation, ...], 1] = ()
    rows: Annotated[bytes, 2] = b""
    """The rows of the requested table, in the form of `table_rows.py`."""


@dataclass(frozen=True)
class StoreRequest:
    """A view, or one piece of a table's rows. The last piece stores the table."""

    token: Annotated[int, 1]
    """A random number that all pieces share. The cluster recognizes a repeated request by it."""
    relation: Annotated[Relation, 2]
    replaces: Annotated[bool, 3] = False
    size_bytes: Annotated[int, 4] = 0
    """The size of all pieces together."""
    offset: Annotated[int, 5] = 0
    piece: Annotated[bytes, 6] = b""
    is_copy: Annotated[bool, 7] = False
    """True for a restore or a rename, whose relation may share its name with a table of points."""
    is_trial: Annotated[bool, 8] = False
    """If True, the node only checks the request. It is never logged."""

    @property
    def is_last(self) -> bool:
        return self.offset + len(self.piece) == self.size_bytes

    def check(self) -> None:
        """Raise a `RequestError` unless the request is valid in itself."""
        self.relation.check()
        is_whole_piece = len(self.piece) == min(PIECE_BYTES, self.size_bytes - self.offset)
        if self.offset < 0 or self.offset % PIECE_BYTES or not is_whole_piece:
            raise MalformedInput(f"{len(self.piece)} bytes at {self.offset} are not a piece of {self.size_bytes} bytes")
        if bool(self.piece) != (self.relation.kind is RelationKind.TABLE):
            raise MalformedInput("a table has rows, and a view has none")


@dataclass(frozen=True)
class DropRequest:
    token: Annotated[int, 1]
    database: Annotated[str, 2]
    name: Annotated[str, 3]
    kind: Annotated[RelationKind, 4]
