"""A cluster with prepared writes responds to random requests exactly as one without them.

Both clusters get the same rows, records, tablets and blocks, between the same changes of rights, schema, TTL, slots and
leaders. Their responses are compared byte for byte, and so are their points and their lists of refused writes.
"""

import struct
from collections import Counter
from dataclasses import replace
from itertools import count
from operator import attrgetter
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.datagroup.planning.prepared_forms import CheckedWrite
from iotdb_cluster.cluster.replication.waiting import WaitingProposals
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.wire import structs, structs_v3
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.server.requests import sessions
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.ingest import prepared_writes
from iotdb_cluster.server.services.current.record_batches import current_codec
from iotdb_cluster.server.services.methods import current_client_service
from iotdb_cluster.server.services.prepared_calls import PreparedCalls
from iotdb_cluster.storage.timeseries.device_expiry import DeviceExpiry
from iotdb_cluster.storage.timeseries.memory.deletions import NOTHING_DELETED
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.storage.timeseries.store_schema import StoreSchema
from iotdb_cluster.types.dialect import SQL, ClientProtocol, SqlDialect
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan, DeleteTimeseriesPlan
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.write_rules import CURRENT_WRITES, V2020_WRITES
from tests.sim.cluster.calls import Endpoint, SimConnection
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.world import shared_codec
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_model import block, sparse_block

pytestmark = pytest.mark.slow

STEPS = 250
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
)
CHANGES_OF_TTL = (
    (f"SET TTL TO root.a {DAY_MS}ms",),
    (f"SET TTL TO root.a.d {DAY_MS}ms",),
    ("UNSET TTL TO root.a", "UNSET TTL TO root.a.d"),
)
CURRENT_METHODS = ("insertRecord", "insertRecords", "insertRecordsOfOneDevice", "insertTablet")


def random_value(random, data_type):
    if data_type is DataType.TEXT:
        return b"x" * random.randrange(3)
    return random.random() < 0.5 if data_type is DataType.BOOLEAN else random.randrange(-50, 50)


def on_wire(data_type, value):
    return (
        len(value).to_bytes(4) + value if data_type is DataType.TEXT else struct.pack(f">{FORMATS[data_type]}", value)
    )


class Writer:
    """A client with one method. It logs in again after its session has ended."""

    def __init__(self, scene, endpoint, codec, method, user, dialect):
        self._scene, self._endpoint, self._codec = scene, endpoint, codec
        self._method, self._user, self._dialect = method, user, dialect
        self._connection = SimConnection(scene.network.next_number(), "client")
        self._session = None
        self._form = [(DEVICES[0], {"x": DataType.DOUBLE})] * (1 if method in ("insert", "insertRecord") else 2)
        """The device of each row, and the types of its measurements."""

    def write(self, random):
        """Send a random request, and return the response."""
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

    def write_fleet(self, time):
        """Send a row for each of several devices, whose series exist most of the time."""
        self._session = self._session or self._log_in()
        plan = block("root", [(f"root.fleet.d{number}", time, {("x", DataType.INT64): time}) for number in range(16)])
        request = structs.InsertBlocksRequest(self._session, [encode_plan(plan)], None)
        return self._exchange(self._encoded("insertBlocks", request, 1, Protocol.BINARY))

    def claim_tag_keys(self, number):
        self._session = self._session or self._log_in()
        arguments = (self._session, f"root.a.m{number}", ["key"])
        self._exchange(self._codec.encode_call(self._endpoint.service.name, "tagKeys", arguments, seqid=1))

    def _new_form(self, random):
        def row():
            names = random.choice([["x"], ["x", "y"], ["z", "x"]])
            kinds = {
                "x": [DataType.DOUBLE] * 9 + [*FORMATS],
                "y": [DataType.DOUBLE, DataType.BOOLEAN],
                "z": [DataType.INT32] * 2 + [DataType.TEXT],
            }
            return random.choice([*DEVICES, "root.a.e"]), {name: random.choice(kinds[name]) for name in names}

        count = 1 if self._method in ("insert", "insertRecord") else random.choice([1, 2, 3])
        if self._method == "insertTablet" or random.random() < 0.4:
            return [row()] * count
        return [row() for _ in range(count)]

    def _request(self, random):
        if random.random() < 0.1:
            self._form = self._new_form(random)
        devices, kinds = zip(*self._form, strict=True)
        starts = [NOW_MS, NOW_MS - 9 * DAY_MS, NOW_MS * 10**6, NOW_MS // 1000]
        times = [start + random.randrange(50) for start in random.choices(starts, [40, 6, 1, 1], k=len(devices))]
        names = list(map(list, kinds))
        if self._method == "insert":
            texts = random.choices(["1.0", "2", str(2**53 + 1), "true", "'é'"], [30, 10, 4, 1, 1], k=len(names[0]))
            return structs.TSInsertReq(self._session, devices[0], names[0], texts, times[0])
        rows = [{key: random_value(random, key[1]) for key in own.items()} for own in kinds]
        if self._method == "insertBlocks":
            make = block if kinds.count(kinds[0]) == len(kinds) else sparse_block
            rules = CURRENT_WRITES if len(devices) % 2 else V2020_WRITES
            given = replace(make("root", list(zip(devices, times, rows, strict=True))).block, rules=rules)
            present = self._scene.nodes[0].node.cluster.state.tag_keys.version
            version = random.choices([None, present, 1], [8, 8, 1])[0]
            return structs.InsertBlocksRequest(self._session, [encode_plan(BlockPlan("root", given))], version)
        is_aligned = random.choice([None, *[False] * 9])
        if self._method == "insertTablet":
            values = b"".join(on_wire(key[1], row[key]) for key in rows[0] for row in rows)
            columns = values, struct.pack(f">{len(times)}q", *times), [*kinds[0].values()], len(times)
            return structs_v3.TSInsertTabletReq(self._session, devices[0], names[0], *columns, is_aligned)
        records = [b"".join(bytes([kind]) + on_wire(kind, value) for (_, kind), value in row.items()) for row in rows]
        if self._method == "insertRecord":
            return structs_v3.TSInsertRecordReq(self._session, devices[0], names[0], records[0], times[0], is_aligned)
        if self._method == "insertRecords":
            return structs_v3.TSInsertRecordsReq(self._session, list(devices), names, records, times, is_aligned)
        return structs_v3.TSInsertRecordsOfOneDeviceReq(self._session, devices[0], names, records, times, is_aligned)

    def _log_in(self):
        for password in ("root",) if self._user == "root" else PASSWORDS:
            account = {"username": self._user, "password": password}
            if self._method in CURRENT_METHODS:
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
        *[(current, codec, method, None) for method in CURRENT_METHODS],
    ]
    return [Writer(scene, *kind[:3], user, kind[3]) for user in ("root", "anna") for kind in kinds]


class Story:
    """The requests and changes of one seed. `seen` collects everything that a user could see."""

    def __init__(self, seed, nodes):
        self.scene = scene = MovingScene(nodes, "prepared writes", write_deadline_ms=5_000)
        for node in scene.nodes:
            node.settings = replace(node.settings, session_idle_ms=SESSION_IDLE_MS, ttl_check_interval_ms=300)
        scene.boot()
        scene.poll_us = 1_000
        role = GRANT.replace("USER anna", "ROLE writer")
        # A single node has one group. The second node of `change_slots` then gets half of the fleet.
        fleet = f"CREATE DATABASE root.fleet WITH DATA_REGION_GROUP_NUM={2 if nodes == 1 else 1}"
        for statement in (f"CREATE USER anna '{PASSWORDS[0]}'", "CREATE ROLE writer", GRANT, role, fleet):
            scene.sql(statement)
        self.node, self.random, self.seen = scene.nodes[0], Random(seed), []
        self.writers = writers_at(scene, self.node)
        self._times = count(NOW_MS)
        self._has_grown = False

    def play(self, changes, steps):
        """`changes` names the methods that may run between the requests. The last of them runs at least once."""
        self.write_fleet(self.node, 1)
        for step in range(steps):
            if step == steps // 2:
                getattr(self, changes[-1])()
            elif self.random.random() < 0.9:
                writer = self.random.choice(self.writers)
                self.seen += [writer.write(self.random) for _ in range(self.random.randint(1, 5))]
            else:
                getattr(self, self.random.choice(changes))()
        self.scene.run_ms(1_000)
        refusals = self.node.node.parts().node.refusals.entries(None)
        contents = {
            (member.group, content_hash(member.store)) for node in self.scene.nodes for member in node.node.groups
        }
        return [
            *self.seen,
            Counter({(each.user, each.cause): each.count for each in refusals}),
            self.scene.rows("SHOW TIMESERIES root.**"),
            repr(self.scene.rows("SELECT ** FROM root")),
            len(contents),  # Replicas that differ would make this greater.
        ]

    def write_fleet(self, node, requests, writer=None):
        writer = writer or writers_at(self.scene, node)[0]
        for _ in range(requests):
            self.seen.append(writer.write_fleet(next(self._times)))
            self.scene.run_ms(10)
        return writer

    def _run_one_of(self, changes):
        self.seen += [repr(self.scene.attempt(statement, self.node)) for statement in self.random.choice(changes)]
        self.scene.run_ms(1_000)

    def change_rights(self):
        self._run_one_of(CHANGES_OF_ACCOUNTS)

    def change_schema(self):
        self._run_one_of(CHANGES_OF_SCHEMA)

    def change_ttl(self):
        self._run_one_of(CHANGES_OF_TTL)

    def _write_fleet_around(self, *statements, age_ms=0):
        writer = self.write_fleet(self.node, 3)
        self._run_one_of([statements])
        self.seen.append(writer.write_fleet(next(self._times) - age_ms))

    def retype_series_of_fleet(self):
        for data_type in ("DOUBLE", "INT64"):
            series = "root.fleet.d3.x"
            self._write_fleet_around(f"DELETE TIMESERIES {series}", f"CREATE TIMESERIES {series} {data_type}")
            self.seen.append(self.scene.rows("SELECT x FROM root.fleet.d3"))

    def expire_rows_of_fleet(self):
        self._write_fleet_around(f"SET TTL TO root.fleet {DAY_MS}ms", age_ms=9 * DAY_MS)
        self.scene.sql("UNSET TTL TO root.fleet")

    def change_slots(self):
        """Add a node, once, and go on writing behind the fence of its slots."""
        if not self._has_grown:
            self._has_grown, scene = True, self.scene
            writer = self.write_fleet(self.node, 3)
            (member,), slots = self.node.node.groups, set(scene.table.slot_map.slots_of("root.fleet"))
            scene.add()
            scene.until(lambda: not slots <= member.slots.states.serving)
            self.write_fleet(self.node, 20, writer)
            with patch.object(scene, "poll_us", 100_000):
                scene.balanced()

    def change_leader(self):
        """Cut off a leader that has logged a write, so that its successor replaces that entry."""
        scene = self.scene
        leader = scene.leader(scene.table.region_of("root.fleet", "root.fleet.d0").group)
        writer = self.write_fleet(leader, 3)
        scene.cut_off(leader)
        writer.write_fleet(next(self._times))
        scene.network.heal()
        scene.settle()
        scene.run_ms(1_000)

    def claim_tag_keys(self):
        self.writers[0].claim_tag_keys(len(self.seen))

    def let_sessions_end(self):
        self.scene.run_ms(2 * SESSION_IDLE_MS)

    def fill_disk(self):
        disk, reserve_bytes = self.node.disk, self.node.settings.disk_reserve_mb << 20
        free_bytes, disk.free_bytes = disk.free_bytes, lambda: reserve_bytes - 1
        self.scene.run_ms(1_500)
        self.seen += [writer.write(self.random) for writer in self.writers]
        disk.free_bytes = free_bytes
        self.scene.run_ms(1_500)


STATEMENTS = ("change_rights", "change_schema", "change_ttl")
ON_ONE_NODE = (
    *STATEMENTS * 4,
    "claim_tag_keys",
    "let_sessions_end",
    "fill_disk",
    "expire_rows_of_fleet",
    "retype_series_of_fleet",
)
WITH_MOVES = (*STATEMENTS * 2, "change_slots")
WITH_ELECTIONS = (*STATEMENTS * 2, "change_leader")


def transcripts(monkeypatch, seed, nodes, changes, steps, missed_expiry=None):
    """Play a story without and with prepared writes. Also return how many calls of each method were prepared."""
    hits, recognize = Counter(), PreparedCalls.recognize

    def counted(calls, message, connection):
        if call := recognize(calls, message, connection):
            hits[call.method] += 1
        return call

    monkeypatch.setattr(PreparedCalls, "recognize", counted)
    # The clusters may elect different leaders. With one address for all, redirects can still be compared.
    monkeypatch.setattr(Clients, "other_leader", lambda clients, group: ("leader", 1))

    def play():
        # Both clusters need the same session ids, because a damaged frame may be cut within one.
        monkeypatch.setattr(sessions, "secrets", SimpleNamespace(randbelow=Random(seed).randrange))
        return Story(seed, nodes).play(changes, steps)

    with monkeypatch.context() as without_caches:
        without_caches.setattr(VersionedCache, "admits", lambda *_: False)
        expected = play()
    assert not hits
    if missed_expiry:
        monkeypatch.setattr(*missed_expiry)
    return expected, play(), hits


def test_prepared_writes_change_no_response(monkeypatch):
    expected, actual, hits = transcripts(monkeypatch, 0, 1, ON_ONE_NODE, STEPS)
    assert expected == actual
    assert {"insert", "insertBlocks", *CURRENT_METHODS} == set(hits)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 13))
def test_prepared_writes_change_no_response_in_a_longer_search(monkeypatch, seed):
    stories = [(1, ON_ONE_NODE, STEPS), (1, WITH_MOVES, STEPS // 3), (3, WITH_ELECTIONS, STEPS // 3)]
    expected, actual, hits = transcripts(monkeypatch, seed, *stories[seed % len(stories)])
    assert (expected, True) == (actual, bool(hits))


def target_without_series(schema, paths, target_of=StoreSchema.target_of):
    target = target_of(schema, paths)
    return target and (target[0], (*target[1][:2], len(paths)))


def apply_without_ttl(store, entry_id, rows, *, is_block, apply_checked=GroupStore.apply_checked):
    with (
        patch.object(DeviceExpiry, "latest", lambda *_: NOTHING_DELETED),
        patch.object(DeviceExpiry, "until", lambda *_: NOTHING_DELETED),
    ):
        return apply_checked(store, entry_id, rows, is_block=is_block)


def checked_write_of_any_term(waiting, entry, plan_of=WaitingProposals.plan_of):
    _, proposal, position = waiting._by_index.get(entry.index, (None, None, None))
    return (
        proposal.plans[position]
        if proposal and type(proposal.plans[position]) is CheckedWrite
        else plan_of(waiting, entry)
    )


MISSED_EXPIRIES = {
    "change_rights": (1, 80, (prepared_writes, "_READ_PARTS", attrgetter("databases", "incarnations", "roster"))),
    "retype_series_of_fleet": (1, 1, (StoreSchema, "target_of", target_without_series)),
    "expire_rows_of_fleet": (1, 1, (GroupStore, "apply_checked", apply_without_ttl)),
    "change_slots": (1, 1, (VersionedCache, "get", lambda self, version, key: self._content.values.get(key))),
    "change_leader": (3, 1, (WaitingProposals, "plan_of", checked_write_of_any_term)),
}
"""For each kind of change: the numbers of nodes and steps, and a patch with which prepared writes outlast it."""


@pytest.mark.parametrize("change", MISSED_EXPIRIES)
def test_the_comparison_notices_a_missed_expiry(monkeypatch, change):
    nodes, steps, missed_expiry = MISSED_EXPIRIES[change]
    expected, actual, _ = transcripts(monkeypatch, 1, nodes, (change,), steps, missed_expiry)
    assert expected != actual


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
