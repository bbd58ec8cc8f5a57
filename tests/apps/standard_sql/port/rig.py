"""The PostgreSQL port in this process, in front of a whole node, and a client that speaks its messages by hand."""

import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

import psycopg

from iotdb_cluster.apps.standard_sql.node_address import NodeAddress
from iotdb_cluster.apps.standard_sql.protocol import server as server_module
from iotdb_cluster.apps.standard_sql.protocol.exits import Exit
from iotdb_cluster.apps.standard_sql.protocol.server import SqlServer
from iotdb_cluster.client.session import Session
from iotdb_cluster.types.processes.sql_process import SPILL_DIRECTORY
from tests.client.internal import internal
from tests.nodes.rig import IP, TIMEOUT_S, RunningNode

# An idle server ends, and its node starts another one. Nobody would do that here, so these servers never end.
server_module.IDLE_S = 0

ENDLESS = "SELECT sum(n) FROM generate_series(1, 1000000000000) AS n"
PRESS_ROWS = 500
START_MS = 1_711_843_200_000
"""2024-03-31 00:00 UTC. Europe changes its clocks an hour later."""
PRESS_COLUMNS = ["time", "site", "running", "strokes", "temperature", "device"]


def write_works(session: Session) -> None:
    """The databases `works` and `lab`. The table `works.press` has a row a minute for each of two sites."""
    for database in ("root.works", "root.lab"):
        session.set_storage_group(database)
    internal(session).tag_keys("root.works.press", ["site"])
    numbers = range(PRESS_ROWS // 2)
    for site in ("bonn", "ulm"):
        columns = [[n % 2 == 0 for n in numbers], list(numbers), [20.5 + n for n in numbers]]
        times = [START_MS + 60_000 * n for n in numbers]
        session.insert_tablet(
            f"root.works.press.{site}", PRESS_COLUMNS[2:-1], ["BOOLEAN", "INT64", "DOUBLE"], times, columns
        )
    session.insert_tablet("root.lab.Probe", ["pH"], ["FLOAT"], [START_MS], [[7.5]])


@dataclass(frozen=True)
class Port:
    number: int
    server: SqlServer
    exits: list[Exit]
    """A real process would have ended with the first of these."""

    def connect(self, **options: Any) -> psycopg.Connection:
        login = {"user": "root", "password": "root", "dbname": "works", "autocommit": True}
        return psycopg.connect(host=IP, port=self.number, **login | options)

    @contextmanager
    def linked_to(self, node: RunningNode) -> Iterator[None]:
        """Meanwhile, SHOW QUERIES and KILL QUERY of the node cover this port."""
        node_end, own_end = socket.socketpair()
        thread = threading.Thread(target=self.server.answer_node, args=(own_end,))
        thread.start()
        node._process._sql_link.connect(node_end)
        try:
            yield
        finally:
            node._process._sql_link.connect(None)
            node_end.close()
            thread.join(TIMEOUT_S)

    @property
    def running_count(self) -> int:
        """How many connections are in a call of their engine, or wait for one."""
        return len(self.server._watchdog._watched)


@contextmanager
def sql_port(node: RunningNode, **settings: Any) -> Iterator[Port]:
    """It runs as on a kernel without Landlock, because confined threads would stay in the process of the tests."""
    own = replace(node.settings, **{"pg_allow_unconfined": True, "pg_memory_limit_mb": 1 << 20, **settings})
    Path(own.data_dir, SPILL_DIRECTORY).mkdir(exist_ok=True)
    exits: list[Exit] = []
    with socket.create_server((IP, 0)) as listener:
        server = SqlServer(
            own, listener, NodeAddress.look_up(own), key=node.gateway_key, landlock_version=0, exit_process=exits.append
        )
        thread = threading.Thread(target=server.run, name="standard_sql")
        thread.start()
        service = node._process._standard_sql
        earlier_port, service.port = service.port, listener.getsockname()[1]
        try:
            yield Port(service.port, server, exits)
        finally:
            service.port = earlier_port
            server.close()
            thread.join(TIMEOUT_S)


class Wire:
    """Sends what drivers never would. It knows nothing of the product's code."""

    def __init__(self, port: int, source: str = IP) -> None:
        self.socket = socket.create_connection((IP, port), TIMEOUT_S, (source, 0))
        self._file = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()
        self.socket.close()

    def send(self, kind: bytes, body: bytes = b"") -> None:
        self.socket.sendall(kind + struct.pack("!i", len(body) + 4) + body)

    def start(self, version: int = 3 << 16, **options: str) -> None:
        pairs = {"user": "root", "database": "works", **options}
        self.send(b"", struct.pack("!i", version) + "".join(f"{k}\0{v}\0" for k, v in pairs.items()).encode() + b"\0")

    def log_in(self, password: str = "root", **options: str) -> list[str]:
        self.start(**options)
        self.send(b"p", password.encode() + b"\0")
        return self.responses()

    def responses(self) -> list[str]:
        """The kind of each message until the port is ready or closes. An error is its code, and a tag is itself."""
        found = []
        while head := self._file.read(5):
            kind, body = head[:1].decode(), self._file.read(int.from_bytes(head[1:]) - 4)
            if kind == "E":
                found += [field[1:].decode() for field in body.split(b"\0") if field.startswith(b"C")]
            else:
                found.append(body[:-1].decode() if kind == "C" else kind)
            if kind == "Z":
                break
        return found
