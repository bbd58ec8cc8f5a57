"""A process of client load: threads that each send the same call again and again over a connection of their own.

Started by `bench.measure`; reads its orders as one JSON line, says `ready` when all are connected, begins at the next
line, and prints one JSON line with what it counted. The calls are put together once and only their times change, so
that on a machine with few cores the load does not measure itself.
"""

import itertools
import json
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import numpy as np

from bench.bare_log import read_frame
from iotdb_cluster.client.session import Session
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.wire import structs_v3
from iotdb_cluster.wire.codec import Codec
from iotdb_cluster.wire.idl import STRUCTS

TABLET_ROWS = 1000
TABLET_COLUMNS = 10
FLEET_ROWS = 1000
FLEET_COLUMNS = 10
FLEET_PARTS = 4
BASE_MS = 1_600_000_000_000
PLACEHOLDER_MS = 0x0102030405060708
CURRENT_METHODS = ("insertTablet", "insertRecords")
"""Calls of today's official clients. The others are those of 2020."""


@dataclass(slots=True)
class Client:
    """One connection and what it has seen."""

    exchange: Callable[[bytes], bytes]
    """Sends a request and returns the answer."""
    frames: Iterator[bytes]
    expected: bytes | None
    """The answer that counts as success; None: whatever the first answer is."""
    latencies_s: list[float] = field(default_factory=list)
    error: str = ""

    def run(self, until: float) -> None:
        """Send and wait, one call after the other, until that monotonic second."""
        now = time.monotonic()
        while now < until:
            begin = now
            answer = self.exchange(next(self.frames))
            now = time.monotonic()
            if self.expected is None:
                self.expected = answer
            elif answer != self.expected:
                self.error = repr(answer[:300])
                return
            self.latencies_s.append(now - begin)


def insert_frames(session: int, device: str, since_ms: int) -> Iterator[bytes]:
    """Single-row inserts: one DOUBLE, each at a new time."""
    request = STRUCTS["TSInsertReq"].make(
        sessionId=session, deviceId=device, measurements=["s0"], values=["3.14159265"], timestamp=PLACEHOLDER_MS
    )
    return _timed("insert", request, lambda number: struct.pack(">q", since_ms + number), 8)


def tablet_frames(session: int, device: str, since_ms: int, method: str = "insertBatch") -> Iterator[bytes]:
    """Tablets of 1,000 rows x 10 DOUBLE, each behind the one before."""
    values = np.random.default_rng(7).normal(20, 5, (TABLET_COLUMNS, TABLET_ROWS)).astype(">f8").tobytes()
    size = 8 * TABLET_ROWS
    if method in CURRENT_METHODS:
        make = partial(structs_v3.TSInsertTabletReq, prefixPath=device, isAligned=False)
    else:
        make = partial(STRUCTS["TSBatchInsertionReq"].make, deviceId=device)
    request = make(
        sessionId=session,
        measurements=[f"s{number}" for number in range(TABLET_COLUMNS)],
        values=values,
        timestamps=struct.pack(">q", PLACEHOLDER_MS) * TABLET_ROWS,
        types=[int(DataType.DOUBLE)] * TABLET_COLUMNS,
        size=TABLET_ROWS,
    )
    first = np.arange(since_ms, since_ms + TABLET_ROWS, dtype=np.int64)
    return _timed(method, request, lambda number: (first + number * TABLET_ROWS).astype(">i8").tobytes(), size)


def fleet_frames(session: int, prefix: str, since_ms: int) -> Iterator[bytes]:
    """A row of 10 DOUBLE for each of 1,000 devices; the same devices come back after `FLEET_PARTS` requests."""
    return _round_robin(
        [
            _timed(
                "insertRowInBatch",
                STRUCTS["TSInsertInBatchReq"].make(
                    sessionId=session,
                    deviceIds=[f"{prefix}.{name}" for name in _fleet(part)],
                    measurementsList=[[f"s{number}" for number in range(FLEET_COLUMNS)]] * FLEET_ROWS,
                    valuesList=[[repr(float(value)) for value in row] for row in _fleet_values(part)],
                    timestamps=[PLACEHOLDER_MS] * FLEET_ROWS,
                ),
                lambda number: struct.pack(">q", since_ms + number) * FLEET_ROWS,
                8 * FLEET_ROWS,
            )
            for part in range(FLEET_PARTS)
        ]
    )


def record_frames(session: int, prefix: str, since_ms: int) -> Iterator[bytes]:
    """The rows of `fleet_frames` as today's official clients send them."""
    typed = partial(struct.Struct(">Bd").pack, DataType.DOUBLE)
    return _round_robin(
        [
            _timed(
                "insertRecords",
                structs_v3.TSInsertRecordsReq(
                    sessionId=session,
                    prefixPaths=[f"{prefix}.{name}" for name in _fleet(part)],
                    measurementsList=[[f"s{number}" for number in range(FLEET_COLUMNS)]] * FLEET_ROWS,
                    valuesList=[b"".join(map(typed, row)) for row in _fleet_values(part)],
                    timestamps=[PLACEHOLDER_MS] * FLEET_ROWS,
                    isAligned=False,
                ),
                lambda number: struct.pack(">q", since_ms + number) * FLEET_ROWS,
                8 * FLEET_ROWS,
            )
            for part in range(FLEET_PARTS)
        ]
    )


def line_frames(path: str, name: str, since_ms: int) -> Iterator[bytes]:
    """The rows of `fleet_frames` in line protocol over HTTP."""
    return _round_robin([_lines(path, name, part, since_ms) for part in range(FLEET_PARTS)])


def _lines(path: str, name: str, part: int, since_ms: int) -> Iterator[bytes]:
    placeholder = str(BASE_MS)
    body = "".join(
        f"{name},host={host} {','.join(f's{at}={value!r}' for at, value in enumerate(row.tolist()))} {placeholder}\n"
        for host, row in zip(_fleet(part), _fleet_values(part), strict=True)
    ).encode()
    head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n".encode()
    number = 0
    while True:
        yield head + body.replace(placeholder.encode(), str(since_ms + number).encode())
        number += 1


def _fleet(part: int) -> list[str]:
    return [f"d{number}" for number in range(part * FLEET_ROWS, (part + 1) * FLEET_ROWS)]


def _fleet_values(part: int) -> "np.ndarray[Any, np.dtype[np.float64]]":
    return np.random.default_rng(part).normal(20, 5, (FLEET_ROWS, FLEET_COLUMNS))


def _round_robin(sources: Sequence[Iterator[bytes]]) -> Iterator[bytes]:
    for source in itertools.cycle(sources):
        yield next(source)


def put_requests(name: str) -> Iterator[bytes]:
    """Puts of 200 bytes for etcd: the fields 1 (key) and 2 (value) of a PutRequest."""
    for number in itertools.count():
        key = f"{name}/{number}".encode()
        yield b"\x0a" + bytes([len(key)]) + key + b"\x12\xc8\x01" + b"v" * 200


def bare_frames(size: int) -> Iterator[bytes]:
    """Frames of `size` bytes in all for the bare log."""
    frame = struct.pack("!I", size - 4) + b"W" * (size - 4)
    while True:
        yield frame


def _timed(method: str, request: Any, times: Callable[[int], bytes], size: int) -> Iterator[bytes]:
    # Always the same sequence number: the good answers are all the same bytes then.
    service, codec = _interface_of(method)
    message = codec.encode_call(service, method, (request,), seqid=1)
    placeholder = (struct.pack(">q", PLACEHOLDER_MS) * (size // 8))[:size]
    head, found, tail = (struct.pack("!I", len(message)) + message).partition(placeholder)
    if not found:
        raise ValueError(f"{method}: the times are not where they should be")
    number = 0
    while True:
        yield head + times(number) + tail
        number += 1


def _interface_of(method: str) -> tuple[str, Codec]:
    """The service of a method, and its codec."""
    if method in CURRENT_METHODS:
        return "IClientRPCService", Codec(interface=structs_v3.INTERFACE)
    return "TSIService", Codec()


def _open_session(exchange: Callable[[bytes], bytes], method: str) -> int:
    """A session of the default account, in the interface that has this method."""
    if method in CURRENT_METHODS:
        make = partial(structs_v3.TSOpenSessionReq, client_protocol=2, zoneId="UTC", configuration={"version": "V_1_0"})
    else:
        make = partial(STRUCTS["TSOpenSessionReq"].make, client_protocol=0)
    service, codec = _interface_of(method)
    message = codec.encode_call(service, "openSession", (make(username="root", password="root"),), seqid=1)
    answer = exchange(struct.pack("!I", len(message)) + message)
    return int(codec.decode_reply(answer, service, "openSession", 1).sessionId)


def connect(order: dict[str, Any]) -> Client:
    """A client as ordered: `kind`, `port`, and what that kind needs besides."""
    kind, address = order["kind"], ("127.0.0.1", order["port"])
    since_ms = order.get("since_ms", BASE_MS)
    if kind == "etcd":
        return Client(_etcd_put(address), put_requests(order["device"]), None)
    if kind == "table":
        client = Client(_table_writer(address, order["device"], since_ms), _numbers(), None)
        for _ in range(FLEET_PARTS):
            client.exchange(next(client.frames))
        return client
    if kind == "line":
        frames = line_frames(order["path"], order["device"], since_ms)
        exchange = _over_socket(address, _read_status)
        for _ in range(FLEET_PARTS):
            if b" 204 " not in (answer := exchange(next(frames))):
                raise ValueError(f"line protocol was answered {answer!r}")
        return Client(exchange, frames, answer)
    exchange = _over_socket(address, read_frame)
    if kind == "bare":
        return Client(exchange, bare_frames(order["size"]), b"A")
    make, method, warm_ups = _WRITES[kind]
    frames = make(_open_session(exchange, method), order["device"], since_ms)
    client = Client(exchange, frames, None)
    for _ in range(warm_ups):
        # Creates the series, and shows what success looks like.
        client.expected = _checked(exchange(next(frames)), method)
    return client


_WRITES: dict[str, tuple[Callable[[int, str, int], Iterator[bytes]], str, int]] = {
    "insert": (insert_frames, "insert", 1),
    "tablet": (tablet_frames, "insertBatch", 1),
    "fleet": (fleet_frames, "insertRowInBatch", FLEET_PARTS),
    "insertTablet": (partial(tablet_frames, method="insertTablet"), "insertTablet", 2),
    "insertRecords": (record_frames, "insertRecords", FLEET_PARTS),
}


def _over_socket(address: tuple[str, int], read: Callable[[socket.socket], bytes]) -> Callable[[bytes], bytes]:
    sock = socket.create_connection(address)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def exchange(frame: bytes) -> bytes:
        sock.sendall(frame)
        return read(sock)

    return exchange


def _table_writer(address: tuple[str, int], prefix: str, since_ms: int) -> Callable[[bytes], bytes]:
    """Writes the rows of `fleet_frames` by `Session.insert_table`. A request is the number of the call."""
    session = Session([address]).open()
    tables = [
        {"device": np.array(_fleet(part))}
        | {f"s{at}": column for at, column in enumerate(np.ascontiguousarray(_fleet_values(part).T))}
        for part in range(FLEET_PARTS)
    ]

    def exchange(number: bytes) -> bytes:
        at = int.from_bytes(number)
        times = np.full(FLEET_ROWS, since_ms + at // FLEET_PARTS)
        session.insert_table(tables[at % FLEET_PARTS] | {"time": times}, prefix=prefix)
        return b""

    return exchange


def _numbers() -> Iterator[bytes]:
    return (number.to_bytes(8) for number in itertools.count())


def _read_status(sock: socket.socket) -> bytes:
    """The status line of an HTTP answer without a body."""
    answer = b""
    while b"\r\n\r\n" not in answer:
        part = sock.recv(1 << 16)
        if not part:
            raise ConnectionError("the server closed the connection")
        answer += part
    return answer.partition(b"\r\n")[0]


def _etcd_put(address: tuple[str, int]) -> Callable[[bytes], bytes]:
    """A call of etcd's interface without its generated classes. Each answer names another revision."""
    import grpc

    channel = grpc.insecure_channel(":".join(map(str, address)), [("grpc.use_local_subchannel_pool", 1)])
    put = channel.unary_unary("/etcdserverpb.KV/Put")

    def exchange(request: bytes) -> bytes:
        put(request)
        return b""

    return exchange


def _checked(answer: bytes, method: str) -> bytes:
    service, codec = _interface_of(method)
    result = codec.decode_reply(answer, service, method, 1)
    if method in CURRENT_METHODS:
        if result.code not in (200, 400):  # 400 is a success that recommends another node
            raise ValueError(f"{method} was answered {result.code}: {result.message}")
        return answer
    for status in [result] if method == "insert" else getattr(result, "statusList", None) or [result.status]:
        if status.statusType.code != 200:
            raise ValueError(f"{method} was answered {status.statusType.code}: {status.statusType.message}")
    return answer


def main() -> None:
    """Carry out one line of orders."""
    orders = json.loads(sys.stdin.readline())
    clients = [connect(order) for order in orders["clients"]]
    print("ready", flush=True)
    sys.stdin.readline()
    begin = time.monotonic()
    threads = [threading.Thread(target=client.run, args=(begin + orders["seconds"],)) for client in clients]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    latencies = sorted(each for client in clients for each in client.latencies_s)
    print(
        json.dumps(
            {
                "calls": len(latencies),
                "seconds": time.monotonic() - begin,
                "latencies_s": latencies[:: max(1, len(latencies) // 2000)],
                "errors": [client.error for client in clients if client.error],
                "frame_bytes": len(next(clients[0].frames)),
            }
        ),
        flush=True,
    )


if __name__ == "__main__":
    main()
