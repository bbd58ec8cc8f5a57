"""A node that ends a connection refuses the call on it in the way in which that method reports errors."""

import pytest

from tests.nodes.rig import CLUSTER, RPC, one_node, refused, stock, wait_for


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("last_call")) as started:
        yield started


def stop_serving(node):
    """The state of a connection whose next call arrives just as the node begins to stop."""
    # The connection of an earlier test may end meanwhile.
    connections = [each for server in node._process._servers for each in list(server._connections)]
    # A thread that has not finished its last response would wait only briefly for the next call.
    wait_for(lambda: not any(each._is_answering for each in connections if not each.closing), "all are idle")
    for connection in connections:
        connection.closing = True


def test_a_plan_gets_a_status(node):
    with stock("TSMetaService", node.meta_address) as meta:
        stop_serving(node)
        status = meta.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(b"")).statusType
    assert (702, "this node stops; the call had no effect") == (status.code, status.message)


def test_an_insert_gets_a_status(node):
    with stock("TSIService", node.client_address) as client:
        session = client.openSession(RPC.TSOpenSessionReq(username="root", password="root")).sessionId
        stop_serving(node)
        assert 702 == client.insert(RPC.TSInsertReq(session, "root.a.d", ["v"], ["1"], 1)).statusType.code


def test_a_method_without_a_status_gets_an_exception(node):
    with stock("TSMetaService", node.meta_address) as meta:
        stop_serving(node)
        assert refused(meta.checkAlive).startswith("702 NO_LEADER: this node stops")


def test_a_login_gets_an_exception_because_its_dialect_is_unknown(node):
    with stock("TSIService", node.client_address) as client:
        client.getProperties()
        stop_serving(node)
        login = RPC.TSOpenSessionReq(username="root", password="root")
        assert refused(lambda: client.openSession(login)).startswith("702 NO_LEADER")
