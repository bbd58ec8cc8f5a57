"""Real clusters from before the minimum format: all nodes stop and start, or somebody upgrades node by node."""

import re
import shutil
import signal
import threading
from contextlib import closing

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from tests.process.clusters import all_written
from tests.process.conftest import wait_for
from tests.upgrade.content import as_printed_now, content_at
from tests.upgrade.make_fixtures import running_cluster
from tests.upgrade.releases import Release, kill_all, wait_until_settled
from tests.upgrade.test_real_releases import THIS, command, status, upgrade_of, without_writers

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(600)]

RELEASES = [(1, "5556627"), (7, "320d85ea"), (11, "266a69a6")]


class PlainWriter:
    """Writes rows through one node with the calls of 2020, which every release serves."""

    def __init__(self, machine, group):
        self.group = group
        self.acknowledged = {}
        self.unknown = {}
        self._address = (machine.host, machine.client_port)
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self):
        while not self._end.wait(0.1):
            try:
                with closing(ThriftClient(self._address, "ClientExtension", connect_timeout_ms=1_000)) as client:
                    self._write(client)
            except RequestError:
                continue  # The node is being upgraded. The row stays unknown.

    def _write(self, client):
        request = structs.TSOpenSessionReq(client_protocol=0, username="root", password="root")
        login = client.call("openSession", (request,), 5_000)
        while login.status.statusType.code == 200 and not self._end.wait(0.02):
            time = len(self.acknowledged) + len(self.unknown) + 1
            self.unknown[time] = time * 3
            text = f"INSERT INTO {self.group}.d(timestamp, v) VALUES ({time}, {time * 3})"
            statement = structs.TSExecuteStatementReq(sessionId=login.sessionId, statement=text, statementId=1)
            if 200 == client.call("executeUpdateStatement", (statement,), 5_000).status.statusType.code:
                self.acknowledged[time] = self.unknown.pop(time)

    def stop(self):
        self._end.set()
        self._thread.join()


def cluster_format(machine):
    return getattr(machine.report(), "cluster_format", None)


@pytest.mark.parametrize("dead_node", ["returns", "is replaced"])
@pytest.mark.parametrize(("number", "commit"), RELEASES)
def test_a_cluster_with_a_dead_node_stops_and_starts(tmp_path, number, commit, dead_node):
    old = Release.unpacked(number, tmp_path, commit)
    with running_cluster(old, "three", "files", tmp_path) as (machines, before):
        first, second, dead = machines
        identifier = dead.report().node.identifier
        dead.stop(signal.SIGKILL)
        writer = PlainWriter(first, "root.s0")
        try:
            wait_for(all_written([writer], 30), "two nodes acknowledge rows that the third lacks", 120)
            kill_all(machines)
        finally:
            writer.stop()
        for machine in (first, second):
            machine.start(THIS, machines)
        wait_for(lambda: MINIMUM_FORMAT == cluster_format(first) == cluster_format(second), "the format rises", 120)
        for machine in (first, second):
            check_content(machine, number, before, [writer])

        if dead_node == "returns":
            dead.start(THIS, machines)
        else:
            shutil.rmtree(dead.data)
            dead.start(THIS, machines, joins=True, replaces=identifier)
        wait_until_settled(machines)
        wait_for(lambda: (NEWEST_FORMAT, True) == upgrade_of(first)[:2], "the upgrade is complete", 120)
        for machine in machines:
            check_content(machine, number, before, [writer])


def check_content(machine, number, before, writers):
    """The node returns every point and account of the workload, and every acknowledged row."""
    expected, found = without_writers(as_printed_now(before, number)), without_writers(content_at(machine, number))
    assert expected == found
    with Session(machine.address) as session:
        for writer in writers:
            rows = dict(session.query(f"SELECT v FROM {writer.group}.d"))
            assert writer.acknowledged.items() <= rows.items() <= (writer.acknowledged | writer.unknown).items()


@pytest.mark.parametrize(("number", "commit"), RELEASES)
def test_an_upgrade_node_by_node_loses_no_write_and_status_says_how_to_go_on(tmp_path, number, commit):
    old = Release.unpacked(number, tmp_path, commit)
    with running_cluster(old, "three", "log", tmp_path) as (machines, before):
        first, second, third = machines
        refused = command("restart", "-c", first.directory)
        assert (1, True) == (refused.returncode, "Stop all nodes" in " ".join(refused.stderr.split())), refused

        writers = [PlainWriter(machine, f"root.s0_{place}") for place, machine in enumerate(machines)]
        try:
            wait_for(all_written(writers, 10), "the older release takes the writes", 120)
            for machine, serving in ((first, writers[1:]), (second, writers[:2])):
                machine.stop()
                machine.start(THIS, machines)
                wait_for(all_written(serving, 10), "the larger side takes writes", 120)
                for asked in (first, second):
                    wait_for(lambda asked=asked: "Upgrade the other nodes" in status(asked), "status says so", 60)
                    assert not re.search("rescue|restore|recovery|rejoin", status(asked)), status(asked)
            third.stop()
            third.start(THIS, machines)
            wait_for(all_written(writers, 10), "all nodes take writes", 120)
        finally:
            for writer in writers:
                writer.stop()
        wait_for(lambda: (NEWEST_FORMAT, True) == upgrade_of(first)[:2], "the upgrade is complete", 120)
        for machine in machines:
            check_content(machine, number, before, writers)
