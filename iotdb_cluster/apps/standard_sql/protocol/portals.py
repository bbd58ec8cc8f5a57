"""Prepared statements and portals: what a client keeps in its session, by name and within bounds."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine import Parameter
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.commands import Statement
from iotdb_cluster.protocol.postgres.pg_types import PgType

UNNAMED = ""


class RowStream:
    """The rows of a result that the client has not taken yet."""

    def __init__(
        self, schema: pa.Schema, batches: Iterator[pa.RecordBatch], close: Callable[[], None] = lambda: None
    ) -> None:
        self.schema = schema
        self.close = close
        self._batches = batches
        self._rest: pa.RecordBatch | None = None
        self._failure: Exception | None = None

    @classmethod
    def of(cls, table: pa.Table) -> RowStream:
        return cls(table.schema, iter(table.to_batches()))

    def take(self, count: int | None) -> Iterator[pa.RecordBatch]:
        """Yield the next `count` rows in batches, or all rows for None.

        There are fewer only at the end of the result.
        """
        while count != 0:
            batch = self._rest if self._rest is not None else self._next_batch()
            self._rest = None
            if batch is None:
                return
            if count is not None:
                if len(batch) > count:
                    batch, self._rest = batch.slice(0, count), batch.slice(count)
                count -= len(batch)
            yield batch

    def _next_batch(self) -> pa.RecordBatch | None:
        # A cursor can outlive an error. Its next fetch must not look like the end of the result.
        if self._failure is not None:
            raise self._failure
        try:
            return next(self._batches, None)
        except Exception as error:
            self._failure = error
            raise


class Outcome(NamedTuple):
    """The result of a statement."""

    tag: str
    """The command tag that the client gets on completion. The number of rows replaces `{}`."""
    rows: RowStream | None = None


@dataclass(slots=True)
class Prepared:
    statement: Statement | None
    """The parsed statement, or None for an empty one."""
    parameter_types: list[PgType | None]
    """The type of each parameter.

    An entry is None if the client has declared no type that we know, until a Describe message makes the engine infer
    one."""
    text_bytes: int
    text: str = ""
    described: pa.Schema | None = None
    """The columns that were last described to the client, which may rely on them without asking again."""

    def close(self) -> None:
        """Do nothing, because a prepared statement holds nothing but memory."""


@dataclass(slots=True)
class Portal:
    """A statement with values for its parameters, such as a cursor.

    A query starts to run when the client first needs its columns or rows, or when DECLARE makes a cursor for it. A
    session command runs only when the client executes it.
    """

    prepared: Prepared
    parameters: Sequence[Parameter] = ()
    are_binary: Sequence[bool] = ()
    """Whether each column is sent in binary format. One entry applies to all columns, and no entry means text."""
    text_bytes: int = 0
    is_held: bool = False
    """True if the portal survives its transaction."""
    outcome: Outcome | None = None

    def close(self) -> None:
        if self.outcome is not None and self.outcome.rows is not None:
            self.outcome.rows.close()


def formats_for(are_binary: Sequence[bool], count: int) -> Sequence[bool]:
    """Expand the format flags of a Bind message to one for each of `count` columns or parameters."""
    if len(are_binary) <= 1:
        return [any(are_binary)] * count
    if len(are_binary) != count:
        raise PgError(SqlState.PROTOCOL_VIOLATION, f"the Bind message has {len(are_binary)} formats for {count} values")
    return are_binary


class Kind(NamedTuple):
    """The description of a `Registry`: what its items are called, its limits, and its error codes."""

    noun: str
    max_count: int
    max_bytes: int
    missing: SqlState
    duplicate: SqlState


STATEMENTS = Kind(
    "prepared statement", 1_000, 4 << 20, SqlState.INVALID_SQL_STATEMENT_NAME, SqlState.DUPLICATE_PREPARED_STATEMENT
)
PORTALS = Kind("cursor", 32, 8 << 20, SqlState.INVALID_CURSOR_NAME, SqlState.DUPLICATE_CURSOR)


class Registry[T: (Prepared, Portal)]:
    """A collection of either the prepared statements or the portals of a session, by name."""

    def __init__(self, kind: Kind) -> None:
        self._kind = kind
        self._items: dict[str, T] = {}

    def __getitem__(self, name: str) -> T:
        if name not in self._items:
            raise PgError(self._kind.missing, f'{self._kind.noun} "{name}" does not exist')
        return self._items[name]

    def add(self, name: str, item: T) -> None:
        """Add a prepared statement or a portal under a name. Raises `PgError` if the name is taken or a limit is
        reached.

        A new unnamed item replaces the old one, whatever the limits. A named one must be closed before its name is
        reused.
        """
        kind = self._kind
        if name == UNNAMED:
            self.close(name)
        elif name in self._items:
            raise PgError(kind.duplicate, f'{kind.noun} "{name}" already exists')
        elif len(self._items) >= kind.max_count or self._bytes + len(name) + item.text_bytes > kind.max_bytes:
            bounds = f"{kind.max_count} {kind.noun}s, with {kind.max_bytes} bytes together"
            raise PgError(SqlState.PROGRAM_LIMIT_EXCEEDED, f"a connection has at most {bounds}: close some")
        self._items[name] = item

    def close(self, name: str) -> None:
        """Close and remove the prepared statement or portal with this name, if there is one."""
        if (item := self._items.pop(name, None)) is not None:
            item.close()

    def close_named(self, name: str | None) -> None:
        """Close a portal for CLOSE, or a prepared statement for DEALLOCATE. Raises `PgError` if the name does not
        exist. None stands for ALL."""
        if name is None:
            self.close_all()
        else:
            self[name].close()
            del self._items[name]

    def close_all(self, is_kept: Callable[[T], bool] = lambda item: False) -> None:
        for name in [name for name, item in self._items.items() if not is_kept(item)]:
            self.close(name)

    @property
    def _bytes(self) -> int:
        return sum(len(name) + item.text_bytes for name, item in self._items.items())
