"""`--if-needed`: a repeated command succeeds and changes nothing, but one with other arguments still fails."""

from dataclasses import fields, replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.local.installation import ROOT_VARIABLE
from iotdb_cluster.cli.main import app
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from iotdb_cluster.server.node.seen_members import SEEN_FILE, SeenMembers
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, LocalAddress, Tombstone, encode_identity
from tests.client.reports import NODES
from tests.nodes.rig import new_nodes, one_node, running, wait_for
from tests.ports import unused_ports

THREE = "127.0.0.1 127.0.0.3 127.0.0.2"


@pytest.fixture(autouse=True)
def on_an_empty_machine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv(ROOT_VARIABLE, str(tmp_path / "machine"))


def run(words, status=0):
    done = CliRunner().invoke(app, [*words.split(), "--if-needed"], catch_exceptions=False)
    assert status == done.exit_code, done.output
    return done.output


def is_needed(words):
    return not run(words).startswith("nothing to do: ")


def files():
    return {file: file.read_bytes() for file in Path().rglob("*") if file.is_file()}


def configure(node):
    Path("conf").mkdir()
    values = {item.name: getattr(node.settings, item.name) for item in fields(Settings)}
    Path("conf/iotdb-cluster.yaml").write_text(as_yaml(values))


@pytest.mark.parametrize(
    "commands",
    [
        ["init"],
        ["init db1@north --password secret"],
        [f"init {THREE} --tls --install"],
        ["init 10.0.0.1", "init 10.0.0.2 --join"],
        ["install"],
        [f"init {THREE} --systemd", "install 127.0.0.2"],
    ],
    ids=lambda commands: commands[-1],
)
def test_the_second_run_changes_nothing(commands):
    for words in commands:
        assert is_needed(words)
    before = files()
    assert not is_needed(commands[-1])
    assert before == files()


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("init db1", "init db2", "with seed_nodes = 'db1:9003:40010' instead of 'db2:9003:40010'"),
        ("init db1", "init db1@north", "with zone = '' instead of 'north'"),
        ("init db1", "init db1 --tls", "with client_tls = 'off' instead of 'require'"),
        ("init db1", "init db1 --systemd", "with data_dir = "),
        ("init db1 --password one", "init db1 --password two", "with another password;"),
        ("init db1 db2 db3", "init db1 db2", "with seed_nodes = "),
        ("init db1 db2", "init db1 db2 db3", "exists already"),
    ],
)
def test_init_with_other_arguments_still_fails(first, second, expected):
    run(first)
    before = files()
    with pytest.raises(ClusterError, match=expected):
        run(second)
    assert before == files()


def test_an_interrupted_init_is_not_taken_for_done():
    run("init db1 --tls")
    Path("conf/tls/node.key").unlink()
    with pytest.raises(ClusterError, match="node.key is missing"):
        run("init db1 --tls")


def test_the_installation_of_another_node_still_fails():
    run(f"init {THREE} --install")
    with pytest.raises(ClusterError, match="differs from .* in http_bind_address, local_ip, pg_bind_address"):
        run("install 127.0.0.2")


def test_a_lost_unit_is_installed_again():
    run("init --systemd")
    run("install .")
    Path("machine/etc/systemd/system/iotdb-backup.timer").unlink()
    assert [True, False] == [is_needed("install ."), is_needed("install .")]


def test_stop_succeeds_only_for_a_node_that_is_configured():
    with pytest.raises(ClusterError, match="no node runs here"):
        run("stop")
    run("init")
    assert not is_needed("stop")
    with pytest.raises(ClusterError, match="cnof: has neither"):
        run("stop -c cnof")


def test_start_leaves_a_running_node_alone(tmp_path):
    with one_node(tmp_path) as node:
        configure(node)
        assert "nothing to do: the node runs as process " in run("start -d")
        with pytest.raises(ClusterError, match="needs -d"):
            run("start")


@pytest.mark.slow
@pytest.mark.long
def test_a_removed_node_is_told_from_a_mistyped_one(tmp_path):
    with running(new_nodes(tmp_path, 2, replica_num=1)) as (staying, leaving):
        wait_for((staying.directory / SEEN_FILE).exists, "the node has noted its members")
        gone, meta = (f"127.0.0.1:{node.meta_address[1]}" for node in (leaving, staying))
        assert is_needed(f"remove {gone} --meta {meta}")
        assert not is_needed(f"remove {gone} --meta {meta}")
        assert "no node with this address" in run(f"remove 127.0.0.1:1 --meta {meta}", status=1)
        assert "no node with this address" in run(f"remove {gone} --identifier 1 --meta {meta}", status=1)

        staying.stop()
        staying.start()
        wait_for(lambda: staying.is_ready, "the node is back")
        assert not is_needed(f"remove {gone} --meta {meta}")

        wait_for(lambda: leaving.exit_status is not None, "the removed node has exited")
        configure(leaving)
        assert not is_needed(f"remove {gone}")


def test_the_machine_of_a_removed_node_needs_no_port_after_that_node_has_exited():
    port = next(unused_ports())
    Path("conf").mkdir()
    Path("conf/iotdb-cluster.yaml").write_text(as_yaml({"local_meta_port": port, "data_dir": "data"}))
    Path("data").mkdir()
    member = Identity(1, LocalAddress("127.0.0.1", port, 40010, 55560), bytes(16))

    def is_removal_needed(identity, host):
        Path("data", IDENTITY_FILE).write_bytes(encode_identity(identity))
        return is_needed(f"remove {host} --meta 127.0.0.1:{port}")

    removed = replace(member, tombstone=Tombstone("removed", 1, 1))
    assert not is_removal_needed(removed, f"127.0.0.1:{port}")
    assert not is_removal_needed(removed, "127.0.0.1")
    for identity, host in [(member, "127.0.0.1"), (removed, "127.0.0.2")]:
        with pytest.raises(ClusterError):
            is_removal_needed(identity, host)


@pytest.mark.parametrize("damage", [b"", b"\xff\x00", b"{}", b"[1]", b'[["a", 1e999, 2, 3]]'])
def test_a_damaged_list_of_seen_members_is_written_again(tmp_path, damage):
    (tmp_path / SEEN_FILE).write_bytes(damage)
    SeenMembers(tmp_path).note(NODES)
    assert NODES == SeenMembers(tmp_path).nodes
