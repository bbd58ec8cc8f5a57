"""`init` and `set-cluster-id` record the cluster of a node in its configuration, and permit one bootstrap."""

import errno
import os
import re
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.local.installation import ROOT_VARIABLE
from iotdb_cluster.cli.main import app
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, PERMIT_FILE, Identity, LocalAddress, encode_identity
from tests.cli.test_init_join import cluster_here

ID = "01234567" * 4
"""Without quotes, YAML would read this id as a number."""
FILE = Path("conf/iotdb-cluster.yaml")


@pytest.fixture(autouse=True)
def in_an_empty_home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr("iotdb_cluster.cli.target.CONF_DIRECTORIES", (FILE.parent,))


def set_cluster_id(*arguments):
    return CliRunner().invoke(app, ["set-cluster-id", *arguments], catch_exceptions=False).output.strip()


def stopped_node(text="data_dir: data\n", file=FILE, cluster_id=ID):
    file.parent.mkdir()
    file.write_bytes(text.encode())
    identity = Identity(1, LocalAddress("127.0.0.1", 9003, 40010, 55560), bytes.fromhex(cluster_id) or None)
    Path("data").mkdir()
    Path("data", IDENTITY_FILE).write_bytes(encode_identity(identity))


def assert_refused(expected):
    before = {file: file.read_bytes() for file in Path("conf").glob("*")}
    with pytest.raises(ClusterError, match=re.escape(expected)):
        set_cluster_id()
    assert before == {file: file.read_bytes() for file in Path("conf").glob("*")}


def test_a_running_node_gets_the_id_that_it_reports(tmp_path):
    with cluster_here(tmp_path) as (node,):
        cluster_id = node.report().cluster_id
        before = FILE.read_text()

        assert f"cluster_id is now {cluster_id} in {FILE}" == set_cluster_id()
        assert f"nothing to do: cluster_id is {cluster_id} in {FILE}" == set_cluster_id()

    assert before.replace('cluster_id: ""', f'cluster_id: "{cluster_id}"') == FILE.read_text()


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("iotdb-cluster.yaml", '# our hall\r\n#cluster_id: ""\r\ndata_dir: data\r\n'),
        ("iotdb-cluster.yaml", "# our hall\ndata_dir: data"),
        ("iotdb-cluster.properties", "# our hall\ndata_dir=data"),
    ],
)
def test_a_file_needs_no_line_for_the_setting(name, text):
    file = Path("elsewhere", name)
    stopped_node(text, file)

    set_cluster_id("-c", "elsewhere")

    assert ID == load(file).settings.cluster_id
    assert file.read_text().startswith("# our hall\n")


def test_the_node_can_still_read_its_file_and_others_cannot():
    target = Path("managed/node.yaml")
    stopped_node(file=target)
    target.chmod(0o640)
    if os.geteuid() == 0:
        os.chown(target, 4_711, 4_712)
    FILE.parent.mkdir()
    FILE.symlink_to(target.absolute())
    before = target.stat()

    set_cluster_id()

    after = target.stat()
    assert (before.st_uid, before.st_gid, before.st_mode) == (after.st_uid, after.st_gid, after.st_mode)
    assert FILE.is_symlink()
    assert ID in target.read_text()


def test_the_id_of_another_cluster_is_not_replaced():
    stopped_node(f"data_dir: data\ncluster_id: {'ab' * 16}\n")
    assert_refused(f"belongs to the cluster {ID}: check data_dir, and that its volume is mounted")


def test_a_node_without_a_cluster_is_refused():
    assert_refused("this machine has no node")
    stopped_node(cluster_id="")
    assert_refused("belongs to no cluster yet")
    Path("data", IDENTITY_FILE).unlink()
    assert_refused("check that its volume is mounted")


def test_a_node_without_a_file_is_told_its_variable(tmp_path, monkeypatch):
    stopped_node()
    FILE.unlink()
    monkeypatch.setenv("IOTDB_DATA_DIR", str(tmp_path / "data"))
    assert_refused(f"set IOTDB_CLUSTER_ID={ID}")

    monkeypatch.setenv("IOTDB_CLUSTER_ID", ID)
    assert f"nothing to do: cluster_id is {ID} in IOTDB_CLUSTER_ID" == set_cluster_id()


def test_a_full_disk_leaves_the_file_whole(monkeypatch):
    def fail(output):
        raise OSError(errno.ENOSPC, "No space left on device")

    stopped_node()
    monkeypatch.setattr("iotdb_cluster.system.new_files.sync_file", fail)
    assert_refused(f"cannot set cluster_id to {ID} there: No space left on device")


def init(*arguments):
    return CliRunner().invoke(app, ["init", "--time-zone", "UTC", *arguments], catch_exceptions=False).output


def permit_in(directory):
    return Path(directory, PERMIT_FILE).read_text().strip()


def test_init_gives_all_nodes_one_id_and_a_permit_for_it():
    hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    init(*hosts)
    (cluster_id,) = {load(Path(host, "conf")).settings.cluster_id for host in hosts}
    assert 16 == len(cluster_id)
    assert {cluster_id} == {permit_in(f"{host}/data") for host in hosts}


@pytest.mark.parametrize(
    ("arguments", "conf", "data"),
    [
        ([], "conf", "data"),
        (["10.0.0.1"], "conf", "data"),
        (["--install"], "machine/etc/iotdb-cluster", "machine/var/lib/iotdb-cluster"),
    ],
)
def test_init_of_a_single_node_keeps_the_cluster_of_its_data_directory(arguments, conf, data, monkeypatch):
    monkeypatch.setenv(ROOT_VARIABLE, str(Path("machine").absolute()))
    stopped_node(file=Path("lost/node.yaml"))
    Path(data).parent.mkdir(parents=True, exist_ok=True)
    Path("data").rename(data)

    output = init(*arguments)

    assert ID == load(Path(conf)).settings.cluster_id
    assert [] == list(Path().rglob(PERMIT_FILE))
    assert "keeps its data, users and passwords" in output
    assert "the password of root is" not in output


def test_install_moves_the_permit_to_the_data_directory_so_a_second_installation_has_none(monkeypatch):
    init("--systemd", "--dir", "home")
    for machine in ("first", "second"):
        monkeypatch.setenv(ROOT_VARIABLE, str(Path(machine).absolute()))
        CliRunner().invoke(app, ["install", "home"], catch_exceptions=False)
    cluster_id = load(Path("second/etc/iotdb-cluster")).settings.cluster_id
    assert cluster_id == permit_in("first/var/lib/iotdb-cluster")
    assert 1 == len(list(Path().rglob(PERMIT_FILE)))


def test_new_gives_the_first_node_another_id_and_the_others_the_same():
    init("10.0.0.1", "10.0.0.2")
    before = permit_in("10.0.0.1/data")
    (new,) = re.findall(r"set-cluster-id --new (\w+)'", set_cluster_id("--new", "-c", "10.0.0.1/conf"))
    set_cluster_id("--new", new, "-c", "10.0.0.2/conf")
    assert new != before
    for host in ("10.0.0.1", "10.0.0.2"):
        assert new == load(Path(host, "conf")).settings.cluster_id == permit_in(f"{host}/data")


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [(["--new"], "holds a node that belongs to a cluster"), (["--new", "abc"], "hexadecimal"), ([ID], "needs --new")],
)
def test_new_changes_nothing_beside_a_cluster_or_with_a_bad_id(arguments, expected):
    stopped_node()
    with pytest.raises(ClusterError, match=expected):
        set_cluster_id(*arguments)
    assert ("data_dir: data\n", False) == (FILE.read_text(), Path("data", PERMIT_FILE).exists())
