"""Settings: what is allowed, what is refused and in which words, and that files and code agree."""

import re
import socket
from dataclasses import fields
from pathlib import Path

import pytest

from iotdb_cluster.__main__ import main
from iotdb_cluster.cluster.controllers.startup.group_maker import raft_settings
from iotdb_cluster.cluster.raft.settings import RaftSettings
from iotdb_cluster.errors import Fault, StartRefused
from iotdb_cluster.server.node.configuration.config import check_address, default_password_warning, load
from iotdb_cluster.settings import SeedNode, Settings, parse_seed_nodes

PROJECT = Path(__file__).resolve().parents[2]

ORIGINALS_FILE = """\
# LOCAL_IP is the address of this node
! another comment
LOCAL_IP=127.0.0.1
LOCAL_META_PORT=9103
LOCAL_DATA_PORT : 40110
LOCAL_CLIENT_PORT   55660

SEED_NODES=127.0.0.1:9103:40110,\\
           127.0.0.1:9104:40111,
ENABLE_THRIFT_COMPRESSION=False
MAX_CONCURRENT_CLIENT_NUM=1000
REPLICA_NUM=2
CONNECTION_TIME_OUT_MS=15000
CONSISTENCY_LEVEL=weak
MAX_REMOVED_LOG_SIZE=100000
"""


def written(directory: Path, text: str, name: str = "iotdb-cluster.yaml") -> Path:
    conf = directory / "conf"
    conf.mkdir(exist_ok=True)
    (conf / name).write_text(text)
    return conf


def refusal(directory: Path, text: str, name: str = "iotdb-cluster.yaml") -> str:
    conf = written(directory, text, name)
    with pytest.raises(StartRefused) as caught:
        load(conf)
    message = str(caught.value)
    assert "\n" not in message
    assert name in message
    return message


# ---- the defaults


def test_mirrored_settings_have_the_defaults_of_the_original():
    settings = Settings()
    assert ("127.0.0.1", 9003, 40010, 55560) == (
        settings.local_ip,
        settings.local_meta_port,
        settings.local_data_port,
        settings.local_client_port,
    )
    assert "127.0.0.1:9003:40010,127.0.0.1:9004:40011,127.0.0.1:9005:40012" == settings.seed_nodes
    assert (1024, 3, 20_000) == (
        settings.max_concurrent_client_num,
        settings.replica_num,
        settings.connection_time_out_ms,
    )


def test_the_shipped_file_describes_a_single_node_with_the_defaults(tmp_path):
    settings = load(written(tmp_path, (PROJECT / "conf" / "iotdb-cluster.yaml").read_text())).settings
    defaults = Settings(data_dir=str(tmp_path / "run" / "node-9003"), seed_nodes="127.0.0.1:9003:40010", replica_num=1)
    assert defaults == settings


def test_a_setting_without_effect_is_accepted_with_a_notice(tmp_path):
    notices = load(written(tmp_path, "enable_thrift_compression: true")).notices
    assert ("enable_thrift_compression = true: has no effect here",) == notices


def test_every_setting_has_a_meaning_and_every_number_a_unit():
    ports = {"local_meta_port", "local_data_port", "local_client_port", "rpc_port", "http_port", "pg_port"}
    without_unit = {*ports, "http_probe_port", "replica_num", "fetch_size"}
    for item in fields(Settings):
        assert item.metadata["meaning"].endswith("."), item.name
        if isinstance(item.default, int) and not isinstance(item.default, bool) and item.name not in without_unit:
            assert re.search(r"_(ms|s|mb|mb_per_second|bytes|entries|count|num|max)$", item.name), item.name


def test_the_raft_core_has_the_same_defaults():
    assert RaftSettings() == raft_settings(Settings())


def test_a_setting_that_follows_another_one_is_resolved():
    settings = Settings(local_ip="node1.example", local_meta_port=7, connection_time_out_ms=5_000)
    assert ("node1.example", 5_000, "run/node-7") == (
        settings.bind_address,
        settings.write_deadline_ms,
        settings.data_dir,
    )


def test_the_password_is_not_shown():
    assert "geheim" not in repr(Settings(password="geheim"))


# ---- addresses


@pytest.mark.parametrize("address", ["10.1.2.3", "::1", "fe80::1", "node-1.example.org", "localhost", "db_1"])
def test_names_and_addresses_of_both_families_are_taken(address):
    assert address == Settings(local_ip=address).local_ip


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "0:0:0:0:0:0:0:0", "", "300.1.1.1", "a b", "-x", "[::1]"])
def test_an_address_that_others_cannot_connect_to_is_refused(address):
    with pytest.raises(StartRefused, match=f"^local_ip = {re.escape(repr(address))}: must be "):
        Settings(local_ip=address)


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "192.168.1.1"])
def test_listening_everywhere_is_allowed(address):
    assert address == Settings(bind_address=address).bind_address


def test_seed_nodes_are_taken_apart_and_sorted():
    expected = (SeedNode("127.0.0.1", 2, 3), SeedNode("::1", 9003, 40010), SeedNode("node.example", 1, 2))
    assert expected == parse_seed_nodes("node.example:1:2, [::1]:9003:40010,127.0.0.1:2:3")


@pytest.mark.parametrize(
    "seeds", ["", "a:1", "a:1:2:3", "a:0:2", "a:1:65536", "0.0.0.0:1:2", "a:1:2,a:1:3", "::1:1:2", "a:1:2;b:1:2"]
)
def test_seed_nodes_that_cannot_be_are_refused(seeds):
    with pytest.raises(StartRefused, match="^seed_nodes = "):
        Settings(seed_nodes=seeds)


# ---- refusals name file, key and value


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("replica_nums: 3", "replica_nums: there is no such setting; did you mean replica_num?"),
        ("nonsense: 3", "nonsense: there is no such setting"),
        ("replica_num: three", "replica_num = 'three': must be a whole number"),
        ("replica_num: true", "replica_num = 'true': must be a whole number"),
        ("replica_num: 0", "replica_num = 0: must be from 1 to 99"),
        ("enable_auto_create_schema: 1", "enable_auto_create_schema = '1': must be true or false"),
        ("local_meta_port: 70000", "local_meta_port = 70000: must be from 1 to 65535"),
        ("local_data_port: 9003", "must be three different ports"),
        ("read_consistency: strongest", "read_consistency = 'strongest': must be one of strong, mid, weak"),
        ("http_time_zone: Nowhere/Land", "http_time_zone = 'Nowhere/Land': must be an offset such as +08:00"),
        ("time_zone: Nowhere/Land", "time_zone = 'Nowhere/Land': must be an offset such as +08:00"),
        ("heartbeat_interval_ms: 500", "election_timeout_min_ms = 750: must be at least twice"),
        ("election_timeout_max_ms: 750", "election_timeout_max_ms = 750: must be more than"),
        ("append_max_bytes: 60000000", "append_max_bytes = 60000000: must be up to half of frame_max_mb"),
        ("password:", "password: has no value; remove the line, or put"),
        ("password: #1", "password: has no value"),
        ("password: [x]", "password: takes a single value; put"),
        ("replica_num: 1\npassword: @x", "line 2 is not YAML"),
        ("\treplica_num: 1", "without tabs"),
        ("replica_num:\u00a01\nlog_level: info", "line 1 has a no-break space"),
        ("replica_num:1", "with a space after the colon"),
        ("log_level: WARN", "log_level = 'WARN': must be one of debug, info, warning"),
        ("replica_num: 3\nreplica_num: 5", "replica_num: is set twice"),
        ("- a\n- b", "must be lines of 'setting: value'"),
        ("a: [", "is not YAML"),
    ],
)
def test_a_bad_line_of_yaml_is_named(tmp_path, text, expected):
    assert expected in refusal(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("LOCAL_META_PROT=9003", "LOCAL_META_PROT = 9003: there is no such setting; did you mean local_meta_port?"),
        ("LOCAL_META_PORT=9oo3", "LOCAL_META_PORT = '9oo3': must be a whole number"),
        ("ENABLE_AUTO_CREATE_SCHEMA=yes", "ENABLE_AUTO_CREATE_SCHEMA = 'yes': must be true or false"),
        ("DATA_DIR=C:\\users", "write a backslash as"),
        ("REPLICA_NUM=-1", "replica_num = -1: must be from 1 to 99"),
        ("LOCAL_IP=0.0.0.0", "local_ip = '0.0.0.0': must be an address that other nodes can connect to"),
    ],
)
def test_a_bad_line_of_properties_is_named(tmp_path, text, expected):
    assert expected in refusal(tmp_path, text, "iotdb-cluster.properties")


def test_a_backslash_continues_a_property_but_not_a_comment(tmp_path):
    text = "# data in C:\\iotdb\\\nREPLICA_NUM=1\nCLUSTER_NAME=hall\\\n  #2\n"
    settings = load(written(tmp_path, text, "iotdb-cluster.properties")).settings
    assert (1, "hall#2") == (settings.replica_num, settings.cluster_name)


def test_two_escapes_of_java_make_one_character(tmp_path):
    text = "PASSWORD=K\\u00fcche\\uD83D\\uDE42\n"
    assert "Küche🙂" == load(written(tmp_path, text, "iotdb-cluster.properties")).settings.password


def test_a_directory_without_or_with_two_configurations_is_refused(tmp_path):
    with pytest.raises(StartRefused, match="has neither"):
        load(tmp_path)
    written(tmp_path, "replica_num: 3")
    with pytest.raises(StartRefused, match="has both"):
        load(written(tmp_path, "REPLICA_NUM=3", "iotdb-cluster.properties"))


# ---- files as people save them


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("time_zone: +10:00", "+10:00"),
        ("password: 0123", "0123"),
        ("password: 1.50", "1.50"),
        ("password: No", "No"),
        ("cluster_name: 2024-01-01", "2024-01-01"),
        ("log_level: INFO", "info"),
        ("frame_max_mb: 064", 64),
        ("frame_max_mb: '64'", 64),
        ("frame_max_mb: 0x40", 64),
        ("fetch_size: 1_000", 1000),
        ("enable_auto_create_schema: Off", False),
        ("open_cluster_ports: no", "false"),
    ],
)
def test_a_value_is_read_by_the_type_of_its_setting(tmp_path, line, expected):
    assert expected == getattr(load(written(tmp_path, line)).settings, line.partition(":")[0])


@pytest.mark.parametrize(
    ("suffix", "encoding"),
    [
        ("yaml", "utf-8-sig"),
        ("yml", "utf-16"),
        ("properties", "utf-8"),
        ("PROPERTIES", "utf-8-sig"),
    ],
)
def test_names_and_encodings_of_other_editors_are_read(tmp_path, suffix, encoding):
    text = "# Küche\r\nreplica_num: 1 \r\nlog_level: DEBUG \r\ncluster_name: Küche\r\n"
    (tmp_path / f"iotdb-cluster.{suffix}").write_bytes(text.encode(encoding))
    settings = load(tmp_path).settings
    assert (1, "debug", "Küche") == (settings.replica_num, settings.log_level, settings.cluster_name)


def test_yaml_in_an_unknown_code_page_is_not_guessed(tmp_path):
    (tmp_path / "iotdb-cluster.yaml").write_bytes("replica_num: 1\npassword: Küche".encode("cp1252"))
    with pytest.raises(StartRefused, match="line 2 is not UTF-8.*; save the file as UTF-8"):
        load(tmp_path)


def test_a_code_page_is_accepted_only_in_the_comments_of_properties(tmp_path):
    file = tmp_path / "iotdb-cluster.properties"
    file.write_bytes("# Küche\nCLUSTER_NAME=hall \n".encode("cp1252"))
    assert "hall" == load(tmp_path).settings.cluster_name
    file.write_bytes("PASSWORD=Küche".encode("cp1252"))
    with pytest.raises(StartRefused, match="'PASSWORD' or its value is not UTF-8; save the file as UTF-8"):
        load(tmp_path)


def test_a_syntax_error_does_not_show_the_secret_in_its_line(tmp_path):
    assert "geheim" not in refusal(tmp_path, "password: geheim: x")


# ---- the original's file


def test_the_originals_properties_are_taken_as_they_are(tmp_path):
    configuration = load(written(tmp_path, ORIGINALS_FILE, "iotdb-cluster.properties"))
    settings = configuration.settings
    assert (9103, 40110, 55660) == (settings.local_meta_port, settings.local_data_port, settings.local_client_port)
    assert (SeedNode("127.0.0.1", 9103, 40110), SeedNode("127.0.0.1", 9104, 40111)) == settings.seeds
    assert (1000, 2, 15_000, "weak") == (
        settings.max_concurrent_client_num,
        settings.replica_num,
        settings.connection_time_out_ms,
        settings.read_consistency,
    )
    taken = ("ENABLE_THRIFT_COMPRESSION = False", "MAX_REMOVED_LOG_SIZE = 100000")
    assert [f"{line}: has no effect here" for line in taken] == sorted(configuration.notices)


def test_a_directory_is_counted_from_above_the_configuration_directory(tmp_path):
    assert str(tmp_path / "disk1" / "n1") == load(written(tmp_path, "data_dir: disk1/n1")).settings.data_dir
    assert "/srv/n1" == load(written(tmp_path, "data_dir: /srv/n1")).settings.data_dir


# ---- the secret of the cluster

SECRET = "sixteen letters or more"


def test_a_node_that_was_started_with_a_secret_from_another_terminal_can_be_stopped(tmp_path, capsys):
    conf = written(tmp_path, "bind_address: 0.0.0.0\ndata_dir: n1")
    assert 0 == main(["--folder", "-c", str(conf)])
    assert f"{tmp_path / 'n1'}\n" == capsys.readouterr().out


def test_a_node_that_others_can_reach_needs_a_secret(tmp_path):
    message = refusal(tmp_path, "bind_address: 0.0.0.0")
    assert "cluster_secret is not set" in message
    assert "iotdb-cluster secret" in message
    assert "" == load(written(tmp_path, "local_ip: 127.0.0.1")).settings.cluster_secret


def test_the_secret_stands_in_a_setting_a_file_or_the_environment(tmp_path, monkeypatch):
    assert SECRET == load(written(tmp_path, f"cluster_secret: {SECRET}")).settings.cluster_secret
    conf = written(tmp_path, "cluster_secret_file: ../secret")
    with pytest.raises(StartRefused, match="cluster_secret_file = ../secret: cannot be read"):
        load(conf)
    (tmp_path / "secret").write_text(f"{SECRET} of a file\n")
    assert f"{SECRET} of a file" == load(conf).settings.cluster_secret
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET", f"{SECRET} of the environment")
    assert f"{SECRET} of the environment" == load(conf).settings.cluster_secret


def test_a_short_secret_is_refused_and_never_shown(tmp_path):
    message = refusal(tmp_path, "cluster_secret: letmein")
    assert "at least 16 characters" in message
    assert "letmein" not in message + repr(Settings(cluster_secret=SECRET))


@pytest.mark.parametrize(
    ("text", "is_open"),
    [
        ("local_ip: 127.0.0.1", True),
        ("bind_address: 0.0.0.0", False),
        ("open_cluster_ports: false", False),
        ("bind_address: 0.0.0.0\nopen_cluster_ports: true", True),
    ],
)
def test_the_cluster_ports_are_open_to_strangers_on_loopback_or_where_it_is_said(tmp_path, text, is_open):
    settings = load(written(tmp_path, f"{text}\ncluster_secret: {SECRET}")).settings
    assert is_open == settings.are_cluster_ports_open


# ---- a name that other machines cannot use


@pytest.mark.parametrize(
    ("text", "is_refused"),
    [
        ("local_ip: pi1\nseed_nodes: pi1:9003:40010,pi2:9003:40010", True),
        ("local_ip: pi1\nseed_nodes: pi1:9003:40010,pi2:9003:40010\nbind_address: 0.0.0.0", False),
        ("local_ip: pi1\nseed_nodes: pi1:9003:40010,127.0.0.1:9004:40011", False),
        ("local_ip: pi2\nseed_nodes: pi1:9003:40010,pi2:9003:40010", False),
        ("local_ip: unknown\nseed_nodes: pi2:9003:40010,unknown:9003:40010", False),
        ("local_ip: localhost\nseed_nodes: localhost:9003:40010,pi2:9003:40010", False),
    ],
)
def test_a_name_that_leads_to_loopback_is_refused_if_other_machines_need_it(tmp_path, monkeypatch, text, is_refused):
    addresses = {"pi1": "127.0.1.1", "pi2": "10.0.0.2", "localhost": "127.0.0.1", "127.0.0.1": "127.0.0.1"}

    def look_up(host, port, **_):
        if host not in addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (addresses[host], port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    settings = load(written(tmp_path, f"{text}\ncluster_secret: {SECRET}")).settings
    if is_refused:
        with pytest.raises(Fault, match="local_ip = pi1: .* 127.0.1.1.*/etc/hosts.*bind_address"):
            check_address(settings)
    else:
        check_address(settings)


# ---- what is allowed but dangerous


@pytest.mark.parametrize(
    ("text", "warned"),
    [
        ("bind_address: 0.0.0.0", True),
        ("http_bind_address: 0.0.0.0", True),
        ("http_bind_address: 0.0.0.0\nhttp_port: 0", False),
        ("pg_bind_address: 10.0.0.1", True),
        ("local_ip: 10.0.0.1", True),
        ("bind_address: 127.0.0.2", False),
        ("bind_address: '::1'", False),
        ("local_ip: localhost", False),
    ],
)
def test_the_well_known_password_on_an_open_port_is_a_warning(tmp_path, text, warned):
    text = f"{text}\ncluster_secret: {SECRET}"
    assert warned == bool(default_password_warning(load(written(tmp_path, text)).settings))


@pytest.mark.parametrize(
    ("text", "mode", "is_warned"),
    [
        (f"cluster_secret: {SECRET}", 0o644, True),
        (f"cluster_secret: {SECRET}", 0o640, False),
        ("cluster_secret: ''", 0o644, False),
    ],
)
def test_a_secret_that_everybody_on_the_machine_can_read_is_a_warning(tmp_path, text, mode, is_warned):
    conf = written(tmp_path, text)
    (conf / "iotdb-cluster.yaml").chmod(mode)
    assert is_warned == any("can read cluster_secret" in notice for notice in load(conf).notices)


@pytest.mark.parametrize(
    ("chosen", "expected_ms"),
    [
        ({}, 0),
        ({"local_ip": "127.0.0.2"}, 0),
        ({"local_ip": "10.0.0.1"}, 4_500),
        ({"local_ip": "db1", "bind_address": "0.0.0.0"}, 4_500),
        ({"local_ip": "10.0.0.1", "bootstrap_listen_ms": 0}, 0),
        ({"bootstrap_listen_ms": 700}, 700),
    ],
)
def test_only_a_node_that_others_can_reach_listens_before_it_bootstraps(chosen, expected_ms):
    assert expected_ms == Settings(**chosen).listen_before_bootstrap_ms
