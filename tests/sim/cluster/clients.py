"""Clients: coroutines on virtual time that write, delete and read through the cluster's own services."""

import struct
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from random import Random
from typing import Any

from iotdb_cluster.client.encoding.pages import decode_rows
from iotdb_cluster.columns.blocks import block_of
from iotdb_cluster.errors import RemoteError, StatusCode, Unreachable
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.batches import decode_batch
from iotdb_cluster.protocol.payloads.blocks import decode_positions
from iotdb_cluster.protocol.payloads.filters import encode_filter
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_rules import CURRENT_WRITES, V2020_WRITES, WriteRules
from tests.protocol.payloads.by_hand import decode_scalar
from tests.sim.cluster.calls import Caller, Connection
from tests.sim.cluster.oracle import Attempt, Fate, Key, Oracle, Reading, Series, Summary
from tests.sim.cluster.scheduler import MS, Act, Scheduler, Task
from tests.sim.cluster.trace import Trace
from tests.sim.linearizability import ABSENT
from tests.storage.timeseries.timeseries_model import device_rows, sparse_block

CLIENT_PORT = 55560
DATA_PORT = 40010

NO_EFFECT = frozenset(
    {
        StatusCode.PARTITION_NOT_READY,
        StatusCode.NO_LEADER,
        StatusCode.DISK_SPACE_INSUFFICIENT_ERROR,
        StatusCode.NODE_READ_ONLY,
    }
)
"""Answers that promise that nothing happened; everything but 200, 701 and these is a fault of the cluster."""

DELETE_SPAN = "executeUpdateStatement"
"""The call by which a span of times is deleted."""

TYPES = (DataType.INT64, DataType.DOUBLE, DataType.TEXT)

_OpenSession = STRUCTS["TSOpenSessionReq"].make
_Insert = STRUCTS["TSInsertReq"].make
_InsertBatch = STRUCTS["TSBatchInsertionReq"].make
_InsertRows = STRUCTS["TSInsertInBatchReq"].make
_Delete = STRUCTS["TSDeleteDataReq"].make
_Execute = STRUCTS["TSExecuteStatementReq"].make
_Fetch = STRUCTS["TSFetchResultsReq"].make
_Query = STRUCTS["SingleSeriesQueryRequest"].make


@dataclass(frozen=True)
class Space:
    """What clients write to: databases, the measurements of their devices with their types, and times."""

    databases: tuple[str, ...]
    measurements: tuple[tuple[str, DataType], ...]
    times: tuple[int, ...]
    device_names: tuple[str, ...] = ("d",)

    def device(self, database: str) -> str:
        """The first device of a database."""
        return f"{database}.{self.device_names[0]}"

    @cached_property
    def devices(self) -> tuple[str, ...]:
        return tuple(f"{group}.{name}" for group in self.databases for name in self.device_names)

    @cached_property
    def series(self) -> tuple[tuple[Series, DataType], ...]:
        """Every series and its type."""
        return tuple((f"{device}.{name}", kind) for device in self.devices for name, kind in self.measurements)

    def database_of(self, series: Series) -> str:
        """The database of a series."""
        return series.rsplit(".", 2)[0]


def value_of(data_type: DataType, number: int) -> object:
    """The unique value of the cell with this number, as it is read back."""
    if data_type is DataType.DOUBLE:
        return number + 0.5
    return f"v{number}".encode() if data_type is DataType.TEXT else number


def text_of(value: object) -> str:
    """A value as `insert` takes it."""
    return f"'{value.decode()}'" if isinstance(value, bytes) else str(value)


def packed(data_type: DataType, values: Sequence[Any]) -> bytes:
    """A column as `insertBatch` takes it."""
    if data_type is DataType.TEXT:
        return b"".join(struct.pack(">i", len(value)) + value for value in values)
    return struct.pack(f">{len(values)}{'d' if data_type is DataType.DOUBLE else 'q'}", *values)


@dataclass(slots=True)
class Surroundings:
    """What clients share."""

    scheduler: Scheduler
    trace: Trace
    oracle: Oracle
    space: Space
    fault: Callable[[str], None]
    """Told of what must never happen."""
    hosts: Callable[[], Sequence[str]]
    """Addresses of the nodes, dead or alive."""
    members: Callable[[str, str], tuple[Node, Sequence[Node]] | None]
    """Header and members of the data group that owns a device of a database, once anybody knows."""
    call_timeout_ms: int
    cells: int = 0

    def next_cell(self) -> int:
        """A number that names one written value."""
        self.cells += 1
        return self.cells


@dataclass(frozen=True, slots=True)
class Question:
    """What is to be read, and where."""

    path: Series
    data_type: DataType
    header: Any
    host: str


@dataclass(frozen=True, slots=True)
class Table:
    """The whole answer to a statement. Texts are bytes, as `value_of` makes them."""

    text: str
    host: str
    began_us: int
    ended_us: int
    columns: list[str]
    rows: list[tuple[int, list[Any]]]
    """The time, and a value or None for each column."""


class Client:
    """One client: an actor of its own, with one operation under way at a time."""

    def __init__(self, name: str, around: Surroundings, random: Random, connect: Callable[[Client], Caller]) -> None:
        self.place = name
        self.around = around
        self.random = random
        self.caller = connect(self)
        self.is_stopped = False
        self.configuration: dict[str, str] | None = None
        """Of its logins. Without one it is a plain client of 2020, whose new databases are not spread."""
        self.only_host: str | None = None
        """If set, it logs in at this node only."""
        self.keeps_session = False
        """If set, it never logs in again by chance."""
        self._host: str | None = None
        self._session: tuple[Connection, int] | None = None
        self._data: dict[str, Connection] = {}
        self._query_id = 0

    @property
    def host(self) -> str:
        """The node of its last login."""
        return self._host or ""

    # -- an actor --------------------------------------------------------------------------------------------------

    def soon(self, act: Act) -> None:
        """Run `act` next."""
        self.around.scheduler.after(0, act)

    def now(self, act: Act) -> None:
        """Run `act` at once."""
        act()

    def at_ms(self, at_ms: int, act: Act) -> None:
        """Run `act` at a millisecond of virtual time."""
        self.around.scheduler.at(at_ms * MS, act)

    def in_ms(self, delay_ms: int, act: Act) -> None:
        """Run `act` in so many milliseconds."""
        self.around.scheduler.after(delay_ms * MS, act)

    def run(self, coroutine: Coroutine[Any, None, Any], on_done: Callable[[Any, Exception | None], None]) -> None:
        """Drive a coroutine of this client."""
        Task(coroutine, self.soon, self.at_ms, on_done).start()

    async def sleep(self, delay_ms: int) -> None:
        """Let time pass."""
        over: Pending[None] = Pending()
        self.in_ms(delay_ms, lambda: over.resolve(None) and None)
        await over

    # -- operations --------------------------------------------------------------------------------------------------

    async def insert_row(self, database: str | None = None) -> Attempt | None:
        """One row of one device."""
        device, time = self.around.space.device(database) if database else self._device(), self._time()
        chosen = self._measurements()
        writes, texts = {}, []
        for name, data_type in chosen:
            value = value_of(data_type, self.around.next_cell())
            writes[f"{device}.{name}", time] = value
            texts.append(text_of(value))
        names = [name for name, _ in chosen]
        return await self._write("insert", writes, lambda session: (_Insert(session, device, names, texts, time),))

    async def insert_batch(self) -> Attempt | None:
        """A tablet; the last of two rows with the same time wins."""
        device = self._device()
        chosen = self._measurements()
        times = [self._time() for _ in range(self.random.randint(1, 4))]
        writes: dict[Key, object] = {}
        columns: list[bytes] = []
        for name, data_type in chosen:
            values = [value_of(data_type, self.around.next_cell()) for _ in times]
            columns.append(packed(data_type, values))
            for time, value in zip(times, values, strict=True):
                writes[f"{device}.{name}", time] = value
        names, ordinals = [name for name, _ in chosen], [int(data_type) for _, data_type in chosen]
        packed_times = struct.pack(f">{len(times)}q", *times)
        return await self._write(
            "insertBatch",
            writes,
            lambda session: (
                _InsertBatch(session, device, names, b"".join(columns), packed_times, ordinals, len(times)),
            ),
        )

    async def delete(self) -> Attempt | None:
        """Points of one series up to a time."""
        series, _ = self.random.choice(self.around.space.series)
        upto = self._time()
        writes = {(series, time): ABSENT for time in self.around.space.times if time <= upto}
        return await self._write("deleteData", writes, lambda session: (_Delete(session, [series], upto),))

    async def delete_span(self) -> Attempt | None:
        """Points of one series between two times, by a statement."""
        series, _ = self.random.choice(self.around.space.series)
        first, last = sorted((self._time(), self._time()))
        writes = {(series, time): ABSENT for time in self.around.space.times if first <= time <= last}
        text = f"DELETE FROM {series} WHERE time >= {first} AND time <= {last}"
        return await self._write(DELETE_SPAN, writes, lambda session: (_Execute(session, text, 1),))

    async def delete_by_pattern(self) -> Attempt | None:
        """Points of a measurement in every device up to a time: one delete in each data group that has a match."""
        name, _ = self.random.choice(self.around.space.measurements)
        upto = self._time()
        space = self.around.space
        writes = {(f"{each}.{name}", time): ABSENT for each in space.devices for time in space.times if time <= upto}
        pattern = f"root.*.{'*' if space.device_names[1:] else 'd'}.{name}"
        # Where one group refuses, another one may have deleted already: then nothing is known.
        return await self._write(
            "deleteData", writes, lambda session: (_Delete(session, [pattern], upto),), is_whole=False
        )

    async def insert_rows(self, everywhere: bool = False, *, repeats: bool = False) -> None:
        """Rows of several devices in one call; each is an attempt of its own.

        They go as texts, or as typed blocks under the rules of either interface. With `everywhere`, they are one
        block with a row for each device. With `repeats`, a few devices get several rows of one time: the last counts.
        """
        session = await self._open_session()
        if session is None:
            return
        around = self.around
        connection, session_id = session
        devices = [self._device() for _ in range(self.random.randint(1, 3))]
        devices = list(around.space.devices) if everywhere else devices
        devices = self.random.choices(devices, k=6) if repeats else devices
        names, texts, times, attempts, cells = [], [], [], [], []
        for device in devices:
            chosen, time = self._measurements(), times[0] if repeats and times else self._time()
            values = [value_of(data_type, around.next_cell()) for _, data_type in chosen]
            writes: dict[Key, object] = {
                (f"{device}.{name}", time): value for (name, _), value in zip(chosen, values, strict=True)
            }
            names.append([name for name, _ in chosen])
            texts.append([text_of(value) for value in values])
            times.append(time)
            cells.append(dict(zip(chosen, values, strict=True)))
            attempts.append(around.oracle.begin(self.place, around.scheduler.now_us, writes))
        around.trace.note(self.place, "insertRowInBatch", [attempt.number for attempt in attempts], self._host)
        rules = (None, V2020_WRITES, CURRENT_WRITES)[0 if everywhere else around.cells % 3]
        if rules is None:
            arguments = (_InsertRows(session_id, devices, names, texts, times),)
            answer = await self._call(connection, "insertRowInBatch", arguments)
            statuses = [answer] * len(devices) if isinstance(answer, Exception) else answer.statusList
        else:
            statuses = await self._insert_blocks(session, list(zip(devices, times, cells, strict=True)), rules)
        if len(statuses) == 1:  # a session that is not open gets one status for all
            statuses = statuses * len(devices)
        for attempt, given in zip(attempts, statuses, strict=True):
            fate, text = self._fate_of("insertRowInBatch", given)
            around.oracle.settle(attempt, fate, around.scheduler.now_us, text)
            around.trace.note(self.place, "insertRowInBatch", attempt.number, fate.value, text)

    async def _insert_blocks(self, session: tuple[Connection, int], rows: list[Any], rules: WriteRules) -> list[Any]:
        """A status or an exception for each row. Each is a table of its own, or they share a sparse block."""
        order = list(range(len(rows)))
        if self.around.cells // 6 % 2:
            order.sort(key=lambda row: rows[row][0])
            blocks = [encode_plan(sparse_block("root", rows, rules))]
        else:
            blocks = [encode_plan(BlockPlan("root", block_of(device_rows([row]), rules=rules))) for row in rows]
        answer = await self._call(session[0], "insertBlocks", (structs.InsertBlocksRequest(session[1], blocks),))
        if isinstance(answer, Exception) or not answer.refused:
            return [answer if isinstance(answer, Exception) else answer.status] * len(rows)
        refused = {order[row]: each.status for each in answer.refused for row in decode_positions(each.rows)}
        return [refused.get(row, status()) for row in range(len(rows))]

    async def read_series(self, host: str | None = None, series: Series | None = None) -> Reading | None:
        """A strong read of a whole series at a member of its group; None when it was not answered."""
        asked = self._whom(host, series)
        return None if asked is None else await self._read(asked, self.around.space.times, None)

    async def read_from(self) -> Reading | None:
        """A strong read of a series from some time on."""
        asked, first = self._whom(), self._time()
        condition = Compare(CompareOp.GTEQ, FilterKind.TIME, Scalar(ValueClass.LONG, first))
        times = tuple(time for time in self.around.space.times if time >= first)
        return None if asked is None else await self._read(asked, times, encode_filter(condition))

    async def read_at(self) -> Reading | None:
        """A strong read of some times of a series, one by one, in any order."""
        asked = self._whom()
        if asked is None:
            return None
        known = self.around.space.times
        times = tuple(self.random.sample(known, self.random.randint(1, len(known))))
        began_us = self.around.scheduler.now_us
        connection, query = self._data_connection(asked.host), self._query(asked, None)
        values: dict[int, object] | None = {}
        reader = await self._call(connection, "querySingleSeriesByTimestamp", (query,))
        for time in times if not isinstance(reader, Exception) else ():
            answer = await self._call(connection, "fetchSingleSeriesByTimestamp", (query.header, reader, time))
            if isinstance(answer, Exception):
                values = None
                break
            if answer:
                assert values is not None
                values[time] = decode_scalar(answer).value
        return await self._read_over(
            asked, connection, query, began_us, None if isinstance(reader, Exception) else values, times
        )

    async def select(self, *, all_devices: bool = False) -> None:
        """A strong read by a statement, of one series or of a measurement in all devices of a database.

        Any node answers it, and asks others for what it lacks.
        """
        session = await self._open_session()
        if session is None or self._host is None:
            return
        around, host, began_us = self.around, self._host, self.around.scheduler.now_us
        path, data_type = self.random.choice(around.space.series)
        if all_devices:
            path = f"{around.space.database_of(path)}.*.{path.rpartition('.')[2]}"
        found = await self._selected(session, path, data_type)
        if found is None:
            around.trace.note(self.place, "select failed", host, path)
            self._leave()
            return
        ended_us, times = around.scheduler.now_us, around.space.times
        for series in filter(Pattern.parse(path).matches, dict(around.space.series)):
            self.saw(Reading(self.place, host, series, began_us, ended_us, found.get(series, {}), times))

    async def selected(self, series: Series, data_type: DataType) -> dict[int, object] | None:
        """The points of any series, without a judgement; None if there was no answer."""
        found = await self.all_selected(series, data_type)
        return None if found is None else found.get(series, {})

    async def all_selected(self, pattern: str, data_type: DataType) -> dict[Series, dict[int, object]] | None:
        """Like `selected`, for all series that match."""
        session = await self._open_session()
        values = None if session is None else await self._selected(session, pattern, data_type)
        if values is None:
            self._leave()
        return values

    async def call_in_session(self, method: str, *arguments: Any) -> Any:
        """The answer or error of a call that takes the session's id first."""
        return await self.call_with_session(method, lambda session: (session, *arguments))

    async def call_with_session(self, method: str, arguments: Callable[[int], tuple[Any, ...]]) -> Any:
        """The answer or error of a call whose arguments are made of the session's id."""
        session = await self._open_session()
        if session is None:
            return Unreachable("no login")
        answer = await self._call(session[0], method, arguments(session[1]))
        if isinstance(answer, Exception):
            self._leave()
        return answer

    async def query(self, text: str) -> Table | None:
        """The rows of a statement, without a judgement; None if there was no answer."""
        session = await self._open_session()
        table = None if session is None else await self._table(session, text)
        self.around.trace.note(self.place, text, self._host, "failed" if table is None else len(table.rows))
        if table is None:
            self._leave()
        return table

    async def _selected(
        self, session: tuple[Connection, int], pattern: str, data_type: DataType
    ) -> dict[Series, dict[int, object]] | None:
        device, name = pattern.rsplit(".", 1)
        table = await self._table(session, f"SELECT {name} FROM {device}", data_type)
        if table is None:
            return None
        if any(one >= other for (one, _), (other, _) in pairwise(table.rows)):
            self.around.fault(f"{table.text} has the times {[time for time, _ in table.rows]}")
        return {
            series: {time: row[place] for time, row in table.rows if row[place] is not None}
            for place, series in enumerate(table.columns)
        }

    async def _table(
        self, session: tuple[Connection, int], text: str, data_type: DataType | None = None
    ) -> Table | None:
        """With `data_type`, all columns must have this type."""
        connection, session_id = session
        began_us = self.around.scheduler.now_us
        opened = await self._call(connection, "executeQueryStatement", (_Execute(session_id, text, 1),))
        if isinstance(opened, Exception):
            return None
        if opened.status.statusType.code == StatusCode.SQL_PARSE_ERROR:
            return Table(text, self.host, began_us, self.around.scheduler.now_us, [], [])  # nobody has written there
        if opened.status.statusType.code != StatusCode.SUCCESS_STATUS:
            return None
        if len(set(opened.columns)) < len(opened.columns):
            self.around.fault(f"{text} names a series twice: {opened.columns}")
        types = [DataType[name] if data_type is None else data_type for name in opened.dataTypeList]
        rows: list[tuple[int, list[Any]]] = []
        while True:
            request = _Fetch(session_id, text, 100, opened.queryId, True)
            found = await self._call(connection, "fetchResults", (request,))
            if isinstance(found, Exception) or found.status.statusType.code != StatusCode.SUCCESS_STATUS:
                return None
            if not found.hasResultSet:
                return Table(text, self.host, began_us, self.around.scheduler.now_us, list(opened.columns), rows)
            page = decode_rows(found.queryDataSet, types)
            for time, *row in zip(page.times.tolist(), *[column.to_list() for column in page.columns], strict=True):
                rows.append((time, [value.encode() if isinstance(value, str) else value for value in row]))

    def _whom(self, host: str | None = None, series: Series | None = None) -> Question | None:
        """A series, and a member of its group; None as long as nobody knows the table."""
        around = self.around
        path, data_type = self.random.choice([pair for pair in around.space.series if series in (None, pair[0])])
        found = around.members(around.space.database_of(path), path.rpartition(".")[0])
        if found is None:
            return None
        header, members = found
        return Question(path, data_type, node_struct(header), host or self.random.choice([node.ip for node in members]))

    def _query(self, asked: Question, condition: bytes | None) -> Any:
        self._query_id += 1
        requester = structs.Node(ip=self.place, metaPort=1, nodeIdentifier=7, dataPort=1)
        return _Query(asked.path, condition, self._query_id, requester, None, asked.header, None, int(asked.data_type))

    async def _read(self, asked: Question, times: tuple[int, ...], condition: bytes | None) -> Reading | None:
        began_us = self.around.scheduler.now_us
        connection, query = self._data_connection(asked.host), self._query(asked, condition)
        values = await self._fetch_all(connection, query.header, query)
        return await self._read_over(asked, connection, query, began_us, values, times)

    async def _read_over(
        self,
        asked: Question,
        connection: Connection,
        query: Any,
        began_us: int,
        values: dict[int, object] | None,
        times: tuple[int, ...],
    ) -> Reading | None:
        around = self.around
        if values is None:
            around.trace.note(self.place, "read failed", asked.host, asked.path)
            return None
        ended_us = around.scheduler.now_us
        await self._call(connection, "endQuery", (query.header, query.requester, query.queryId))
        return self.saw(Reading(self.place, asked.host, asked.path, began_us, ended_us, values, times))

    def saw_summary(self, summary: Summary) -> None:
        """Give aggregates to the oracle. It judges them at the end, when it knows the fate of all writes."""
        reading = summary.reading
        if reading.times or any(summary.results.values()):
            self.around.trace.note(self.place, "read", reading.node, reading.series, reading.times, summary.results)
            self.around.oracle.summaries.append(summary)

    def saw(self, reading: Reading) -> Reading:
        """Give a reading to the oracle."""
        self.around.trace.note(self.place, "read", reading.node, reading.series, reading.times, reading.values)
        fault = self.around.oracle.saw(reading)
        if fault is not None:
            self.around.fault(fault)
        return reading

    async def _fetch_all(self, connection: Connection, head: Any, query: Any) -> dict[int, object] | None:
        reader = await self._call(connection, "querySingleSeries", (query,))
        if isinstance(reader, Exception):
            return None
        values: dict[int, object] = {}
        while True:
            batch = await self._call(connection, "fetchSingleSeries", (head, reader))
            if isinstance(batch, Exception):
                return None
            if not batch:
                return values
            _, times, found = decode_batch(batch)
            for time, value in zip(times.tolist(), found if isinstance(found, list) else found.tolist(), strict=True):
                if values and time <= max(values):
                    self.around.fault(f"{query.path} reads {time} behind {max(values)}")
                values[time] = value

    async def make_database(self, database: str) -> bool:
        """Make a database; True when that was acknowledged."""
        session = await self._open_session()
        if session is None:
            return False
        answer = await self._call(session[0], "setStorageGroup", (session[1], database))
        return not isinstance(answer, Exception) and answer.statusType.code == StatusCode.SUCCESS_STATUS

    # -- shared ------------------------------------------------------------------------------------------------------

    async def _write(
        self,
        method: str,
        writes: dict[Key, object],
        arguments: Callable[[int], tuple[Any, ...]],
        *,
        is_whole: bool = True,
    ) -> Attempt | None:
        session = await self._open_session()
        if session is None:
            return None
        around = self.around
        connection, session_id = session
        attempt = around.oracle.begin(self.place, around.scheduler.now_us, writes)
        around.trace.note(self.place, method, attempt.number, self._host, writes)
        answer = await self._call(connection, method, arguments(session_id))
        fate, text = self._fate_of(method, answer)
        if fate is Fate.REFUSED and not is_whole:
            fate = Fate.UNKNOWN
        around.oracle.settle(attempt, fate, around.scheduler.now_us, text)
        around.trace.note(self.place, method, attempt.number, fate.value, text)
        if fate is not Fate.ACKED:
            self._leave()
        return attempt

    def _fate_of(self, method: str, answer: Any) -> tuple[Fate, str]:
        if isinstance(answer, Unreachable):
            return Fate.REFUSED, str(answer)
        if isinstance(answer, RemoteError):
            self.around.fault(f"{method} was answered by an exception: {answer}")
        if isinstance(answer, Exception):
            return Fate.UNKNOWN, str(answer)
        given = answer.status if method in ("insertBatch", DELETE_SPAN) else answer
        code, text = given.statusType.code, given.statusType.message
        if code == StatusCode.SUCCESS_STATUS:
            return Fate.ACKED, ""
        if code == StatusCode.TIME_OUT:
            return Fate.UNKNOWN, f"{code} {text}"
        # There may be nothing to delete yet.
        expected = code in NO_EFFECT or (
            method in ("deleteData", DELETE_SPAN) and code == StatusCode.PATH_NOT_EXIST_ERROR
        )
        if not expected and code != StatusCode.NOT_LOGIN_ERROR:
            self.around.fault(f"{method} was answered {code}: {text}")
        return Fate.REFUSED, f"{code} {text}"

    async def _open_session(self) -> tuple[Connection, int] | None:
        """The session of this client, on another node now and then."""
        is_open = self._session is not None and not self._session[0].is_broken
        if is_open and (self.keeps_session or self.random.random() < 0.9):
            return self._session
        self._leave()
        self._host = self.only_host or self.random.choice(list(self.around.hosts()))
        connection = self.caller.connect(self._host, CLIENT_PORT, "ClientExtension")
        answer = await self._call(connection, "openSession", (_OpenSession(0, "root", "root", self.configuration),))
        if isinstance(answer, Exception) or answer.status.statusType.code != StatusCode.SUCCESS_STATUS:
            return None
        self._session = connection, answer.sessionId
        return self._session

    def hang_up(self) -> None:
        """Close every connection."""
        self._leave()
        for connection in self._data.values():
            connection.close()
        self._data.clear()

    def _leave(self) -> None:
        if self._session is not None:
            self._session[0].close()
            self._session = None

    def _data_connection(self, host: str) -> Connection:
        connection = self._data.get(host)
        if connection is None or connection.is_broken:
            connection = self._data[host] = self.caller.connect(host, DATA_PORT, "DataExtension")
        return connection

    async def _call(self, connection: Connection, method: str, arguments: tuple[Any, ...]) -> Any:
        """The result, or the exception."""
        pending: Pending[Any] = Pending()
        connection.call(method, arguments, self.around.call_timeout_ms, pending.resolve)
        return await pending

    def _device(self) -> str:
        return self.random.choice(self.around.space.devices)

    def _time(self) -> int:
        return self.random.choice(self.around.space.times)

    def _measurements(self) -> list[tuple[str, DataType]]:
        known = self.around.space.measurements
        return self.random.sample(known, self.random.randint(1, len(known)))
