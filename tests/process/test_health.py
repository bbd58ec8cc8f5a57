"""An operator restarts a node, and `status`, the console and the metrics tell the same story."""

import json
import signal

import pytest

from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.status.report import group_name
from tests.apps.gateway.rig import gateway, metrics
from tests.process.clusters import all_written
from tests.process.conftest import wait_for

pytestmark = pytest.mark.process


@pytest.mark.long
def test_a_restart_is_a_fault_everywhere_until_the_node_has_caught_up(cluster_of, writers, run_command, tmp_path):
    cluster = cluster_of(3)
    first, second, _ = cluster.nodes
    metas = [address_text((node.ip, node.meta_port)) for node in cluster.nodes]
    clients = [address_text((node.ip, node.client_port)) for node in cluster.nodes]
    rows = writers(cluster, ["root.plant"])
    wait_for(all_written(rows, 50), "rows")

    def status(*flags):
        done = run_command("status", "--json", "--meta", ",".join(metas), *flags)
        return done.returncode, json.loads(done.stdout)

    wait_for(lambda: status("--strict")[0] == 0, "there is no problem")

    first.process.send_signal(signal.SIGTERM)
    first.process.wait(120)
    silent = ("node_silent", "fault", f"node {metas[0]}")
    exit_status, found = status("--check")
    assert 1 == exit_status
    assert silent in [(each["kind"], each["severity"], each["subject"]) for each in found["problems"]]
    wait_for(lambda: status()[0] == 0, "plain status passes while a majority runs")
    # This gateway knows only one node.
    with gateway([(second.ip, second.client_port)]) as http:
        console = http.get("/api/cluster").json
        assert [silent] == [
            (each["kind"], each["severity"], each["subject"]) for each in console["cluster"]["problems"]
        ]
        assert "degraded" == console["health"]["state"]
        assert 1 == metrics(http)["iotdb_problem", *silent]

    repeated = [word for address in clients[:2] for word in ("--node", address)]
    assert "root.plant" in run_command("sql", "-e", "SHOW DATABASES", *repeated).stdout
    done = run_command("backup", str(tmp_path / "backup"), "--node", ",".join(clients))
    assert 0 == done.returncode, done.stderr

    committed = {group["group"]: group["commit"] for group in status()[1]["groups"]}
    cluster.start_node(first)
    wait_for(lambda: status("--check")[0] == 0, "the node has caught up")
    assert all(group.last_applied >= committed[group_name(group.header)] for group in first.report().groups)
