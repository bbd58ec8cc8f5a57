"""A client for a cluster, made with thriftpy2. Copy this file into your program. docs/thrift.md explains it.

An object of these classes has one connection, so give each thread its own.
"""

import hmac
import os
import re
import secrets
import ssl
import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from io import BytesIO
from pathlib import Path
from typing import Any, NamedTuple, Self

import thriftpy2
from thriftpy2.rpc import make_client
from thriftpy2.thrift import TApplicationException
from thriftpy2.transport import TFramedTransportFactory, TTransportException

admin = thriftpy2.load(str(Path(__file__).parent.parent / "admin.thrift"), module_name="admin_thrift")
rpc = admin.rpc

CALL_TIMEOUT_MS = 30_000
RETRY_S = 120
CHANGE_TIMEOUT_S = 3_600
PAUSE_S = 0.5
PAGE_ROWS = 10_000
STATEMENT_ID = 1
"""Any number will do, because each query is read to its end, which closes it."""

SUCCESS, OUTCOME_UNKNOWN = 200, 701
NO_EFFECT = {201, 601, 700, 702, 704}
"""The status codes that say that nothing was done, and that another attempt may succeed."""
AGREE, ASK_AGAIN = -1, -10

FORMATS = {"BOOLEAN": "?", "INT32": "i", "INT64": "q", "FLOAT": "f", "DOUBLE": "d", "TEXT": None}
"""The data types in the order of their numbers, each with its format for `struct`."""

type Address = tuple[str, int]


class ClusterError(Exception):
    """A call has failed. `code` is the status code, or 0 if there is none."""

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class Column(NamedTuple):
    type: str
    """A key of `FORMATS`."""
    values: Sequence[Any]


class Result(NamedTuple):
    columns: list[str]
    rows: list[tuple[Any, ...]]


def connect(service: Any, address: Address) -> Any:
    context = None
    if ca_file := os.environ.get("IOTDB_CA_FILE"):
        context = ssl.create_default_context(cafile=ca_file)
        if cert_file := os.environ.get("IOTDB_CERT_FILE"):
            if "IOTDB_KEY_FILE" not in os.environ:
                raise ClusterError("IOTDB_CERT_FILE needs IOTDB_KEY_FILE")
            context.load_cert_chain(cert_file, os.environ["IOTDB_KEY_FILE"])
    framed = TFramedTransportFactory()
    return make_client(service, *address, trans_factory=framed, ssl_context=context, timeout=CALL_TIMEOUT_MS)


def prove_secret(connection: Any) -> None:
    """Prove to a meta or data port that we know the cluster's secret, if the environment has one."""
    if secret := os.environ.get("IOTDB_CLUSTER_SECRET"):
        ours = secrets.token_bytes(32)
        theirs = connection.hello(admin.HelloRequest(nonce=ours)).nonce
        connection.prove(hmac.digest(secret.encode(), f"caller\0{ours.hex()}\0{theirs.hex()}\0".encode(), "sha256"))


def check(status: Any) -> None:
    if (code := status.statusType.code) != SUCCESS:
        raise ClusterError(f"{code}: {status.statusType.message}", code)


class Failover:
    """A connection to one of several nodes. After a failure, it moves on to the next node."""

    def __init__(self, service: Any, addresses: Sequence[Address], greet: Callable[[Any], None]) -> None:
        self._service, self._addresses, self._greet = service, addresses, greet
        self._connection: Any = None
        self._failures = 0
        self._was_connected = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _next_node(self) -> None:
        self.close()
        self._failures += 1

    def _retry[T](self, call: Callable[[Any], T], *, is_repeatable: bool) -> T:
        """Make a call until it succeeds. If it may have taken effect, it is made again only if it `is_repeatable`."""
        deadline = time.monotonic() + RETRY_S
        while True:
            was_sent = False
            try:
                if self._connection is None:
                    self._connection = connect(self._service, self._addresses[self._failures % len(self._addresses)])
                    self._greet(self._connection)
                was_sent = self._was_connected = True
                return call(self._connection)
            except (TTransportException, OSError) as lost:
                # If TLS fails, the message of thriftpy2 leaves the cause out.
                error = ClusterError(f"{lost} {lost.__context__ or ''}", OUTCOME_UNKNOWN)
            except TApplicationException as refusal:
                error = ClusterError(refusal.message, int(re.match(r"\d*", refusal.message)[0] or 0))
            except ClusterError as refusal:
                error = refusal
            is_unknown = error.code == OUTCOME_UNKNOWN
            is_transient = is_unknown or error.code in NO_EFFECT
            if is_transient or not was_sent:
                self._next_node()
            # If no node has ever responded, the addresses or the certificates are probably wrong.
            is_hopeless = is_unknown and not self._was_connected and self._failures >= len(self._addresses)
            is_unsafe = is_unknown and was_sent and not is_repeatable
            if not is_transient or is_hopeless or is_unsafe or time.monotonic() > deadline:
                raise error
            time.sleep(PAUSE_S)


class Client(Failover):
    """Writes and queries through the client ports at `addresses`."""

    def __init__(self, addresses: Sequence[Address], user: str, password: str) -> None:
        super().__init__(rpc.TSIService, addresses, self._log_in)
        self._login = rpc.TSOpenSessionReq(username=user, password=password, configuration={"sql": "current"})
        self._session = 0

    def _log_in(self, connection: Any) -> None:
        opened = connection.openSession(self._login)
        check(opened.status)
        self._session = opened.sessionId

    def insert(self, device: str, times: Sequence[int], columns: Mapping[str, Column]) -> None:
        """Write a tablet, in which each column has a value for each time. Writing it twice does no harm."""
        request = rpc.TSBatchInsertionReq(
            deviceId=device,
            measurements=list(columns),
            types=[list(FORMATS).index(column.type) for column in columns.values()],
            values=b"".join(map(pack, columns.values())),
            timestamps=pack(Column("INT64", times)),
            size=len(times),
        )

        def call(connection: Any) -> None:
            request.sessionId = self._session
            check(connection.insertBatch(request).status)

        self._retry(call, is_repeatable=True)

    def query(self, statement: str) -> Result:
        """Run a query, and return all its rows. After a failure, it starts again on another node."""
        return self._retry(lambda connection: self._read(connection, statement), is_repeatable=True)

    def execute(self, statement: str) -> None:
        """Run a statement that is not a query. After `OUTCOME_UNKNOWN`, it may or may not have taken effect."""

        def call(connection: Any) -> None:
            check(connection.executeStatement(rpc.TSExecuteStatementReq(self._session, statement, STATEMENT_ID)).status)

        self._retry(call, is_repeatable=False)

    def _read(self, connection: Any, statement: str) -> Result:
        session = self._session
        first = connection.executeQueryStatement(rpc.TSExecuteStatementReq(session, statement, STATEMENT_ID, PAGE_ROWS))
        check(first.status)
        if first.nonAlignQueryDataSet is not None:
            raise ClusterError("this client does not read the results of DISABLE ALIGN")
        labels, page = first.columns, first.queryDataSet
        # A page has the values of a repeated column only once.
        types = dict(zip(labels, first.dataTypeList, strict=True))
        has_time = not first.ignoreTimeStamp
        rows: list[tuple[Any, ...]] = []
        while page is not None:
            times = [time for (time,) in struct.iter_unpack(">q", page.time)]
            packed = zip(types.items(), page.valueList, page.bitmapList, strict=True)
            cells = {label: list(unpack(kind, data, bitmap, len(times))) for (label, kind), data, bitmap in packed}
            rows += zip(*[times] * has_time, *(cells[label] for label in labels), strict=True)
            more = connection.fetchResults(rpc.TSFetchResultsReq(session, statement, PAGE_ROWS, first.queryId, True))
            check(more.status)
            page = more.queryDataSet if more.hasResultSet else None
        return Result(["Time"] * has_time + labels, rows)


def pack(column: Column) -> bytes:
    if column.type != "TEXT":
        return struct.pack(f">{len(column.values)}{FORMATS[column.type]}", *column.values)
    return b"".join(len(text).to_bytes(4) + text for text in map(str.encode, column.values))


def unpack(data_type: str, data: bytes, bitmap: bytes, rows: int) -> Iterator[Any]:
    """Yield a column's value in each row of a page. A null has a 0 in the bitmap, and no bytes in `data`."""
    read, code = BytesIO(data).read, FORMATS[data_type]
    for row in range(rows):
        if not bitmap[row // 8] & 0x80 >> row % 8:
            yield None
        elif code is None:
            yield read(int.from_bytes(read(4))).decode(errors="replace")
        else:
            yield struct.unpack(f">{code}", read(struct.calcsize(f">{code}")))[0]


class Admin(Failover):
    """Watches and changes a cluster through the meta ports at `addresses`."""

    def __init__(self, addresses: Sequence[Address]) -> None:
        super().__init__(admin.AdminService, addresses, prove_secret)

    def status(self) -> Any:
        """Return the `ClusterStatus` of admin.thrift."""
        return self._retry(lambda connection: connection.clusterStatus(), is_repeatable=True)

    def wait_until_joined(self, address: Address) -> None:
        """Wait until a new node with this meta port has all its data."""
        self._wait_for(lambda status: status.changesComplete and bool(nodes_at(status, address)))

    def remove_node(self, address: Address) -> None:
        """Remove the node with this meta port, and wait until its machine can be switched off."""
        nodes = nodes_at(self._wait_for(lambda status: True), address)
        if len(nodes) != 1:
            raise ClusterError(f"the cluster has {len(nodes)} nodes at {address[0]}:{address[1]}")
        result = ASK_AGAIN

        def is_gone(status: Any) -> bool:
            nonlocal result
            if nodes[0] not in nodes_at(status, address):
                return status.changesComplete
            # A refusal counts only now, because it is also the result if an earlier attempt has removed the node.
            if result not in (AGREE, ASK_AGAIN):
                raise ClusterError(f"removeNode has returned {result}; with -9, too few nodes would remain")
            if result == ASK_AGAIN:
                # The identifier makes this repeatable: the call never removes a later node with the same address.
                result = self._retry(lambda connection: connection.removeNode(nodes[0]), is_repeatable=True)
            return False

        self._wait_for(is_gone)

    def _wait_for(self, condition: Callable[[Any], bool]) -> Any:
        """Return the first status that a quorum has confirmed, and that meets the condition."""
        deadline = time.monotonic() + CHANGE_TIMEOUT_S
        while time.monotonic() < deadline:
            status = self.status()
            if not status.hasQuorum:
                self._next_node()
            elif condition(status):
                return status
            time.sleep(PAUSE_S)
        raise ClusterError("the change is not complete yet; the problems in the cluster's status say why")


def nodes_at(status: Any, address: Address) -> list[Any]:
    return [member.node for member in status.nodes if (member.node.ip, member.node.metaPort) == address]
