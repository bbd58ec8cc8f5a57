"""A cluster with prepared writes responds to random requests exactly as one without them.

Both clusters get the same single rows, between the same changes of users, rights, schema and time. Their responses are
compared byte for byte, and so are their stores and their lists of refused writes at the end.
"""

import struct
from collections import Counter
from dataclasses import replace
from operator import attrgetter
from random import Random
from types import SimpleNamespace

import pytest

from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.wire import structs, structs_v3
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.server.requests import sessions
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.ingest import prepared_writes
from iotdb_cluster.server.requests.ingest.router import Router
from iotdb_cluster.server.services.current.record_batches import current_codec
from iotdb_cluster.server.services.methods import current_client_service
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.dialect import SQL, ClientProtocol, SqlDialect
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan, DeleteTimeseriesPlan
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.write_rules import CURRENT_WRITES, V2020_WRITES
from tests.sim.cluster.calls import Endpoint, SimConnection
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.world import shared_codec
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_model import block

pytestmark = pytest.mark.slow

STEPS = 600
SESSION_IDLE_MS = 8_000
NOW_MS, DAY_MS = 1_600_000_000_000, 86_400_000
DEVICES = ("root.a.d", "root.a.d", "root.b.größe")
PASSWORDS = ("first password", "second password")
FORMATS = {DataType.BOOLEAN: "?", DataType.INT32: "i", DataType.INT64: "q", DataType.FLOAT: "f", DataType.DOUBLE: "d"}
NOT_LOGGED_IN = (601, 802)
"""The status code in the 2020 interface, and in the current one."""
GRANT = "GRANT WRITE_DATA ON root.** TO USER anna"
REVOKE = "REVOKE WRITE_DATA ON root.** FROM USER anna"
CHANGES_OF_ACCOUNTS = (
    (GRANT,),
    (GRANT,),
    (REVOKE, "REVOKE ROLE writer FROM anna"),
    (REVOKE, "GRANT WRITE_DATA ON root.a.d.x TO USER anna"),
    (REVOKE, "GRANT ROLE writer TO anna"),
    ("REVOKE ROLE writer FROM anna",),
    ("DROP USER anna", f"CREATE USER anna '{PASSWORDS[0]}'"),
    (f"ALTER USER anna SET PASSWORD '{PASSWORDS[1]}'",),
)
CHANGES_OF_SCHEMA = (
    ("DROP DATABASE root.a",),
    ("DROP DATABASE root.a", "CREATE DATABASE root.a.d"),
    ("DELETE TIMESERIES root.a.d.x",),
    ("DELETE TIMESERIES root.**",),
    ("DELETE TIMESERIES root.a.d.y", "CREATE TIMESERIES root.a.d.y BOOLEAN"),
    ("DELETE TIMESERIES root.a.d.x", "CREATE TIMESERIES root.a.d.x INT32"),
    ("ALTER TIMESERIES root.a.d.x SET DATA TYPE DOUBLE",),
    (f"SET TTL TO root.a {DAY_MS}ms",),
    ("UNSET TTL TO root.a",),
)


class Writer:
    """A client with one method. It logs in again after its session has ended."""

    def __init__(self, scene, endpoint, codec, method, user, dialect):
        self._scene, self._endpoint, self._codec = scene, endpoint, codec
        self._method, self._user, self._dialect = method, user, dialect
        self._connection = SimConnection(scene.network.next_number(), "client")
        self._session = None
        self._series = DEVICES[0], ["x"]

    def write(self, random):
        """Send a random row, and return the response."""
        self._session = self._session or self._log_in()
        protocol = Protocol.COMPACT if random.random() < 0.03 else Protocol.BINARY
        frame = self._encoded(self._method, self._request(random), random.randrange(100), protocol)
        if random.random() < 0.1:
            at = random.randrange(max(len(frame) - 40, 45), len(frame))
            frame = random.choice([frame[:at], frame + b"\0", frame[:at] + bytes([frame[at] ^ 128]) + frame[at + 1 :]])
        response = self._exchange(frame)
        if any(code.to_bytes(4) in response for code in NOT_LOGGED_IN):
            self._session = None
        return response

    def claim_tag_keys(self, number):
        self._session = self._session or self._log_in()
        arguments = (self._session, f"root.a.m{number}", ["key"])
        self._exchange(self._codec.encode_call(self._endpoint.service.name, "tagKeys", arguments, seqid=1))

    def _request(self, random):
        if random.random() < 0.2:
            self._series = random.choice(DEVICES), random.choice([["x"], ["x", "y"]])
        device, names = self._series
        time = random.choices([NOW_MS, NOW_MS - 9 * DAY_MS, NOW_MS * 10**6], [10, 2, 1])[0] + random.randrange(50)
        if self._method == "insert":
            texts = random.choices(["1.0", "2", str(2**53 + 1), "true", "'é'"], [30, 10, 4, 1, 1], k=len(names))
            return structs.TSInsertReq(self._session, device, names, texts, time)
        types = random.choices([DataType.DOUBLE, *FORMATS], [30, 1, 1, 1, 1, 1], k=len(names))
        values = [struct.pack(f">{FORMATS[each]}", random.randrange(100)) for each in types]
        if self._method == "insertRecord":
            record = b"".join(bytes([each]) + value for each, value in zip(types, values, strict=True))
            return structs_v3.TSInsertRecordReq(
                self._session, device, names, record, time, random.choice([None, False, False])
            )
        columns = tuple(map(BlockColumn, names, types, [value[::-1] for value in values], strict=False))
        rules = random.choice([V2020_WRITES, CURRENT_WRITES])
        row = Block((device,), struct.pack("<i", 1), struct.pack("<q", time), columns, rules)
        present = self._scene.nodes[0].node.cluster.state.tag_keys.version
        version = random.choices([None, present, 1], [4, 4, 1])[0]
        return structs.InsertBlocksRequest(self._session, [encode_plan(BlockPlan("root", row))], version)

    def _log_in(self):
        for password in ("root",) if self._user == "root" else PASSWORDS:
            account = {"username": self._user, "password": password}
            if self._method == "insertRecord":
                login = structs_v3.TSOpenSessionReq(client_protocol=2, zoneId="UTC", **account)
            else:
                login = structs.TSOpenSessionReq(
                    0, configuration=self._dialect and {SQL: self._dialect.on_wire}, **account
                )
            response = self._exchange(self._encoded("openSession", login, 1, Protocol.BINARY))
            session = self._codec.decode_reply(response, self._endpoint.service.name, "openSession", 1).sessionId
            if session > 0:
                return session
        raise AssertionError("no password is right")

    def _encoded(self, method, request, seqid, protocol):
        return self._codec.encode_call(self._endpoint.service.name, method, (request,), seqid=seqid, protocol=protocol)

    def _exchange(self, frame):
        responses = []
        self._endpoint.serve(frame, self._connection, responses.append)
        self._scene.until(lambda: bool(responses))
        return responses[0]


def writers_at(scene, node):
    parts, codec = node.node.parts(), current_codec(shared_codec().limits)
    service = current_client_service(Clients(parts.node, parts.writes, node.node), ClientProtocol.V1)
    current, of_2020 = Endpoint(node, service, codec, node.failed), node.endpoint(node.settings.local_client_port)
    kinds = [
        (of_2020, shared_codec(), "insertBlocks", SqlDialect.CURRENT),
        (of_2020, shared_codec(), "insert", SqlDialect.CURRENT),
        (of_2020, shared_codec(), "insert", None),
        (current, codec, "insertRecord", None),
    ]
    return [Writer(scene, *kind[:3], user, kind[3]) for user in ("root", "anna") for kind in kinds]


def transcript(seed, nodes):
    """Play the requests and changes of a seed, and return everything that a user could see."""
    scene = MovingScene(nodes, "prepared writes")
    for node in scene.nodes:
        node.settings = replace(node.settings, session_idle_ms=SESSION_IDLE_MS, ttl_check_interval_ms=300)
    scene.boot()
    scene.poll_us = 1_000
    for statement in (
        f"CREATE USER anna '{PASSWORDS[0]}'",
        "CREATE ROLE writer",
        GRANT,
        GRANT.replace("USER anna", "ROLE writer"),
    ):
        scene.sql(statement)
    node, random, seen = scene.nodes[0], Random(seed), []
    writers = writers_at(scene, node)
    for step in range(STEPS):
        dice = random.random()
        if dice < 0.92:
            seen.append(random.choice(writers).write(random))
        elif dice < 0.985:
            change = random.choice(random.choice([CHANGES_OF_ACCOUNTS, CHANGES_OF_SCHEMA]))
            seen += [repr(scene.attempt(statement, node)) for statement in change]
            scene.run_ms(1_000)
        elif dice < 0.99:
            writers[0].claim_tag_keys(step)
        elif dice < 0.995:
            scene.run_ms(2 * SESSION_IDLE_MS)
        else:
            seen += fill_disk(scene, node, writers, random)
    scene.run_ms(1_000)
    refusals = Counter({(each.user, each.cause): each.count for each in node.node.parts().node.refusals.entries(None)})
    return [*seen, refusals, sorted(content_hash(member.store) for member in node.node.groups)]


def fill_disk(scene, node, writers, random):
    free_bytes, node.disk.free_bytes = node.disk.free_bytes, lambda: (node.settings.disk_reserve_mb << 20) - 1
    scene.run_ms(1_500)
    responses = [writer.write(random) for writer in writers]
    node.disk.free_bytes = free_bytes
    scene.run_ms(1_500)
    return responses


def compare_clusters(monkeypatch, seed, nodes=1):
    """Return how many requests were written by their prepared form."""
    hits, insert_prepared = [], Router.insert_prepared
    monkeypatch.setattr(Router, "insert_prepared", lambda *arguments: hits.append(1) or insert_prepared(*arguments))

    def play():
        # Both clusters need the same session ids, because a damaged frame may be cut within one.
        monkeypatch.setattr(sessions, "secrets", SimpleNamespace(randbelow=Random(seed).randrange))
        return transcript(seed, nodes)

    with monkeypatch.context() as without_caches:
        without_caches.setattr(VersionedCache, "admits", lambda self, version: False)
        expected = play()
    assert not hits
    assert expected == play()
    return len(hits)


@pytest.mark.parametrize(("seed", "nodes"), [(0, 1), (1, 1), pytest.param(2, 3, marks=pytest.mark.long)])
def test_prepared_writes_change_no_response(monkeypatch, seed, nodes):
    assert compare_clusters(monkeypatch, seed, nodes) > STEPS // 10


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3, 30))
def test_prepared_writes_change_no_response_in_a_longer_search(monkeypatch, seed):
    assert compare_clusters(monkeypatch, seed) > 0


def test_the_comparison_notices_a_revoked_right_that_expires_nothing(monkeypatch):
    monkeypatch.setattr(prepared_writes, "_READ_PARTS", attrgetter("databases", "incarnations", "roster"))
    with pytest.raises(AssertionError):
        [compare_clusters(monkeypatch, seed) for seed in (0, 1)]


def test_a_prepared_row_is_converted_if_its_series_gets_another_type_just_before_it():
    scene = MovingScene(1).boot()
    scene.sql("CREATE TIMESERIES root.a.d.x INT32")
    (node,), outcomes = scene.nodes, []
    (member,) = node.node.groups

    def propose(*plans):
        incarnation = node.node.cluster.state.named_incarnation("root.a")
        encoded = [of_incarnations(incarnation, encode_plan(plan)) for plan in plans]
        node.run(member.execute(encoded, member.context.write_deadline()), lambda found, _: outcomes.extend(found))

    propose(block("root.a", [("root.a.d", 1, {("x", DataType.INT32): 1})]))
    scene.until(lambda: len(outcomes) == 1)
    as_double = CreateSeriesPlan("root.a", ("root.a.d",), (Measurement("x", DataType.DOUBLE),))
    propose(DeleteTimeseriesPlan("root.a.d.x"), as_double)
    propose(block("root.a", [("root.a.d", 2, {("x", DataType.INT32): 2})]))
    scene.until(lambda: len(outcomes) == 4)

    assert ([None] * 4, [(2, 2.0)]) == (outcomes, scene.rows("SELECT x FROM root.a.d"))
