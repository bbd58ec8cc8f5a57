"""`init`, `examples`, `stop` and `--help`, as far as they need no running node."""

import fcntl
import os
import re
import stat

import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.gateway.__main__ import app as gateway
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.cli.local.single_node import conf_to_start
from iotdb_cluster.cli.main import app
from iotdb_cluster.demo.__main__ import app as demo
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.storage.logstore.disk import LOCK_FILE
from iotdb_cluster.types.precision import Precision
from tests.project.generated import commands


@pytest.fixture(autouse=True)
def in_an_empty_home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))


def run(*arguments, program=app):
    return CliRunner().invoke(program, arguments, catch_exceptions=False).output


def test_init_without_hosts_configures_one_node_on_loopback(tmp_path):
    assert "iotdb-cluster start -d" in run("init")
    configuration = load(tmp_path / "conf")
    settings = configuration.settings
    assert (1, 1, True) == (len(settings.seeds), settings.replica_num, settings.is_loopback_only)
    assert ("root", str(tmp_path / "data"), ()) == (settings.password, settings.data_dir, configuration.notices)
    assert settings.require_read_schema


def test_init_chooses_the_unit_of_time(tmp_path):
    run("init", "--precision", "us")
    assert "us" == load(tmp_path / "conf").settings.timestamp_precision
    assert "nothing to do" in run("init", "--precision", "us", "--if-needed")
    with pytest.raises(ClusterError, match="timestamp_precision = 'us' instead of 'ns'"):
        run("init", "--precision", "ns", "--if-needed")


def test_the_single_node_keeps_the_unit_that_it_was_created_with():
    for precision in (Precision.NS, Precision.NS, None):
        assert "ns" == load(conf_to_start(single=True, precision=precision)).settings.timestamp_precision
    with pytest.raises(ClusterError, match="counts in ns instead of ms"):
        run("start", "--single", "--precision", "ms")
    with pytest.raises(ClusterError, match="--precision needs --single"):
        run("start", "--precision", "ns")


def test_a_local_cluster_keeps_the_unit_that_it_was_created_with(tmp_path, monkeypatch):
    def start(cluster, **_):
        raise ClusterError(f"starts in {load(cluster.nodes[1].directory / 'conf').settings.timestamp_precision}")

    monkeypatch.setattr(LocalCluster, "start_on_free_ports", start)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    for options, outcome in (["--precision=us"], "starts in us"), ([], "starts in us"), (["--precision=ns"], "of ns"):
        with pytest.raises(ClusterError, match=outcome):
            run("local", "--nodes", "2", "--dir", "cluster", *options)


def test_the_commented_settings_are_the_defaults(tmp_path):
    run("init")
    before = load(tmp_path / "conf")
    before.file.write_text(re.sub(r"(?m)^#(?=\w)", "", text := before.file.read_text()))
    assert "\n#log_level: " in text
    assert before == load(tmp_path / "conf")


def test_several_hosts_share_a_secret_and_a_password(tmp_path):
    hosts = ["10.0.0.1", "pi2", "fd00::3", "10.0.0.4"]
    output = run("init", *hosts)
    loaded = [load(tmp_path / host / "conf") for host in hosts]
    nodes = [each.settings for each in loaded]
    assert hosts == [each.local_ip for each in nodes]
    assert ["10.0.0.1", "::", "fd00::3", "10.0.0.4"] == [each.http_bind_address for each in nodes]
    assert [each.http_bind_address for each in nodes] == [each.pg_bind_address for each in nodes]
    ((seeds, replicas, _, password),) = {(e.seeds, e.replica_num, e.cluster_secret, e.password) for e in nodes}
    assert (set(hosts), 3) == ({seed.ip for seed in seeds}, replicas)
    assert f"the password of root is {password}\n" in output
    assert {((), 0o600)} == {(each.notices, stat.S_IMODE(each.file.stat().st_mode)) for each in loaded}


@pytest.mark.parametrize("password", ["0123", 'a"b\\c #d', "Küche 🙂", "null"])
def test_a_given_password_is_kept_and_not_printed(tmp_path, password):
    assert password not in run("init", "pi1", "--password", password).replace(str(tmp_path), "")
    assert password == load(tmp_path / "conf").settings.password


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [
        (["a", "a"], "listed twice"),
        (["a", "../b"], "../b"),
        (["0.0.0.0"], "other nodes can connect to"),
        (["a:9003", "b"], "a:9003"),
        (["a,b,c"], "a,b,c"),
        (["a@north", "b"], "b has no zone"),
        (["a@", "b@south"], "must not be empty"),
        (["a@hall 1"], "letters, digits"),
        (["a@north", "a@south", "b@gate"], "listed twice"),
        (["127.0.0.1", "10.0.0.2"], "127.0.0.1"),
    ],
)
def test_a_bad_host_is_named_and_nothing_is_written(tmp_path, hosts, expected):
    with pytest.raises(ClusterError, match=re.escape(expected)):
        run("init", *hosts)
    assert [] == list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("zones", "verdict"),
    [
        ("aabbcc", "the cluster will survive the loss of any one of its 3 zones (a, b, c)"),
        ("aab", "will not survive the loss of the zone a. Add 1 node in the zone b and 2 nodes in a new zone."),
    ],
)
def test_init_writes_the_zones_and_says_whether_each_may_fail(tmp_path, zones, verdict):
    assert verdict in run("init", *(f"[fd00::{number}]@{zone}" for number, zone in enumerate(zones, 1)))
    assert zones == "".join(load(home / "conf").settings.zone for home in sorted(tmp_path.glob("fd00*")))


def test_init_overwrites_nothing(tmp_path):
    run("init", "b", "c")
    before = load(tmp_path / "b" / "conf")
    with pytest.raises(ClusterError, match="b/conf/iotdb-cluster.yaml exists already"):
        run("init", "a", "b")
    assert (before, False) == (load(tmp_path / "b" / "conf"), (tmp_path / "a").exists())


def test_examples_keeps_files_that_were_edited(tmp_path):
    run("examples")
    names = {file.name for file in (tmp_path / "examples").iterdir()}
    assert {"sand_point.csv", "grafana-weather.json", "grafana-cluster.json", "alerts.yml", "README.md"} <= names
    assert {"iotdb_schema.py"} == {name for name in names if name.endswith(".py")}
    (tmp_path / "examples" / "alerts.yml").write_text("mine")
    assert "kept examples/alerts.yml" in run("examples")
    assert "mine" == (tmp_path / "examples" / "alerts.yml").read_text()


def test_stop_never_signals_a_process_that_only_has_the_old_pid(tmp_path, monkeypatch):
    with pytest.raises(ClusterError, match="no node runs here"):
        run("stop")
    run("init")
    (tmp_path / "data" / "node.pid").write_text(f"{os.getppid()}\n")
    monkeypatch.setattr(os, "kill", lambda *_: pytest.fail("a signal was sent"))
    with pytest.raises(ClusterError, match=f"no node runs in {tmp_path}/data"):
        run("stop")
    with (tmp_path / "data" / LOCK_FILE).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(ClusterError, match="still starting"):
            run("stop")


@pytest.mark.parametrize("name", commands())
def test_help_has_one_form_and_shows_flags_as_flags(name):
    own_program = {"demo": demo, "gateway": gateway}.get(name)
    text = run("--help", program=own_program) if own_program else run(name, "--help")
    assert re.fullmatch(r"Usage: .*\nOptions:\n.*  -h, --help +Show this message and exit.\n.*", text, re.DOTALL)
    assert "<bool>" not in text
    assert re.search(rf"(?m)^  {name} .*[^.]\.$", run("--help")), "the summary is cut off"
