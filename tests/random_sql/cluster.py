"""A real cluster of node processes, and what a plain Thrift client and our own one get from it."""

import math
import struct
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import count, zip_longest
from pathlib import Path
from typing import Any, Self

from thriftpy2.thrift import TApplicationException, TException

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.types.paths import stored_node, stored_path
from iotdb_cluster.types.schema import DataType
from tests.nodes.asking import fetch, request
from tests.nodes.rig import IDL, RPC, LoggedIn, code, stock
from tests.nodes.sql_player import Decoded
from tests.process.clusters import owners_of_slots
from tests.random_sql.database import Value
from tests.random_sql.oracle import ZONE
from tests.storage.timeseries.timeseries_model import sparse_block

NODES = 3
SETTINGS = {"replica_num": 2}
"""With three nodes a third of the data is elsewhere, whichever node is asked."""

FORMS = {"BOOLEAN": "?", "INT32": "i", "INT64": "q", "FLOAT": "f", "DOUBLE": "d"}
EXPIRED = 305
_DOUBT_BEGINNING = 24
"""The characters that tell the kind of a doubt. A refusal may name another series than the warning."""


@dataclass
class Found:
    """An answer as it came; `rows` are times and cells, with DISABLE ALIGN there are points for each column instead."""

    code: int
    message: str = ""
    operation: str = ""
    columns: list[tuple[str, str]] = field(default_factory=list)
    rows: list[tuple[int, list[Any]]] = field(default_factory=list)
    apart: list[list[tuple[int, Any]]] | None = None
    has_time: bool = True


class Refused(Exception):
    """A step that had to be carried out was refused."""


class Cluster:
    """Three node processes in a directory, more after `grow`; a context manager."""

    def __init__(self, directory: Path) -> None:
        self._local = LocalCluster.open(directory, node_count=NODES, settings=SETTINGS)
        self._connections: dict[int, tuple[ExitStack, LoggedIn]] = {}
        self._sessions: dict[tuple[int, str, type], Session | InternalSession] = {}
        self._used: set[str] = set()

    def __enter__(self) -> Self:
        self._local.start()
        self._local.wait_until_ready()
        return self

    def __exit__(self, *_: object) -> None:
        for node in range(len(self._local.nodes)):
            self._disconnect(node)
        self._local.stop()

    @property
    def has_grown(self) -> bool:
        return len(self._local.nodes) > NODES

    def databases(self) -> tuple[str, ...]:
        """A name for each data group: where a name falls depends on the ports, so they are looked for.

        The names are new, because one that was spread stays so after it is dropped.
        """
        owners = owners_of_slots(self._local)
        found = []
        for letter, owner in zip("abc", sorted(set(owners.values())), strict=True):
            names = (f"root.{letter}{at}" for at in count(1))
            found.append(next(name for name in names if name not in self._used and owners[slot_of(name)] == owner))
        self._used.update(found)
        return tuple(found)

    def clear(self, databases: tuple[str, ...]) -> None:
        """Nothing but these databases, empty, and new sessions: a scenario may have set their time zones."""
        for node in range(len(self._local.nodes)):
            self._disconnect(node)
        there = [cells[0] for _, cells in self.ask("SHOW STORAGE GROUP").rows]
        if there:
            self.do(f"DELETE STORAGE GROUP {', '.join(there)}")
        for group in databases:
            self.do(f"SET STORAGE GROUP TO {group}")

    # ---- doing

    def do(self, statement: str) -> None:
        found = self.ask(statement)
        if found.code != 200:
            raise Refused(f"{statement}: {found.code}: {found.message}")

    def write(
        self,
        device: str,
        types: tuple[tuple[str, str], ...],
        rows: tuple[tuple[int, tuple[Value, ...]], ...],
        way: str,
    ) -> None:
        """Write rows; what has expired may be refused."""
        names = [name for name, _ in types]
        plain = [name.strip("`") for name in names]
        if way == "INSERT":
            for time, values in rows:
                texts = ", ".join(map(text_of, values))
                found = self.ask(f"INSERT INTO {device}(timestamp, {', '.join(names)}) VALUES({time}, {texts})")
                if found.code not in (200, EXPIRED):
                    raise Refused(f"{found.code}: {found.message}")
            return
        session = self._session(0)
        if way == "sparse":
            codes = self._write_sparse(device, types, rows)
        elif way == "rows":
            refused = session.insert_rows(*((device, time, plain, list(map(text_of, values))) for time, values in rows))
            codes = {code(status) for status in refused.statusList}
        else:
            columns = zip(*(values for _, values in rows), strict=True)
            packed = b"".join(_packed(data_type, column) for (_, data_type), column in zip(types, columns, strict=True))
            times = struct.pack(f">{len(rows)}q", *(time for time, _ in rows))
            ordinals = [int(DataType[data_type]) for _, data_type in types]
            answer = session.insert_batch(device, plain, ordinals, len(rows), times, packed)
            codes = set(answer.result or [code(answer.status)])
        if codes - {200, EXPIRED}:
            raise Refused(f"{way}: {codes}")

    def _write_sparse(
        self, device: str, types: tuple[tuple[str, str], ...], rows: tuple[tuple[int, tuple[Value, ...]], ...]
    ) -> set[int]:
        """Send a row for each value, as a device does that reports only changes. Returns the status codes."""
        keys = [(stored_node(name), DataType[data_type]) for name, data_type in types]
        singles = [
            (stored_path(device), time, {key: value.encode() if isinstance(value, str) else value})
            for time, values in rows
            for key, value in zip(keys, values, strict=True)
        ]
        session = self._session(0)
        request = IDL.InsertBlocksRequest(sessionId=session.id, blocks=[encode_plan(sparse_block("root", singles))])
        answer = session.client.insertBlocks(request)
        return {code(each.status) for each in (answer, *answer.refused)}

    def restart(self, node: int) -> None:
        local = self._local.nodes[node]
        self._disconnect(node)
        assert local.process is not None
        local.process.terminate()
        local.process.wait()
        self._local.start_node(local)
        self._local.wait_until_ready()

    def spread(self, statement: str) -> None:
        try:
            self.session(0, "current").execute(statement)
        except RequestError as error:
            raise Refused(f"{statement}: {error}") from None

    def grow(self) -> None:
        self._local.add_node()
        self._local.wait_until_ready()

    # ---- asking

    def ask(self, statement: str, *, node: int = 0, fetch_size: int = 10_000, pages: int | None = None) -> Found:
        """The whole answer of a statement, or its first pages, page by page."""
        session = self._session(node)
        try:
            answer = session.client.executeStatement(request(session, statement, fetch_size=fetch_size))
            if answer.columns is None:
                return Found(code(answer.status), answer.status.statusType.message or "")
            found = Found(
                200, "", answer.operationType or "", list(zip(answer.columns, answer.dataTypeList, strict=True)),
                has_time=not answer.ignoreTimeStamp,
            )  # fmt: skip
            decoded = Decoded()
            _add(found, decoded.rows(answer, None))
            while pages is None or (pages := pages - 1) > 0:
                more = fetch(session, answer.queryId, fetch_size=fetch_size)
                if code(more.status) != 200:
                    return Found(code(more.status), more.status.statusType.message)
                if not more.hasResultSet:
                    return found
                _add(found, decoded.rows(more, answer.queryId))
            session.client.closeOperation(RPC.TSCloseOperationReq(sessionId=session.id, queryId=answer.queryId))
            return found
        except TApplicationException as error:
            return Found(500, str(error.message))
        except (TException, OSError) as error:
            self._disconnect(node)
            return Found(500, f"node {node + 1} did not answer: {error!r}")

    def session(self, node: int, dialect: str, kind: type = InternalSession) -> Session | InternalSession:
        """Our own client, which has every clause in both dialects. By default, it is not guarded."""
        if (node, dialect, kind) not in self._sessions:
            address = self._local.nodes[node].ip, self._local.nodes[node].client_port
            self._sessions[node, dialect, kind] = kind([address], time_zone=str(ZONE), dialect=dialect)
        return self._sessions[node, dialect, kind]

    def rows(self, statement: str, node: int, dialect: str) -> list[tuple[Any, ...]]:
        """All rows of a query of our own client. Raises `Refused`, also if a guarded session gets other rows.

        That session may be refused, but only for a name without a match or with a warning that the other one has got.
        """
        unguarded = self.session(node, dialect)
        try:
            rows = list(unguarded.query(statement))
        except RequestError as error:
            raise Refused(f"{statement}: {error}") from None
        try:
            guarded = list(self.session(node, dialect, Session).query(statement))
        except RequestError as error:
            has_warned = error.message[:_DOUBT_BEGINNING] in (unguarded.warning or "")
            if not has_warned and "matches no series" not in error.message:
                raise Refused(f"{statement}: only a guarded session gets {error}") from None
            return rows
        for own, other in zip_longest(guarded, rows, fillvalue=()):
            if len(own) != len(other) or not all(map(_is_same, own, other, strict=True)):
                raise Refused(f"{statement}: a guarded session gets the row {own}, but others get {other}")
        return rows

    def _session(self, node: int) -> LoggedIn:
        if node not in self._connections:
            stack = ExitStack()
            local = self._local.nodes[node]
            client = stack.enter_context(stock("ClientExtension", (local.ip, local.client_port)))
            session = LoggedIn(client)
            session.client.setTimeZone(RPC.TSSetTimeZoneReq(sessionId=session.id, timeZone=str(ZONE)))
            self._connections[node] = stack, session
        return self._connections[node][1]

    def _disconnect(self, node: int) -> None:
        for key in [key for key in self._sessions if key[0] == node]:
            self._sessions.pop(key).close()
        if node in self._connections:
            self._connections.pop(node)[0].close()


def _is_same(one: Any, other: Any) -> bool:
    """The last digits of a sum depend on the order of its terms, which changes while files are being summarized."""
    are_floats = isinstance(one, float) and isinstance(other, float)
    return repr(one) == repr(other) or (are_floats and math.isclose(one, other, rel_tol=1e-9, abs_tol=1e-9))


def text_of(value: Value) -> str:
    """A value as statements and calls take it as text."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, str):
        return f'"{value}"' if "'" in value else f"'{value}'"
    return repr(value).replace("nan", "NaN").replace("inf", "Infinity")


def _packed(data_type: str, column: tuple[Any, ...]) -> bytes:
    if data_type != "TEXT":
        return struct.pack(f">{len(column)}{FORMS[data_type]}", *column)
    texts = [text.encode() for text in column]
    return b"".join(struct.pack(">i", len(text)) + text for text in texts)


def _add(found: Found, page: Any) -> None:
    if "rows" in page:
        found.rows += [(time, cells) for time, *cells in page["rows"]]
        return
    columns = [[(time, value) for time, value in column] for column in page["rowsByColumn"]]
    found.apart = columns if found.apart is None else [old + new for old, new in zip(found.apart, columns, strict=True)]
