"""`clusterStatus` and SHOW PROBLEMS tell any client what `status` tells an operator."""

import json
from contextlib import closing
from dataclasses import replace
from threading import Event
from unittest.mock import AsyncMock, patch

import pytest
import thriftpy2
from thriftpy2.rpc import make_client

from iotdb_cluster.client.admin.status import examine_cluster
from iotdb_cluster.cluster.controllers.moves.planner import MovePlanner
from iotdb_cluster.health.changes import NodeState
from iotdb_cluster.protocol.wire.idl import thrift_directory
from iotdb_cluster.server.node.cluster_node import ClusterNode
from iotdb_cluster.server.query.remote.examiner import ClusterExaminer
from tests.nodes.current_client import current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import RunningNode, new_nodes, one_node, prove, refused, running, wait_for

ADMIN = thriftpy2.load(str(thrift_directory() / "admin.thrift"), module_name="cluster_status_thrift")
JOINING, RUNNING, LEAVING, DOWN = NodeState


def connected(node):
    return closing(make_client(ADMIN.AdminService, *node.meta_address, timeout=60_000))


def cluster_status(node):
    with connected(node) as admin:
        prove(admin, node.settings.cluster_secret.encode())
        return admin.clusterStatus()


def states(status):
    return {member.node.metaPort: member.state for member in status.nodes}


def problems(status):
    severities = ADMIN.Severity._VALUES_TO_NAMES
    return [[one.name, severities[one.severity].lower(), one.subject, one.advice] for one in status.problems]


def rows_of(session, statement):
    _, *rows = answer_of(session, statement)
    return [json.loads(row) for row in rows]


def without_durations(rows):
    return [["".join(letter for letter in cell if not letter.isdigit()) for cell in row] for row in rows]


def test_the_states_are_numbered_as_in_the_thrift_file():
    assert ADMIN.NodeState._NAMES_TO_VALUES == {state.name: state.value for state in NodeState}


def test_the_call_needs_the_secret(tmp_path):
    with one_node(tmp_path, cluster_secret="a secret for the test", open_cluster_ports="false") as node:
        with connected(node) as admin:
            assert "602 NO_PERMISSION_ERROR: clusterStatus needs the cluster_secret" in refused(admin.clusterStatus)
        status, report = cluster_status(node), node.report()
    assert (True, True, []) == (status.hasQuorum, status.changesComplete, status.problems)
    address = ADMIN.cluster.Node(*node.meta_address, report.node.identifier, node.data_address[1])
    assert [ADMIN.NodeStatus(address, node.client_address[1], report.version, RUNNING, 0)] == status.nodes


@pytest.mark.slow
def test_without_a_quorum_nothing_is_complete_and_the_problems_are_those_of_status(tmp_path):
    first, second = nodes = new_nodes(tmp_path, 2)
    with running(nodes):
        wait_for(lambda: cluster_status(first).changesComplete, "the cluster is set up")
        second.stop()
        wait_for(lambda: not any(group.leader for group in first.report().groups), "no group has a leader")
        status = cluster_status(first)
        with current_session(first) as session:
            shown = rows_of(session, "SHOW PROBLEMS")
        found = examine_cluster(first.meta_address).problems

    assert (False, False) == (status.hasQuorum, status.changesComplete)
    assert {first.meta_address[1]: RUNNING, second.meta_address[1]: DOWN} == states(status)
    assert [second.client_address[1]] == [member.clientPort for member in status.nodes if member.state == DOWN]
    expected = [[problem.kind, problem.severity, problem.subject, problem.message] for problem in found]
    assert {"no_quorum", "node_silent"} <= {name for name, *_ in expected}
    assert without_durations(expected) == without_durations(problems(status)) == without_durations(shown)


@pytest.mark.slow
def test_a_node_is_joining_until_it_has_its_data_and_leaving_until_it_is_gone(tmp_path, request):
    (old,), (new,) = new_nodes(tmp_path / "old", 1), new_nodes(tmp_path / "new", 1)
    new.settings = replace(new.settings, seed_nodes=old.settings.seed_nodes)
    request.addfinalizer(new.stop)
    old_port, new_port = old.meta_address[1], new.meta_address[1]
    may_move, plan = Event(), MovePlanner.check_meta_group

    def shown_states():
        return {port: state for _, _, state, _, port in rows_of(session, "SHOW CLUSTER")}

    def plan_if_allowed(*arguments):
        if may_move.is_set():
            plan(*arguments)

    with (
        patch.object(MovePlanner, "check_meta_group", plan_if_allowed),
        running([old]),
        current_session(old) as session,
    ):
        new.start(joins=True)
        wait_for(lambda: list(old.report().states.values()) == ["voter", "voter"], "the new node votes")
        status = cluster_status(old)
        assert (True, False) == (status.hasQuorum, status.changesComplete)
        assert {old_port: RUNNING, new_port: JOINING} == states(status)
        assert {old_port: "Running", new_port: "Joining"} == shown_states()

        may_move.set()
        wait_for(lambda: cluster_status(old).changesComplete, "the new node has joined")
        assert {old_port: RUNNING, new_port: RUNNING} == states(cluster_status(new))
        assert {old_port: "Running", new_port: "Running"} == shown_states()

        may_move.clear()
        with connected(old) as admin:
            assert -1 == admin.removeNode(ADMIN.cluster.Node(*new.meta_address, 0, 0))
        status = cluster_status(new)
        assert (False, {old_port: RUNNING, new_port: LEAVING}) == (status.changesComplete, states(status))

        may_move.set()
        wait_for(lambda: cluster_status(old).changesComplete, "the removal is complete")
        assert {old_port: RUNNING} == states(cluster_status(old))


@pytest.mark.slow
def test_a_node_of_another_cluster_at_a_members_address_is_not_taken_for_a_silent_one(tmp_path):
    first, second = nodes = new_nodes(tmp_path, 2)
    alone = {"seed_nodes": second.settings.seed_nodes.split(",")[1], "replica_num": 1}
    stranger = RunningNode(replace(second.settings, data_dir=str(tmp_path / "other"), **alone))
    with running([stranger]):
        pass  # It would refuse to bootstrap while the other cluster calls its address.
    with running(nodes):
        second.stop()
        with running([stranger]):
            assert "node_of_other_cluster" in [problem.name for problem in cluster_status(first).problems]


def test_show_problems_needs_maintain_and_names_only_what_the_user_may_list(tmp_path):
    report = ClusterNode.report

    def with_a_problem(node):
        return replace(report(node), unknown_databases={"root.lab": 1, "root.mill": 1}, unknown_database_count=2)

    def advice_for(user):
        with current_session(node, username=user, password="password") as session:
            return " ".join(answer_of(session, "SHOW PROBLEMS"))

    with (
        patch.object(ClusterNode, "report", with_a_problem),
        one_node(tmp_path, require_read_schema=True) as node,
        current_session(node) as root,
    ):
        for statement in (
            "CREATE USER visitor 'password'",
            "CREATE USER miller 'password'",
            "GRANT MAINTAIN ON root.** TO USER miller",
            "GRANT READ_SCHEMA ON root.mill.** TO USER miller",
        ):
            assert ["ok"] == answer_of(root, statement)
        assert "add privilege MAINTAIN" in advice_for("visitor")
        for_miller, for_root = advice_for("miller"), " ".join(answer_of(root, "SHOW PROBLEMS"))
        with patch.object(ClusterExaminer, "_catch_up", AsyncMock(return_value=False)):
            without_quorum = advice_for("miller")
    assert (True, False) == ("database_unknown" in without_quorum, "root.mill" in without_quorum)
    assert '["Name TEXT", "Severity TEXT", "Subject TEXT", "Advice TEXT"] ["database_unknown", "fault"' in for_miller
    assert (True, False) == ("root.mill" in for_miller, "root.lab" in for_miller)
    assert (True, True) == ("root.mill" in for_root, "root.lab" in for_root)
