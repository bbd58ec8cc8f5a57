"""Clients that thriftpy2 generates from the IDL. They use no code of this project, and never repeat a call."""

import itertools
import random
import struct
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing

from thriftpy2.rpc import make_client
from thriftpy2.thrift import TApplicationException
from thriftpy2.transport import TFramedTransportFactory, TTransportException

from tests.linearizability.history import NEVER_NS, Operation
from tests.nodes.rig import CLUSTER, RPC
from tests.process.machines import CLIENT_PORT, PASSWORD

META_PORT, DATA_PORT = 9003, 40010
DEVICES = [f"root.k{number}.d" for number in range(8)]
"""Each is in a database of its own, so that they fall into several groups, and some move with each change of nodes."""

WRITES = ("insert", "plan")
STRONG_READS = ("select", "fetch")
WEAK_READ = "weak_select"

SUCCESS = 200
NO_EFFECT = (700, 702, 704)
"""A write with such a status is left out of the history. So the check fails if a read returns its value."""
INT64 = 2
INSERT_PLAN = 0

TIMEOUT_MS = 3_000
PAUSE_S = 0.1
REGISTER_LIFE_S = 10
"""The clients go on to the next timestamp after this time, which keeps the history of each register short."""

BROKEN = (TTransportException, OSError)


class Refused(Exception):
    """A status other than success."""

    def __init__(self, status):
        super().__init__(status.statusType.message)
        self.code = status.statusType.code


def check(status):
    if status.statusType.code != SUCCESS:
        raise Refused(status)


def connect(service, ip, port, timeout_ms=TIMEOUT_MS):
    return closing(make_client(service, ip, port, trans_factory=TFramedTransportFactory(), timeout=timeout_ms))


def _text(value):
    return struct.pack(">i", len(value)) + value.encode()


class Connections:
    """A session at one node, and connections to its two cluster ports."""

    def __init__(self, ip, stack, timeout_ms=TIMEOUT_MS):
        self._client = stack.enter_context(connect(RPC.TSIService, ip, CLIENT_PORT, timeout_ms))
        self._meta = stack.enter_context(connect(CLUSTER.TSMetaService, ip, META_PORT, timeout_ms))
        self._data = stack.enter_context(connect(CLUSTER.TSDataService, ip, DATA_PORT, timeout_ms))
        opened = self._client.openSession(RPC.TSOpenSessionReq(client_protocol=0, username="root", password=PASSWORD))
        check(opened.status)
        self._session = opened.sessionId
        self._statement = self._client.requestStatementId(self._session)
        self.node = self._meta.checkAlive()

    def execute(self, statement):
        request = RPC.TSExecuteStatementReq(self._session, statement, self._statement, fetchSize=10)
        response = self._client.executeStatement(request)
        check(response.status)
        return response

    def insert(self, device, timestamp, value):
        check(self._client.insert(RPC.TSInsertReq(self._session, device, ["v"], [str(value)], timestamp)))

    def plan(self, device, timestamp, value):
        """Write through the meta port (docs/internals/wire/payloads.md)."""
        one = struct.pack(">i", 1)
        plan = struct.pack(">bq", INSERT_PLAN, timestamp) + _text(device) + one + _text("v") + one + _text(str(value))
        check(self._meta.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(plan)))

    def select(self, device, timestamp):
        response = self.execute(f"SELECT v FROM {device} WHERE time = {timestamp}")
        self._client.closeOperation(RPC.TSCloseOperationReq(self._session, response.queryId))
        rows = response.queryDataSet
        return struct.unpack(">q", rows.valueList[0])[0] if rows.time else 0

    def fetch(self, device, timestamp, header, query):
        """Read through the data port. The node must refuse a header whose group does not hold the device."""
        request = CLUSTER.SingleSeriesQueryRequest(
            path=f"{device}.v", queryId=query, requester=self.node, header=header, dataTypeOrdinal=INT64
        )
        reader = self._data.querySingleSeriesByTimestamp(request)
        typed_value = self._data.fetchSingleSeriesByTimestamp(header, reader, timestamp)
        self._data.endQuery(header, self.node, query)
        return struct.unpack(">q", typed_value[1:])[0] if typed_value else 0


class Clients:
    """Threads that read and write the registers. Each stays at its node, also while that is cut off or dead."""

    def __init__(self, seed):
        self.history = []
        self.outcomes = Counter()
        self._seed = seed
        self._numbers = itertools.count(1)
        self._headers = {}
        """Every node that a client has met, by its identifier."""
        self._begun_s = time.monotonic()
        self._threads = []
        self._errors = []
        self._is_over = threading.Event()

    def add(self, ip):
        for methods in (WRITES + STRONG_READS, WRITES + STRONG_READS, STRONG_READS, (WEAK_READ,)):
            thread = threading.Thread(target=self._run, args=(len(self._threads), ip, methods), daemon=True)
            self._threads.append(thread)
            thread.start()

    def stop(self):
        self._is_over.set()
        for thread in self._threads:
            thread.join()
        assert [] == self._errors

    def completed_since(self, since_ns, methods):
        recent = (operation for operation in self.history if operation.called_ns > since_ns)
        return [operation for operation in recent if operation.method in methods and operation.ended_ns != NEVER_NS]

    def read_all(self, ip):
        """Read each register once more, so that the loss of its last write shows, too."""
        with ExitStack() as stack:
            connections = Connections(ip, stack, timeout_ms=60_000)
            for register in sorted({operation.register for operation in self.history}):
                called_ns = time.monotonic_ns()
                value = connections.select(*register.split("@"))
                ended_ns = time.monotonic_ns()
                self.history.append(
                    Operation(len(self._threads), register, "select", False, value, called_ns, ended_ns)
                )

    def _run(self, client, ip, methods):
        draw = random.Random(f"{self._seed} {client}")
        while not self._is_over.wait(5 * PAUSE_S):
            try:
                with ExitStack() as stack:
                    self._use(Connections(ip, stack), client, methods, draw)
            except (*BROKEN, Refused, TApplicationException):
                self.outcomes["connection ended"] += 1
            except Exception as error:  # noqa: BLE001 - `stop` fails with it
                self._errors.append(error)
                return

    def _use(self, connections, client, methods, draw):
        self._headers[connections.node.nodeIdentifier] = connections.node
        if WEAK_READ in methods:
            connections.execute("SET CONSISTENCY LEVEL WEAK")
        right_headers = {}

        def read(method, device, timestamp):
            if method != "fetch":
                return connections.select(device, timestamp)
            header = right_headers.pop(device, None) or draw.choice(list(self._headers.values()))
            value = connections.fetch(device, timestamp, header, next(self._numbers))
            right_headers[device] = header
            return value

        while not self._is_over.wait(draw.uniform(0, 2 * PAUSE_S)):
            method = draw.choice(methods)
            device = draw.choice(DEVICES)
            newest = 2 + int(time.monotonic() - self._begun_s) // REGISTER_LIFE_S
            timestamp = newest - 1 if draw.random() < 0.2 else newest
            is_write = method in WRITES
            value = next(self._numbers)
            called_ns = time.monotonic_ns()
            ended_ns = NEVER_NS if is_write else None
            outcome = "no response"
            try:
                if is_write:
                    getattr(connections, method)(device, timestamp, value)
                else:
                    value = read(method, device, timestamp)
                ended_ns = time.monotonic_ns()
                outcome = SUCCESS
            except Refused as refusal:
                outcome = refusal.code
                if refusal.code in NO_EFFECT:
                    ended_ns = None
            except TApplicationException:
                outcome = "exception"
            finally:
                self.outcomes[f"{method}: {outcome}"] += 1
                if ended_ns is not None:
                    register = f"{device}@{timestamp}"
                    self.history.append(Operation(client, register, method, is_write, value, called_ns, ended_ns))
