"""The clients of the load generator, one for each kind of request.

They fill prepared requests with new devices, times and values. An ordinary client library would take more CPU time
than the server, and on a small machine the load would measure itself.
"""

import http.client
import itertools
import socket
import struct
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.session import Session
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.schema import DataType

LOOPBACK = "127.0.0.1"
ROWS, FIELDS, FLEET = 1_000, 10, 4_000
NAMES = [f"s{number}" for number in range(FIELDS)]
BEGIN_MS = 1_600_041_600_000
"""A Monday. InfluxDB begins a new index each week, which would count against it."""
STEP_MS = 1_000

_TIME = 0x0102030405060708
_CELL = np.dtype([("type", "u1"), ("value", ">f8")])


class Thrift:
    """A session of the default account, through the current interface or that of 2020."""

    def __init__(self, port: int, *, is_current: bool) -> None:
        self._socket = socket.create_connection((LOOPBACK, port))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._responses = self._socket.makefile("rb")
        self._success = b""
        account = {"username": "root", "password": "root"}
        if is_current:
            self._service, self._codec = "IClientRPCService", Codec(interface=structs_v3.INTERFACE)
            login = structs_v3.TSOpenSessionReq(
                client_protocol=2, zoneId="UTC", configuration={"version": "V_1_0"}, **account
            )
        else:
            self._service, self._codec = "TSIService", Codec()
            login = STRUCTS["TSOpenSessionReq"].make(client_protocol=0, **account)
        self.session = self._decode("openSession", self._exchange(self.encode("openSession", login))).sessionId

    def encode(self, method: str, *arguments: Any) -> bytes:
        # The sequence number never changes, so that a successful response has the bytes of the one before.
        return self._codec.encode_call(self._service, method, arguments, seqid=1)

    def write(self, method: str, message: bytes) -> None:
        response = self._exchange(message)
        if response != self._success:
            result = self._decode(method, response)
            for status in getattr(result, "statusList", None) or [getattr(result, "status", result)]:
                found = getattr(status, "statusType", status)
                # To a current client, 400 is a success that recommends another node.
                if found.code != 200 and (found.code, self._service) != (400, "IClientRPCService"):
                    raise RuntimeError(f"{method} failed with {found.code}: {found.message}")
            self._success = response

    def _decode(self, method: str, response: bytes) -> Any:
        return self._codec.decode_reply(response, self._service, method, 1)

    def _exchange(self, message: bytes) -> bytes:
        self._socket.sendall(_sized(message))
        return self._responses.read(int.from_bytes(self._responses.read(4)))


def delete_databases(port: int, databases: Sequence[str]) -> None:
    client = Thrift(port, is_current=True)
    paths = [f"root.{database}" for database in databases]
    client.write("deleteStorageGroups", client.encode("deleteStorageGroups", client.session, paths))


def _sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def _strings(items: Sequence[str]) -> bytes:
    """A Thrift list of strings."""
    return struct.pack(">bi", 11, len(items)) + b"".join(_sized(item.encode()) for item in items)


def _requests(*, changing: bool, begin_ms: int = BEGIN_MS) -> Iterator[tuple[int, list[int]]]:
    """The time and the devices of each request: a random quarter of the fleet, or the four quarters in turn."""
    # Clients of one database begin at different times. With one seed, nodes would find their requests in caches.
    random = np.random.default_rng(begin_ms)
    for number in itertools.count():
        devices = random.permutation(FLEET)[:ROWS] if changing else np.arange(ROWS) + number * ROWS % FLEET
        yield begin_ms + number * STEP_MS, devices.tolist()


def fleet_rows(of_fields: int, *, is_sorted: bool) -> Iterator[tuple[int, list[int], list[list[int]]]]:
    """The time and the devices of each request, and for each device a random ten of so many fields.

    A device that reports only changes begins with all its values. So the first requests have all series in turn.
    """
    random = np.random.default_rng(3)
    first = [(device, field) for field in range(0, of_fields, FIELDS) for device in range(0, FLEET, ROWS)]
    for number, (time_ms, devices) in enumerate(_requests(changing=True)):
        chosen = random.random((ROWS, of_fields)).argsort()[:, :FIELDS]
        if number < len(first):
            device, field = first[number]
            devices, chosen = list(range(device, device + ROWS)), field + chosen.argsort()
        yield time_ms, devices, (np.sort(chosen) if is_sorted else chosen).tolist()


def records(
    port: int,
    database: str,
    *,
    changing: bool = True,
    kinds: int = 1,
    of_fields: int | None = None,
    begin_ms: int = BEGIN_MS,
) -> Iterator[None]:
    """`insertRecords` with a row for each of 1,000 devices. Each kind of device has its own list of measurements.

    With `of_fields`, the rows have the devices and measurements of `fleet_rows` instead.
    """
    thrift, random = Thrift(port, is_current=True), np.random.default_rng(2)
    empty = structs_v3.TSInsertRecordsReq(
        sessionId=thrift.session, prefixPaths=[], measurementsList=[], valuesList=[], timestamps=[], isAligned=False
    )
    # Each list begins with its field's type and number, and the type and count of its items.
    heads = [struct.pack(">bhb", 15, field, item) for field, item in ((2, 11), (3, 15), (4, 11), (5, 10))]
    before, found, after = thrift.encode("insertRecords", empty).partition(b"".join(head + bytes(4) for head in heads))
    assert found, "the four lists follow each other"
    paths = [_sized(f"root.{database}.d{device}".encode()) for device in range(FLEET)]
    names = [_strings([f"s{kind * FIELDS + field}" for field in range(FIELDS)]) for kind in range(kinds)]
    rows = np.zeros(ROWS, [("size", ">i4"), ("cells", _CELL, FIELDS)])
    rows["size"], rows["cells"]["type"] = FIELDS * _CELL.itemsize, DataType.DOUBLE
    fleet = None if of_fields is None else fleet_rows(of_fields, is_sorted=True)
    for time_ms, devices in _requests(changing=changing, begin_ms=begin_ms):
        rows["cells"]["value"] = random.normal(20, 5, (ROWS, FIELDS))
        listed = [names[device % kinds] for device in devices]
        if fleet is not None:
            time_ms, devices, chosen = next(fleet)
            listed = [_strings([f"s{field}" for field in own]) for own in chosen]
        lists = (
            b"".join([paths[device] for device in devices]),
            b"".join(listed),
            rows.tobytes(),
            time_ms.to_bytes(8) * ROWS,
        )
        fields = [head + ROWS.to_bytes(4) + items for head, items in zip(heads, lists, strict=True)]
        yield thrift.write("insertRecords", b"".join([before, *fields, after]))


def text_rows(port: int, database: str) -> Iterator[None]:
    """`insertRowInBatch` of 2020, whose values are strings. Devices and values repeat."""
    thrift, random = Thrift(port, is_current=False), np.random.default_rng(2)
    messages: dict[int, bytes] = {}
    for time_ms, devices in _requests(changing=False):
        if devices[0] not in messages:
            request = STRUCTS["TSInsertInBatchReq"].make(
                sessionId=thrift.session,
                deviceIds=[f"root.{database}.d{device}" for device in devices],
                measurementsList=[NAMES] * ROWS,
                valuesList=random.normal(20, 5, (ROWS, FIELDS)).astype(str).tolist(),
                timestamps=[_TIME] * ROWS,
            )
            messages[devices[0]] = thrift.encode("insertRowInBatch", request)
        before, _, after = messages[devices[0]].partition(_TIME.to_bytes(8) * ROWS)
        yield thrift.write("insertRowInBatch", before + time_ms.to_bytes(8) * ROWS + after)


class Tablet(NamedTuple):
    """1,000 rows of one device, a millisecond apart."""

    device: int
    first_ms: int
    values: NDArray[np.float64]
    """A row for each of the `NAMES`."""


def noisy_tablets(devices: int = 1, begin_ms: int = BEGIN_MS) -> Iterator[Tablet]:
    """Random doubles with all digits, for a random one of some devices."""
    random = np.random.default_rng(begin_ms)
    for first_ms in itertools.count(begin_ms, ROWS):
        yield Tablet(int(random.integers(devices)), first_ms, random.random((FIELDS, ROWS)))


def fleet_tablets(devices: int) -> Iterator[Tablet]:
    """Random walks with two decimals. The devices report the same span of time in turn, so their files get merged."""
    random = np.random.default_rng(1)
    for first_ms in itertools.count(BEGIN_MS, ROWS):
        for device in range(devices):
            yield Tablet(device, first_ms, (2_000 + random.integers(-5, 6, (FIELDS, ROWS)).cumsum(axis=1)) / 100)


def tablets(
    port: int, database: str, *, is_current: bool, devices: int = 1, begin_ms: int = BEGIN_MS
) -> Iterator[None]:
    """Send `noisy_tablets`."""
    return send_tablets(port, database, noisy_tablets(devices, begin_ms), is_current=is_current)


def send_tablets(port: int, database: str, sent: Iterable[Tablet], *, is_current: bool) -> Iterator[None]:
    """Each step sends the next tablet with `insertTablet`, or with `insertBatch` of 2020."""
    thrift = Thrift(port, is_current=is_current)
    fields = {"sessionId": thrift.session, "measurements": NAMES, "types": [DataType.DOUBLE] * FIELDS, "size": ROWS}
    for tablet in sent:
        device = f"root.{database}.d{tablet.device}"
        fields["timestamps"] = np.arange(tablet.first_ms, tablet.first_ms + ROWS, dtype=">i8").tobytes()
        fields["values"] = tablet.values.astype(">f8").tobytes()
        if is_current:
            method, request = "insertTablet", structs_v3.TSInsertTabletReq(prefixPath=device, isAligned=False, **fields)
        else:
            method, request = "insertBatch", STRUCTS["TSBatchInsertionReq"].make(deviceId=device, **fields)
        yield thrift.write(method, thrift.encode(method, request))


def single_rows(port: int, database: str) -> Iterator[None]:
    """`insert` of 2020 with one value."""
    thrift = Thrift(port, is_current=False)
    request = STRUCTS["TSInsertReq"].make(
        sessionId=thrift.session, deviceId=f"root.{database}.d", measurements=["s0"], values=["3.14"], timestamp=_TIME
    )
    before, _, after = thrift.encode("insert", request).partition(_TIME.to_bytes(8))
    for time_ms in itertools.count(BEGIN_MS):
        yield thrift.write("insert", before + time_ms.to_bytes(8) + after)


def tables(port: int, database: str) -> Iterator[None]:
    """`Session.insert_table` with a row for each of 1,000 changing devices."""
    random, fleet = np.random.default_rng(2), np.array([f"d{device}" for device in range(FLEET)])
    with Session([(LOOPBACK, port)]) as session:
        for time_ms, devices in _requests(changing=True):
            values = dict(zip(NAMES, random.normal(20, 5, (FIELDS, ROWS)), strict=True))
            table = {"device": fleet[devices], "time": np.full(ROWS, time_ms), **values}
            session.insert_table(table, prefix=f"root.{database}")
            yield


def lines(port: int, database: str, *, measurements: int, changing: bool = True) -> Iterator[None]:
    """Line protocol for 1,000 devices. Each measurement has its own fields, and half of them are integers."""
    random, templates = np.random.default_rng(2), []
    for device in range(FLEET):
        kind = device % measurements
        fields = ",".join(f"s{field}_{kind}={'%di' if field % 2 else '21.%d'}" for field in range(FIELDS))
        templates.append(f"{database}_{kind},hall=h{device % 16},machine=m{device} {fields}".encode())
    with closing(http.client.HTTPConnection(LOOPBACK, port)) as connection:
        for time_ms, devices in _requests(changing=changing):
            end = b" %d\n" % time_ms
            values = tuple(random.integers(1_000_000, size=ROWS * FIELDS).tolist())
            body = end.join([templates[device] for device in devices]) % values + end
            connection.request("POST", "/write?db=bench&precision=ms&u=root&p=root", body)
            response = connection.getresponse()
            if (text := response.read()) or response.status != 204:
                raise RuntimeError(f"the lines were refused with {response.status}: {text[:300]!r}")
            paused_at_s = time.monotonic()
            yield
            if time.monotonic() - paused_at_s > 1:  # The server may have closed the idle connection.
                connection.close()
