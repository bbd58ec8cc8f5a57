"""What people type wrong is answered at once with the cause, the value, and the way out, in one line on stderr."""

import fcntl
import json
import os
import socket
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from iotdb_cluster import Session
from iotdb_cluster.cli import main
from iotdb_cluster.cli.local.running_clusters import check_ports, note_cluster
from iotdb_cluster.client.connections.failover import parse_address
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.storage.logstore.disk import LOCK_FILE
from iotdb_cluster.types.identity import address_text
from tests.nodes.rig import RunningNode, one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def complaint(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> Callable[..., str]:
    """The one line that a command ends with, exit status 1 and nothing on standard output."""
    host, port = node.client_address
    monkeypatch.setenv("IOTDB_NODE", f"{host}:{port}")
    monkeypatch.chdir(tmp_path)

    def run(*arguments: str) -> str:
        monkeypatch.setattr(sys, "argv", ["iotdb-cluster", *arguments])
        with pytest.raises(SystemExit) as left:
            main.main()
        said = capsys.readouterr()
        assert (1, "") == (left.value.code, said.out), said
        (line,) = said.err.splitlines()
        return line.removeprefix("iotdb-cluster: ")

    return run


@pytest.fixture
def nobody() -> Iterator[str]:
    """An address where nobody listens."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


@pytest.mark.parametrize(
    "command",
    [("sql", "-e", "SHOW TIMESERIES"), ("import", "x.csv"), ("export", "root.a", "x.csv"), ("read", "root.a.b")],
    ids=lambda command: command[0],
)
def test_a_port_where_nobody_listens(
    complaint: Callable[..., str], nobody: str, command: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("x.csv").write_text("time,root.a.b\n1,1\n")
    logins = []
    log_in = InternalSession.open

    def noting(session: Session, *, within_ms: int) -> Session:
        logins.append(within_ms)
        return log_in(session, within_ms=1_000)

    monkeypatch.setattr(InternalSession, "open", noting)
    monkeypatch.setattr("iotdb_cluster.client.connections.failover.FIRST_CONTACT_S", 0.1)
    said = complaint(*command, "--node", nobody)
    # That is one attempt, and a longer one in case the link is slow. Other calls go on trying for 20 to 60 seconds.
    assert [3_000 + 4_000] == logins
    assert f"{nobody} cannot be reached: Connection refused; is a node running there?" in said
    assert "local_client_port (55560 by default)" in said


def test_another_port_of_a_node(complaint: Callable[..., str], node: RunningNode, nobody: str) -> None:
    meta = "{}:{}".format(*node.meta_address)
    said = complaint("sql", "-e", "SHOW TIMESERIES", "--node", meta)
    assert said.startswith(f"{meta} is another port of a node. --node or IOTDB_NODE names its local_client_port")
    client = "{}:{}".format(*node.client_address)
    for address in (nobody, client):
        said = complaint("status", "--meta", address)
        assert said.startswith(f"{address} does not answer as the meta port of a node")
        assert "local_meta_port (9003 by default)? --meta or IOTDB_META names another" in said


@pytest.mark.parametrize("address", ["127.0.0.1", "127.0.0.1:", "127.0.0.1:70000", ":1", ""])
def test_an_address_that_is_none(complaint: Callable[..., str], address: str) -> None:
    assert f"{address!r} is not an address: host:port is needed" == complaint("status", "--meta", address)


def test_an_ipv6_address_stands_in_brackets(complaint: Callable[..., str]) -> None:
    said = complaint("status", "--meta", "fd00::1:9003")
    assert "'fd00::1:9003' is not an address: an IPv6 address stands in brackets, [fd00::1]:9003" == said
    assert "[fd00::1]:9003" == address_text(parse_address("[fd00::1]:9003"))


def test_a_wrong_password(complaint: Callable[..., str]) -> None:
    for command in (("sql", "-e", "SHOW TIMESERIES"), ("read", "root.a.b")):
        said = complaint(*command, "--password", "wrong")
        assert "user name or password is wrong" in said
        assert "IOTDB_PASSWORD" in said


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "a line must name the time and at least one series: it is empty"),
        ("time^root.a.b.x\n1^1\n", "a line must name the time and at least one series: 'time^root.a.b.x'"),
        (
            "time,temperature\n1,1\n",
            "column 'temperature' is not the path of a series, such as root.plant.press.temperature",
        ),
        ("time,root.a.b.x\n2024-13-01 00:00:00,1\n", "line 2, column 'time': '2024-13-01 00:00:00' is not a time"),
        ("time,root.a.b.x(INT32)\n1,one\n", "line 2, column 'root.a.b.x(INT32)': 'one' is not of type INT32"),
        ("time,root.a.b.x(INT32)\n1\n", "line 2: 1 cell, but 2 columns"),
        ("time,root.a.b.x,\n1,2,3\n", "line 2, column 3 has a value but no name"),
    ],
)
def test_a_bad_file(complaint: Callable[..., str], text: str, said: str) -> None:
    Path("x.csv").write_text(text)
    line = complaint("import", "x.csv")
    assert line.startswith("x.csv")
    assert said in line
    # A bad row has a way out, a bad head has none.
    assert ("line 2" in line) == line.endswith(". Nothing was written; --bad-rows FILE sets such rows aside")


def test_a_type_or_a_time_that_is_none(complaint: Callable[..., str]) -> None:
    Path("x.csv").write_text("time,root.a.b.x\n1,1\n")
    said = complaint("import", "x.csv", "--types", "x=INTEGER")
    assert said.startswith("--types: 'x=INTEGER' is not name=TYPE with a TYPE out of BOOLEAN, INT32, INT64, FLOAT,")
    assert "'yesterday' is not a time: 2024-01-01T00:00:00+08:00 is one" in complaint(
        "read", "root.a", "--start", "yesterday"
    )
    assert "'Mars' is not a time zone" in complaint("import", "x.csv", "--time-zone", "Mars")


def test_files_and_directories_that_are_not_there(complaint: Callable[..., str]) -> None:
    assert "none.csv: No such file or directory" == complaint("import", "none.csv")
    Path("directory").mkdir()
    assert "directory: is a directory without Parquet files" == complaint("import", "directory")
    Path("x.csv").write_text("time,root.a.b.x\n1,1\n")
    assert "none/bad.csv: No such file or directory" == complaint("import", "x.csv", "--bad-rows", "none/bad.csv")
    assert "directory: is not the directory of a node" == complaint("check", "directory")
    Path("x.parquet").write_bytes(b"no Parquet")
    assert "x.parquet: is not a Parquet file" in complaint("import", "x.parquet")
    assert "none.sql: No such file or directory" == complaint("sql", "-e", "\\i none.sql")
    Path("x.sql").write_bytes(b"select \xff")
    assert "x.sql: is not UTF-8 text: invalid start byte at byte 7" == complaint("sql", "-e", "\\i x.sql")


def test_a_local_cluster_that_cannot_be(complaint: Callable[..., str], node: RunningNode) -> None:
    port = str(node.client_address[1])
    said = complaint("local", "--nodes", "1", "--dir", "c", "--client-port", port)
    assert f"client port {port}: is in use; name others by --client-port, or none for free ones" == said
    assert "nodes = 0: must be 1 or more" == complaint("local", "--nodes", "0", "--dir", "c")
    Path("c").mkdir(exist_ok=True)
    (Path("c") / "cluster.json").write_text('{"nodes": [{"meta_port": 1, "data_port": 2, "client_port": 3}]}')
    assert complaint("local", "--nodes", "2", "--dir", "c").endswith(
        "holds a cluster of 1 node, not 2; pass --nodes 1, or another --dir"
    )


def test_root_starts_no_node_in_the_directory_of_another_user(
    complaint: Callable[..., str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf" / "iotdb-cluster.yaml").write_text("data_dir: data\n")
    data = tmp_path / "data"
    data.mkdir()
    (data / "identity").touch()
    if os.geteuid() == 0:
        os.chown(data / "identity", 4711, -1)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    said = complaint("rejoin")
    owner = (data / "identity").stat().st_uid
    assert said.startswith(f"{data}: belongs to user {owner}")
    assert said.endswith(f"sudo -u '#{owner}'")


def test_a_node_whose_ports_a_local_cluster_has_is_refused_with_the_cause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    cluster, conf = tmp_path / "cluster", tmp_path / "conf"
    node = {"name": "node1", "meta_port": 1, "data_port": 2, "client_port": 55560}
    for directory in (cluster / "node1", conf):
        directory.mkdir(parents=True)
    (cluster / "cluster.json").write_text(json.dumps({"nodes": [node]}))
    (conf / "iotdb-cluster.yaml").write_text("seed_nodes: 127.0.0.1:9003:40010\nreplica_num: 1\n")
    note_cluster(cluster)
    check_ports(conf)
    with (cluster / "node1" / LOCK_FILE).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(CommandRefused, match=f"the local cluster in {cluster} runs and has port 55560"):
            check_ports(conf)
