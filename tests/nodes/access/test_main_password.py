"""The main account's password is the one that a statement gave it last; the setting is only the first one."""

from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.connections import cluster_secrets
from tests.apps.backup.conftest import command
from tests.nodes.asking import ask, do, request
from tests.nodes.rig import ALONE, RunningNode, code, logged_in, new_nodes, one_node, running, wait_for

SET = "ALTER USER root SET PASSWORD '{}'"


def login(node, password, username="root"):
    with logged_in(node, username=username, password=password) as session:
        return code(session.answer.status)


def log_of(node):
    return b"".join(path.read_bytes() for path in (node.directory / "raft").iterdir())


@pytest.mark.slow
@pytest.mark.long
def test_a_new_password_counts_on_all_nodes_and_after_restarts(tmp_path):
    with running(new_nodes(tmp_path, 3, password="initial")) as nodes:
        with logged_in(nodes[0], password="initial") as session:
            do(session, SET.format("secret-1"))
            assert 200 == login(nodes[0], "secret-1")
            for node in nodes:
                wait_for(lambda node=node: 600 == login(node, "initial"), "every node has heard of it")
                assert 200 == login(node, "secret-1")
            assert [["root"]] == ask(session, "LIST USER").values
        for node in nodes:
            node.stop()
            node.start()
            # A node that has just started does not know yet that the password was changed, and lets nobody in.
            assert 200 != login(node, "initial")
            wait_for(lambda node=node: 200 == login(node, "secret-1"), "it knows the accounts")
            assert 600 == login(node, "initial")
        for node in nodes:
            node.stop()
        for node in nodes:
            node.start()
        wait_for(lambda: 700 != login(nodes[2], "initial"), "there is a leader again")
        assert [600, 200] == [login(nodes[2], password) for password in ("initial", "secret-1")]


def test_an_added_node_has_the_password_of_the_cluster(tmp_path):
    with running(new_nodes(tmp_path / "initial_members", 1, password="initial", **ALONE)) as initial_members:
        (added,) = new_nodes(tmp_path / "added", 1)
        added.settings = replace(added.settings, seed_nodes=initial_members[0].settings.seed_nodes)
        added.start(joins=True)
        try:
            answers = []
            wait_for(lambda: answers.append(login(added, "root")) or 200 == login(added, "initial"), "it has joined")
            assert 600 == login(added, "root")
            assert 200 not in answers
        finally:
            added.stop()


def test_the_setting_no_longer_counts_after_the_bootstrap(tmp_path):
    with one_node(tmp_path, password="initial") as node:
        wait_for(lambda: b"scrypt$" in log_of(node), "the log has the hash")
        assert b"initial" not in log_of(node)
    with capture_logs() as said, running([RunningNode(replace(node.settings, password="changed"))]):
        assert [200, 600] == [login(node, password) for password in ("initial", "changed")]
        wait_for(lambda: any(each["event"] == "password_ignored" for each in said), "the node compares its setting")
    assert 1 == [each["event"] for each in said].count("password_ignored")


def test_whoever_has_the_cluster_secret_can_replace_a_lost_password(tmp_path, monkeypatch):
    secret = "known to the operator"
    with one_node(tmp_path, password="forgotten", cluster_secret=secret, open_cluster_ports="true") as node:
        reset = ("reset-password", "--meta", "{}:{}".format(*node.meta_address))
        monkeypatch.setattr(cluster_secrets, "_known", {})
        assert 1 == command(*reset).status
        assert 200 == login(node, "forgotten")
        monkeypatch.setenv("IOTDB_CLUSTER_SECRET", secret)
        with capture_logs() as logs:
            done = command(*reset)
        said, _, password = done.out.strip().rpartition(" ")
        assert (0, "the password of root is now") == (done.status, said)
        assert [200, 600] == [login(node, each) for each in (password, "forgotten")]
    assert [("ResetPassword", "done")] == [(each["action"], each["outcome"]) for each in logs if "action" in each]
    assert password not in str(logs)


def test_nobody_else_changes_it(node, session):
    do(session, "CREATE USER helper 'helper'")
    do(session, "GRANT USER helper PRIVILEGES 'ALL' ON root")
    with logged_in(node, username="helper", password="helper") as other:
        refused = other.client.executeStatement(request(other, SET.format("mine")))
        assert 602 == code(refused.status)
        assert "only root may" in refused.status.statusType.message
    assert 200 == login(node, "root")


@pytest.mark.parametrize("statement", ["DROP USER root", "CREATE USER root 'again'", SET.format("abc")])
def test_what_cannot_be_done_to_the_main_account(session, statement):
    assert 400 == code(session.client.executeStatement(request(session, statement)).status)
