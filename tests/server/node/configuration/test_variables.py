"""Settings from environment variables, and secrets from files."""

import re
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

import iotdb_cluster
from iotdb_cluster.cli.local.single_node import conf_to_start, configured_among
from iotdb_cluster.cli.options import PasswordOption
from iotdb_cluster.client.connections.cluster_secrets import secret_for
from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.server.node.configuration.config import load, load_file
from iotdb_cluster.server.node.configuration.variables import (
    OTHER_VARIABLES,
    SETTING_OF,
    settings_in_environment,
    variable_of,
)
from iotdb_cluster.settings import FIELDS, SECRETS, Settings
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, LocalAddress, encode_identity
from iotdb_cluster.system.option_defaults import CONFIGURED
from tests.project.test_settings import written

SECRET = "sixteen letters or more"


@pytest.fixture(autouse=True)
def empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))


def without_file(**variables):
    return load(CONFIGURED, environment={"IOTDB_DATA_DIR": "/volume"} | variables)


def refusal(**variables):
    with pytest.raises(StartRefused) as caught:
        without_file(**variables)
    return str(caught.value)


def service_variables(name, port):
    """What Kubernetes gives each pod for a service in its namespace."""
    address = f"tcp://10.96.0.7:{port}"
    of_port = {"": address, "_PROTO": "tcp", "_PORT": str(port), "_ADDR": "10.96.0.7"}
    return {
        f"{name}_SERVICE_HOST": "10.96.0.7",
        f"{name}_SERVICE_PORT": str(port),
        f"{name}_SERVICE_PORT_HTTP": str(port),
        f"{name}_PORT": address,
        **{f"{name}_PORT_{port}_TCP{suffix}": value for suffix, value in of_port.items()},
    }


# ---- names


def test_each_setting_has_a_variable():
    defaults = {name: item.default for name, item in FIELDS.items() if item.default != ""}
    assert defaults == settings_in_environment({variable_of(name): str(value) for name, value in defaults.items()})


def test_no_setting_takes_the_variable_of_a_client():
    assert len(FIELDS) == len(SETTING_OF)
    assert not OTHER_VARIABLES & SETTING_OF.keys()


def test_each_secret_has_a_setting_for_its_file():
    assert {f"{name}_file" for name in SECRETS} <= FIELDS.keys()


def test_no_variable_that_the_product_reads_counts_as_misspelt():
    source = "".join(file.read_text() for file in Path(iotdb_cluster.__file__).parent.rglob("*.py"))
    assert set(re.findall(r'"(IOTDB_[A-Z_]*[A-Z])"', source)) <= OTHER_VARIABLES | SETTING_OF.keys()


def test_the_login_of_a_client_is_not_the_main_account():
    configuration = without_file(IOTDB_USER="grafana", IOTDB_PASSWORD="of a client")
    assert ("root", "root") == (configuration.settings.username, configuration.settings.password)
    assert (
        "IOTDB_PASSWORD is the login of clients: a node takes its first password from IOTDB_ROOT_PASSWORD",
    ) == configuration.notices


def test_a_misspelt_variable_is_refused_without_a_file():
    assert refusal(IOTDB_SEED_NODE="a:1:2").endswith(
        "IOTDB_SEED_NODE: there is no such variable; did you mean IOTDB_SEED_NODES?"
    )
    assert "did you mean IOTDB_LOCAL_IP?" in refusal(iotdb_local_ip="10.0.0.1")


def test_other_unknown_variables_are_named(tmp_path):
    assert ("IOTDB_HOME: there is no such variable",) == without_file(IOTDB_HOME="/opt").notices
    notices = load(written(tmp_path, ""), environment={"IOTDB_TIMEZONE": "UTC"}).notices
    assert ("IOTDB_TIMEZONE: there is no such variable; did you mean IOTDB_TIME_ZONE?",) == notices


@pytest.mark.parametrize("service", ["IOTDB", "IOTDB_HTTP", "IOTDB_PG", "IOTDB_RPC", "IOTDB_LOCAL_META", "IOTDB_0"])
def test_the_variables_of_a_kubernetes_service_change_nothing(service):
    assert without_file() == without_file(**service_variables(service, 8086))


def test_the_variables_of_a_docker_link_change_nothing():
    link = {"IOTDB_CLUSTER_NAME": "/web/iotdb-cluster", "IOTDB_CLUSTER_ENV_LANG": "C.UTF-8"}
    assert without_file() == without_file(**link, **service_variables("IOTDB_CLUSTER", 6667))


# ---- values


def test_a_variable_overrides_the_file(tmp_path):
    conf = written(tmp_path, 'local_ip: "${POD_NAME}"\nhttp_port: 1\nlog_level: debug')
    variables = {"IOTDB_LOCAL_IP": "localhost", "IOTDB_HTTP_PORT": "2", "IOTDB_AVOID_LEADING": "yes"}
    configuration = load(conf, environment=variables | {"IOTDB_LOG_LEVEL": ""})
    expected = {"local_ip": "localhost", "http_port": 2, "avoid_leading": True, "log_level": "debug"}
    assert expected == configuration.chosen
    assert configuration.summary.startswith(f"using {configuration.file}, IOTDB_AVOID_LEADING, IOTDB_HTTP_PORT, ")


@pytest.mark.parametrize(
    ("variable", "value", "expected"),
    [
        ("IOTDB_HTTP_PORT", "http", "IOTDB_HTTP_PORT = 'http': must be a whole number"),
        ("IOTDB_HTTP_PORT", "70000", "IOTDB_HTTP_PORT = 70000: must be from 0 to 65535"),
        ("IOTDB_LOCAL_IP", "$(POD_NAME).db", "a host name; a node replaces no placeholders"),
        ("IOTDB_CLUSTER_SECRET", "short", "IOTDB_CLUSTER_SECRET = (not shown): must have at least 16"),
        ("IOTDB_ROOT_PASSWORD", "caf\udce9", "IOTDB_ROOT_PASSWORD: the value is not UTF-8"),
        ("IOTDB_ROOT_PASSWORD", "", "IOTDB_ROOT_PASSWORD is empty, so the password would be root"),
    ],
)
def test_a_wrong_value_is_refused_with_its_variable(variable, value, expected):
    assert expected in refusal(**{variable: value})


def test_a_node_of_a_local_cluster_ignores_the_variables(tmp_path, monkeypatch):
    monkeypatch.setenv("IOTDB_DATA_DIR", "/volume")
    assert str(tmp_path / "own") == load_file(written(tmp_path, "data_dir: own")).settings.data_dir


def test_a_variable_does_not_lead_a_node_away_from_its_data(tmp_path):
    conf = written(tmp_path, "data_dir: data")
    (tmp_path / "data").mkdir()
    identity = Identity(7, LocalAddress("127.0.0.1", 9003, 40010, 55560))
    (tmp_path / "data" / IDENTITY_FILE).write_bytes(encode_identity(identity))
    variables = {"IOTDB_DATA_DIR": str(tmp_path / "other")}
    with pytest.raises(StartRefused, match=f"{tmp_path}/other, which holds no node, .* data in {tmp_path}/data"):
        load(conf, environment=variables)
    second_node = load(conf, environment=variables | {"IOTDB_LOCAL_META_PORT": "9004"})
    assert str(tmp_path / "other") == second_node.settings.data_dir


# ---- without a file


def test_a_data_directory_alone_describes_a_single_node():
    assert Settings(data_dir="/volume", seed_nodes="127.0.0.1:9003:40010", replica_num=1) == without_file().settings


def test_three_machines_differ_only_in_their_names():
    seeds = "db0:9003:40010,db1:9003:40010,db2:9003:40010"
    configuration = without_file(IOTDB_LOCAL_IP="db1", IOTDB_SEED_NODES=seeds, IOTDB_CLUSTER_SECRET=SECRET)
    assert (
        Settings(data_dir="/volume", local_ip="db1", seed_nodes=seeds, cluster_secret=SECRET) == configuration.settings
    )


def test_no_default_stands_in_for_the_data_directory_or_the_seed_nodes():
    assert "IOTDB_DATA_DIR is not set" in refusal(IOTDB_DATA_DIR="", IOTDB_SEED_NODES="db0:9003:40010")
    assert "IOTDB_SEED_NODES is not set: list the first nodes, or db1:9003:40010" in refusal(IOTDB_LOCAL_IP="db1")


def test_a_mistyped_directory_is_still_refused(tmp_path):
    with pytest.raises(StartRefused, match="has neither"):
        load(tmp_path / "cnof", environment={"IOTDB_DATA_DIR": "/volume"})


def test_commands_find_a_node_without_a_file(tmp_path, monkeypatch):
    monkeypatch.setenv("IOTDB_DATA_DIR", "/volume")
    assert (CONFIGURED, [CONFIGURED]) == (conf_to_start(single=False), configured_among(Path("absent"), CONFIGURED))
    assert [] == list(tmp_path.iterdir())


# ---- secrets from files


@pytest.mark.parametrize("content", [b"s3 cret", b"s3 cret\n", b"s3 cret\r\n", b"\xef\xbb\xbfs3 cret\r\n"])
def test_what_editors_add_is_no_part_of_a_password(tmp_path, content):
    (tmp_path / "password").write_bytes(content)
    assert "s3 cret" == without_file(IOTDB_ROOT_PASSWORD_FILE=str(tmp_path / "password")).settings.password


@pytest.mark.parametrize(
    ("make", "expected"),
    [
        (lambda path: None, "No such file"),
        (Path.mkdir, "Is a directory"),  # Docker makes one if the file of a bind mount is missing.
        (lambda path: path.write_text("\n"), "the file is empty"),
        (lambda path: path.write_text("s3cret", "utf-16"), "is not UTF-8"),
        (lambda path: path.write_text("s" * 70_000), "must hold only the secret"),
    ],
)
def test_a_useless_file_does_not_leave_the_default_password(tmp_path, make, expected):
    make(tmp_path / "password")
    assert expected in refusal(IOTDB_ROOT_PASSWORD_FILE=str(tmp_path / "password"))


def test_a_variable_comes_before_its_file_and_both_before_the_configuration(tmp_path):
    conf = written(tmp_path, "password: first\npassword_file: second")
    (conf / "second").write_text("second")
    (conf / "third").write_text("third")
    steps = [{}, {"IOTDB_ROOT_PASSWORD_FILE": "third"}, {"IOTDB_ROOT_PASSWORD_FILE": "x", "IOTDB_ROOT_PASSWORD": "4"}]
    assert ["second", "third", "4"] == [load(conf, environment=step).settings.password for step in steps]


def test_commands_read_their_secrets_from_files(tmp_path, monkeypatch):
    app = typer.Typer()

    @app.command()
    def show(password: PasswordOption = "root"):
        typer.echo(f"{password} {secret_for(('db9', 1))}")

    (tmp_path / "secret").write_text(f"{SECRET}\n")
    monkeypatch.setenv("IOTDB_PASSWORD_FILE", "secret")
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET_FILE", "secret")
    assert f"{SECRET} {SECRET}\n" == CliRunner().invoke(app).output
    assert f"root {SECRET}\n" == CliRunner().invoke(app, ["--password", "root"]).output
    (tmp_path / "secret").unlink()
    with pytest.raises(CommandRefused, match="IOTDB_PASSWORD_FILE: cannot be read"):
        CliRunner().invoke(app, catch_exceptions=False)
