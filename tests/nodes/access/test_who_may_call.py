"""Every method of every port, called by who may not call it."""

import pytest

from iotdb_cluster.errors import NotAuthenticated, RemoteError
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.rpc.dispatch import Access
from iotdb_cluster.protocol.wire.idl import SERVICES
from iotdb_cluster.server.requests.sessions import NotLoggedIn
from iotdb_cluster.types.dialect import ClientProtocol
from tests.nodes.arguments import anything
from tests.nodes.rig import IDL, code, logged_in, one_node, prove, refused, stock

SECRET = "known to the nodes of this test"
PORTS = {"MetaExtension", "DataExtension", "ClientExtension"}


@pytest.fixture(scope="module", params=["false", "true"])
def guarded(request, tmp_path_factory):
    """A node with a secret, its cluster ports closed or open to strangers."""
    directory = tmp_path_factory.mktemp(f"open-{request.param}")
    with one_node(directory, cluster_secret=SECRET, open_cluster_ports=request.param) as node:
        yield node


def services(node):
    """The tables for callers of 2020 that the node serves, with the address of each."""
    *cluster, clients = node._process._servers
    found = [(server._dispatcher._service, server.address) for server in cluster]
    return [*found, (clients._dispatcher._dispatchers[ClientProtocol.V2020]._service, clients.address)]


def test_every_method_of_the_idl_has_a_row_and_every_row_a_method(guarded):
    tables = {service.name: set(service.methods) for service, _ in services(guarded)}
    assert PORTS == set(tables)
    for name, methods in tables.items():
        missing = set(SERVICES[name].methods) - methods
        assert methods <= set(SERVICES[name].methods)
        assert missing <= {"getOperationStatus"}, "an empty list of what the original never answers either"


def test_every_row_refuses_who_may_not_call_it(guarded):
    """A caller that speaks the interface perfectly, and knows neither the secret nor a password."""
    before = guarded.report()
    is_open = guarded.settings.are_cluster_ports_open
    for service, address in services(guarded):
        for name, method in service.methods.items():
            if method.access is Access.ANYONE or (method.access is Access.MIRRORED and is_open):
                continue
            client = ThriftClient(address, service.name)
            arguments = tuple(anything(field.type) for field in SERVICES[service.name].methods[name].args.fields)
            expected = NotLoggedIn if method.access is Access.SESSION else NotAuthenticated
            try:
                answer = client.call(name, arguments, 5_000)
            except RemoteError as refusal:
                assert method.refused is None, name
                assert expected.code == refusal.code, name
                if method.access is Access.MIRRORED:
                    assert "open_cluster_ports" in refusal.message
            else:
                assert str(method.refused(expected("x"))).partition("message")[0] in str(answer), name
            finally:
                client.close()
    after = guarded.report()
    assert (before.meta.term, before.members) == (after.meta.term, after.members)
    assert guarded.exit_status is None


def test_a_wrong_secret_a_used_proof_and_a_proof_without_hello_are_refused(guarded):
    with stock("MetaExtension", guarded.meta_address, knows_secret=False) as client:
        assert "different values of cluster_secret" in refused(lambda: prove(client, b"a guess of sixteen letters"))
        assert "602" in refused(client.report)
        assert "follow a hello" in refused(lambda: client.prove(bytes(32)))
        prove(client, SECRET.encode())
        assert client.report().json
        client.hello(IDL.HelloRequest(nonce=bytes(32)))
        assert "602" in refused(client.report), "whoever begins anew has to prove anew"


def test_who_logs_in_is_served_whatever_the_cluster_ports_say(guarded):
    with logged_in(guarded) as session:
        assert 200 == code(session.set_storage_group("root.open"))
