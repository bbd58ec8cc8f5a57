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
