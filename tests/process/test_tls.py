"""TLS in clusters of processes, through the commands."""

import json
import ssl
import stat
import subprocess
import urllib.error
import urllib.request

import pytest

from iotdb_cluster import Session
from iotdb_cluster.cli.local.authority import Authority
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.errors import RemoteError
from iotdb_cluster.server.node.certificates import node_certificates
from iotdb_cluster.server.node.configuration.config import load
from tests.certificates import as_settings, days_left, issued
from tests.process.clusters import all_written, check_on_every_member, log_of
from tests.process.conftest import COMMAND, wait_for

pytestmark = pytest.mark.process

IP = "127.0.0.1"


def restart(cluster, node, settings):
    node.process.terminate()
    assert 0 == node.process.wait(120)
    cluster._write_configuration(node, settings)
    cluster.start_node(node)


@pytest.mark.long
def test_a_running_cluster_switches_to_tls_node_by_node_and_loses_no_write(cluster, writers, tmp_path):
    files = issued(tmp_path, "a", IP)
    rows = []
    for mode, options in (("allow", {}), ("require", {"ca_file": files["ca_file"]})):
        rows += (now := writers(cluster, [f"root.{mode}{number}" for number in range(3)], **options))
        for node in cluster.nodes:
            counts = [len(writer.acknowledged) for writer in now]
            wait_for(all_written(now, max(counts) + 20), "more rows")
            restart(cluster, node, as_settings(files, mode))
            cluster.wait_until_ready()
        for writer in now:
            writer.stop()
            assert {} == writer.unknown
    check_on_every_member(cluster, rows)
    for node in cluster.nodes:
        with pytest.raises(RemoteError, match="requires TLS"):
            Session([(IP, node.client_port)], tls=False).open()


@pytest.mark.long
def test_a_node_with_a_foreign_certificate_gets_no_vote_and_no_entry(cluster_of, run_command, tmp_path):
    """It has the secret and trusts our authority, and all nodes would take plain text."""
    cluster = cluster_of(3, **as_settings(issued(tmp_path, "a", IP), "allow"))
    first, _, foreign = cluster.nodes
    files = issued(tmp_path, "b", IP, by="others")
    both = tmp_path / "both.pem"
    both.write_text("".join((tmp_path / name / "ca.pem").read_text() for name in ("ours", "others")))
    restart(cluster, foreign, as_settings(files | {"ca_file": str(both)}, "allow"))
    wait_for(lambda: ask_report((IP, foreign.meta_port)), "it runs")
    before = ask_report((IP, foreign.meta_port))
    with Session([(IP, first.client_port)]) as session:
        session.insert_row("root.secret.d", 1, ["v"], [1])
    wait_for(lambda: "not from a trusted authority" in log_of(first), "the others say why")
    wait_for(lambda: "does not trust the authority of our certificate" in log_of(foreign), "it says why")
    after = ask_report((IP, foreign.meta_port))
    assert [(each.last_index, each.term, None) for each in before.groups] == [
        (each.last_index, each.term, each.leader) for each in after.groups
    ]
    flags = [f"--{name.replace('_', '-')}={file}" for name, file in issued(tmp_path, "operator").items()]
    status = run_command("status", *flags)
    assert "2 of 3 nodes alive" in status.stdout
    assert f"no TLS with {IP}:{foreign.meta_port}: the certificate is refused" in status.stdout


@pytest.mark.long
def test_local_serves_every_door_with_tls_and_takes_a_renewed_certificate(run_command, tmp_path, default_ports):
    def output(*arguments):
        done = run_command(*map(str, arguments))
        assert 0 == done.returncode, done.stderr
        return done.stdout

    directory = tmp_path / "cluster"
    with subprocess.Popen(
        [*COMMAND, "local", "--nodes=1", "--dir", directory, "--tls"], stdout=subprocess.PIPE
    ) as local:
        try:
            printed = json.loads(local.stdout.readline())
            (node,), trusting = printed["nodes"], ssl.create_default_context(cafile=printed["ca_file"])

            def https(path, body=None):
                with urllib.request.urlopen(f"https://{IP}:{node['http_port']}{path}", body, 60, context=trusting) as r:
                    return r.read().decode()

            https("/write?db=lines&u=root&p=root", b"m v=7")
            with pytest.raises(urllib.error.HTTPError) as refused:
                urllib.request.urlopen(f"http://{IP}:{node['http_port']}/write", bytes(1_000_000), 60)
            assert (503, True) == (refused.value.code, b"use https://" in refused.value.read())
            assert output("sql", "-e", "SELECT v FROM root.lines.m").endswith(" 7\n")
            output(
                "backup",
                tmp_path / "backup",
                "--node",
                f"localhost:{node['rpc_port']}",
                "--ca-file",
                printed["ca_file"],
            )
            assert "requires TLS" in run_command("status", "--tls", "off").stderr

            for host in ("another-machine", IP):
                output("cert", host, "--dir", directory / "authority", "--days", 20)
                for name in ("node.pem", "node.key"):
                    (directory / "authority" / host / name).replace(directory / "tls" / name)
                https("/ping")
            assert "expires in 20 days" in output("status")
            assert "iotdb_certificate_expiry_days 20.0" in https("/metrics")
            served = ssl.get_server_certificate((IP, node["http_port"]))
            assert (directory / "tls" / "node.pem").read_text() == served

            # An idle HTTP port does not see the steps between two authorities.
            Authority(tmp_path / "new").issue(directory / "tls", hosts=[IP])
            ssl.get_server_certificate((IP, node["http_port"]), ca_certs=str(tmp_path / "new" / "ca.pem"))
        finally:
            local.terminate()


def test_init_writes_what_each_machine_needs_and_keeps_the_authority_apart(run_command, tmp_path):
    hosts = ["10.0.0.1", "db2.example.com", "fd00::3"]
    assert 0 == run_command("init", *hosts, "--tls", "--dir", str(tmp_path)).returncode
    for host in hosts:
        settings = load(tmp_path / host / "conf").settings
        assert ("require", "require") == (settings.client_tls, settings.peer_tls)
        assert 1_825 == days_left(node_certificates(settings))
    assert [tmp_path / "authority" / "ca.key"] == list(tmp_path.rglob("ca.key"))
    assert {0o600} == {stat.S_IMODE(key.stat().st_mode) for key in tmp_path.rglob("*.key")}
    for arguments, cause in (
        (["../up"], "must be an IPv4 or IPv6 address or a host name"),
        (["db4", "--dir", str(tmp_path / hosts[0] / "conf" / "tls")], "has no usable authority"),
    ):
        assert cause in run_command("cert", *arguments, cwd=tmp_path).stderr
