"""The statements that a session executes itself, such as those for transactions, variables and cursors.

The query inside a DECLARE, COPY or EXPLAIN still goes to the engine.
"""

from dataclasses import dataclass
from typing import ClassVar

from iotdb_cluster.apps.standard_sql.engine import Query
from iotdb_cluster.apps.standard_sql.engine.definitions import RelationName
from iotdb_cluster.types.relations import RelationKind


@dataclass(frozen=True, slots=True)
class Begin:
    wants_snapshot: bool
    """True for the isolation levels REPEATABLE READ and SERIALIZABLE."""
    is_read_only: bool | None = None
    """True for READ ONLY, False for READ WRITE, and None if the statement names neither."""


@dataclass(frozen=True, slots=True)
class SetTransaction:
    wants_snapshot: bool
    is_read_only: bool | None = None
    is_for_session: bool = False


@dataclass(frozen=True, slots=True)
class Commit:
    pass


@dataclass(frozen=True, slots=True)
class Rollback:
    pass


@dataclass(frozen=True, slots=True)
class Savepoint:
    name: str


@dataclass(frozen=True, slots=True)
class Release:
    name: str


@dataclass(frozen=True, slots=True)
class RollbackTo:
    name: str


@dataclass(frozen=True, slots=True)
class Set:
    name: str
    values: tuple[str, ...] | None
    """The new values, or None for DEFAULT."""
    is_local: bool = False


@dataclass(frozen=True, slots=True)
class Reset:
    name: str | None
    """The variable's name, or None for ALL. None means the same in `Show`, `Close` and `Deallocate`."""


@dataclass(frozen=True, slots=True)
class Show:
    name: str | None


@dataclass(frozen=True, slots=True)
class Close:
    name: str | None


@dataclass(frozen=True, slots=True)
class Deallocate:
    name: str | None


@dataclass(frozen=True, slots=True)
class DiscardAll:
    pass


@dataclass(frozen=True, slots=True)
class Declare:
    name: str
    query: Query
    is_binary: bool
    is_held: bool
    """True if the cursor survives its transaction."""


@dataclass(frozen=True, slots=True)
class Fetch:
    name: str
    count: int | None
    """The number of rows, or None for ALL."""
    only_moves: bool


@dataclass(frozen=True, slots=True)
class CopyFormat:
    name: str
    """The name of the format: `text`, `csv` or `binary`."""
    delimiter: str
    null: str
    has_header: bool


@dataclass(frozen=True, slots=True)
class CopyOut:
    query: Query
    format: CopyFormat


@dataclass(frozen=True, slots=True)
class ExplainAsJson:
    query: Query
    """The EXPLAIN whose lines are returned as one JSON document."""
    is_json: ClassVar[bool] = True


@dataclass(frozen=True, slots=True)
class ExplainPrepared:
    """EXPLAIN EXECUTE of a prepared statement with a null for each parameter, by which sqlx examines a query."""

    name: str
    argument_count: int
    is_json: bool


@dataclass(frozen=True, slots=True)
class CreateView:
    name: RelationName
    columns: tuple[str, ...]
    query: str
    replaces: bool


@dataclass(frozen=True, slots=True)
class Drop:
    kind: RelationKind
    names: tuple[RelationName, ...]
    may_be_missing: bool


@dataclass(frozen=True, slots=True)
class NoEffect:
    """A command that does nothing. Connection pools send these to undo things that this port does not have."""

    tag: str


Transactional = Begin | SetTransaction | Commit | Rollback | Savepoint | Release | RollbackTo
Explain = ExplainAsJson | ExplainPrepared
Command = (
    Transactional
    | Explain
    | Set
    | Reset
    | Show
    | Close
    | Deallocate
    | DiscardAll
    | Declare
    | Fetch
    | CopyOut
    | CreateView
    | Drop
    | NoEffect
)
Statement = Query | Command
