"""Clients that send one row in each request, for the devices of a fleet in turn.

Each uses a library as a user's program would, and stays with one node. So their rates compare with those of etcd.
"""

import http.client
import itertools
import ssl
import struct
import time
from collections.abc import Iterator
from contextlib import closing
from functools import cache
from random import Random
from typing import Any, NamedTuple

import thriftpy2
from thriftpy2.rpc import make_client
from thriftpy2.transport import TFramedTransportFactory

from bench.writers import BEGIN_MS, LOOPBACK, STEP_MS
from iotdb_cluster.protocol.wire.idl import thrift_directory
from iotdb_cluster.types.schema import DataType

DATABASE = "sensors"
TABLE = f"root.{DATABASE}.room"
FIELDS = ("a", "b", "c")

VALUES = (3.14, 20.5, 977.25)
_ACCOUNT = {"username": "root", "password": "root"}
_SUCCESS = 200
_REDIRECT = 400
"""To a current client, this is a success that recommends another node."""


class Share(NamedTuple):
    """The part of a fleet that one connection serves."""

    port: int
    devices: range
    ca_file: str | None = None
    """The authority of the server's certificate, or None for a connection without TLS."""
    adds_series: bool = False
    """If true, one row in each second comes from a device that does not exist yet."""

    def rows(self) -> Iterator[tuple[str, int]]:
        """Yield the name of the device and the timestamp of each row."""
        new_names = (f"n{number:06}" for number in itertools.count())
        add_at_s = 0.0
        for time_ms in itertools.count(BEGIN_MS, STEP_MS):
            for device in self.devices:
                if self.adds_series and time.monotonic() >= add_at_s:
                    add_at_s = time.monotonic() + 1
                    yield next(new_names), time_ms
                yield name_of(device), time_ms

    @property
    def context(self) -> ssl.SSLContext | None:
        return None if self.ca_file is None else ssl.create_default_context(cafile=self.ca_file)


def name_of(device: int) -> str:
    return f"s{device:06}"


def inserts(share: Share) -> Iterator[None]:
    """`insert` of the 2020 interface, whose values are strings."""
    idl = _load_interface("rpc")
    with closing(_connect(idl.TSIService, share)) as client:
        session = client.openSession(idl.TSOpenSessionReq(**_ACCOUNT)).sessionId
        for name, time_ms in share.rows():
            request = idl.TSInsertReq(session, f"{TABLE}.{name}", list(FIELDS), list(map(str, VALUES)), time_ms)
            yield _check(client.insert(request).statusType, _SUCCESS)


def records(share: Share) -> Iterator[None]:
    """`insertRecord` of the current interface."""
    idl = _load_interface("client")
    login = idl.TSOpenSessionReq(client_protocol=2, zoneId="UTC", configuration={"version": "V_1_0"}, **_ACCOUNT)
    with closing(_connect(idl.IClientRPCService, share)) as client:
        session = client.openSession(login).sessionId
        for name, time_ms in share.rows():
            values = b"".join([struct.pack(">bd", DataType.DOUBLE, value) for value in VALUES])
            request = idl.TSInsertRecordReq(session, f"{TABLE}.{name}", list(FIELDS), values, time_ms, isAligned=False)
            yield _check(client.insertRecord(request), _SUCCESS, _REDIRECT)


@cache
def _load_interface(name: str) -> Any:
    return thriftpy2.load(str(thrift_directory() / f"{name}.thrift"), module_name=f"bench_{name}_thrift")


def _connect(service: Any, share: Share) -> Any:
    framed = TFramedTransportFactory()
    return make_client(service, LOOPBACK, share.port, trans_factory=framed, ssl_context=share.context, timeout=60_000)


def _check(status: Any, *successes: int) -> None:
    if status.code not in successes:
        raise RuntimeError(f"the row was refused with {status.code}: {status.message}")


def lines(share: Share) -> Iterator[None]:
    """One line of line protocol."""
    random = Random(share.devices.start)
    if share.ca_file is None:
        connection = http.client.HTTPConnection(LOOPBACK, share.port)
    else:
        connection = http.client.HTTPSConnection(LOOPBACK, share.port, context=share.context)
    with closing(connection):
        for name, time_ms in share.rows():
            values = ",".join([f"{field}={100 * random.random():.2f}" for field in FIELDS])
            body = f"room,sensor={name} {values} {time_ms}000000".encode()
            connection.request("POST", f"/write?db={DATABASE}&u=root&p=root", body)
            response = connection.getresponse()
            if (text := response.read()) or response.status != 204:
                raise RuntimeError(f"the line was refused with {response.status}: {text[:300]!r}")
            yield


def puts(share: Share) -> Iterator[None]:
    """etcd's puts of 200 bytes, through gRPC. A PutRequest has the fields 1 (key) and 2 (value)."""
    import grpc

    with grpc.insecure_channel(f"{LOOPBACK}:{share.port}", [("grpc.use_local_subchannel_pool", 1)]) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        for name, time_ms in share.rows():
            key = f"{name}/{time_ms}".encode()
            put(b"\x0a" + bytes([len(key)]) + key + b"\x12\xc8\x01" + b"v" * 200)
            yield
