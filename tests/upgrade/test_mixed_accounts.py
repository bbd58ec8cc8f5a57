"""An upgraded node confirms its accounts with a meta group whose other members still have the previous release."""

import signal
import threading

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]


def test_an_upgraded_node_that_was_frozen_sees_the_changes_of_the_others(tmp_path):
    old = Release.unpacked(MINIMUM_FORMAT, tmp_path)
    *others, upgraded = machines = [Machine(tmp_path / f"node{number}", "127.0.0.1") for number in range(3)]

    def freeze_during(statement):
        upgraded.process.send_signal(signal.SIGSTOP)
        root.execute(statement)
        # The next request arrives while the node is still frozen.
        threading.Timer(0.5, upgraded.process.send_signal, [signal.SIGCONT]).start()

    try:
        for machine in machines:
            machine.start(old, machines)
        wait_until_settled(machines)
        upgraded.stop()
        upgraded.start(Release(PROJECT, NEWEST_FORMAT), machines)
        wait_until_settled(machines)
        with Session([others[0].address]) as root:
            root.execute("CREATE USER anna 'first'")
        with Session([others[0].address]) as root, Session([upgraded.address], "anna", "first") as anna:
            freeze_during("GRANT WRITE ON root.plant.** TO USER anna")
            anna.insert_row("root.plant.press", 1, ["bar"], [1.5])
            freeze_during("DROP USER anna")
            with pytest.raises(RequestError, match="password is wrong|was dropped"):
                anna.execute("DELETE FROM root.plant.press.bar WHERE time <= 1")
            assert [(1, 1.5)] == list(root.query("SELECT bar FROM root.plant.press"))
    finally:
        kill_all(machines)
