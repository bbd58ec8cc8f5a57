"""`init --join`. The new machines are only written, never started: tests/process/test_first_hour.py does that."""

import re
import stat
from contextlib import contextmanager
from dataclasses import fields, replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.local import joining_configuration
from iotdb_cluster.cli.main import app
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.server.node.certificates import node_certificates
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.server.node.configuration.config_text import as_yaml, with_settings
from iotdb_cluster.settings import Settings
from tests.client.reports import NODES, group, healthy
from tests.nodes.rig import ALONE, new_nodes, running
from tests.project.collector import Collector

SECRET = "known to all nodes"


@pytest.fixture(autouse=True)
def in_an_empty_home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))


def init(*arguments):
    return CliRunner().invoke(app, ["init", *arguments], catch_exceptions=False).output


def assert_refused(expected, *arguments):
    def written():
        return {file: file.read_bytes() for file in Path().rglob("*") if file.suffix in (".yaml", ".pem", ".key")}

    before = written()
    with pytest.raises(ClusterError, match=re.escape(expected)):
        init(*arguments)
    assert before == written()


@contextmanager
def cluster_here(directory, count=1, **settings):
    """Running nodes on 127.0.0.1. The configuration of the first one is in ./conf."""
    with running(new_nodes(directory, count, **(ALONE if count == 1 else {}), **settings)) as nodes:
        values = {item.name: getattr(nodes[0].settings, item.name) for item in fields(Settings)}
        (directory / "conf").mkdir()
        (directory / "conf" / "iotdb-cluster.yaml").write_text(as_yaml(values))
        yield nodes


def test_a_further_machine_inherits_all_but_the_address_and_the_paths(tmp_path):
    init("10.0.0.1")
    file = tmp_path / "conf" / "iotdb-cluster.yaml"
    changes = {"cluster_name": "plant", "timestamp_precision": "us", "data_dir": "elsewhere", "http_nodes": "a:1"}
    file.write_bytes(with_settings(file, changes))
    before = file.read_bytes()
    output = init("10.0.0.2", "pi3", "--join")
    assert (before, False) == (file.read_bytes(), "password of root" in output)
    first, second, third = (
        load(home / "conf").settings for home in (tmp_path, tmp_path / "10.0.0.2", tmp_path / "pi3")
    )
    differing = {item.name for item in fields(Settings) if getattr(first, item.name) != getattr(second, item.name)}
    addresses = {"local_ip", "bind_address", "http_bind_address", "pg_bind_address"}
    assert {*addresses, "http_nodes", "data_dir", "seed_nodes"} == differing
    assert ["10.0.0.1", "10.0.0.2", "pi3"] == [seed.ip for seed in second.seeds] == [seed.ip for seed in third.seeds]
    assert 0o600 == stat.S_IMODE((tmp_path / "pi3" / "conf" / "iotdb-cluster.yaml").stat().st_mode)


def test_a_further_machine_never_inherits_the_zone(tmp_path):
    init("10.0.0.1@north")
    assert_refused("pass 10.0.0.2@ZONE", "10.0.0.2", "--join")
    init("10.0.0.2@south", "--join")
    assert "south" == load(tmp_path / "10.0.0.2" / "conf").settings.zone


def test_the_verdict_on_zones_counts_the_members_and_the_new_machines(tmp_path):
    with cluster_here(tmp_path, zone="north", cluster_secret=SECRET, password="not the default"):
        assert "warning: the cluster will not survive" in init("127.0.0.2@north", "127.0.0.3@south", "--join")
        assert "any one of its 3 zones" in init("127.0.0.4@gate", "127.0.0.5@south", "--join")


def test_a_further_machine_gets_the_id_of_a_cluster_whose_configuration_has_none(tmp_path):
    with cluster_here(tmp_path, cluster_secret=SECRET, password="not the default") as (node,):
        init("127.0.0.2", "--join")
        assert node.report().cluster_id == load(tmp_path / "127.0.0.2" / "conf").settings.cluster_id
    assert not (tmp_path / "127.0.0.2" / "data").exists(), "it has no permit for a bootstrap"


MEMBERS = tuple(replace(node, ip=f"10.0.0.{node.identifier}", meta_port=9003) for node in NODES)


@pytest.fixture
def responding(monkeypatch):
    """The reports of the members that respond. The configuration of 10.0.0.1 is in ./conf."""
    reports = []
    init("10.0.0.1")
    monkeypatch.setattr(joining_configuration, "_running_report", lambda existing: reports[0])
    monkeypatch.setattr(joining_configuration, "survey_from", lambda report: HealthSurvey(reports))
    return reports


def member(me, *groups, members=MEMBERS, **changes):
    return healthy(me, *groups, node=MEMBERS[me - 1], members=members, cluster_id="ab" * 16, **changes)


def test_a_new_machine_takes_the_place_of_a_dead_member(responding):
    responding += [member(1), member(2)]
    output = init("10.0.0.4", "10.0.0.5", "--join")
    assert "warning: 10.0.0.3:9003 does not respond" in output
    first, second = [line for line in output.splitlines() if line.startswith("next: ")]
    assert "run 'iotdb-cluster replace 3' if 10.0.0.3:9003 is lost for good" in first
    assert second.endswith("run 'iotdb-cluster add -d'")
    assert "'iotdb-cluster replace 3' as in" in init("10.0.0.6", "--join", "--systemd")

    output = init("10.0.0.3", "--join")
    assert (False, True) == ("does not respond" in output, output.endswith("run 'iotdb-cluster replace 3'\n"))


def test_a_dead_member_does_not_count_for_the_verdict_on_zones(responding):
    zones = {1: "north", 2: "south", 3: "gate"}
    responding += [member(me, zones=zones) for me in (1, 2)]
    assert "will not survive the loss of the zone north" in init("10.0.0.4@north", "--join")
    assert "any one of its 3 zones (gate, north, south)" in init("10.0.0.5@gate", "--join")


def test_no_replacement_is_advised_without_a_majority(responding):
    responding.append(member(1, group(None, None, 1)))
    output = init("10.0.0.4", "--join")
    assert (2, False) == (output.count("'After the loss of a majority'"), "iotdb-cluster replace" in output)
    assert "next: start 10.0.0.2:9003, 10.0.0.3:9003 again" in output


def test_a_machine_at_the_address_of_a_member_makes_no_room_for_more_replicas(responding):
    responding += [member(me, members=MEMBERS[:2], replica_num=2) for me in (1, 2)]
    assert "so that one node may fail" not in init("10.0.0.2", "--join")
    assert "so that one node may fail" in init("10.0.0.3", "--join")


def test_certificates_come_only_from_the_authority_that_the_cluster_trusts(tmp_path):
    init("10.0.0.1", "--tls")
    init("10.0.0.9", "--dir", "other", "--tls")
    assert_refused("would not trust it", "10.0.0.2", "--join", "--authority", "other/authority")
    assert_refused("typo has no usable authority", "10.0.0.2", "--join", "--authority", "typo")
    init("10.0.0.2", "--join", "--authority", "authority")
    settings = load(tmp_path / "10.0.0.2" / "conf").settings
    node_certificates(settings)
    assert Path(settings.tls_ca).read_bytes() == (tmp_path / "conf" / "tls" / "ca.pem").read_bytes()

    assert "no certificate was issued" in init("10.0.0.3", "--join")
    assert ["ca.pem"] == [file.name for file in (tmp_path / "10.0.0.3" / "conf" / "tls").iterdir()]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], "needs the address"),
        (["a", "a"], "listed twice"),
        (["../b"], "../b"),
        (["0.0.0.0"], "other nodes can connect to"),
        (["10.0.0.1"], "address of the existing node"),
        (["127.0.0.1"], "cannot reach this address"),
        (["a", "--password", "x"], "keeps its passwords"),
        (["a", "--tls"], "start it first"),
        (["a", "taken"], "exists already"),
    ],
)
def test_a_mistake_is_named_and_nothing_is_written(arguments, expected):
    init("10.0.0.1")
    init("taken", "--join")
    assert_refused(expected, *arguments, "--join")


def test_it_needs_an_existing_node():
    assert_refused("needs an existing node", "10.0.0.2", "--join")
    assert_refused("pass --dir", "10.0.0.2", "-c", "conf")


def test_the_default_password_never_reaches_the_network(tmp_path):
    with cluster_here(tmp_path) as (node,):
        assert_refused("ALTER USER root SET PASSWORD", "127.0.0.2", "--join")
        with Session([node.client_address]) as session:
            session.execute("ALTER USER root SET PASSWORD 'chosen'")
        output = init("127.0.0.2", "--join")
        old, new = (load(home / "conf").settings for home in (tmp_path, tmp_path / "127.0.0.2"))
        assert "" != old.cluster_secret == new.cluster_secret
        assert new.password not in ("root", *output.split())
        assert "nothing listens on 127.0.0.1" in output
        assert_refused("restart it", "127.0.0.3", "--join")


def test_a_node_on_loopback_moves_before_other_machines_join(tmp_path):
    with cluster_here(tmp_path, password="chosen"):
        assert_refused("First move it", "10.0.0.2", "10.0.0.3", "--join")


@pytest.mark.slow
def test_a_cluster_names_all_its_members_but_neither_moves_nor_switches_to_tls(tmp_path):
    with cluster_here(tmp_path, 2, password="chosen", cluster_secret=SECRET) as nodes:
        file = tmp_path / "conf" / "iotdb-cluster.yaml"
        file.write_bytes(with_settings(file, {"seed_nodes": "127.0.0.9:1:2"}))
        assert_refused("Only a single node can move", "10.0.0.2", "--join")
        assert_refused("Switching a running cluster", "127.0.0.2", "--join", "--tls")
        assert "iotdb-cluster replicas 3" in init("127.0.0.2", "--join")
    seeds = {(seed.ip, seed.meta_port) for seed in load(tmp_path / "127.0.0.2" / "conf").settings.seeds}
    assert {*(node.meta_address for node in nodes), ("127.0.0.2", nodes[0].meta_address[1])} == seeds


def test_plain_init_says_that_it_does_not_continue_the_single_node(tmp_path):
    conf = tmp_path / ".iotdb-cluster" / "conf"
    conf.mkdir(parents=True)
    (conf / "iotdb-cluster.yaml").write_text("data_dir: .\n")
    assert "--join" not in init("10.0.0.1", "--dir", "before")
    (conf.parent / "identity").touch()
    assert "pass --join" in init("10.0.0.1", "--dir", "after")


@pytest.mark.parametrize("hosts", [["127.0.0.2"], ["127.0.0.2", "127.0.0.3"]])
def test_the_note_of_plain_init_leads_to_the_cluster_of_the_single_node(tmp_path, hosts):
    collector = Collector("root.plant.tank", {"level": "9"})
    with cluster_here(tmp_path / ".iotdb-cluster", cluster_secret=SECRET) as (node,):
        with Session([node.client_address]) as session, collector.running(node):
            session.execute("ALTER USER root SET PASSWORD 'chosen'")
            output = init(*hosts)
            assert "delete only the files that this command has written, and pass --join" in output
            for file in re.findall("^wrote (.*)", output, re.MULTILINE):
                Path(file).unlink()
            init(*hosts, "--join")
            collector.wait_for_a_row()
        with Session([node.client_address], password="chosen") as session:
            assert collector.times["level"] == [time for time, _ in session.query("SELECT level FROM root.plant.tank")]
    joining = load(tmp_path / hosts[0] / "conf").settings
    assert SECRET == joining.cluster_secret
    assert node.meta_address in [(seed.ip, seed.meta_port) for seed in joining.seeds]


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("a.yaml", '# mine\r\npeer_tls : "off"\r\nrpc_port: 0', '# mine\r\npeer_tls: "require"\r\nrpc_port: 0'),
        ("a.yaml", "#peer_tls: off\nrpc_port: 0\n", 'peer_tls: "require"\nrpc_port: 0\n'),
        ("a.yaml", "rpc_port: 0", 'rpc_port: 0\npeer_tls: "require"\n'),
        ("a.properties", "PEER_TLS=off", "PEER_TLS=off\npeer_tls=require\n"),
    ],
)
def test_a_changed_file_keeps_its_other_lines(tmp_path, name, before, after):
    (tmp_path / name).write_bytes(before.encode())
    assert after == with_settings(tmp_path / name, {"peer_tls": "require"}).decode()


def test_a_file_without_one_setting_a_line_is_not_changed(tmp_path):
    (tmp_path / "a.yaml").write_text('{"rpc_port": 0}')
    with pytest.raises(ClusterError, match="cannot set peer_tls there"):
        with_settings(tmp_path / "a.yaml", {"peer_tls": "require"})
