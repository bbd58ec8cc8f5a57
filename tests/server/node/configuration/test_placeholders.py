"""Secrets that a template tool should have replaced."""

import pytest

from iotdb_cluster.cli.local.new_configuration import write_configurations
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.settings import Settings
from tests.project.test_settings import written

PLACEHOLDERS = [
    "${PW}",
    "${PW:-x}",
    "$(PW)",
    "$ROOT_PW",
    "{{ pw }}",
    "${{ secrets.PW }}",
    "%PW%",
    "<password>",
    '"${PW}"',
]


@pytest.mark.parametrize("value", PLACEHOLDERS)
def test_a_new_cluster_refuses_a_placeholder(value):
    with pytest.raises(StartRefused, match="^password = .*a new cluster needs a real value"):
        Settings(password=value).check_for_new_cluster()


@pytest.mark.parametrize("value", ["$ecret", "pa$$WORD", "a${b}c", "$2b$12$abc", "100%", "<3", "{a}", ""])
def test_a_password_may_have_the_same_characters(value):
    assert [] == Settings(password=value).placeholder_secrets


def test_init_writes_no_placeholder(tmp_path):
    with pytest.raises(StartRefused, match="needs a real value"):
        write_configurations(tmp_path, ["10.0.0.1"], "${ROOT_PASSWORD}", systemd=False)
    assert [] == list(tmp_path.iterdir())


def test_each_start_warns_of_placeholders(tmp_path):
    conf = written(tmp_path, "data_dir: ${VOLUME}/db")
    secret, directory = load(conf, environment={"IOTDB_CLUSTER_SECRET": "${MY_CLUSTER_SECRET}"}).notices
    assert secret.startswith("cluster_secret is only a placeholder")
    assert directory.startswith("data_dir = ${VOLUME}/db: is used as it is")


@pytest.mark.parametrize("name", ["bind_address", "http_bind_address", "pg_bind_address"])
@pytest.mark.parametrize("address", ["0.0.0.0", "::"])
def test_a_new_cluster_on_all_addresses_refuses_the_default_password(name, address):
    with pytest.raises(StartRefused, match=f"^{name} = {address}: .* needs a password"):
        Settings(**{name: address}).check_for_new_cluster()
    Settings(**{name: address}, password="chosen").check_for_new_cluster()
    Settings(**{name: "10.0.0.1"}).check_for_new_cluster()


def test_the_address_of_a_closed_port_needs_no_password():
    Settings(http_bind_address="::", http_port=0, pg_bind_address="::", pg_port=0).check_for_new_cluster()


def test_init_refuses_the_default_password_for_a_host_name(tmp_path):
    with pytest.raises(StartRefused, match="needs a password"):
        write_configurations(tmp_path, ["db1"], "root", systemd=False, time_zone="UTC")
    assert [] == list(tmp_path.iterdir())
