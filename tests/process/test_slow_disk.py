"""The disk of a real node becomes slow, and then hangs."""

import json
import os

import pytest

from iotdb_cluster.types.identity import address_text
from tests.apps.gateway.rig import gateway, metrics
from tests.process.clusters import address, all_written, has_settled, log_of
from tests.process.conftest import wait_for

pytestmark = [pytest.mark.process, pytest.mark.long]

# Python runs this at the start of each node. A file with the number of the process slows its syncs, or holds them up.
SITE_CUSTOMIZE = """
import os, time

def slowed(call):
    def sync(*arguments):
        mine = os.path.join(os.path.dirname(__file__), str(os.getpid()))
        if os.path.exists(mine + ".slow"):
            time.sleep(0.5)
        while os.path.exists(mine + ".hangs"):
            time.sleep(0.1)
        return call(*arguments)
    return sync

os.fsync, os.fdatasync, os.pwritev = map(slowed, (os.fsync, os.fdatasync, os.pwritev))
"""


def test_a_slow_node_hands_over_is_named_everywhere_and_holds_up_no_client_while_its_disk_hangs(
    cluster_of, writers, run_command, tmp_path, monkeypatch
):
    site = tmp_path / "site"
    site.mkdir()
    (site / "sitecustomize.py").write_text(SITE_CUSTOMIZE)
    monkeypatch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)
    cluster = cluster_of(3)
    wait_for(lambda: has_settled(cluster, 3), "nothing changes")
    rows = writers(cluster, ["root.plant"])
    wait_for(all_written(rows, 20), "rows")
    header = cluster.nodes[0].report().storage_groups["root.plant"]
    slow = next(node for node in cluster.nodes if node.report().node.identifier == header)
    healthy = next(node for node in cluster.nodes if node is not slow)
    warning = ("disk_slow", "warning", f"node {address(slow)}")

    def message():
        found = json.loads(run_command("status", "--json", "--meta", address(healthy)).stdout)["problems"]
        return "".join(
            each["message"] for each in found if (each["kind"], each["severity"], each["subject"]) == warning
        )

    (site / f"{slow.process.pid}.slow").touch()
    wait_for(lambda: all(group.leader not in (None, header) for group in healthy.report().groups), "others lead", 300)
    wait_for(lambda: "leaves the leading to other nodes" in message(), "status warns", 300)
    assert '"disk_slow"' in log_of(slow)
    with gateway([(healthy.ip, healthy.client_port)]) as http:
        shown = http.get("/api/cluster").json["cluster"]["problems"]
        assert warning in [(each["kind"], each["severity"], each["subject"]) for each in shown]
        assert 1 == metrics(http)["iotdb_problem", *warning]

    (site / f"{slow.process.pid}.hangs").touch()
    wait_for(lambda: "has been waiting for its disk" in message(), "status names the hanging disk")
    wait_for(all_written(rows, 20), "rows")

    def sql(text, *nodes):
        options = [word for node in nodes for word in ("--node", address_text((node.ip, node.client_port)))]
        return run_command("sql", "-e", text, *options)

    # The hung node cannot learn of the new database.
    assert 0 == sql("INSERT INTO root.new.late(time, v) VALUES (1, 4711)", healthy).returncode
    query = "SELECT v FROM root.new.*"
    wait_for(lambda: "has been waiting for its disk" in sql(query, slow).stderr, "the node says why it cannot answer")
    assert "4711" in sql(query, slow, healthy).stdout
