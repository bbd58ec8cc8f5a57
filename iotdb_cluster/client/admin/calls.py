"""The RPC calls that admin commands and tools make to a node, mostly to its meta port."""

from collections.abc import Sequence
from contextlib import closing
from time import perf_counter
from typing import Any

from iotdb_cluster.client.connections.cluster_secrets import remember_members, secrets_to_try, tls_for
from iotdb_cluster.client.connections.failover import Address, Failover
from iotdb_cluster.errors import (
    ClusterError,
    NotAuthenticated,
    OutcomeUnknown,
    RemoteError,
    RequestError,
)
from iotdb_cluster.health.survey import refusal_text
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.rpc.handshake import Greeting
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import ApplicationError
from iotdb_cluster.types.identity import LogIndex, NodeId
from iotdb_cluster.types.status.report import Report

META_SERVICE = "MetaExtension"
DATA_SERVICE = "DataExtension"
CLIENT_SERVICE = "ClientExtension"
_WITHOUT_HELLO = (ApplicationError.UNKNOWN_METHOD, ApplicationError.PROTOCOL_ERROR)


class NodeClient(ThriftClient):
    """A connection to a node's meta port or data port, on which both sides prove that they know the cluster's secret.

    The proof is skipped for IoTDB 0.10, which has no `hello` call, and for nodes of format 1, whose `hello` is
    different. Neither asks for a secret. Raises `NotAuthenticated` if the proof fails.
    """

    def __init__(self, address: Address, service: str, timeout_ms: int) -> None:
        super().__init__(address, service, connect_timeout_ms=timeout_ms, tls=tls_for(address))
        self._timeout_ms = timeout_ms
        secret, *others = secrets_to_try(address)
        greeting = Greeting(secret, None, others=others)
        try:
            self.ask("prove", greeting.accepted(self.ask("hello", greeting.request()))[1])
        except ClusterError as error:
            if not isinstance(error, RemoteError) or error.type not in _WITHOUT_HELLO:
                self.close()
                raise

    def ask(self, method: str, *arguments: object) -> Any:
        return self.call(method, arguments, self._timeout_ms)


class MetaClient(NodeClient):
    """A connection to the meta port of one node."""

    def __init__(self, address: Address, *, timeout_ms: int = 5_000) -> None:
        super().__init__(address, META_SERVICE, timeout_ms)

    def report(self) -> Report:
        """Fetch the node's status report. Nodes of IoTDB 0.10 do not support this call."""
        return Report.from_json(self.ask("report").json)

    def commit_index(self) -> LogIndex:
        """Return the commit index of the meta group.

        Every entry that was acknowledged before this call is at or below that index.
        """
        return LogIndex(self.ask("requestCommitIndex", None))

    def remove_node(self, ip: str, meta_port: int, identifier: NodeId | None = None) -> int:
        """Ask the cluster to remove the node at this address, and return the response code of `removeNode`.

        The codes are listed in thrift/cluster.thrift.

        `identifier` chooses between two nodes with this address.
        """
        node = structs.Node(ip=ip, metaPort=meta_port, nodeIdentifier=identifier or 0, dataPort=0)
        return int(self.ask("removeNode", node))

    def rejoin(self) -> None:
        """Ask this node, which was removed but still runs, to join the cluster as a new node."""
        self.ask("rejoin")

    def set_replicas(self, count: int) -> None:
        """Change how many members each data group should have. Repeating the call is safe."""
        self.ask("setReplicas", count)

    def reset_password(self, password: str) -> str:
        """Give the main account a new password. Returns the name of that account."""
        return str(self.ask("resetPassword", password))


def ask_health(address: Address, *, confirm: bool, timeout_ms: int = 3_000) -> Report:
    """Fetch the health report of the node at this client port. This needs no login. Raises `RequestError`.

    With `confirm`, the node first asks a majority, and `quorum_ms` says how long that took. It is None if no
    majority has responded in time, or if the node is not a member of the meta group.
    """
    with ThriftClient(address, CLIENT_SERVICE, connect_timeout_ms=timeout_ms, tls=tls_for(address)) as client:
        return Report.from_json(client.call("health", (confirm,), timeout_ms).json)


def ask_has_default_password(addresses: Sequence[Address], *, timeout_ms: int = 5_000) -> bool:
    """Tell whether the user `root` still has the password `root`, asking through one of these client ports.

    This needs no login. Raises `RequestError`.
    """

    def connect(address: Address, left_ms: int) -> ThriftClient:
        return ThriftClient(address, CLIENT_SERVICE, connect_timeout_ms=left_ms, tls=tls_for(address))

    def attempt(client: ThriftClient, left_ms: int) -> bool:
        return bool(client.call("hasDefaultPassword", (), left_ms))

    with closing(Failover(addresses, connect, timeout_ms)) as nodes:
        return nodes.run(attempt, repeatable=True)


def ask_quorum(address: Address, *, timeout_ms: int = 2_000) -> float | None:
    """Measure how many milliseconds this node needs to get a confirmation from a majority of the meta group.

    Return None if the request fails.
    """
    try:
        with MetaClient(address, timeout_ms=timeout_ms) as client:
            begun_at_s = perf_counter()
            client.commit_index()
            return round(1000 * (perf_counter() - begun_at_s), 1)
    except RequestError:
        return None


def ask_report(address: Address, *, timeout_ms: int = 5_000) -> Report | None:
    """Fetch the report of the node at this meta port, or return None if the request fails or times out.

    Raises `NotAuthenticated`.
    """
    try:
        with MetaClient(address, timeout_ms=timeout_ms) as client:
            report = client.report()
    except NotAuthenticated:
        raise
    except RequestError:
        return None
    remember_members(address, [member.meta_address for member in report.members])
    return report


def ask_current_report(address: Address, *, timeout_ms: int = 30_000) -> Report:
    """Fetch a node's report once the node has applied every meta log entry acknowledged before this call.

    Raises `RequestError`.
    """

    def attempt(client: MetaClient, left_ms: int) -> Report:
        index, report = client.commit_index(), client.report()
        if report.meta is None or report.meta.last_applied < index:
            raise OutcomeUnknown(f"the node has not applied all {index} entries of the meta log yet")
        return report

    with closing(Failover([address], lambda at, left_ms: MetaClient(at), timeout_ms)) as node:
        return node.run(attempt, repeatable=True)


def refusal_at(address: Address, *, timeout_ms: int = 1_000) -> str | None:
    """Explain why this process cannot connect to a meta port, if the cause is TLS, DNS or a denied permission.

    Otherwise return None.
    """
    try:
        MetaClient(address, timeout_ms=timeout_ms).close()
    except NotAuthenticated:
        return None
    except RequestError as error:
        return refusal_text(error, address)
    return None
