"""A cluster whose root has a password upgrades node by node, and then closes its ports to callers without a secret."""

import signal
from contextlib import ExitStack

import pytest

from iotdb_cluster import Session
from iotdb_cluster.cli.local.safe_restart import RestartWatch
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.formats import FORMAT_13, MINIMUM_FORMAT, NEWEST_FORMAT
from tests.nodes.rig import prove, refused, stock
from tests.process.clusters import GROUPS, all_written
from tests.process.conftest import wait_for
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_changed, wait_until_settled
from tests.upgrade.test_real_releases import assert_nothing_is_lost, writers_of

pytestmark = [pytest.mark.process, pytest.mark.long]

PASSWORD = "only ours"


@pytest.mark.timeout(600)
@pytest.mark.parametrize("secret", ["", "known to all three nodes"])
def test_old_and_new_nodes_work_together_and_demand_the_secret(tmp_path, monkeypatch, secret):
    """Clients write all the time. While the releases are mixed, nodes are added, removed and replaced."""
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET", secret)
    old, new = Release.unpacked(MINIMUM_FORMAT, tmp_path), Release(PROJECT, NEWEST_FORMAT)
    machines = [Machine(tmp_path / str(number), "127.0.0.1") for number in range(5)]
    first, last, removed, added, successor = machines
    members = [first, last, removed]
    with ExitStack() as stack:
        stack.callback(kill_all, machines)
        for machine in members:
            machine.start(old, members)
        wait_until_settled(members)
        with Session(first.address) as session:
            session.execute(f"ALTER USER root SET PASSWORD '{PASSWORD}'")
        wait_until_settled(members)  # A node of the previous release checks a login against the entries that it has.
        writers = writers_of(members, GROUPS[:3], pause_s=0.05, password=PASSWORD)
        for writer in writers:
            stack.callback(writer.stop)

        def wait_for_writes(members):
            wait_until_changed(members)
            wait_for(all_written(writers, 20), "writes go on", 120)

        def upgrade(machine):
            machine.stop()
            machine.start(new, members)
            wait_for_writes(members)

        wait_for_writes(members)
        upgrade(first)
        added.start(old, members, joins=True)
        wait_for_writes([*members, added])
        removal = ("-m", "iotdb_cluster", "-r", removed.host, removed.meta_port, "-c", first.directory)
        assert 0 == new.python(*removal).wait()
        wait_for_writes([first, last, added])
        identifier = added.report().node.identifier
        added.stop(signal.SIGKILL)
        successor.start(new, members, joins=True, replaces=identifier)
        members = [first, last, successor]
        wait_for_writes(members)
        assert MINIMUM_FORMAT == first.report().cluster_format

        upgrade(last)
        wait_for(lambda: all(each.report().cluster_format == NEWEST_FORMAT for each in members), "the format is raised")
        wait_for_writes(members)
        for writer in writers:
            writer.stop()
        for machine in members:
            with stock("MetaExtension", (machine.host, machine.meta_port), knows_secret=False) as stranger:
                assert "602" in refused(lambda: stranger.requestCommitIndex(None))
                assert "602" in refused(lambda: prove(stranger))
            assert_nothing_is_lost(machine, writers, password=PASSWORD)


def test_a_cluster_that_has_kept_format_12_for_lack_of_a_secret_is_told_before_a_node_stops(tmp_path, monkeypatch):
    monkeypatch.setenv("IOTDB_CLUSTER_SECRET", "")
    old, new = Release.unpacked(FORMAT_13, tmp_path), Release(PROJECT, NEWEST_FORMAT)
    machines = [Machine(tmp_path / str(number), "127.0.0.1") for number in range(3)]
    first = machines[0]
    with ExitStack() as stack:
        stack.callback(kill_all, machines)
        for machine in machines:
            monkeypatch.setenv("XDG_STATE_HOME", str(machine.directory / "state"))
            machine.start(old, machines)
        wait_until_settled(machines)
        with Session(first.address) as session:
            session.execute(f"ALTER USER root SET PASSWORD '{PASSWORD}'")
        with pytest.raises(CommandRefused, match="has format 12.* not restarted.* the same cluster_secret"):
            RestartWatch((first.host, first.meta_port), 60, print).wait_until_spared()

        for machine in machines:
            machine.stop()
        monkeypatch.setenv("IOTDB_CLUSTER_SECRET", "known to all three nodes")
        monkeypatch.setattr(cluster_secrets, "_known", {})
        for machine in machines:
            machine.start(new, machines)
        wait_until_settled(machines)
        wait_for(
            lambda: all(each.report().cluster_format == NEWEST_FORMAT for each in machines), "the format is raised"
        )
