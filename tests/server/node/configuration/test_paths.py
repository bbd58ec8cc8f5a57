"""Relative paths in a configuration that is reached through symbolic links."""

import shutil
from pathlib import Path

import pytest

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.configuration.config import YAML_NAME, load

TLS_FILES = ("ca.pem", "node.pem", "node.key")


def link(path, target):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def put(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture(params=[f"conf/{YAML_NAME}", "conf"], ids=["linked file", "linked directory"])
def deploy(request, tmp_path):
    """Write a release with this configuration, and point the link to it. Returns the named directory."""

    def deploy(release, text="data_dir: data"):
        put(tmp_path / release / "conf" / YAML_NAME, text)
        link(tmp_path / request.param, tmp_path / release / request.param)
        return tmp_path / "conf"

    return deploy


def test_the_data_stays_when_the_link_changes(tmp_path, deploy):
    assert str(tmp_path / "data") == load(deploy("1")).settings.data_dir
    put(tmp_path / "data" / "identity")
    assert str(tmp_path / "data") == load(deploy("2")).settings.data_dir


@pytest.mark.parametrize("file", ["identity", "raft/segment"])
def test_data_beside_the_target_of_the_link_is_found_with_a_warning(tmp_path, deploy, file):
    put(tmp_path / "1" / "data" / file)
    (tmp_path / "data" / "log").mkdir(parents=True)
    configuration = load(deploy("1"))
    assert str(tmp_path / "1" / "data") == configuration.settings.data_dir
    assert "If that link changes, the node starts without its data" in configuration.notices[0]


def test_data_at_both_places_is_refused(tmp_path, deploy):
    put(tmp_path / "1" / "data" / "identity")
    put(tmp_path / "data" / "identity")
    with pytest.raises(StartRefused, match=f"both {tmp_path}/data and {tmp_path}/1/data hold the data of a node"):
        load(deploy("1"))


def test_one_directory_with_two_names_is_no_conflict(tmp_path, deploy):
    put(tmp_path / "data" / "identity")
    link(tmp_path / "1" / "data", tmp_path / "data")
    assert () == load(deploy("1")).notices


def test_certificates_and_secrets_beside_the_target_of_the_link_are_found(tmp_path, deploy):
    put(tmp_path / "1/conf/tls/ca.pem", "authority")
    put(tmp_path / "1/conf/secret", "sixteen letters or more")
    settings = load(deploy("1", "peer_tls: require\ncluster_secret_file: secret")).settings
    assert ("authority", "sixteen letters or more") == (Path(settings.tls_ca).read_text(), settings.cluster_secret)


def test_of_two_certificates_the_named_one_is_used_with_a_warning(tmp_path):
    put(tmp_path / "1" / YAML_NAME, "peer_tls: require")
    link(tmp_path / "conf" / YAML_NAME, tmp_path / "1" / YAML_NAME)
    put(tmp_path / "1/tls/ca.pem")
    put(tmp_path / "conf/tls/ca.pem")
    (notice,) = load(tmp_path / "conf").notices
    assert f"using {tmp_path}/conf/tls/ca.pem, not {tmp_path}/1/tls/ca.pem" in notice


def test_a_renewed_kubernetes_secret_is_found_without_a_restart(tmp_path):
    volume = tmp_path / "conf"

    def publish(version):
        put(volume / version / YAML_NAME, "client_tls: require")
        for name in TLS_FILES:
            put(volume / version / "tls" / name, version)
        link(volume / "..data", version)

    publish("..v1")
    link(volume / YAML_NAME, f"..data/{YAML_NAME}")
    link(volume / "tls", "..data/tls")
    settings = load(volume).settings
    publish("..v2")
    shutil.rmtree(volume / "..v1")
    assert {"..v2"} == {Path(file).read_text() for file in (settings.tls_ca, settings.tls_cert, settings.tls_key)}


def test_a_link_above_the_configuration_cannot_move_the_files_of_a_running_node(tmp_path):
    put(tmp_path / "1" / "conf" / YAML_NAME, "data_dir: data")
    link(tmp_path / "current", "1")
    assert str(tmp_path / "1" / "data") == load(tmp_path / "current" / "conf").settings.data_dir


@pytest.mark.parametrize(("directory", "named"), [("conf", "."), ("conf/tls", ".."), ("conf/tls", "../../conf")])
def test_dots_name_the_same_directory(tmp_path, monkeypatch, directory, named):
    put(tmp_path / "conf" / YAML_NAME, "data_dir: data")
    (tmp_path / "conf" / "tls").mkdir()
    monkeypatch.chdir(tmp_path / directory)
    assert str(tmp_path / "data") == load(Path(named)).settings.data_dir


def test_the_certificate_for_http_is_found_beside_the_others_or_in_the_working_directory(tmp_path, monkeypatch):
    put(tmp_path / "conf" / YAML_NAME, "http_tls_cert: web.pem\nhttp_tls_key: web.key")
    monkeypatch.chdir(tmp_path)
    assert str(tmp_path / "conf" / "web.pem") == load(Path("conf")).settings.http_tls_cert
    put(tmp_path / "web.pem")
    assert str(tmp_path / "web.pem") == load(Path("conf")).settings.http_tls_cert


def test_an_unknown_home_is_refused(tmp_path):
    put(tmp_path / YAML_NAME, "data_dir: ~no-such-user/data")
    with pytest.raises(StartRefused, match="there is no such home directory"):
        load(tmp_path)


def test_a_directory_beside_the_target_that_cannot_be_read_is_not_taken_for_an_empty_one(tmp_path, deploy, monkeypatch):
    closed = tmp_path / "1" / "data"
    closed.mkdir(parents=True)
    # No mode keeps root out.
    monkeypatch.setattr("os.access", lambda path, mode: Path(path) != closed)
    with pytest.raises(StartRefused, match="may hold the data of this node, but this user cannot read it"):
        load(deploy("1"))
