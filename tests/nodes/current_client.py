"""A plain client of today's interface, over thriftpy2, and the bytes that the official clients send and read."""

import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import thriftpy2
from thriftpy2.rpc import make_client

from iotdb_cluster.protocol.wire.idl import thrift_directory
from iotdb_cluster.types.schema import DataType
from tests.nodes.rig import PROTOCOLS, TIMEOUT_S, RunningNode

IDL = thriftpy2.load(str(thrift_directory() / "client.thrift"), module_name="current_client_thrift")

V1: dict[str, str] = {"version": "V_1_0", "sql_dialect": "tree"}
V0_13: dict[str, str] = {"version": "V_0_13"}

BOOLEAN, INT32, INT64, FLOAT, DOUBLE, TEXT = DataType
CODES = {BOOLEAN: "?", INT32: "i", INT64: "q", FLOAT: "f", DOUBLE: "d"}


@contextmanager
def connected(node: RunningNode, protocol: str = "compiled") -> Iterator[Any]:
    """A connection on which nobody is logged in yet."""
    proto_factory, trans_factory = PROTOCOLS[protocol]
    client = make_client(
        IDL.IClientRPCService,
        *node.client_address,
        proto_factory=proto_factory,
        trans_factory=trans_factory,
        timeout=int(TIMEOUT_S * 1000),
    )
    try:
        yield client
    finally:
        client.close()


def open_session(client: Any, configuration: dict[str, str] | None = None, **login: Any) -> Any:
    """What the node answers to a login."""
    request = {"zoneId": "Asia/Tokyo", "username": "root", "password": "root", **login}
    return client.openSession(
        IDL.TSOpenSessionReq(client_protocol=2, configuration=V1 if configuration is None else configuration, **request)
    )


class CurrentSession:
    """A session whose calls take the values that matter, and return the node's answer as it is."""

    def __init__(self, client: Any, session_id: int = 0, statement_id: int = 1) -> None:
        self.client = client
        self.id = session_id
        self.statement_id = statement_id

    def run(self, statement: str, *, fetch_size: int = 1_000, method: str = "executeStatementV2") -> Any:
        request = IDL.TSExecuteStatementReq(
            sessionId=self.id, statement=statement, statementId=self.statement_id, fetchSize=fetch_size
        )
        return getattr(self.client, method)(request)

    def fetch(self, query_id: int, *, fetch_size: int = 1_000, method: str = "fetchResultsV2") -> Any:
        request = IDL.TSFetchResultsReq(
            sessionId=self.id,
            statement="",
            fetchSize=fetch_size,
            queryId=query_id,
            isAlign=True,
            statementId=self.statement_id,
        )
        return getattr(self.client, method)(request)

    def rows(self, statement: str) -> list[list[Any]]:
        """All rows of a query, with their times where these mean something."""
        answer = self.run(statement)
        assert 200 == answer.status.code, answer.status
        assert not answer.moreData
        rows = [row for block in answer.queryResult for row in rows_of(block)]
        places = answer.columnIndex2TsBlockColumnIndexList
        return [[*([] if answer.ignoreTimeStamp else row[:1]), *(row[1 + place] for place in places)] for row in rows]

    def insert(self, device: str, time: int, **values: tuple[DataType, Any]) -> Any:
        packed = b"".join(packed_value(*value) for value in values.values())
        return self.insert_packed(device, time, list(values), packed)

    def insert_packed(self, device: str, time: int, names: list[str], values: bytes) -> Any:
        return self.client.insertRecord(
            IDL.TSInsertRecordReq(sessionId=0, prefixPath=device, measurements=names, values=values, timestamp=time)
        )

    def insert_tablet(
        self, device: str, names: list[str], types: Sequence[int], times: Sequence[int], values: bytes
    ) -> Any:
        return self.client.insertTablet(
            IDL.TSInsertTabletReq(
                sessionId=0,
                prefixPath=device,
                measurements=names,
                types=list(types),
                size=len(times),
                timestamps=struct.pack(f">{len(times)}q", *times),
                values=values,
            )
        )

    def delete(self, first: int, last: int, *paths: str) -> Any:
        return self.client.deleteData(
            IDL.TSDeleteDataReq(sessionId=0, paths=list(paths), startTime=first, endTime=last)
        )


@contextmanager
def current_session(node: RunningNode, protocol: str = "compiled", **login: Any) -> Iterator[CurrentSession]:
    """A session of its own on a connection of its own."""
    with connected(node, protocol) as client:
        assert 200 == open_session(client, **login).status.code
        yield CurrentSession(client)


def packed_value(data_type: DataType, value: Any) -> bytes:
    """A value of a row: its type, then itself."""
    return bytes((data_type,)) + packed(data_type, value)


def packed(data_type: DataType, value: Any) -> bytes:
    """A value as a tablet has it."""
    return struct.pack(">i", len(value)) + value if data_type is TEXT else struct.pack(f">{CODES[data_type]}", value)


def rows_of(block: bytes, reader_class: type[BlockReader] | None = None) -> list[list[Any]]:
    """The rows of a TsBlock, time first, read as the official clients do."""
    reader = (reader_class or BlockReader)(block)
    types = list(reader.take(reader.number()))
    rows = reader.number()
    encodings = list(reader.take(1 + len(types)))
    columns = [reader.column(*each, rows) for each in zip(encodings, [DataType.INT64, *types], strict=True)]
    assert reader.at == len(block)
    return [list(row) for row in zip(*columns, strict=True)]


class BlockReader:
    """Reads the encodings that every official client reads."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, size: int) -> bytes:
        self.at += size
        return self.data[self.at - size : self.at]

    def number(self) -> int:
        return int.from_bytes(self.take(4), "big", signed=True)

    def bits(self, rows: int) -> list[bool]:
        data = self.take((rows + 7) // 8)
        return [bool(data[row // 8] >> (7 - row % 8) & 1) for row in range(rows)]

    def column(self, encoding: int, data_type: int, rows: int) -> list[Any]:
        nulls = self.bits(rows) if self.take(1) == b"\x01" else [False] * rows
        match encoding:
            case 0:
                return [None if null else bit for null, bit in zip(nulls, self.bits(rows), strict=True)]
            case 1 | 2:
                code = ">" + CODES[DataType(data_type)]
                return [None if null else struct.unpack(code, self.take(4 * encoding))[0] for null in nulls]
            case 3:
                return [None if null else self.take(self.number()) for null in nulls]
        raise AssertionError(f"encoding {encoding} is read by no official client everywhere")
