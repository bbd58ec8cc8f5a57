"""Clients that send one row in each request, for the devices of a fleet in turn."""

import http.client
import itertools
import ssl
import struct
import time
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import NamedTuple

from bench.writers import BEGIN_MS, LOOPBACK, STEP_MS, Thrift
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.schema import DataType

DATABASE = "sensors"
TABLE = f"root.{DATABASE}.room"
FIELDS = ("a", "b", "c")

_DEVICE_MARK, _TIME_MARK = "s######", 0x0102030405060708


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
    thrift = Thrift(share.port, is_current=False, tls=share.context)
    request = STRUCTS["TSInsertReq"].make(
        thrift.session, f"{TABLE}.{_DEVICE_MARK}", list(FIELDS), ["3.14", "20.5", "977.25"], _TIME_MARK
    )
    return _calls(thrift, "insert", request, share)


def records(share: Share) -> Iterator[None]:
    """`insertRecord` of the current interface."""
    thrift = Thrift(share.port, is_current=True, tls=share.context)
    values = b"".join([struct.pack(">bd", DataType.DOUBLE, value) for value in (3.14, 20.5, 977.25)])
    request = structs_v3.TSInsertRecordReq(
        sessionId=thrift.session,
        prefixPath=f"{TABLE}.{_DEVICE_MARK}",
        measurements=list(FIELDS),
        values=values,
        timestamp=_TIME_MARK,
        isAligned=False,
    )
    return _calls(thrift, "insertRecord", request, share)


def _calls(thrift: Thrift, method: str, request: object, share: Share) -> Iterator[None]:
    before, _, rest = thrift.encode(method, request).partition(_DEVICE_MARK.encode())
    between, _, after = rest.partition(_TIME_MARK.to_bytes(8))
    for name, time_ms in share.rows():
        yield thrift.write(method, b"".join((before, name.encode(), between, time_ms.to_bytes(8), after)))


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
