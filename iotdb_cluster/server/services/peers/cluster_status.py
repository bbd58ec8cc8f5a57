"""Converts the examination of a cluster to the result of `clusterStatus`, which `admin.thrift` describes."""

from iotdb_cluster.health.changes import are_changes_complete, bytes_to_move, node_state
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.problem import Problem, Severity
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.remote.examiner import Examination
from iotdb_cluster.types.identity import Node

_SEVERITY_NUMBERS = {Severity.FAULT: 0, Severity.WARNING: 1}


def status_struct(examination: Examination) -> structs.ClusterStatus:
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
