"""When points go from the log to files: when the log grows long in bytes, and when an entry says so on every member."""

import pytest

from iotdb_cluster.types.identity import GroupId
from tests.nodes.rig import RPC, code, logged_in, one_node, wait_for

BOOTSTRAP = 1
"""The entry that a log of a data group begins with."""


def data_files(node, database):
    return list(node.directory.glob(f"data/*/{database}/*.parquet"))


@pytest.mark.parametrize(("keep_mb", "is_flushed"), [(1, True), (64, False)])
def test_a_log_of_too_many_bytes_is_flushed_and_forgotten(tmp_path, keep_mb, is_flushed):
    with one_node(tmp_path, log_keep_mb=keep_mb, memtable_limit_mb=keep_mb) as node, logged_in(node) as session:
        for time in range(25):
            assert 200 == code(session.insert("root.g.d", time, s=f"'{'x' * 100_000}'"))
        log = node._process._node.groups.get(GroupId(node.node.identifier)).raft.log
        if is_flushed:
            wait_for(lambda: log.bytes_behind(log.snapshot.index) < 1 << 20, "the log has forgotten what is in files")
        assert is_flushed == bool(data_files(node, "root.g")) == (log.snapshot.index > BOOTSTRAP)


@pytest.mark.slow
def test_a_flush_flushes_its_database_on_every_member(trio, new_name):
    database = new_name()
    with logged_in(trio[0]) as session:
        assert 200 == code(session.insert(f"{database}.d", 1, s="1"))
        assert [] == [file for node in trio for file in data_files(node, database)]
        request = RPC.TSExecuteStatementReq(sessionId=session.id, statement=f"flush {database}", statementId=1)
        assert 200 == code(session.client.executeStatement(request).status)
    wait_for(lambda: 2 == sum(bool(data_files(node, database)) for node in trio), "both replicas have files")
