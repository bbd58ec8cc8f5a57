"""Other Linux users can neither enter a node's directory, nor get around root's password on the cluster ports.

A caller stands for another user if it does not read the file with the owner's secret.
"""

import re
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from iotdb_cluster import Session
from iotdb_cluster.client.admin.calls import MetaClient
from iotdb_cluster.client.admin.status import examine_cluster
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.errors import NotAuthenticated, RemoteError
from iotdb_cluster.protocol.rpc import nodes
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.system.owner_secret import FILE_NAME, RECORD_NAME, provide_owner_secret, readable_owner_secrets
from tests.nodes.rig import new_nodes, one_node, prove, refused, running, stock, wait_for
from tests.server.node.peers.test_transport import introduction_of

PASSWORD = "only ours"


@pytest.fixture(autouse=True)
def secret_file(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setattr(cluster_secrets, "_data_directories", set())
    return tmp_path / "state" / "iotdb-cluster" / FILE_NAME


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def set_password(node, new=PASSWORD, old="root"):
    with Session([node.client_address], password=old) as session:
        session.execute(f"ALTER USER root SET PASSWORD '{new}'")


def stranger(node):
    return stock("MetaExtension", node.meta_address, knows_secret=False)


@pytest.mark.parametrize(("before", "after"), [(None, 0o700), (0o755, 0o750), (0o2775, 0o2770), (0o1777, 0o1777)])
def test_a_data_directory_is_closed_to_others(tmp_path, before, after):
    if before is not None:
        (tmp_path / "node-0").mkdir()
        (tmp_path / "node-0").chmod(before)
    with one_node(tmp_path) as node:
        assert after == mode_of(node.directory)


def test_a_node_starts_if_it_may_not_change_the_mode(tmp_path, monkeypatch):
    def refuse(path, mode):
        raise PermissionError(1, "Operation not permitted", str(path))

    (tmp_path / "node-0").mkdir()
    monkeypatch.setattr(Path, "chmod", refuse)
    with capture_logs() as logs, one_node(tmp_path):
        assert "data_directory_not_private" in [line["event"] for line in logs]


def test_a_password_closes_the_cluster_ports_also_for_open_connections(tmp_path, secret_file):
    with one_node(tmp_path) as node, stranger(node) as plain, stranger(node) as greeted:
        prove(greeted)
        assert plain.requestCommitIndex(None) >= 0
        assert greeted.report().json
        set_password(node)
        assert "root has a password" in refused(lambda: plain.requestCommitIndex(None))
        assert "root has a password" in refused(lambda: greeted.resetPassword("mine now"))
        assert "root has a password" in refused(lambda: prove(greeted))
        assert 0o600 == mode_of(secret_file)
        prove(greeted, secret_file.read_text().strip().encode())
        assert greeted.report().json
        set_password(node, "root", PASSWORD)
        assert plain.requestCommitIndex(None) >= 0


def test_only_the_owners_commands_find_the_secret(tmp_path, secret_file, monkeypatch):
    with one_node(tmp_path, password=PASSWORD) as node:
        with MetaClient(node.meta_address) as client:
            assert "root" == client.reset_password("another one")
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "other user"))
        with pytest.raises(RemoteError, match="Run the command as the Linux user of the node"):
            MetaClient(node.meta_address)
        assert not (tmp_path / "other user").exists()
        monkeypatch.setattr(cluster_secrets, "_known", {})
        monkeypatch.setenv("IOTDB_CLUSTER_SECRET_FILE", str(secret_file))
        assert node.report() is not None


@pytest.mark.parametrize("secret", ["", "known to the nodes of this test"])
@pytest.mark.parametrize("setting", ["auto", "true"])
def test_only_an_explicit_setting_keeps_the_ports_open(tmp_path, secret, setting):
    with one_node(tmp_path, cluster_secret=secret, open_cluster_ports=setting) as node, stranger(node) as plain:
        assert plain.requestCommitIndex(None) >= 0
        set_password(node)
        assert "602" in refused(lambda: plain.resetPassword("mine now"))
        if setting == "true":
            assert plain.requestCommitIndex(None) >= 0
        else:
            assert "602" in refused(lambda: plain.requestCommitIndex(None))


def test_nodes_of_one_user_stay_together_and_refuse_a_node_of_another(tmp_path, monkeypatch):
    with running(new_nodes(tmp_path, 2)) as (first, second):
        set_password(first)
        second.stop()
        second.start()
        set_password(second, "the next one", PASSWORD)
        second.stop()
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "other user"))
        (second.directory / RECORD_NAME).unlink(missing_ok=True)
        second.start()
        connector = first._process._transport._connector
        with pytest.raises(NotAuthenticated, match="different values of cluster_secret"):
            connector.introduce(second.meta_address, connector.now_ms() + 10_000)


def test_a_node_of_another_user_cannot_join_until_both_have_a_cluster_secret(tmp_path, monkeypatch):
    """If it could, the first password of root would split the cluster."""
    (new,) = new_nodes(tmp_path / "new", 1)
    with one_node(tmp_path / "first") as first, ExitStack() as stack:
        stack.callback(new.stop)
        new.settings = replace(new.settings, seed_nodes=first.settings.seed_nodes)
        with monkeypatch.context() as other_user, capture_logs() as logs:
            other_user.setenv("XDG_STATE_HOME", str(tmp_path / "other user"))
            new.start(joins=True)
            wait_for(lambda: new.exit_status or len(first.report().members) > 1, "the join has ended")
        assert (2, 1) == (new.exit_status, len(first.report().members))
        assert not (new.directory / RECORD_NAME).exists(), "a start in the right environment must find the right secret"
        assert re.search("can't join: .*different Linux users.* the same cluster_secret", str(logs))

        # The cluster refuses it, too.
        introductions = first._process._node.introductions
        newcomer = replace(introductions.own(), node=replace(first.node, identifier=7), cluster_id=None, blind=True)
        introductions.note_secret(newcomer.node, is_common=False)
        assert "the same cluster_secret" in introductions.fault_of_answer(None, newcomer)

        for node in (first, new):
            node.stop()
            node.settings = replace(node.settings, cluster_secret="known to the nodes of this test")
            cluster_secrets.remember_secret([node.meta_address], node.settings.cluster_secret)
        first.start()
        new.start(joins=True)
        wait_for(lambda: len(first.report().slots) == 2, "it has joined")


def problems_at(node):
    return {problem.kind: problem.message for problem in examine_cluster(node.meta_address).problems}


def test_nodes_without_a_common_secret_begin_no_cluster(tmp_path):
    (tmp_path / "state").write_text("not a directory")
    nodes = new_nodes(tmp_path / "cluster", 2)
    with ExitStack() as stack:
        for node in nodes:
            stack.callback(node.stop)
            node.start()
        wait_for(lambda: "the same cluster_secret" in str(nodes[0].report().waits_for), "the remedy is named")
        assert all(node.report().blind for node in nodes)


@pytest.mark.parametrize("restarts", [False, True])
def test_status_names_the_remedy_if_the_nodes_no_longer_share_a_secret(tmp_path, monkeypatch, restarts):
    with running(new_nodes(tmp_path, 2)) as (first, second):
        set_password(first)
        set_password(second, "the next one", PASSWORD)
        second.stop()
        if restarts:
            first.stop()
            first.start()
        with monkeypatch.context() as other_user:
            other_user.setenv("XDG_STATE_HOME", str(tmp_path / "other user"))
            # Another user could not read the file that the record names.
            (second.directory / RECORD_NAME).unlink(missing_ok=True)
            second.start()
        wait_for(lambda: first.report().members_without_secret, "the first node has called the second")
        advice = wait_for(lambda: problems_at(first).get("no_quorum"), "the first node no longer leads")
        assert "the same cluster_secret" in advice
        connector = first._process._transport._connector
        with pytest.raises(NotAuthenticated, match=r"need the same one.* one Linux user"):
            connector.introduce(second.meta_address, connector.now_ms() + 10_000)


def test_a_node_without_a_majority_is_closed_right_after_its_start(tmp_path):
    with running(new_nodes(tmp_path, 2)) as (first, second):
        set_password(first)
        set_password(second, "the next one", PASSWORD)
        second.stop()
        first.stop()
        first.start()
        with stranger(first) as other:
            assert "root has a password" in refused(lambda: prove(other))


def test_without_a_writable_home_the_secret_is_in_the_data_directory(tmp_path):
    (tmp_path / "state").write_text("not a directory")
    with one_node(tmp_path / "cluster") as node:
        set_password(node)
        assert 0o600 == mode_of(node.directory / FILE_NAME)
        assert node.report() is None
        cluster_secrets.remember_configuration(node.settings)
        assert wait_for(node.report, "a command with the configuration is served")


def test_later_starts_and_commands_find_the_secret_in_any_environment(tmp_path, secret_file, monkeypatch):
    with one_node(tmp_path / "cluster", password=PASSWORD) as node:
        wait_for((node.directory / RECORD_NAME).exists, "the node has recorded its file")
        node.stop()
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "cron"))
        node.start()
        assert secret_file.read_text().strip().encode() == node._process._owner_secret
        assert not (tmp_path / "cron").exists()
        cluster_secrets.remember_configuration(node.settings)
        assert wait_for(node.report, "a command with the configuration is served")


@pytest.mark.parametrize("record", [b"/on/another/machine/owner-secret\n", b"", b"\0\xff"])
def test_a_record_that_leads_nowhere_does_not_keep_a_node_from_its_secret(tmp_path, secret_file, record):
    (tmp_path / RECORD_NAME).write_bytes(record)
    assert secret_file == provide_owner_secret(tmp_path)[1]
    assert [secret_file.read_text().strip()] == list(readable_owner_secrets([tmp_path]))[:1]


def test_a_command_under_sudo_looks_in_the_home_of_the_directorys_owner(tmp_path, monkeypatch):
    owner = SimpleNamespace(pw_name="iotdb", pw_dir=str(tmp_path / "iotdb"))
    monkeypatch.setattr("pwd.getpwuid", lambda uid: owner)
    monkeypatch.setattr("pwd.getpwnam", lambda name: owner)
    write_file(tmp_path / "iotdb/.local/state/iotdb-cluster" / FILE_NAME, b"of the service\n")
    assert ["of the service"] == list(readable_owner_secrets([tmp_path]))


def test_nodes_that_start_at_the_same_moment_get_one_secret(tmp_path, secret_file):
    with ThreadPoolExecutor(8) as pool:
        assert 1 == len(set(pool.map(provide_owner_secret, [tmp_path] * 8)))
    assert [secret_file] == list(secret_file.parent.iterdir())


def test_the_owners_proof_is_field_4_of_the_response_to_hello():
    codec = Codec()
    request = codec.encode_call("MetaExtension", "hello", (structs.HelloRequest(nonce=b"a"),), seqid=1)
    call = codec.decode_call(request, "MetaExtension")
    answer = {"nonce": b"b", "proof": b"c", "introduction": nodes.introduction_struct(introduction_of(1))}
    old = codec.encode_reply(call, structs.HelloAnswer(**answer))
    new = codec.encode_reply(call, structs.HelloAnswer(**answer, ownerProof=b"owner"))
    assert old[:-2] + b"\x0b\x00\x04\x00\x00\x00\x05owner\x00\x00" == new
