"""A request that reaches a node without a replica, or a group without its slot, is routed again."""

import struct
from contextlib import contextmanager
from unittest.mock import Mock, patch

import pytest

from iotdb_cluster.cluster.controllers.members.replicas import ReplicaController
from iotdb_cluster.cluster.replication.runtime import unknown_group
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.server.query.context import QueryContext, QueryTooLong
from iotdb_cluster.server.query.fragments.service import Fragments
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.ingest.layout import blocks_of_plans
from iotdb_cluster.server.requests.sessions import Login, Session
from iotdb_cluster.server.requests.writes import row_plan
from iotdb_cluster.server.services.current.writes import CurrentWriteService
from iotdb_cluster.sql.rules import CURRENT, PLAIN_2020
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.schema import DataType
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.point_query import PointQuery

pytestmark = pytest.mark.slow

DATABASE = "root.first"


def first_writes(node):
    """One call of each kind that writes a point, by the name of its device."""
    parts = node.node.parts()
    clients = Clients(parts.node, parts.writes, Mock())
    service = CurrentWriteService(clients, ClientProtocol.V1)
    current, old = (Session(1, Login("root", b"", ""), "Z", rules) for rules in (CURRENT, PLAIN_2020))
    prefix, time, value = f"{DATABASE}.{node.place}", struct.pack(">q", 1), struct.pack(">d", 1.5)

    async def insert(device, session):
        statement = clients.statements.parsed(f"INSERT INTO {prefix}.{device}(timestamp, v) VALUES (1, 1.5)", session)
        await clients.statements.change(session).carry_out(statement)

    async def insert_blocks(device):
        assert {} == await clients.insert_rows(
            blocks_of_plans([row_plan(f"{prefix}.{device}", 1, ["v"], ["1.5"])]), old
        )

    row = {"sessionId": 1, "measurements": ["v"], "timestamp": 1}
    record = structs_v3.TSInsertRecordReq(prefixPath=f"{prefix}.record", values=bytes([DataType.DOUBLE]) + value, **row)
    strings = structs_v3.TSInsertStringRecordReq(prefixPath=f"{prefix}.strings", values=["1.5"], **row)
    tablet = structs_v3.TSInsertTabletReq(
        sessionId=1,
        prefixPath=f"{prefix}.tablet",
        measurements=["v"],
        types=[int(DataType.DOUBLE)],
        size=1,
        timestamps=time,
        values=value,
    )
    return {
        f"{prefix}.statement": insert("statement", current),
        f"{prefix}.statement_2020": insert("statement_2020", old),
        f"{prefix}.blocks": insert_blocks("blocks"),
        f"{prefix}.record": service.insert_record(record, current),
        f"{prefix}.strings": service.insert_string_record(strings, current),
        f"{prefix}.tablet": service.insert_tablet(tablet, current),
    }


@pytest.mark.parametrize(("nodes", "replicas"), [(1, 1), (3, 3), (4, 3)])
def test_the_first_writes_of_a_new_cluster_wait_for_its_replicas(nodes, replicas):
    scene, errors, count = MovingScene(nodes, replica_num=replicas, write_deadline_ms=10_000), {}, 0
    with patch.object(ReplicaController, "reconcile", lambda self: None):
        for node in scene.nodes:
            node.start()
        scene.until(lambda: all(node.node.cluster.state.table is not None for node in scene.nodes))
        scene.sql(f"CREATE DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM=1")
        for node in scene.nodes:
            for device, write in first_writes(node).items():
                count += 1
                node.run(write, lambda _, error, device=device: errors.update({device: error}))
        scene.run_ms(300)
    scene.until(lambda: len(errors) == count)
    assert {} == {device: str(error) for device, error in errors.items() if error is not None}
    assert count == len(scene.sql(f"SELECT v FROM {DATABASE}.** ALIGN BY DEVICE"))


@contextmanager
def reworded_errors():
    """Each exception that a node sends keeps its code, but gets other words."""
    encode = Codec.encode_exception

    def reworded(self, call, kind, message):
        return encode(self, call, kind, f"{message.partition(': ')[0]}: in other words")

    with patch.object(Codec, "encode_exception", reworded):
        yield


@pytest.fixture
def scene():
    """Four nodes with a point in each database. The kind of an error must be enough, whatever its words are."""
    scene = MovingScene(4, databases=8).boot()
    scene.write_everywhere()
    with reworded_errors():
        yield scene


def without_replica(scene, database):
    return next(node for node in scene.nodes if node.node.groups.serving(scene.owner(database)) is None)


@contextmanager
def refusing_rows(*errors):
    """The next calls for rows fail with these errors, on whichever node."""
    left, scan_devices = list(errors), Fragments.scan_devices

    async def refuse(self, request):
        if left:
            raise left.pop(0)
        return await scan_devices(self, request)

    with patch.object(Fragments, "scan_devices", refuse):
        yield


@pytest.mark.long
def test_a_query_waits_until_a_member_has_a_replica_and_ends_with_702_if_none_gets_one(scene):
    database = scene.space.databases[0]
    node, select = without_replica(scene, database), f"SELECT * FROM {database}.**"
    missing = unknown_group(scene.owner(database))
    with refusing_rows(*[missing] * 7):
        rows = scene.attempt(select, node)
    assert not isinstance(rows, Exception), rows
    assert 1 == len(rows)
    with refusing_rows(*[missing] * 10_000):
        error = scene.attempt(select, node)
    assert StatusCode.NO_LEADER == error.code
    assert "no retry succeeded in time" in error.message


@pytest.mark.long
def test_a_moved_slot_is_read_even_if_a_member_has_no_replica_or_refuses(scene):
    before, begun = scene.owners(), []
    for path in before:
        query = PointQuery(scene, without_replica(scene, path))
        begun.append((path, query, query.find(path)[0]))
    scene.add()
    scene.balanced()
    query, series = next((query, series) for path, query, series in begun if scene.owner(path) != before[path])
    for first_error in (unknown_group(series.group), RequestError("too many readers")):
        with refusing_rows(first_error):
            assert 1 == query.count(series)


def test_a_query_that_times_out_on_another_node_says_so(scene):
    database = scene.space.databases[0]
    node = without_replica(scene, database)
    context = QueryContext(1, node.clock, node.settings, None, timeout_ms=1)
    scene.run_ms(2)
    with pytest.raises(QueryTooLong) as late:
        context.check()
    with refusing_rows(*[late.value] * 3):
        assert isinstance(scene.attempt(f"SELECT * FROM {database}.**", node), QueryTooLong)
