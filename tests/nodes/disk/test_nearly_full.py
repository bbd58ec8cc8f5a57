"""A disk that is nearly full: writes are answered 503, reads and deletes go on, and it recovers alone."""

import errno
import os
import struct
from contextlib import suppress

import pytest
from thriftpy2.transport import TTransportException

from iotdb_cluster.cluster.datagroup.flushing import room
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.types.plans import DeletePlan, InsertPlan
from iotdb_cluster.types.schema import DataType
from tests.nodes.current_client import IDL, INT64, current_session, packed_value
from tests.nodes.rig import CLUSTER, RPC, code, logged_in, one_node, read, said, stock, struct_of, wait_for

MIB = 1024 * 1024
GONE = ["root.gone1", "root.gone2"]
"""Databases that will be deleted."""


@pytest.fixture
def small(tmp_path_factory):
    """A node that keeps 100 MB free, a session of it, and what its disk has left, in MB, for a test to set."""
    free = {"mb": 1_000}
    with (
        pytest.MonkeyPatch.context() as patch,
        one_node(tmp_path_factory.mktemp("small"), disk_reserve_mb=100) as node,
        logged_in(node) as session,
    ):
        patch.setattr(RealDisk, "free_bytes", lambda disk: free["mb"] * MIB)
        patch.setattr(room, "CHECK_INTERVAL_MS", 50)
        yield node, session, free


@pytest.fixture
def full(small):
    """The node, after it noticed that too little is left; before, something was written."""
    node, session, free = small
    assert 200 == code(session.insert("root.full.d", 1, s="1"))
    for time in range(10, 15):
        assert 200 == code(session.insert("root.full.r", time, s="1"))
    for name in GONE:
        for time in (1, 2):
            assert 200 == code(session.insert(f"{name}.d", time, s="1"))
    request = RPC.TSExecuteStatementReq(sessionId=session.id, statement="flush", statementId=1)
    assert 200 == code(session.client.executeStatement(request).status)
    free["mb"] = 99
    wait_for(lambda: 503 == code(session.insert("root.full.other", 1, s="0")), "the node has noticed")
    return node, session


def test_writes_are_503_and_nothing_of_them_is_stored(full):
    node, session = full
    batch = session.insert_batch("root.full.d", ["s"], [DataType.INT64], 1, struct.pack(">q", 2), struct.pack(">q", 2))
    answers = [
        session.insert("root.full.d", 2, s="2"),
        session.insert("root.full.e", 2, new="2"),
        session.create("root.full.d.t"),
        batch.status,
        *session.insert_rows(("root.full.d", 3, ["s"], ["3"]), ("root.full.d", 4, ["s"], ["4"])).statusList,
    ]
    assert [503] * 6 == [code(answer) for answer in answers]
    message = said(answers[0])[1]
    assert "99 MB" in message
    assert "disk_reserve_mb is 100" in message
    assert batch.result is None
    plan = encode_plan(InsertPlan(5, "root.full.d", ("s",), ("5",)))
    for service, address in (("TSMetaService", node.meta_address), ("TSDataService", node.data_address)):
        with stock(service, address) as client:
            assert 503 == code(client.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(planBytes=plan)))
    with stock("TSDataService", node.data_address) as data:
        head = struct_of(node.header_of("root.full"))
        assert ["root.full.d.s"] == data.getAllPaths(head, "root.full.d")
        assert [] == data.getAllPaths(head, "root.full.e")
    assert [(1, 1)] == read(node, "root.full.d.s", DataType.INT64)


def test_blocks_are_refused_row_by_row_and_create_nothing(full):
    node, _ = full
    with current_session(node) as session:
        devices = ["root.full.d", "root.full.new", "root.full2.new"]
        rows = IDL.TSInsertRecordsReq(
            sessionId=0,
            prefixPaths=devices,
            measurementsList=[["s"]] * 3,
            valuesList=[packed_value(INT64, 7)] * 3,
            timestamps=[7] * 3,
        )
        answer = session.client.insertRecords(rows)
        assert 611 == answer.code
        assert "99 MB" in answer.message
        assert 611 == session.insert_tablet("root.full.new", ["s"], [INT64], [7], bytes(8)).code
        assert [] == session.rows("SHOW DEVICES root.*.new")
        assert [[1, 1]] == session.rows("SELECT s FROM root.full.d")


def test_reads_and_deletes_go_on(full):
    node, session = full
    assert 5 == len(read(node, "root.full.r.s", DataType.INT64))
    assert 200 == code(session.delete(11, "root.full.r.s"))
    plan = encode_plan(DeletePlan(12, "root.full.r.s"))
    with stock("TSMetaService", node.meta_address) as meta:
        assert 200 == code(meta.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(planBytes=plan)))
    assert [13, 14] == [time for time, _ in read(node, "root.full.r.s", DataType.INT64)]
    assert 301 == code(session.delete(11, "root.full.nothing"))


def test_deletes_of_whole_databases_free_the_disk_at_once(full):
    node, session = full
    for name, statement in zip(GONE, ("DELETE STORAGE GROUP {}", "DELETE FROM {}"), strict=True):
        assert 1 == len(list(node.directory.rglob(f"{name}/*.parquet")))
        request = RPC.TSExecuteStatementReq(sessionId=session.id, statement=statement.format(name), statementId=1)
        assert 200 == code(session.client.executeStatement(request).status)
        wait_for(lambda name=name: not list(node.directory.rglob(f"{name}/*.parquet")), f"the file of {name} is gone")


def test_a_node_takes_writes_again_when_its_disk_has_room(small, full):
    node, session, free = small
    free["mb"] = 101
    wait_for(lambda: 200 == code(session.insert("root.full.d", 2, s="2")), "the node takes writes again")
    assert [(1, 1), (2, 2)] == read(node, "root.full.d.s", DataType.INT64)


@pytest.mark.slow
def test_after_a_sync_has_met_a_quota_the_next_start_knows_that_the_disk_is_full(tmp_path, monkeypatch):
    """A file server reports a full quota only at a sync, and `statvfs` never does."""

    def under_quota(function):
        def call(descriptor, *more):
            # The nodes of other tests run in this process, too.
            if os.readlink(f"/proc/self/fd/{descriptor}").startswith(str(tmp_path)):
                raise OSError(errno.EDQUOT, "Disk quota exceeded")
            return function(descriptor, *more)

        return call

    with one_node(tmp_path, disk_reserve_mb=32) as node:
        with logged_in(node) as session:
            assert 200 == code(session.insert("root.full.d", 1, s="1"))
        wait_for(lambda: node.report().ballast_bytes >= 8 * MIB, "the ballast has grown")
        with monkeypatch.context() as patch:
            patch.setattr(os, "fdatasync", under_quota(os.fdatasync))
            with logged_in(node) as session, suppress(TTransportException):
                session.client.executeStatement(RPC.TSExecuteStatementReq(session.id, "flush", 1))
            wait_for(lambda: node.exit_status, "the node has exited")
        node.stop()

        monkeypatch.setattr(os, "posix_fallocate", under_quota(os.posix_fallocate))
        node.start()
        wait_for(lambda: node.is_ready, "the node has started again")
        with logged_in(node) as session:
            assert 503 == code(session.insert("root.full.d", 2, s="2"))
            assert [(1, 1)] == read(node, "root.full.d.s", DataType.INT64)
            assert 200 == code(session.delete(1, "root.full.d.s"))
