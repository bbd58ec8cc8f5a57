"""The calls of operators and tools to the meta port of a node."""

from time import perf_counter
from typing import Self

from iotdb_cluster.client.cluster_secrets import remember_members, secret_for, tls_for
from iotdb_cluster.client.failover import Address
from iotdb_cluster.errors import (
    ClusterError,
    NotAuthenticated,
    NotReady,
    RemoteError,
    RequestError,
    StatusCode,
    TlsFailed,
    UnknownGroup,
)
from iotdb_cluster.payloads.tables import TableLayout, decode_table
from iotdb_cluster.rpc.caller import ThriftClient
from iotdb_cluster.rpc.handshake import Greeting
from iotdb_cluster.rpc.nodes import node_of
from iotdb_cluster.types.identity import LogIndex, Node, NodeId, address_text
from iotdb_cluster.types.report import Report
from iotdb_cluster.wire import structs
from iotdb_cluster.wire.codec import ApplicationError

META_SERVICE = "MetaExtension"
DATA_SERVICE = "DataExtension"
CLIENT_SERVICE = "ClientExtension"
AGREE = -1


def connect_to_node(address: Address, service: str, timeout_ms: int) -> ThriftClient:
    """Connect to a cluster port. Both sides prove that they know the cluster's secret.

    IoTDB 0.10 has no `hello`, and nodes of format 1 have another one. Neither asks for a secret. Raises
    `NotAuthenticated`.
    """
    client = ThriftClient(address, service, connect_timeout_ms=timeout_ms, tls=tls_for(address))
    greeting = Greeting(secret_for(address).encode(), None)
    try:
        _, proof = greeting.accepted(client.call("hello", (greeting.request(),), timeout_ms))
        client.call("prove", (proof,), timeout_ms)
    except RemoteError as error:
        if error.type not in (ApplicationError.UNKNOWN_METHOD, ApplicationError.PROTOCOL_ERROR):
            client.close()
            raise
    except ClusterError:
        client.close()
        raise
    return client


class MetaClient:
    """A connection to the meta port of one node; a context manager, for one thread at a time."""

    def __init__(self, address: Address, *, timeout_ms: int = 5_000) -> None:
        self._client = connect_to_node(address, META_SERVICE, timeout_ms)
        self._timeout_ms = timeout_ms

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the connection."""
        self._client.close()

    def check_alive(self) -> Node:
        """The node that answers, with its identifier."""
        return node_of(self._client.call("checkAlive", (), self._timeout_ms))

    def report(self) -> Report:
        """The report of the node. Only nodes of this project have one."""
        return Report.from_json(self._client.call("report", (), self._timeout_ms).json)

    def commit_index(self) -> LogIndex:
        """The commit index of the meta group. Whatever was acknowledged before this call is at or below it."""
        return LogIndex(self._client.call("requestCommitIndex", (None,), self._timeout_ms))

    def remove_node(self, ip: str, meta_port: int, identifier: NodeId | None = None) -> int:
        """Ask for the removal of the node at this address; the interface's answer (page CLUSTER, "removeNode").

        `identifier` chooses between two nodes with this address.
        """
        node = structs.Node(ip=ip, metaPort=meta_port, nodeIdentifier=identifier or 0, dataPort=0)
        return int(self._client.call("removeNode", (node,), self._timeout_ms))

    def set_replicas(self, count: int) -> None:
        """Change how many members each data group should have. Asking again is safe."""
        self._client.call("setReplicas", (count,), self._timeout_ms)

    def partition_table(self) -> TableLayout:
        """The owners of all slots; raises `NotReady` while the node does not know them.

        `addNode` of a node that is in the cluster already answers with the table (interface page "A read, step by
        step").
        """
        itself = self._client.call("checkAlive", (), self._timeout_ms)
        answer = self._client.call("addNode", (itself,), self._timeout_ms)
        if answer.respNum != AGREE or answer.partitionTableBytes is None:
            raise NotReady(f"{self._client.name} knows no partition table: addNode of itself answers {answer.respNum}")
        return decode_table(answer.partitionTableBytes)


def header_of(table: TableLayout, slot: int) -> Node:
    """The node that owns a slot."""
    for node, slots in table.nodes:
        if slot in slots:
            return node
    raise UnknownGroup(f"slot {slot} has no owner in the partition table")


def ask_health(address: Address, *, confirm: bool, timeout_ms: int = 3_000) -> Report:
    """The report of the node at this client port. Needs no login; raises `RequestError`.

    With `confirm`, the node first asks a majority, and `quorum_ms` says how long that took.
    """
    client = ThriftClient(address, CLIENT_SERVICE, connect_timeout_ms=timeout_ms, tls=tls_for(address))
    try:
        return Report.from_json(client.call("health", (confirm,), timeout_ms).json)
    finally:
        client.close()


def ask_quorum(address: Address, *, timeout_ms: int = 2_000) -> float | None:
    """Milliseconds until a majority of the meta group agrees, asked through this node. None if it does not."""
    try:
        with MetaClient(address, timeout_ms=timeout_ms) as client:
            begun_at_s = perf_counter()
            client.commit_index()
            return round(1000 * (perf_counter() - begun_at_s), 1)
    except RequestError:
        return None


def ask_report(address: Address, *, timeout_ms: int = 5_000) -> Report | None:
    """The report of the node at this address; None if it does not answer in time. Raises `NotAuthenticated`."""
    try:
        with MetaClient(address, timeout_ms=timeout_ms) as client:
            report = client.report()
    except NotAuthenticated:
        raise
    except RequestError:
        return None
    remember_members(address, [member.meta_address for member in report.members])
    return report


def refusal_at(address: Address, *, timeout_ms: int = 1_000) -> str | None:
    """Why TLS keeps this process from a meta port; None if it does not."""
    try:
        MetaClient(address, timeout_ms=timeout_ms).close()
    except TlsFailed as error:
        return error.message
    except RequestError as error:
        if isinstance(error, RemoteError) and error.code == StatusCode.NO_PERMISSION_ERROR:
            return f"{address_text(address)}: {error.message}"
    return None
