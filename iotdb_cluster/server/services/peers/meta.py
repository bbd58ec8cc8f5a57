"""`TSMetaService`: the calls of the meta port besides Raft (docs/internals/wire/cluster.md)."""

from iotdb_cluster.health.changes import are_changes_complete, bytes_to_move, node_state
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.problem import Problem, Severity
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.protocol.payloads.tables import encode_table, layout_of
from iotdb_cluster.protocol.rpc.nodes import introduction, node_of, node_struct
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.remote.examiner import Examination
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.node_changes import NodeChanges
from iotdb_cluster.server.requests.statements.accounts import AccountStatements
from iotdb_cluster.server.services.peers.raft import Caller, ClusterPorts, RaftService
from iotdb_cluster.types.identity import Node, NodeId, host_of

_SEVERITY_NUMBERS = {Severity.FAULT: 0, Severity.WARNING: 1}


class MetaService(RaftService):
    """Handles `TSMetaService`. Its state is in this node's `MetaGroupMember` (`metagroup.member`).

    `NodeChanges` proposes each change of nodes to the meta group, and waits until that member has applied it.
    """

    def __init__(self, parts: ClusterPorts) -> None:
        super().__init__(parts, Port.META)
        node = parts.node
        self._changes = NodeChanges(
            node.context, node.cluster, node.group_client, parts.introductions, parts.reachability
        )

    async def add_node(self, struct: structs.Node, caller: Caller) -> structs.AddNodeResponse:
        """Add a node to the cluster. The response has the partition table once the node is in it."""
        answer, table = await self._changes.add(node_of(struct), host_of(caller.name))
        encoded = None if table is None else encode_table(layout_of(table))
        return structs.AddNodeResponse(respNum=answer, partitionTableBytes=encoded)

    async def find_place(self, struct: structs.Introduction, caller: Caller) -> structs.IdentifierRange:
        identifiers = self._changes.find_place(introduction(struct))
        return structs.IdentifierRange(first=identifiers[0], last=identifiers[-1])

    async def remove_node(self, struct: structs.Node, caller: Caller) -> int:
        """Remove the node at the address in `struct`, and return the response code.

        The identifier in `struct` is ignored unless a member at that address has it, or a removed node had it.
        """
        return await self._changes.remove(
            struct.ip, struct.metaPort, NodeId(struct.nodeIdentifier), host_of(caller.name)
        )

    def rejoin(self, caller: Caller) -> None:
        with audited("Rejoin", self._node.context.me, None, host_of(caller.name)):
            self._parts.own.rejoin()

    async def set_replicas(self, count: int, caller: Caller) -> None:
        await self._changes.set_replicas(count, host_of(caller.name))

    async def reset_password(self, password: str, caller: Caller) -> str:
        """Give the main account a new password, as ALTER USER would. Returns the name of that account."""
        node = self._node
        user, deadline = node.context.settings.username, node.context.write_deadline()
        with audited("ResetPassword", user, None, host_of(caller.name)):
            node.cluster.ready_state()
            await node.cluster.catch_up(deadline)
            await node.cluster.wait_until_set_up(node.context.clock, deadline)
            await AccountStatements(node).reset_password(user, password, deadline)
        return user

    async def cluster_status(self, caller: Caller) -> structs.ClusterStatus:
        return _status_struct(await self._node.examiner.examine())

    def query_node_status(self, caller: Caller) -> structs.TNodeStatus:
        return structs.TNodeStatus()

    def check_alive(self, caller: Caller) -> structs.Node:
        return node_struct(self._node.context.me)


def _status_struct(examination: Examination) -> structs.ClusterStatus:
    """Convert the examination of a cluster to the result of `clusterStatus`, which `admin.thrift` describes."""
    survey, has_quorum = examination
    return structs.ClusterStatus(
        nodes=[_node_status(survey, member) for member in survey.members],
        hasQuorum=has_quorum,
        changesComplete=has_quorum and are_changes_complete(survey),
        problems=[_problem(problem) for problem in find_problems(survey)],
    )


def _node_status(survey: HealthSurvey, member: Node) -> structs.NodeStatus:
    report = survey.reports.get(member.identifier)
    known_ports = (other.client_ports.get(member.identifier) for other in survey.reports.values())
    return structs.NodeStatus(
        node=node_struct(member),
        clientPort=next(filter(None, known_ports), None) if report is None else report.client_port,
        release=None if report is None else report.version,
        state=int(node_state(survey, member)),
        bytesToMove=bytes_to_move(survey, member.identifier),
    )


def _problem(problem: Problem) -> structs.Problem:
    severity = _SEVERITY_NUMBERS[problem.severity]
    return structs.Problem(name=problem.kind, severity=severity, subject=problem.subject, advice=problem.message)
