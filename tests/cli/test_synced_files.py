"""The files and directories that a command leaves behind survive a power cut right after it."""

import errno
import os
import stat
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.import_export.exporter import exporter
from iotdb_cluster.cli import main
from iotdb_cluster.cli.local.background_node import BackgroundNode
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.cli.local.single_node import conf_to_start
from iotdb_cluster.client.session import Session
from iotdb_cluster.server.node.host.logging import _file_handler
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.nodes.rig import one_node


class Syncs:
    """Remembers what each file and directory held at its last sync. Nothing else is sure to survive."""

    def __init__(self, root, monkeypatch):
        self._root, self._sizes, self._names = root, {}, {}
        self._sync = os.fsync
        monkeypatch.setattr(os, "fsync", self._note)

    def _note(self, descriptor):
        self._sync(descriptor)
        about = os.fstat(descriptor)
        if stat.S_ISDIR(about.st_mode):
            with os.scandir(descriptor) as entries:
                self._names[about.st_ino] = {entry.name: entry.inode() for entry in entries}
        else:
            self._sizes[about.st_ino] = about.st_size

    def _survives(self, path):
        about = path.stat()
        has_name = self._names.get(path.parent.stat().st_ino, {}).get(path.name) == about.st_ino
        return has_name and (path.is_dir() or self._sizes.get(about.st_ino) == about.st_size)

    def at_risk(self):
        paths = sorted(self._root.rglob("*"))
        assert paths, "nothing was written"
        return [str(path.relative_to(self._root)) for path in paths if not self._survives(path)]


@pytest.fixture
def syncs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Syncs(tmp_path, monkeypatch)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        with Session([running.client_address], dialect="current") as session:
            session.execute("INSERT INTO root.plant.press(time, v) VALUES (1, 1.5), (2, 2.5)")
            address = "{}:{}".format(*session.open().node)
        yield address


def run(*arguments):
    done = CliRunner().invoke(main.app, list(arguments))
    assert 0 == done.exit_code, (done.output, done.exception)


@pytest.mark.parametrize(
    "command",
    [
        ("export", "root.plant", "plant.csv"),
        ("export", "root.plant", "plant.parquet"),
        ("sql", "-e", "SELECT v FROM root.plant.press", "--output", "plant.csv", "--format", "csv"),
        ("sql", "-e", "SELECT v FROM root.plant.press", "--output", "plant.txt", "--format", "table"),
    ],
    ids=lambda command: " ".join((command[0], command[-1])),
)
def test_exported_rows(node, syncs, command):
    run(*command, "--node", node)
    assert [] == syncs.at_risk()


def test_the_parts_of_an_interrupted_export(node, syncs, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(exporter, "is_part", lambda tables: True)
    monkeypatch.setattr(exporter, "with_binary", interrupt)
    CliRunner().invoke(main.app, ["export", "root.plant", "plant.csv", "--node", node])
    assert [] == syncs.at_risk()


def test_rows_can_still_go_to_a_device_that_cannot_be_synced(node):
    run("sql", "-e", "SELECT v FROM root.plant.press", "--output", os.devnull, "--format", "csv", "--node", node)


@pytest.mark.parametrize(("code", "succeeds"), [(errno.EINVAL, True), (errno.EIO, False)])
def test_only_a_file_system_without_syncs_of_directories_is_excused(node, tmp_path, monkeypatch, code, succeeds):
    sync = os.fsync

    def refuse_directory(descriptor):
        if os.path.samestat(os.fstat(descriptor), tmp_path.stat()):
            raise OSError(code, os.strerror(code))
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", refuse_directory)
    done = CliRunner().invoke(main.app, ["export", "root.plant", str(tmp_path / "plant.csv"), "--node", node])
    assert succeeds == (done.exit_code == 0)


def test_the_directory_of_a_single_node(syncs, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    conf_to_start(single=True)
    assert [] == syncs.at_risk()


def test_a_new_data_directory_with_the_log_file_in_it(syncs, tmp_path):
    _file_handler(Settings(data_dir=str(tmp_path / "new" / "data"), log_file="log/node.log")).close()
    assert ["new/data/log/node.log"] == syncs.at_risk()


def test_the_new_data_directory_of_a_node_in_the_background(syncs, monkeypatch):
    run("init", "127.0.0.1")
    monkeypatch.setattr("iotdb_cluster.cli.local.background_node.spawn_node", lambda *_, **__: None)
    BackgroundNode(Path("conf"), print)._run("-s")
    assert [] == syncs.at_risk()


def test_new_configurations(syncs):
    run("init", "127.0.0.2", "127.0.0.3", "127.0.0.4", "--systemd")
    assert [] == syncs.at_risk()


def test_the_nodes_and_the_secret_of_a_local_cluster(syncs, tmp_path):
    cluster = LocalCluster.open(tmp_path / "new" / "cluster", node_count=1)
    cluster._write_configuration(cluster.nodes[0])
    cluster.stop()
    assert ["new/cluster/lock"] == syncs.at_risk()


def test_a_directory_that_rejoin_puts_aside(syncs):
    run("init", "127.0.0.1")
    node = BackgroundNode(Path("conf"), print)
    disk = RealDisk(node.directory)
    disk.write_durably("raft/1.log", b"the only copy of some writes")
    disk.close()
    aside = node.put_aside(7)
    assert (aside / "raft" / "1.log").exists()
    assert [] == syncs.at_risk()
