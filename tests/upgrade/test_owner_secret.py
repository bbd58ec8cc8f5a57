"""A cluster whose root has a password upgrades node by node, and then closes its ports to callers without a secret."""

import time
from contextlib import ExitStack

import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.admin.status import examine_cluster
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from tests.nodes.rig import prove, refused, stock
from tests.process.conftest import wait_for
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]

PASSWORD = "only ours"


@pytest.mark.parametrize("secret", ["", "known to all three nodes"])
def test_old_and_new_nodes_work_together_until_the_secret_is_demanded(tmp_path, monkeypatch, secret):
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET", secret)
    old, new = Release.unpacked(MINIMUM_FORMAT, tmp_path), Release(PROJECT, NEWEST_FORMAT)
    machines = [Machine(tmp_path / str(number), "127.0.0.1") for number in range(3)]
    with ExitStack() as stack:
        stack.callback(kill_all, machines)
        for machine in machines:
            machine.start(old, machines, pg_port=0)
        wait_until_settled(machines)
        with Session(machines[0].address) as session:
            session.execute(f"ALTER USER root SET PASSWORD '{PASSWORD}'")
        for number, machine in enumerate(machines):
            machine.stop()
            machine.start(new, machines, pg_port=0)
            wait_until_settled(machines)
            with Session(machine.address, password=PASSWORD) as session:
                session.insert_row("root.plant.press", 1_700_000_000_000 + number, ["v"], [1.5])
        wait_for(
            lambda: all(each.report().cluster_format == NEWEST_FORMAT for each in machines), "the format is raised"
        )
        for machine in machines:
            with stock("MetaExtension", (machine.host, machine.meta_port), knows_secret=False) as stranger:
                assert "602" in refused(lambda: stranger.requestCommitIndex(None))
                assert "602" in refused(lambda: prove(stranger))
            with Session(machine.address, password=PASSWORD) as session:
                assert 3 == len(session.query("SELECT v FROM root.plant.press").read().times)


def test_nodes_of_different_users_keep_their_format_until_they_have_a_common_secret(tmp_path, monkeypatch):
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET", "")
    old, new = Release.unpacked(MINIMUM_FORMAT, tmp_path), Release(PROJECT, NEWEST_FORMAT)
    machines = [Machine(tmp_path / str(number), "127.0.0.1") for number in range(3)]
    with ExitStack() as stack:
        stack.callback(kill_all, machines)
        for machine in machines:
            machine.start(old, machines, pg_port=0)
        wait_until_settled(machines)
        with Session(machines[0].address) as session:
            session.execute(f"ALTER USER root SET PASSWORD '{PASSWORD}'")
        for machine in machines:
            machine.stop()
            monkeypatch.setenv("XDG_STATE_HOME", str(machine.directory / "state"))
            machine.start(new, machines, pg_port=0)
            wait_until_settled(machines)
        time.sleep(5)  # The leader would raise the format within this time.
        status = examine_cluster((machines[0].host, machines[0].meta_port))
        assert (MINIMUM_FORMAT, True) == (status.format, status.can_write)
        (warning,) = [problem for problem in status.problems if problem.kind == "upgrade_incomplete"]
        assert "the same cluster_secret" in warning.message

        for machine in machines:
            machine.stop()
        monkeypatch.setenv("IOTDB_CLUSTER_SECRET", "known to all three nodes")
        monkeypatch.setattr(cluster_secrets, "_known", {})
        for machine in machines:
            machine.start(new, machines, pg_port=0)
        wait_until_settled(machines)
        wait_for(
            lambda: all(each.report().cluster_format == NEWEST_FORMAT for each in machines), "the format is raised"
        )
