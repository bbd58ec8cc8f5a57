"""Finds the cluster of a machine whose `seed_nodes` name no running node, by listening for members that call it."""

import queue
import time
from collections.abc import Generator
from contextlib import closing, suppress

from iotdb_cluster.client.admin.calls import META_SERVICE
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration, secrets_to_try, tls_for
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.errors import Fault, NotReady, RequestError
from iotdb_cluster.protocol.rpc.caller import ThriftClient, shared_codec
from iotdb_cluster.protocol.rpc.dispatch import Access, Method, Service
from iotdb_cluster.protocol.rpc.frames import TransportLimits
from iotdb_cluster.protocol.rpc.handshake import Greeting
from iotdb_cluster.protocol.rpc.listener import ThriftServer
from iotdb_cluster.protocol.rpc.nodes import node_of
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.node.certificates import node_certificates
from iotdb_cluster.settings import Settings, is_callable_address
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.identity import Node

CALLERS_MAX_COUNT = 64
"""The most callers to queue.

The limit is needed because anybody may send `hello`. Members that find the queue full call again later.
"""


def calling_members(settings: Settings) -> Generator[Address]:
    """Listen on the meta port of a stopped node, and yield the meta address of each caller that knows the secret.

    A caller that names an invalid address is skipped. The listening ends when every running member has had time to
    call. Close the generator to free the port. Raises `StartRefused`.
    """
    callers: queue.Queue[Node] = queue.Queue(CALLERS_MAX_COUNT)
    asked: set[Node] = set()
    with closing(_listener(settings, callers)) as server:
        server.start()
        ends_at_s = time.monotonic() + settings.member_call_ms / 1000
        while (left_s := ends_at_s - time.monotonic()) > 0:
            try:
                node = callers.get(timeout=left_s)
            except queue.Empty:
                return
            if node not in asked and is_callable_address(*node.meta_address):
                asked.add(node)
                if _proves_secret(node, settings):
                    yield node.meta_address


def _listener(settings: Settings, callers: queue.Queue[Node]) -> ThriftServer:
    def hello(request: structs.HelloRequest, connection: object) -> None:
        if request.introduction is not None and request.introduction.cluster_id is not None:
            with suppress(queue.Full):
                callers.put_nowait(node_of(request.introduction.node))
        raise NotReady("the node at this address is being replaced")

    def fail(fault: Fault) -> None:
        raise fault

    certificates = node_certificates(settings) if settings.has_tls else None
    return ThriftServer(
        (settings.bind_address, settings.local_meta_port),
        Service(META_SERVICE, {"hello": Method(hello, Access.ANYONE)}, lambda access, call, connection: connection),
        shared_codec(),
        limits=TransportLimits.of(settings),
        clock=MonotonicClock(),
        on_fault=fail,
        tls=Tls.in_mode(settings.peer_tls, certificates, verifies_callers=True),
    )


def _proves_secret(node: Node, settings: Settings) -> bool:
    """Tell whether exactly this node responds at its address, and proves that it knows the cluster's secret.

    We do not send our own proof here.
    """
    address, timeout_ms = node.meta_address, settings.election_timeout_max_ms
    remember_configuration(settings, address)
    secret, *others = secrets_to_try(address)
    greeting = Greeting(secret, None, expected=node, others=others)
    try:
        with ThriftClient(address, META_SERVICE, connect_timeout_ms=timeout_ms, tls=tls_for(address)) as client:
            greeting.accepted(client.call("hello", (greeting.request(),), timeout_ms))
    except RequestError:
        return False
    return True
